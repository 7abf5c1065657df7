//! Lets an application configure its embedded node the same way as the daemon.

use std::path::Path;

use crate::diagnostic::ConfigError;
use crate::load::{environment, load_embedded};
use phalanx_gossip::member::Role;
use phalanx_node::NodeBuilder;

/// Loads the settings that `phalanx broker` or `phalanx gateway` would use into a node builder.
///
/// `ZEEBE_…` environment variables override the YAML `file`, and later calls on the builder
/// override both. Contact points and metadata are the exception: the builder adds them to the
/// loaded values. Warnings are logged with `tracing`, for example if a setting is unknown or the
/// builder overrides a restriction such as the join token.
///
/// The settings may enable TLS without naming a certificate, in which case the node won't start
/// unless you call [`NodeBuilder::credentials`]. Loaded identity rules and revocations apply
/// whichever credentials the node uses.
///
/// The daemon's defaults apply, so a broker's member id is `0` unless you change it. The
/// `management.server` settings are validated, but no management port is opened.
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
    let loaded = load_embedded(role, file, environment())?;
    for warning in &loaded.warnings {
        tracing::warn!("{warning}");
    }
    Ok(loaded.node.into())
}
