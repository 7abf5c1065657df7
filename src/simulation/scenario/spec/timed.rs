//! Parses mappings that combine one fault or condition with timing keys.
//!
//! `#[serde(flatten)]` can parse these too, but its errors don't include the line number or the
//! expected keys.

use std::fmt;
use std::marker::PhantomData;

use serde::de::value::{MapAccessDeserializer, StrDeserializer};
use serde::de::{DeserializeSeed, Error, IntoDeserializer, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};

use super::deserialize::{Located, TreeError};
use super::explain::FOR_HINT;

/// One fault or condition, with the keys that say when it applies.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "{When}", extend("unevaluatedProperties" = false)))]
pub struct TimedEntry<When, What> {
    /// The line on which the entry starts.
    #[serde(skip)]
    pub line: u64,
    /// When the fault happens, or when the condition must hold.
    #[serde(flatten)]
    pub when: When,
    /// The fault or condition.
    #[serde(flatten)]
    pub what: What,
}

impl<'de, When, What> Deserialize<'de> for TimedEntry<When, What>
where
    When: Deserialize<'de>,
    What: Deserialize<'de>,
{
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let Located(line, _, TimedParts(when, what)) = Located::deserialize(deserializer)?;
        Ok(Self {
            line: line.into(),
            when,
            what,
        })
    }
}

struct TimedParts<When, What>(When, What);

impl<'de, When, What> Deserialize<'de> for TimedParts<When, What>
where
    When: Deserialize<'de>,
    What: Deserialize<'de>,
{
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(TimedPartsVisitor(PhantomData))
    }
}

struct TimedPartsVisitor<When, What>(PhantomData<(When, What)>);

impl<'de, When, What> Visitor<'de> for TimedPartsVisitor<When, What>
where
    When: Deserialize<'de>,
    What: Deserialize<'de>,
{
    type Value = TimedParts<When, What>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match missing_variant::<What, TreeError>() {
            Ok(_) => f.write_str("a mapping"),
            Err(error) => write!(f, "a mapping ({error})"),
        }
    }

    fn visit_map<M: MapAccess<'de>>(self, map: M) -> Result<Self::Value, M::Error> {
        let mut what = None;
        let when = When::deserialize(TimedFieldSplitter {
            map,
            names: &[],
            what: &mut what,
            variant: None,
        })?;
        Ok(TimedParts(when, what.map_or_else(missing_variant, Ok)?))
    }
}

/// Returns an error that lists the variants of `What`, since none of them has an empty name.
fn missing_variant<'de, What: Deserialize<'de>, E: Error>() -> Result<What, E> {
    What::deserialize(StrDeserializer::new(""))
}

/// Passes a mapping's timing keys through to a struct, and parses the remaining key as a variant of
/// `What`.
struct TimedFieldSplitter<'w, M, What> {
    map: M,
    names: &'static [&'static str],
    what: &'w mut Option<What>,
    /// The variant key to yield next.
    variant: Option<String>,
}

impl<'de, M: MapAccess<'de>, What: Deserialize<'de>> Deserializer<'de>
    for TimedFieldSplitter<'_, M, What>
{
    type Error = M::Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, M::Error> {
        visitor.visit_map(self)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        names: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, M::Error> {
        visitor.visit_map(Self { names, ..self })
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf option unit unit_struct
        newtype_struct seq tuple tuple_struct map enum identifier ignored_any
    }
}

impl<'de, M: MapAccess<'de>, What: Deserialize<'de>> MapAccess<'de>
    for TimedFieldSplitter<'_, M, What>
{
    type Error = M::Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, M::Error> {
        if let Some(name) = self.variant.take() {
            return seed.deserialize(name.into_deserializer()).map(Some);
        }
        while let Some(name) = self.map.next_key::<String>()? {
            if self.names.contains(&name.as_str()) {
                return seed.deserialize(name.into_deserializer()).map(Some);
            }
            if self.what.is_some() {
                let mut message =
                    format!("unexpected key {name}; each fault or condition needs its own entry");
                if self.names.contains(&"for") {
                    message += &format!(" ({FOR_HINT})");
                }
                return Err(M::Error::custom(message));
            }
            self.variant = Some(name);
            let what = What::deserialize(MapAccessDeserializer::new(&mut *self))?;
            *self.what = Some(what);
        }
        Ok(None)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, M::Error> {
        self.map.next_value_seed(seed)
    }
}
