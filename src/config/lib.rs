//! Loads the settings of a node from a YAML file and the environment. Names and defaults are
//! Zeebe's.
//!
//! [`load()`] returns a [`NodeConfig`](phalanx_node::NodeConfig), the [`ResolvedSettings`] with
//! their [`SettingSource`]s, and warnings. If it fails, the [`ConfigError`] lists all problems.
//! This package does not open certificates, keys or tokens.
//!
//! | module | owns |
//! |---|---|
//! | `spelling`, `value` | the spellings of keys; the types of values and their parsers |
//! | `admin`, `draft` | the configuration types that the settings fill |
//! | [`schema`] | every key with its type and default |
//! | `diagnostic`, `lint` | errors and warnings; detection of likely mistakes |
//! | [`source`] | raw values from YAML and the environment |
//! | `settings` | precedence between sources, and the parsed values |
//! | `validate` | checks that involve several settings |
//! | `load`, `embed`, `reload` | the entry points; start here |
//!
//! As an invariant, [`load()`] returns no value outside its documented range.
//!
//! Run the tests with `cargo test -p phalanx-config`.

mod admin;
mod diagnostic;
mod draft;
mod embed;
mod lint;
mod load;
mod reload;
pub mod schema;
mod settings;
pub mod source;
mod spelling;
#[cfg(test)]
mod tests;
mod validate;
mod value;

pub use admin::{AdminConfig, AdminTlsConfig, ClientCertConfig, MetricsPort};
pub use diagnostic::{ConfigError, Diagnostic};
pub use embed::load_builder;
pub use load::{LoadedConfig, environment, load, load_mappings, load_with_flags};
pub use phalanx_gossip::member::{ContactPoint, ContactPointError, HostError};
pub use phalanx_node::TrustOverlap;
pub use reload::{ConfigReloadError, ConfigReloadOutcome, ReloadableConfig};
pub use schema::Setting;
pub use settings::{DisplayValue, ResolvedSettings, SettingEntry};
pub use source::origin::{FilePosition, SettingSource};
pub use source::reader::{FlagValue, LOG_LEVEL_VARIABLE};
pub use value::MASK;
pub use value::contact_point::{ContactScheme, ContactUrl};
pub use value::kind::{SettingValue, ValueError, ValueKind};
pub use value::parse::duration as parse_duration;
