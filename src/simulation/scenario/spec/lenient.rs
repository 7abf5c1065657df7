//! Reads booleans and empty keys the way a configuration file does.

use serde::de::Error as _;
use serde::{Deserialize, Deserializer};

use phalanx_config::{SettingValue, ValueKind};

/// Also accepts `yes`, `off` and the like.
pub(super) fn boolean<'de, D: Deserializer<'de>>(deserializer: D) -> Result<bool, D::Error> {
    let text = String::deserialize(deserializer)?;
    match ValueKind::Bool.parse(text.trim()) {
        Ok(SettingValue::Bool(value)) => Ok(value),
        _ => Err(D::Error::custom(format!(
            "expected true or false, got {text}"
        ))),
    }
}

pub(super) fn optional_boolean<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<bool>, D::Error> {
    #[derive(Deserialize)]
    #[serde(transparent)]
    struct Boolean(#[serde(deserialize_with = "boolean")] bool);
    Ok(Option::deserialize(deserializer)?.map(|Boolean(value)| value))
}

/// Accepts a key with nothing below it, as when every entry is commented out.
pub(super) fn or_empty<'de, D, T>(deserializer: D) -> Result<T, D::Error>
where
    D: Deserializer<'de>,
    T: Deserialize<'de> + Default,
{
    Option::deserialize(deserializer).map(Option::unwrap_or_default)
}
