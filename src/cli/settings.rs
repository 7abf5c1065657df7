//! [`SettingArgs`]: the configuration file, and the flags that override settings.

use std::path::PathBuf;

use phalanx_config::{ConfigError, FlagValue, LoadedConfig};
use phalanx_gossip::member::Role;

/// The sources of a node's settings besides the environment.
#[derive(Clone, Debug, Default, PartialEq, Eq, clap::Args)]
pub(crate) struct SettingArgs {
    /// Configuration file, overridden by environment variables, then by flags.
    #[arg(long, value_name = "FILE")]
    pub(crate) config: Option<PathBuf>,
    /// Member id: a broker's numeric `nodeId` or a gateway's `memberId`.
    #[arg(long, value_name = "ID", alias = "node", value_parser = not_empty)]
    id: Option<String>,
    /// Listen address for cluster traffic: HOST, HOST:PORT or :PORT.
    #[arg(long, value_name = "ADDRESS", value_parser = parse_address)]
    bind: Option<String>,
    /// Address advertised to other nodes: HOST, HOST:PORT or :PORT.
    #[arg(long, value_name = "ADDRESS", value_parser = parse_address)]
    advertise: Option<String>,
    /// Contact points (repeatable or comma-separated). :PORT means this machine.
    #[arg(long, value_name = "HOST:PORT", alias = "contact")]
    join: Vec<String>,
    /// Management port (-1 to disable, 0 for any free port).
    #[arg(long, value_name = "PORT", allow_negative_numbers = true, value_parser = not_empty)]
    management_port: Option<String>,
}

impl SettingArgs {
    /// Reads the settings from the file, the environment and the flags.
    pub(crate) fn load(&self, role: Role) -> Result<LoadedConfig, ConfigError> {
        let environment = phalanx_config::environment();
        phalanx_config::load_with_flags(
            role,
            self.config.as_deref(),
            environment,
            &self.flags(role),
        )
    }

    /// Returns the settings that the flags stand for.
    pub(crate) fn flags(&self, role: Role) -> Vec<FlagValue> {
        let cluster = format!("zeebe.{role}.cluster");
        let (id, network) = match role {
            Role::Broker => ("nodeId", "zeebe.broker.network.internalApi"),
            Role::Gateway => ("memberId", cluster.as_str()),
        };
        let (host, port) = split_address(self.bind.as_deref());
        let (advertised_host, advertised_port) = split_address(self.advertise.as_deref());
        // A broker's `internalApi.host` also overrides `network.advertisedHost`. So the flag resets
        // it, and sets `network.host`.
        let (host_prefix, reset) = match role {
            Role::Broker => ("zeebe.broker.network", host.and(Some(""))),
            Role::Gateway => (network, None),
        };
        let contacts = self.join.iter().flat_map(|list| list.split(','));
        let contacts: Vec<_> = contacts.map(with_default_host).collect();
        let contacts = (!contacts.is_empty()).then(|| contacts.join(","));
        [
            ("--id", cluster.as_str(), id, self.id.as_deref()),
            ("--bind", host_prefix, "host", host),
            ("--bind", network, "host", reset),
            ("--bind", network, "port", port),
            ("--advertise", network, "advertisedHost", advertised_host),
            ("--advertise", network, "advertisedPort", advertised_port),
            (
                "--join",
                &cluster,
                "initialContactPoints",
                contacts.as_deref(),
            ),
            (
                "--management-port",
                "management.server",
                "port",
                self.management_port.as_deref(),
            ),
        ]
        .into_iter()
        .filter_map(|(flag, prefix, name, value)| {
            Some(FlagValue {
                flag,
                key: format!("{prefix}.{name}"),
                value: value?.to_owned(),
            })
        })
        .collect()
    }
}

/// Refuses an empty value, which mostly comes from a missing shell variable. It would select the
/// default, such as the id 0 or all addresses, even if the file has a value.
fn not_empty(text: &str) -> Result<String, &'static str> {
    if text.trim().is_empty() {
        return Err("the value is empty; provide one or omit the flag");
    }
    Ok(text.to_owned())
}

fn parse_address(text: &str) -> Result<String, &'static str> {
    match split_address(Some(text)) {
        (_, Some("")) => Err("missing port after the colon"),
        _ => not_empty(text),
    }
}

/// Expands `:PORT` to a loopback address, for flags that say where to connect.
pub(crate) fn with_default_host(address: &str) -> String {
    match split_address(Some(address.trim())) {
        (None, Some(port)) if !port.is_empty() => format!("127.0.0.1:{port}"),
        _ => address.to_owned(),
    }
}

/// Splits an address into host and port. Each of them may be missing. The settings validate them.
fn split_address(address: Option<&str>) -> (Option<&str>, Option<&str>) {
    match address.and_then(|address| address.rsplit_once(':')) {
        Some(("", port)) => (None, Some(port)),
        Some((host, port)) if host.ends_with(']') || !host.contains(':') => {
            (Some(host), Some(port))
        }
        _ => (address, None),
    }
}
