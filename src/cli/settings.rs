//! Command-line flags for choosing a configuration file and overriding settings.

use std::ffi::OsStr;
use std::path::PathBuf;

use clap::builder::TypedValueParser;
use clap::error::ErrorKind;
use phalanx_config::schema::{SettingSpec, table};
use phalanx_config::{ConfigError, FlagValue, LoadedConfig};
use phalanx_gossip::member::Role;

/// Options for commands that load a node's configuration.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct SettingArgs {
    /// Configuration file. Environment variables override it, and flags override both.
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
    /// Loads the settings from the file, the environment and these flags.
    pub(crate) fn load(&self, role: Role) -> Result<LoadedConfig, ConfigError> {
        self.load_from(role, phalanx_config::environment())
    }

    /// Like [`Self::load`], but with another process's environment.
    pub(crate) fn load_from(
        &self,
        role: Role,
        environment: impl Iterator<Item = (String, String)>,
    ) -> Result<LoadedConfig, ConfigError> {
        phalanx_config::load_with_flags(
            role,
            self.config.as_deref(),
            environment,
            &self.flags(role),
        )
    }

    /// Translates the flags into settings.
    pub(crate) fn flags(&self, role: Role) -> Vec<FlagValue> {
        let (id, advertised): (&SettingSpec, _) = match role {
            Role::Broker => (&table::NODE_ID, &table::INTERNAL_ADVERTISED_HOST),
            Role::Gateway => (&table::MEMBER_ID, &table::ADVERTISED_HOST),
        };
        let (host, port) = split_address(self.bind.as_deref());
        let (advertised_host, advertised_port) = split_address(self.advertise.as_deref());
        // Setting a broker's `internalApi.host` would also override `network.advertisedHost`. To
        // avoid that, `--bind` clears `internalApi.host` and sets `network.host` instead.
        let reset = (host.is_some() && role == Role::Broker).then_some("");
        let contacts = self.join.iter().flat_map(|list| list.split(','));
        let contacts: Vec<_> = contacts.map(with_default_host).collect();
        let contacts = (!contacts.is_empty()).then(|| {
            // `--join ""` clears the list, whereas a blank value would select a gateway's default.
            if contacts.iter().all(|contact| contact.trim().is_empty()) {
                "[]".to_owned()
            } else {
                contacts.join(",")
            }
        });
        let flags: [(_, &SettingSpec, _); _] = [
            ("--id", id, self.id.as_deref()),
            ("--bind", &table::HOST, host),
            ("--bind", &table::INTERNAL_HOST, reset),
            ("--bind", &table::PORT, port),
            ("--advertise", advertised, advertised_host),
            ("--advertise", &table::ADVERTISED_PORT, advertised_port),
            ("--join", &table::CONTACT_POINTS, contacts.as_deref()),
            (
                "--management-port",
                &table::ADMIN_PORT,
                self.management_port.as_deref(),
            ),
        ];
        flags
            .into_iter()
            .filter_map(|(flag, row, value)| {
                Some(FlagValue {
                    flag,
                    key: row.key(role),
                    value: value?.to_owned(),
                })
            })
            .collect()
    }
}

/// Parses an address that may contain a token. Unlike clap's own errors, this parser's don't repeat
/// the value.
#[derive(Clone)]
pub(crate) struct RedactingParser<T> {
    /// How errors refer to the option.
    pub(crate) name: &'static str,
    pub(crate) parse: fn(&str) -> Result<T, String>,
}

impl<T: Clone + Send + Sync + 'static> TypedValueParser for RedactingParser<T> {
    type Value = T;

    fn parse_ref(
        &self,
        command: &clap::Command,
        _: Option<&clap::Arg>,
        value: &OsStr,
    ) -> Result<T, clap::Error> {
        (self.parse)(&value.to_string_lossy()).map_err(|cause| {
            let text = format!("invalid value for {}: {cause}\n", self.name);
            clap::Error::raw(ErrorKind::ValueValidation, text).with_cmd(command)
        })
    }
}

/// Rejects an empty value, which usually comes from an unset shell variable. An empty value would
/// otherwise override the file with a default, such as id 0 or listening on all addresses.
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

/// Splits an address into its host and port, either of which may be missing. Both are validated
/// later, as settings.
fn split_address(address: Option<&str>) -> (Option<&str>, Option<&str>) {
    match address.and_then(|address| address.rsplit_once(':')) {
        Some(("", port)) => (None, Some(port)),
        Some((host, port)) if host.ends_with(']') || !host.contains(':') => {
            (Some(host), Some(port))
        }
        _ => (address, None),
    }
}
