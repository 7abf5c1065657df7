//! Finds the YAML document in a file, and recognises text that only resembles YAML.
//!
//! The YAML parser would accept most of these lookalikes as one long key or value, so its errors
//! would miss the cause.

use std::borrow::Cow;

use super::origin::FilePosition;
use super::yaml::YamlSyntaxError;

/// Returns `text` without the empty documents that templates leave before and after the real one.
/// Line numbers are preserved.
///
/// # Errors
///
/// Returns [`YamlSyntaxError`] if `text` is a `.properties` or `.env` file, contains a NUL, or uses
/// a no-break space where YAML needs an ordinary one.
pub fn document(text: &str) -> Result<Cow<'_, str>, YamlSyntaxError> {
    let error = |offset, message| YamlSyntaxError {
        at: position(text, offset),
        message,
    };
    if let Some(offset) = text.find('\0') {
        let message = "found a NUL byte, as in UTF-16 without a byte order mark; save the file \
                       as UTF-8";
        return Err(error(offset, message.to_owned()));
    }
    let (mut start, mut end) = (0, None);
    let mut has_content = false;
    let mut next = 0;
    let mut block = BlockScalar::Outside;
    for line in text.split_inclusive(LINE_BREAKS) {
        let offset = next;
        next += line.len();
        block = block.advance(line);
        let is_text = matches!(block, BlockScalar::Text { .. });
        if !is_text && let Some((column, space)) = misplaced_space(line) {
            let message = format!(
                "found a no-break or other special space (U+{:04X}), as pasted from a web page; \
                 replace them all with ordinary spaces",
                u32::from(space)
            );
            return Err(error(offset + column, message));
        }
        let after_marker = strip_marker(line);
        if !is_empty(after_marker.unwrap_or(line)) {
            if !has_content && is_assignment(line) {
                let message = "this looks like a .properties or .env file; write `name: value`, \
                               or export the lines as environment variables";
                return Err(error(offset, message.to_owned()));
            }
            // A properties file may start with `!` comments.
            has_content |= !line.starts_with("! ");
            end = None;
        } else if after_marker.is_some() && has_content {
            end.get_or_insert(offset);
        } else if after_marker.is_some() {
            // Keep the line break, which may be the first half of `\r\n`.
            start = offset + line.trim_end_matches(LINE_BREAKS).len();
        }
    }
    let body = &text[start..end.unwrap_or(text.len())];
    Ok(match start {
        0 => body.into(),
        _ => ("\n".repeat(position(text, start).line - 1) + body).into(),
    })
}

const LINE_BREAKS: [char; 2] = ['\n', '\r'];

/// A line's place in a `|` or `>` block, whose text may contain any kind of space.
#[derive(Clone, Copy)]
enum BlockScalar {
    Header { indentation: usize },
    Outside,
    Text { indentation: usize },
}

impl BlockScalar {
    /// Returns the state for the next `line`.
    fn advance(self, line: &str) -> Self {
        let indentation = line.len() - line.trim_start_matches(' ').len();
        let (code, _) = line.split_once('#').unwrap_or((line, ""));
        let last_word = code
            .split_ascii_whitespace()
            .next_back()
            .unwrap_or_default();
        let indicator = last_word.trim_end_matches(|c| matches!(c, '+' | '-' | '1'..='9'));
        match self {
            _ if line.trim_ascii().is_empty() => self,
            Self::Header { indentation: outer } if indentation > outer => {
                Self::Text { indentation }
            }
            Self::Text { indentation: first } if indentation >= first => self,
            _ if matches!(indicator, "|" | ">") => Self::Header { indentation },
            _ => Self::Outside,
        }
    }
}

/// Returns the rest of a line that starts or ends a document.
fn strip_marker(line: &str) -> Option<&str> {
    let rest = line
        .strip_prefix("---")
        .or_else(|| line.strip_prefix("..."))?;
    (rest.is_empty() || rest.starts_with(char::is_whitespace)).then(|| rest.trim_start())
}

/// Returns whether a line is blank, a comment or what a template prints for an empty document.
fn is_empty(line: &str) -> bool {
    let (code, _) = line.split_once('#').unwrap_or((line, ""));
    ["", "{}", "~", "null"].contains(&code.trim_end())
}

/// Returns whether a line has the form `name=value`.
fn is_assignment(line: &str) -> bool {
    let is_name = |c: char| c.is_ascii_alphanumeric() || "._-[]".contains(c);
    line.split_once('=').is_some_and(|(name, _)| {
        let name = name.trim().trim_start_matches("export ");
        name.starts_with(char::is_alphabetic) && name.chars().all(is_name)
    })
}

/// Finds a special space in a line's indentation, after its `:` or `-`, or before its comment.
fn misplaced_space(line: &str) -> Option<(usize, char)> {
    if line.is_ascii() {
        return None;
    }
    let (code, _) = line.split_once(['"', '\'', '#']).unwrap_or((line, ""));
    let indentation = code.len() - code.trim_start_matches([' ', '\t']).len();
    let mut spaces = code
        .char_indices()
        .filter(|(_, c)| !c.is_ascii() && (c.is_whitespace() || *c == '\u{200b}'));
    spaces.find(|(offset, space)| {
        let (before, after) = (
            &line[indentation..*offset],
            &line[offset + space.len_utf8()..],
        );
        before.is_empty() || before == "-" || before.ends_with(':') || after.starts_with('#')
    })
}

fn position(text: &str, offset: usize) -> FilePosition {
    let before = &text[..offset];
    let breaks = before.matches(LINE_BREAKS).count() - before.matches("\r\n").count();
    let line = before.rsplit(LINE_BREAKS).next().unwrap_or_default();
    FilePosition {
        line: breaks + 1,
        column: line.chars().count() + 1,
    }
}
