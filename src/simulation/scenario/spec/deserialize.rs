//! Lets Serde read a scenario from the YAML tree that configuration files use too.
//!
//! Scalars stay text unless a field asks for a number or a boolean, so a name such as `1.10` or
//! `off` keeps its spelling.

use std::fmt::Display;
use std::slice;

use serde::de::value::{MapAccessDeserializer, StrDeserializer};
use serde::de::{self, DeserializeOwned, DeserializeSeed, Error as _, Expected, MapAccess};
use serde::de::{SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};

use super::explain::unknown_name;
use phalanx_config::parse_bool;
use phalanx_config::source::yaml::{YamlContent, YamlKey, YamlNode};

/// Reads a `T` from a tree, which errors refer to as `name`.
pub(super) fn from_tree<T: DeserializeOwned>(name: &str, node: &YamlNode) -> Result<T, TreeError> {
    T::deserialize(Value { name, node })
}

/// Accepts a key with nothing below it, as when every entry is commented out.
pub(super) fn or_empty<'de, D, T>(deserializer: D) -> Result<T, D::Error>
where
    D: Deserializer<'de>,
    T: Deserialize<'de> + Default,
{
    Option::deserialize(deserializer).map(Option::unwrap_or_default)
}

/// A value, preceded by the line and column at which it starts.
#[derive(Deserialize)]
pub(super) struct Located<T>(pub(super) u32, pub(super) u32, pub(super) T);

/// Error returned when a tree doesn't have the expected keys or values.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub(super) struct TreeError {
    /// The line of the innermost key or value that was being read.
    pub(super) line: Option<usize>,
    pub(super) message: String,
}

impl TreeError {
    fn or_at(mut self, line: usize) -> Self {
        self.line.get_or_insert(line);
        self
    }
}

impl de::Error for TreeError {
    fn custom<T: Display>(message: T) -> Self {
        let message = message.to_string();
        Self {
            line: None,
            message,
        }
    }

    fn unknown_field(name: &str, expected: &'static [&'static str]) -> Self {
        Self::custom(unknown_name(name, expected))
    }

    fn unknown_variant(name: &str, expected: &'static [&'static str]) -> Self {
        Self::custom(unknown_name(name, expected))
    }
}

/// A node, with the name that errors give it.
#[derive(Clone, Copy)]
struct Value<'t> {
    name: &'t str,
    node: &'t YamlNode,
}

impl<'t> Value<'t> {
    fn read<'de, S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, TreeError> {
        let line = self.node.at.line;
        seed.deserialize(self).map_err(|error| error.or_at(line))
    }

    fn text(self, expected: &str) -> Result<&'t str, TreeError> {
        match &self.node.content {
            YamlContent::Scalar(text) => Ok(text),
            YamlContent::Null => Err(TreeError::custom(format!("{} has no value", self.name))),
            YamlContent::Mapping(_) | YamlContent::Sequence(_) => Err(self.must_be(expected)),
        }
    }

    fn parse<T>(self, expected: &str, parse: fn(&str) -> Option<T>) -> Result<T, TreeError> {
        let text = self.text(expected)?;
        let invalid = || TreeError::custom(format!("expected {expected}, got {text}"));
        parse(text.trim()).ok_or_else(invalid)
    }

    fn must_be(self, expected: impl Display) -> TreeError {
        TreeError::custom(format!("{} must be {expected}", self.name))
    }
}

