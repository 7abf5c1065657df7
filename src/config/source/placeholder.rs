//! Placeholders in the file: `${NAME}` and `${NAME:default}` stand for environment variables, or
//! for other settings of the file, as in Spring.

use std::collections::BTreeMap;

use super::yaml::YamlNode;
use super::{flatten, spring_json};
use crate::schema;

/// The environment by name.
pub(crate) type EnvVars = BTreeMap<String, String>;

/// The maximum nesting depth. Deeper placeholders stay as they are.
const DEPTH_MAX: usize = 16;
/// The maximum expansion of one text, in bytes, because values that refer to each other could fill
/// the memory. The rest stays as it is.
const TEXT_LEN_MAX: usize = 1 << 20;

/// The treatment of a placeholder whose value is empty or only whitespace.
#[derive(Clone, Copy, PartialEq, Eq)]
enum EmptyValuePolicy {
    Allow,
    Reject,
}

/// The values of placeholders.
pub(crate) struct PlaceholderResolver<'v> {
    variables: &'v EnvVars,
    /// The values in files, by path without separators.
    settings: BTreeMap<String, String>,
}

impl<'v> PlaceholderResolver<'v> {
    /// Reads values from variables, and from the trees of files. Later trees override earlier ones.
    pub(crate) fn new<'n>(
        variables: &'v EnvVars,
        roots: impl IntoIterator<Item = &'n YamlNode>,
    ) -> Self {
        let mut settings = BTreeMap::new();
        let mut add = |root: &YamlNode| {
            for leaf in flatten::leaves(root) {
                settings.insert(schema::normalize(&leaf.path), leaf.text.to_owned());
            }
        };
        roots.into_iter().for_each(&mut add);
        if let Some((_, Ok(root))) = spring_json::parse(variables) {
            add(&root);
        }
        Self {
            variables,
            settings,
        }
    }

    /// Replaces the placeholders in `text`, which may be nested. The value of a setting may have
    /// placeholders too, but that of a variable may not.
    ///
    /// # Errors
    ///
    /// The placeholder without a value and without a default.
    pub(crate) fn expand(&self, text: &str) -> Result<String, String> {
        self.expand_to(text, EmptyValuePolicy::Allow, DEPTH_MAX, &mut {
            TEXT_LEN_MAX
        })
    }

    /// Like [`Self::expand`], but an empty placeholder is an error too, even as a part of the text.
    /// Otherwise, the rule `${PREFIX}.*` could match every name.
    pub(crate) fn expand_non_empty(&self, text: &str) -> Result<String, String> {
        self.expand_to(text, EmptyValuePolicy::Reject, DEPTH_MAX, &mut {
            TEXT_LEN_MAX
        })
    }

    fn expand_to(
        &self,
        text: &str,
        empty: EmptyValuePolicy,
        depth: usize,
        budget: &mut usize,
    ) -> Result<String, String> {
        let mut expanded = String::new();
        let mut rest = text;
        while depth > 0
            && *budget > 0
            && let Some((before, after)) = rest.split_once("${")
            && let Some(end) = find_outside(after, '}')
        {
            let inside = &after[..end];
            let (name, default) = match find_outside(inside, ':') {
                Some(colon) => (&inside[..colon], Some(&inside[colon + 1..])),
                None => (inside, None),
            };
            let untrimmed = self.expand_to(name, empty, depth - 1, budget)?;
            let name = untrimmed.trim();
            let value = match (
                self.variable(name),
                self.settings.get(&schema::normalize(name)),
            ) {
                (Some(value), _) => value.clone(),
                (None, Some(value)) => self.expand_to(value, empty, depth - 1, budget)?,
                (None, None) => match default {
                    Some(default) => self.expand_to(default, empty, depth - 1, budget)?,
                    None => return Err(format!("${{{name}}}")),
                },
            };
            if empty == EmptyValuePolicy::Reject && value.trim().is_empty() {
                return Err(format!("${{{name}}}"));
            }
            *budget = budget.saturating_sub(value.len() + 1);
            expanded.push_str(before);
            expanded.push_str(&value);
            rest = &after[end + 1..];
        }
        Ok(expanded + rest)
    }

    /// Returns the variable with this name. As in Spring, a name with dots can also stand for a
    /// variable. The variable with the fewest underscores wins.
    fn variable(&self, name: &str) -> Option<&'v String> {
        let relaxed = || {
            let word = schema::normalize(name);
            let is_same = |(name, _): &(&String, &String)| schema::normalize(name) == word;
            let (_, value) = self
                .variables
                .iter()
                .filter(is_same)
                .min_by_key(|(name, _)| name.len())?;
            Some(value)
        };
        let exact = self.variables.get(name);
        exact.or_else(|| name.contains(['.', '-']).then(relaxed)?)
    }
}

