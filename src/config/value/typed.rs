//! Pairs each [`ValueKind`] with the Rust type that its values are read as.

use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::time::Duration;

use super::contact_point::ContactUrl;
use super::kind::{SettingValue, ValueKind};
use phalanx_gossip::member::MemberId;
use phalanx_trust::Secret;

/// The values that a setting accepts, and their conversion to `T`.
pub(crate) struct ValueType<T> {
    pub(crate) kind: ValueKind,
    /// Must succeed for every value that `kind` accepts.
    pub(crate) convert: fn(&SettingValue) -> Option<T>,
}

/// Builds a [`ValueType`] from `"word" => value` pairs.
macro_rules! choice {
    ($($word:literal => $value:expr),+) => {
        $crate::value::typed::ValueType {
            kind: $crate::value::kind::ValueKind::Choice(&[$($word),+]),
            convert: |value| match value.as_text()? {
                $($word => Some($value),)+
                _ => None,
            },
        }
    };
}
pub(crate) use choice;

pub(crate) const BOOL: ValueType<bool> = ValueType {
    kind: ValueKind::Bool,
    convert: |value| match value {
        SettingValue::Bool(value) => Some(*value),
        _ => None,
    },
};

pub(crate) const CONTACT: ValueType<ContactUrl> = ValueType {
    kind: ValueKind::ContactPoint,
    convert: |value| match value {
        SettingValue::ContactPoint(contact) => Some(contact.clone()),
        _ => None,
    },
};

pub(crate) const ID: ValueType<MemberId> = ValueType {
    kind: ValueKind::MemberId,
    convert: |value| MemberId::new(value.as_text()?).ok(),
};

pub(crate) const KEY_VALUE: ValueType<(String, String)> = ValueType {
    kind: ValueKind::KeyValue,
    convert: |entry| {
        let (key, value) = entry.as_text()?.split_once('=')?;
        Some((key.trim().to_owned(), value.trim().to_owned()))
    },
};

pub(crate) const PATH: ValueType<PathBuf> = ValueType {
    kind: ValueKind::Path,
    convert: |value| value.as_text().map(PathBuf::from),
};

/// A port, or `None` if it is disabled with -1.
pub(crate) const PORT_OR_OFF: ValueType<Option<u16>> = ValueType {
    kind: ValueKind::Int {
        min: -1,
        max: 65_535,
    },
    convert: |value| Some(value.as_int()?.try_into().ok()),
};

pub(crate) const SECRET: ValueType<Secret> = ValueType {
    kind: ValueKind::Secret,
    convert: |value| match value {
        SettingValue::Secret(secret) => Some(secret.clone()),
        _ => None,
    },
};

pub(crate) const fn count(max: i64) -> ValueType<NonZeroUsize> {
    ValueType {
        kind: ValueKind::Int { min: 1, max },
        convert: |value| NonZeroUsize::new(value.as_int()?.try_into().ok()?),
    }
}

pub(crate) const fn duration(min: Duration, max: Duration) -> ValueType<Duration> {
    ValueType {
        kind: ValueKind::Duration { min, max },
        convert: |value| match value {
            SettingValue::Duration(duration) => Some(*duration),
            _ => None,
        },
    }
}

pub(crate) const fn int<T: TryFrom<i64>>(min: i64, max: i64) -> ValueType<T> {
    ValueType {
        kind: ValueKind::Int { min, max },
        convert: |value| value.as_int()?.try_into().ok(),
    }
}

pub(crate) const fn size<T: TryFrom<u64>>(min: u64, max: u64) -> ValueType<T> {
    ValueType {
        kind: ValueKind::Size { min, max },
        convert: |value| match value {
            SettingValue::Size(bytes) => T::try_from(*bytes).ok(),
            _ => None,
        },
    }
}

/// A string that has been validated as `kind`.
pub(crate) const fn text(kind: ValueKind) -> ValueType<String> {
    ValueType {
        kind,
        convert: |value| value.as_text().map(str::to_owned),
    }
}
