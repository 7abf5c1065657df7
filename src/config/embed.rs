//! Lets an application configure its embedded node the same way as the daemon.

use std::path::Path;

use crate::admin::AdminConfig;
use crate::diagnostic::ConfigError;
use crate::load::{LoadedConfig, environment, load_embedded};
use phalanx_gossip::member::Role;
use phalanx_node::NodeBuilder;

/// Loads the settings that `phalanx broker` or `phalanx gateway` would use into a node builder.
///
/// `ZEEBE_…` environment variables override the YAML `file`, and later calls on the builder
/// override both. Contact points and metadata are the exception: the builder adds them to the
/// loaded values. Warnings are logged with `tracing`, for example if a setting is unknown or the
/// builder overrides a restriction such as the join token.
///
/// The settings may ask for TLS without naming a certificate, in which case the node won't start
/// unless you call [`NodeBuilder::credentials`]. Loaded identity rules and revocations apply
/// whichever credentials the node uses.
///
/// The daemon's defaults apply, so a broker's member id is `0` unless you change it. To serve the
/// management port as well, load its settings with `AdminConfig::load`.
///
/// # Errors
///
/// Fails if the file can't be read or any setting is invalid. The error lists every problem.
///
/// # Examples
///
/// ```no_run
/// # mod phalanx { pub mod config { pub use phalanx_config::load_builder as load; } pub mod members { pub use phalanx_gossip::member::Role; } }
/// # #[tokio::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// use phalanx::members::Role;
///
/// let node = phalanx::config::load(Role::Broker, None)?
///     .bind("127.0.0.1:0")
///     .metadata("service", "api")
///     .start()
///     .await?;
/// # Ok(())
/// # }
/// ```
pub fn load_builder(role: Role, file: Option<&Path>) -> Result<NodeBuilder, ConfigError> {
    Ok(load_and_warn(role, file)?.node.into())
}

impl AdminConfig {
    /// Loads the daemon's `management.server` settings, such as the port and its token.
    ///
    /// `MANAGEMENT_SERVER_…` environment variables override the YAML `file`. Pass the same
    /// arguments as to `config::load`. Returns `None` if the settings disable both the management
    /// port and the metrics port.
    ///
    /// # Errors
    ///
    /// Fails if the file can't be read or any setting is invalid, including the node's.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # mod phalanx { pub mod admin { pub use phalanx_config::AdminConfig; } pub mod members { pub use phalanx_gossip::member::Role; } }
    /// # fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use phalanx::admin::AdminConfig;
    /// use phalanx::members::Role;
    ///
    /// let config = AdminConfig::load(Role::Broker, Some("phalanx.yaml".as_ref()))?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn load(role: Role, file: Option<&Path>) -> Result<Option<Self>, ConfigError> {
        Ok(load_and_warn(role, file)?.admin)
    }
}

fn load_and_warn(role: Role, file: Option<&Path>) -> Result<LoadedConfig, ConfigError> {
    let loaded = load_embedded(role, file, environment())?;
    for warning in &loaded.warnings {
        tracing::warn!("{warning}");
    }
    Ok(loaded)
}
