//! Passes part of a YAML tree through Serde, keeping the position of each key and value.

use std::fmt;

use serde::de::{Error, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::deserialize::Located;
use phalanx_config::FilePosition;
use phalanx_config::source::yaml::{YamlContent, YamlKey, YamlNode};

/// Reads the current value as a tree.
pub(super) fn read_tree<'de, D: Deserializer<'de>>(deserializer: D) -> Result<YamlNode, D::Error> {
    Located::deserialize(deserializer).map(node)
}

fn node(Located(line, column, Content(content)): Located<Content>) -> YamlNode {
    let at = position(line, column);
    YamlNode { at, content }
}

fn position(line: u32, column: u32) -> FilePosition {
    let [line, column] = [line, column].map(|number| number as usize);
    FilePosition { line, column }
}

struct Content(YamlContent);

impl<'de> Deserialize<'de> for Content {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(ContentVisitor).map(Self)
    }
}

struct ContentVisitor;

impl<'de> Visitor<'de> for ContentVisitor {
    type Value = YamlContent;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a YAML value")
    }

    fn visit_unit<E: Error>(self) -> Result<YamlContent, E> {
        Ok(YamlContent::Null)
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<YamlContent, E> {
        Ok(YamlContent::Scalar(text.to_owned()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut access: A) -> Result<YamlContent, A::Error> {
        let mut items = Vec::new();
        while let Some(item) = access.next_element()? {
            items.push(node(item));
        }
        Ok(YamlContent::Sequence(items))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut access: A) -> Result<YamlContent, A::Error> {
        let mut entries = Vec::new();
        while let Some((Located(line, column, text), value)) = access.next_entry()? {
            let at = position(line, column);
            entries.push((YamlKey { at, text }, node(value)));
        }
        Ok(YamlContent::Mapping(entries))
    }
}

/// Serialises a tree's keys and values.
pub(super) struct TreeRef<'t>(pub(super) &'t YamlNode);

impl Serialize for TreeRef<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match &self.0.content {
            YamlContent::Mapping(entries) => {
                serializer.collect_map(entries.iter().map(|(key, node)| (&key.text, TreeRef(node))))
            }
            YamlContent::Null => serializer.serialize_unit(),
            YamlContent::Scalar(text) => serializer.serialize_str(text),
            YamlContent::Sequence(items) => serializer.collect_seq(items.iter().map(TreeRef)),
        }
    }
}
