//! Parses YAML into a tree that records each node's position.
//!
//! Scalars such as `007`, `1_000` and `on` are kept as strings, because their meaning depends on
//! the key. The tree's total size is limited, since careless use of aliases could otherwise exhaust
//! memory. This is the only module that uses the YAML crate.

use std::collections::BTreeMap;

use base64ct::{Base64, Encoding};
use granit_parser::{Event, Parser, ScalarStyle, ScanError, Span, StrInput, Tag};

use super::lookalike::{self, SPECIAL_SPACE, is_special_space};
use crate::origin::FilePosition;

/// A node in a YAML tree.
#[derive(Clone, Debug)]
pub struct YamlNode {
    /// Where the node starts. An alias has the position of the node it refers to.
    pub at: FilePosition,
    /// The node's value.
    pub content: YamlContent,
}

/// The value of a YAML node.
#[derive(Clone, Debug)]
pub enum YamlContent {
    /// A mapping, with its entries in file order.
    Mapping(Vec<(YamlKey, YamlNode)>),
    /// A missing value, or an unquoted `~` or `null`.
    Null,
    /// A scalar, kept as a string.
    Scalar(String),
    /// A list.
    Sequence(Vec<YamlNode>),
}

/// A mapping key.
#[derive(Clone, Debug)]
pub struct YamlKey {
    /// Where the key starts.
    pub at: FilePosition,
    /// The key's name.
    pub text: String,
}

/// Error returned when the input can't be parsed as YAML.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct YamlSyntaxError {
    /// Where the error occurred.
    pub at: FilePosition,
    /// The parser's error message.
    pub message: String,
}

/// The maximum size of a configuration file's tree, in bytes.
const SIZE_MAX: usize = 16 << 20;
/// The bytes charged for each node, excluding its text.
const NODE_SIZE: usize = 168;
const DEPTH_MAX: usize = 64;

/// Parses a file's only document, ignoring the empty ones that templates leave around it. Empty
/// input is parsed as null.
pub fn parse(text: &str) -> Result<YamlNode, YamlSyntaxError> {
    build(text, SIZE_MAX, true)
}

/// Like [`parse`], for a scenario. Its tree may take up to `size_max` bytes, counting each use of an
/// alias, and only the values below a `config` key are read as settings.
pub fn parse_scenario(text: &str, size_max: usize) -> Result<YamlNode, YamlSyntaxError> {
    build(text, size_max, false)
}

fn build(text: &str, size_max: usize, is_in_settings: bool) -> Result<YamlNode, YamlSyntaxError> {
    let builder = YamlTreeBuilder {
        events: Parser::new_from_str(text),
        anchors: BTreeMap::new(),
        size: 0,
        size_max,
        is_in_settings,
    };
    builder
        .root()
        .map_err(|YamlSyntaxError { at, message }| YamlSyntaxError {
            at,
            message: lookalike::explain(text, message),
        })
}

struct YamlTreeBuilder<'t> {
    events: Parser<'t, StrInput<'t>>,
    anchors: BTreeMap<usize, YamlNode>,
    size: usize,
    size_max: usize,
    is_in_settings: bool,
}

impl<'t> YamlTreeBuilder<'t> {
    fn root(mut self) -> Result<YamlNode, YamlSyntaxError> {
        let mut root = YamlNode::EMPTY;
        loop {
            let (event, span) = self.next()?;
            let document = match event {
                Event::StreamStart { .. }
                | Event::DocumentStart { .. }
                | Event::DocumentEnd { .. } => continue,
                Event::StreamEnd { .. } => return Ok(root),
                event => self.node(event, &span, 0)?,
            };
            if root.is_empty() {
                root = document;
            } else if !document.is_empty() {
                let message =
                    "unexpected second document; merge the two, or move one to its own file";
                return Err(syntax(&span, message));
            }
        }
    }

    /// Builds the node that starts with `event`.
    fn node(
        &mut self,
        event: Event<'t>,
        span: &Span,
        depth: usize,
    ) -> Result<YamlNode, YamlSyntaxError> {
        check_depth(depth, span)?;
        let (anchor, content) = match event {
            Event::Scalar {
                value,
                style,
                anchor_id,
                tag,
                ..
            } => {
                self.charge(value.len(), span)?;
                (anchor_id, self.scalar(&value, style, tag.as_deref(), span)?)
            }
            Event::SequenceStart { anchor_id, .. } => (anchor_id, self.sequence(depth)?),
            Event::MappingStart { anchor_id, .. } => (anchor_id, self.mapping(depth)?),
            Event::Alias { anchor_id, .. } => return self.alias(anchor_id, span, depth),
            _ => return Err(syntax(span, "expected a value")),
        };
        self.charge(NODE_SIZE, span)?;
        let at = position(span);
        self.remember(anchor, YamlNode { at, content }, span)
    }