impl<'de> Deserializer<'de> for Value<'_> {
    type Error = TreeError;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, TreeError> {
        match &self.node.content {
            YamlContent::Mapping(entries) => {
                let mut entries = Entries::new(entries);
                let value = visitor.visit_map(&mut entries);
                value.map_err(|error| match entries.current {
                    Some((key, _)) => error.or_at(key.at.line),
                    None => error,
                })
            }
            YamlContent::Null => visitor.visit_unit(),
            YamlContent::Scalar(text) => visitor.visit_str(text),
            YamlContent::Sequence(items) => {
                let name = "each list entry";
                visitor.visit_seq(Items(items.iter().map(|node| Value { name, node })))
            }
        }
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, TreeError> {
        visitor.visit_bool(self.parse("true or false", parse_bool)?)
    }

    fn deserialize_u32<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, TreeError> {
        visitor.visit_u32(self.parse("an integer from 0 to 4294967295", parse_integer)?)
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, TreeError> {
        visitor.visit_str(self.text("a single value")?)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, TreeError> {
        match self.node.content {
            YamlContent::Null => visitor.visit_none(),
            _ => visitor.visit_some(self),
        }
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, TreeError> {
        match self.node.content {
            YamlContent::Sequence(_) => self.deserialize_any(visitor),
            _ => Err(TreeError::custom("expected a list, as in [a, b]")),
        }
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, TreeError> {
        match self.node.content {
            YamlContent::Mapping(_) => self.deserialize_any(visitor),
            _ => Err(self.must_be(&visitor as &dyn Expected)),
        }
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        keys: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, TreeError> {
        match self.node.content {
            YamlContent::Mapping(_) => self.deserialize_any(visitor),
            _ => Err(self.must_be(format!("a mapping; valid keys are {}", keys.join(", ")))),
        }
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        names: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, TreeError> {
        match &self.node.content {
            YamlContent::Mapping(entries) if entries.len() == 1 => {
                visitor.visit_enum(MapAccessDeserializer::new(Entries::new(entries)))
            }
            YamlContent::Scalar(name) => visitor.visit_enum(StrDeserializer::new(name)),
            _ => Err(self.must_be(format!("one of {}", names.join(", ")))),
        }
    }

    /// Reads a [`Located`], which is the only tuple struct in a scenario.
    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: usize,
        visitor: V,
    ) -> Result<V::Value, TreeError> {
        let (name, at) = (self.name, self.node.at);
        let [line, column] = [at.line, at.column].map(|number| YamlNode {
            at,
            content: YamlContent::Scalar(number.to_string()),
        });
        let nodes = [&line, &column, self.node].into_iter();
        visitor.visit_seq(Items(nodes.map(|node| Value { name, node })))
    }

    serde::forward_to_deserialize_any! {
        i8 i16 i32 i64 u8 u16 u64 f32 f64 char str bytes byte_buf unit unit_struct newtype_struct
        tuple identifier ignored_any
    }
}

struct Entries<'t> {
    rest: slice::Iter<'t, (YamlKey, YamlNode)>,
    current: Option<&'t (YamlKey, YamlNode)>,
}

impl<'t> Entries<'t> {
    fn new(entries: &'t [(YamlKey, YamlNode)]) -> Self {
        Self {
            rest: entries.iter(),
            current: None,
        }
    }
}

impl<'de> MapAccess<'de> for Entries<'_> {
    type Error = TreeError;

    fn next_key_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, TreeError> {
        self.current = self.rest.next();
        let Some((key, _)) = self.current else {
            return Ok(None);
        };
        let content = YamlContent::Scalar(key.text.clone());
        let node = &YamlNode {
            at: key.at,
            content,
        };
        seed.deserialize(Value {
            name: "a key",
            node,
        })
        .map(Some)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, TreeError> {
        let (key, node) = self.current.expect("a key should be read before its value");
        Value {
            name: &key.text,
            node,
        }
        .read(seed)
    }
}

struct Items<I>(I);

impl<'de, 't, I: Iterator<Item = Value<'t>>> SeqAccess<'de> for Items<I> {
    type Error = TreeError;

    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, TreeError> {
        self.0.next().map(|item| item.read(seed)).transpose()
    }
}

/// Parses a YAML integer such as `1_000` or `0xff`.
fn parse_integer(text: &str) -> Option<u32> {
    let text = text.strip_prefix('+').unwrap_or(text);
    let text = text.replace('_', "").to_ascii_lowercase();
    let (radix, digits) = match text.split_at_checked(2) {
        Some(("0b", digits)) => (2, digits),
        Some(("0o", digits)) => (8, digits),
        Some(("0x", digits)) => (16, digits),
        _ => (10, text.as_str()),
    };
    u32::from_str_radix(digits, radix).ok()
}