/// Returns the index of the first `wanted` in `text` outside of placeholders.
fn find_outside(text: &str, wanted: char) -> Option<usize> {
    let mut depth = 0_usize;
    text.char_indices().find_map(|(at, c)| {
        if depth == 0 && c == wanted {
            return Some(at);
        }
        match c {
            '{' if text[..at].ends_with('$') => depth += 1,
            '}' => depth = depth.saturating_sub(1),
            _ => {}
        }
        None
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::source::yaml;

    #[test]
    fn nested_placeholders_expand_to_env_vars() {
        let variables: EnvVars = [("A", "1"), ("B_C", "x"), ("NAME", "A"), ("EMPTY", "")]
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .into();
        let placeholders = PlaceholderResolver::new(&variables, []);
        for (text, expected) in [
            ("plain", Ok("plain")),
            ("${A}", Ok("1")),
            ("<${A}.${B_C}>", Ok("<1.x>")),
            ("${b.c}", Ok("x")),
            ("${NO:default}", Ok("default")),
            ("${NO:}", Ok("")),
            ("${EMPTY:default}", Ok("")),
            ("${NO:a:1,b:2}", Ok("a:1,b:2")),
            ("${NO:${A}}", Ok("1")),
            ("${NO:${NEITHER:z}}y", Ok("zy")),
            ("${${NAME}}", Ok("1")),
            ("${A", Ok("${A")),
            ("$A {A} $${A}", Ok("$A {A} $1")),
            ("a ${NO} b", Err("${NO}")),
            ("${NO:${NEITHER}}", Err("${NEITHER}")),
        ] {
            let expanded = placeholders.expand(text);
            let expected = expected.map(str::to_owned).map_err(str::to_owned);
            assert_eq!(expanded, expected, "{text}");
        }
    }

    #[test]
    fn placeholder_nesting_depth_is_bounded() {
        let variables = EnvVars::from([("A".to_owned(), "1".to_owned())]);
        let placeholders = PlaceholderResolver::new(&variables, []);
        let deep = "${A:".repeat(100_000) + &"}".repeat(100_000);
        assert_eq!(placeholders.expand(&deep).unwrap(), "1");
        let unset = deep.replace('A', "NO");
        assert!(placeholders.expand(&unset).is_ok());
    }

    #[test]
    fn placeholders_expand_to_other_settings() {
        let root = yaml::parse(
            "my: {tls: true, tls-on: no, name: '${my.tls}-${A}', self: '${my.self}'}\n\
             b0: xxxxxxxxxxxxxxxx\n\
             b1: '${b0}${b0}${b0}${b0}${b0}${b0}${b0}${b0}'\n\
             b2: '${b1}${b1}${b1}${b1}${b1}${b1}${b1}${b1}'\n\
             b3: '${b2}${b2}${b2}${b2}${b2}${b2}${b2}${b2}'\n\
             b4: '${b3}${b3}${b3}${b3}${b3}${b3}${b3}${b3}'\n\
             b5: '${b4}${b4}${b4}${b4}${b4}${b4}${b4}${b4}'\n\
             b6: '${b5}${b5}${b5}${b5}${b5}${b5}${b5}${b5}'\n\
             b7: '${b6}${b6}${b6}${b6}${b6}${b6}${b6}${b6}'\n",
        )
        .unwrap();
        let json = r#"{"from": {"json": 7}}"#;
        let variables: EnvVars = [
            ("A", "1"),
            ("MY_TLSON", "yes"),
            ("MY_TLS_ON", "maybe"),
            ("SPRING_APPLICATION_JSON", json),
        ]
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .into();
        let placeholders = PlaceholderResolver::new(&variables, [&root]);
        for (text, expected) in [
            ("${my.tls:false}", "true"),
            ("${my.tls-on:false}", "yes"),
            ("${my.name}", "true-1"),
            ("${from.json}", "7"),
            ("${my.self}", "${my.self}"),
        ] {
            assert_eq!(placeholders.expand(text).unwrap(), expected, "{text}");
        }
        assert!(placeholders.expand("${b7}").unwrap().len() < 4 * TEXT_LEN_MAX);
    }
}