    fn scalar(
        &self,
        text: &str,
        style: ScalarStyle,
        tag: Option<&Tag>,
        span: &Span,
    ) -> Result<YamlContent, YamlSyntaxError> {
        // After a special space, a comment silently becomes part of an unquoted value. That could
        // change a token or a name, whereas a scenario's other text is prose.
        let has_comment = |(at, _)| text[..at].ends_with(is_special_space);
        if self.is_in_settings && style.is_plain() && text.match_indices('#').any(has_comment) {
            Err(syntax(span, SPECIAL_SPACE))
        } else if !self.is_in_settings && tag.is_some_and(is_binary) {
            let invalid = || syntax(span, "!!binary requires UTF-8 text in base64");
            decode_binary(text)
                .map(YamlContent::Scalar)
                .ok_or_else(invalid)
        } else if is_null(text, style, tag) {
            Ok(YamlContent::Null)
        } else {
            Ok(YamlContent::Scalar(text.to_owned()))
        }
    }

    fn sequence(&mut self, depth: usize) -> Result<YamlContent, YamlSyntaxError> {
        let mut items = Vec::new();
        loop {
            match self.next()? {
                (Event::SequenceEnd { .. }, _) => return Ok(YamlContent::Sequence(items)),
                (event, span) => items.push(self.node(event, &span, depth + 1)?),
            }
        }
    }

    fn mapping(&mut self, depth: usize) -> Result<YamlContent, YamlSyntaxError> {
        let mut entries = Vec::new();
        let mut merged = Vec::new();
        // The line where each key was first defined.
        let mut lines = BTreeMap::new();
        loop {
            let name = match self.next()? {
                (Event::MappingEnd { .. }, _) => break,
                (event, span) => self.key(event, &span, depth)?,
            };
            let (event, span) = self.next()?;
            let was_in_settings = self.is_in_settings;
            self.is_in_settings |= name.text == "config";
            let value = self.node(event, &span, depth + 1)?;
            self.is_in_settings = was_in_settings;
            if name.text == "<<" {
                merge(&mut merged, value)?;
            } else if let Some(first) = lines.insert(name.text.clone(), name.at.line) {
                let message = format!("duplicate key {}, first defined on line {first}", name.text);
                return Err(YamlSyntaxError {
                    at: name.at,
                    message,
                });
            } else {
                entries.push((name, value));
            }
        }
        // The mapping's own entries take precedence, followed by merged entries in order.
        merged.retain(|(name, _)| lines.insert(name.text.clone(), name.at.line).is_none());
        entries.append(&mut merged);
        Ok(YamlContent::Mapping(entries))
    }

    fn key(
        &mut self,
        event: Event<'t>,
        span: &Span,
        depth: usize,
    ) -> Result<YamlKey, YamlSyntaxError> {
        let at = position(span);
        let content = match event {
            Event::Scalar {
                value, anchor_id, ..
            } => {
                self.charge(value.len(), span)?;
                let content = YamlContent::Scalar(value.into_owned());
                self.remember(anchor_id, YamlNode { at, content }, span)?
                    .content
            }
            Event::Alias { anchor_id, .. } => self.alias(anchor_id, span, depth)?.content,
            _ => YamlContent::Null,
        };
        match content {
            YamlContent::Scalar(text) => Ok(YamlKey { at, text }),
            _ => Err(syntax(span, "keys must be strings")),
        }
    }

    /// Keeps a copy of `node` for later aliases, if it has an anchor.
    fn remember(
        &mut self,
        anchor: usize,
        node: YamlNode,
        span: &Span,
    ) -> Result<YamlNode, YamlSyntaxError> {
        if anchor > 0 {
            // Charge for the stored copy too, since nested anchors could multiply it.
            self.charge(node.size(), span)?;
            self.anchors.insert(anchor, node.clone());
        }
        Ok(node)
    }

    fn alias(
        &mut self,
        anchor: usize,
        span: &Span,
        depth: usize,
    ) -> Result<YamlNode, YamlSyntaxError> {
        let Some(node) = self.anchors.get(&anchor) else {
            return Err(syntax(span, "alias refers to its own anchor"));
        };
        check_depth(depth + node.height(), span)?;
        let node = node.clone();
        self.charge(node.size(), span)?;
        Ok(node)
    }

    fn charge(&mut self, more: usize, span: &Span) -> Result<(), YamlSyntaxError> {
        self.size += more;
        if self.size > self.size_max {
            let message = format!(
                "document is too large (over {} MiB or {} values, counting each use of an alias)",
                self.size_max >> 20,
                self.size_max / NODE_SIZE
            );
            Err(syntax(span, &message))
        } else {
            Ok(())
        }
    }

