//! Parsed values, which settings of every type store alike.

use std::any::Any;
use std::fmt;
use std::sync::Arc;

use serde::{Serialize, Serializer};

use super::kind::ValueKind;

/// A parsed and validated scalar. It displays in its canonical form, with secrets masked.
#[derive(Clone, Debug)]
pub struct SettingValue {
    kind: ValueKind,
    text: String,
    typed: Arc<dyn Typed>,
}

impl SettingValue {
    pub(super) fn new(kind: ValueKind, text: String, typed: impl Typed) -> Self {
        let typed = Arc::new(typed);
        Self { kind, text, typed }
    }

    /// Returns the value if its type is `T`.
    pub(crate) fn get<T: Any>(&self) -> Option<&T> {
        (&*self.typed as &dyn Any).downcast_ref()
    }
}

impl PartialEq for SettingValue {
    fn eq(&self, other: &Self) -> bool {
        self.typed.equals(&*other.typed)
    }
}

impl Eq for SettingValue {}

impl fmt::Display for SettingValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl Serialize for SettingValue {
    /// Serializes booleans and integers natively, and everything else as a string.
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match (self.kind, self.text.parse()) {
            (ValueKind::Bool, _) => serializer.serialize_bool(self.text == "true"),
            (ValueKind::Int { .. }, Ok(number)) => serializer.serialize_i64(number),
            _ => serializer.serialize_str(&self.text),
        }
    }
}

/// A value that can be compared without knowing its type.
pub(crate) trait Typed: Any + fmt::Debug + Send + Sync {
    fn equals(&self, other: &dyn Any) -> bool;
}

impl<T: Any + fmt::Debug + Eq + Send + Sync> Typed for T {
    fn equals(&self, other: &dyn Any) -> bool {
        other.downcast_ref() == Some(self)
    }
}

/// Error returned when a value isn't valid for its setting.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub(crate) struct ValueError(String);

impl ValueError {
    pub(crate) fn new(cause: impl ToString) -> Self {
        Self(cause.to_string())
    }

    /// Returns the error for a value whose mistake is evident from the list of accepted values.
    pub(crate) fn invalid() -> Self {
        Self::new("invalid value")
    }
}