    /// Returns the next event, skipping comments in case the parser's `comments` feature is enabled.
    fn next(&mut self) -> Result<(Event<'t>, Span), YamlSyntaxError> {
        loop {
            match self.events.next_event() {
                None => return Ok((Event::stream_end(), Span::default())),
                Some(Err(error)) => return Err(error.into()),
                Some(Ok((event, span))) if is_structure(&event) => return Ok((event, span)),
                Some(Ok(_)) => {}
            }
        }
    }
}

impl YamlNode {
    /// The tree of an empty file.
    pub const EMPTY: Self = Self {
        at: FilePosition { line: 1, column: 1 },
        content: YamlContent::Null,
    };

    fn is_empty(&self) -> bool {
        match &self.content {
            YamlContent::Mapping(entries) => entries.is_empty(),
            YamlContent::Null => true,
            YamlContent::Scalar(_) | YamlContent::Sequence(_) => false,
        }
    }

    /// Returns how many levels are nested below this node.
    fn height(&self) -> usize {
        let below = match &self.content {
            YamlContent::Mapping(entries) => entries.iter().map(|(_, node)| node.height()).max(),
            YamlContent::Null | YamlContent::Scalar(_) => None,
            YamlContent::Sequence(items) => items.iter().map(Self::height).max(),
        };
        below.map_or(0, |height| height + 1)
    }

    /// Estimates the tree's memory usage, in bytes.
    fn size(&self) -> usize {
        let below = match &self.content {
            YamlContent::Mapping(entries) => entries
                .iter()
                .map(|(name, node)| name.text.len() + node.size())
                .sum(),
            YamlContent::Null => 0,
            YamlContent::Scalar(text) => text.len(),
            YamlContent::Sequence(items) => items.iter().map(Self::size).sum(),
        };
        NODE_SIZE + below
    }
}

impl From<ScanError> for YamlSyntaxError {
    fn from(error: ScanError) -> Self {
        let mark = error.marker();
        Self {
            at: FilePosition {
                line: mark.line().max(1),
                column: mark.col() + 1,
            },
            message: error.info(),
        }
    }
}

fn check_depth(depth: usize, span: &Span) -> Result<(), YamlSyntaxError> {
    if depth > DEPTH_MAX {
        let message = format!("nesting is too deep (over {DEPTH_MAX} levels)");
        return Err(syntax(span, &message));
    }
    Ok(())
}

/// Applies a `<<` merge key, whose value is a mapping or a list of mappings.
fn merge(merged: &mut Vec<(YamlKey, YamlNode)>, value: YamlNode) -> Result<(), YamlSyntaxError> {
    match value.content {
        YamlContent::Mapping(entries) => {
            merged.extend(entries);
            Ok(())
        }
        YamlContent::Sequence(items) => items.into_iter().try_for_each(|item| merge(merged, item)),
        YamlContent::Null | YamlContent::Scalar(_) => Err(YamlSyntaxError {
            at: value.at,
            message: "<< requires a mapping".to_owned(),
        }),
    }
}

fn is_binary(tag: &Tag) -> bool {
    tag.suffix_in_namespace("tag:yaml.org,2002:").as_deref() == Some("binary")
}

fn decode_binary(text: &str) -> Option<String> {
    let encoded: String = text.split_ascii_whitespace().collect();
    String::from_utf8(Base64::decode_vec(&encoded).ok()?).ok()
}

fn is_null(text: &str, style: ScalarStyle, tag: Option<&Tag>) -> bool {
    match tag.and_then(Tag::core_suffix) {
        Some("null") => true,
        Some("str") => false,
        _ => style.is_plain() && matches!(text, "~" | "null" | "Null" | "NULL"),
    }
}

fn is_structure(event: &Event<'_>) -> bool {
    event.is_node()
        || matches!(
            event,
            Event::StreamStart { .. }
                | Event::StreamEnd { .. }
                | Event::DocumentStart { .. }
                | Event::DocumentEnd { .. }
                | Event::SequenceEnd { .. }
                | Event::MappingEnd { .. }
        )
}

fn position(span: &Span) -> FilePosition {
    FilePosition {
        line: span.start.line().max(1),
        column: span.start.col() + 1,
    }
}

fn syntax(span: &Span, message: &str) -> YamlSyntaxError {
    YamlSyntaxError {
        at: position(span),
        message: message.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Renders the tree on one line, showing each quoted scalar with its position.
    fn render(node: &YamlNode) -> String {
        match &node.content {
            YamlContent::Mapping(entries) => {
                let entry = |(name, node): &(YamlKey, YamlNode)| {
                    format!("{}@{}: {}", name.text, name.at, render(node))
                };
                format!(
                    "{{{}}}",
                    entries.iter().map(entry).collect::<Vec<_>>().join(", ")
                )
            }
            YamlContent::Null => format!("null@{}", node.at),
            YamlContent::Scalar(text) => format!("{text:?}@{}", node.at),
            YamlContent::Sequence(items) => {
                format!(
                    "[{}]",
                    items.iter().map(render).collect::<Vec<_>>().join(", ")
                )
            }
        }
    }

    #[test]
    fn yaml_tree_keeps_scalar_text_and_positions() {
        for (text, expected) in [
            ("", "null@1:1"),
            ("# only a comment\n", "null@1:1"),
            ("a: 007\n", "{a@1:1: \"007\"@1:4}"),
            (
                "a: 1_000 # so\nb: on\n",
                "{a@1:1: \"1_000\"@1:4, b@2:1: \"on\"@2:4}",
            ),
            (
                "a:\n  b: \"~\"\n  c: ~\n",
                "{a@1:1: {b@2:3: \"~\"@2:6, c@3:3: null@3:6}}",
            ),
            ("[!!null 'null', !!str ~]", "[null@1:9, \"~\"@1:23]"),
            ("[&k a, {*k : b}]", "[\"a\"@1:5, {a@1:9: \"b\"@1:14}]"),
            ("{&k a: *k}", "{a@1:5: \"a\"@1:5}"),
            ("a: [x, 'y']\n", "{a@1:1: [\"x\"@1:5, \"y\"@1:8]}"),
            (
                "a: &n {x: 1}\nb: *n\n",
                "{a@1:1: {x@1:8: \"1\"@1:11}, b@2:1: {x@1:8: \"1\"@1:11}}",
            ),
            (
                "a: &n {x: 1, y: 2}\nb:\n  <<: *n\n  y: 3\n",
                "{a@1:1: {x@1:8: \"1\"@1:11, y@1:14: \"2\"@1:17}, b@2:1: {y@4:3: \"3\"@4:6, x@1:8: \"1\"@1:11}}",
            ),
        ] {
            assert_eq!(render(&parse(text).unwrap()), expected, "{text:?}");
        }
    }

    #[test]
    fn yaml_errors_report_their_position() {
        let depth = DEPTH_MAX + 2;
        let deep = "[".repeat(depth) + &"]".repeat(depth);
        for (text, line, message) in [
            (
                "a: 1\na: 2\n",
                2,
                "duplicate key a, first defined on line 1",
            ),
            ("a: b: c\n", 1, "mapping"),
            ("a: [1\n", 1, "unclosed bracket"),
            ("a: 1\n---\nb: 2\n", 3, "second document"),
            ("a: *nothing\n", 1, "unknown anchor"),
            ("? [a]\n: b\n", 1, "keys must be strings"),
            ("a:\n  <<: x\n", 2, "<< requires a mapping"),
            (&deep, 1, "too deep"),
        ] {
            let error = parse(text).unwrap_err();
            assert!(
                error.message.contains(message),
                "{text:?}: expected {message:?} in {error:?}"
            );
            assert!(
                error.at.line >= line,
                "{text:?}: expected line {line} or later in {error:?}"
            );
        }
    }

    #[test]
    fn yaml_alias_expansion_is_bounded() {
        const TOO_LARGE: &str = "document is too large";
        let mut text = "a0: &a0 [x, x, x, x, x, x, x, x, x, x]\n".to_owned();
        for level in 1..9 {
            let below = format!("*a{}", level - 1);
            let items = vec![below; 10].join(", ");
            text += &format!("a{level}: &a{level} [{items}]\n");
        }
        assert!(parse(&text).unwrap_err().message.starts_with(TOO_LARGE));
        // Long strings and keys are charged every time they are used.
        let long = "x".repeat(1 << 20);
        for (first, alias) in [
            (format!("&a {long}"), "*a"),
            (format!("&a {{? {long} : 1}}"), "*a"),
        ] {
            let text = format!("[{first}{}]", format!(", {alias}").repeat(1_000));
            assert!(parse(&text).unwrap_err().message.starts_with(TOO_LARGE));
        }
        let deep = "&a [".repeat(DEPTH_MAX) + &long + &"]".repeat(DEPTH_MAX);
        assert!(parse(&deep).unwrap_err().message.starts_with(TOO_LARGE));
    }

    /// This would take minutes if duplicate detection were quadratic.
    #[test]
    fn yaml_with_many_keys_parses_quickly() {
        let keys: String = (0..45_000).map(|key| format!("  key-{key}: 1\n")).collect();
        for text in [
            format!("a:\n{keys}"),
            format!("a: &a\n{keys}b:\n  <<: *a\n"),
        ] {
            let _ = parse(&text);
        }
        assert!(parse(&keys).is_ok());
    }
}
