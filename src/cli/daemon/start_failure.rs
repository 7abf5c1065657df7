//! Turns startup errors into reports that name the setting responsible, its variable and a remedy.

use std::error::Error;
use std::io;

use crate::term::error::ErrorReport;
use crate::term::exit::CommandError;
use crate::term::exit::ExitStatus;
use phalanx_admin::AdminError;
use phalanx_config::{ResolvedSettings, Setting, SettingSource};
use phalanx_gossip::member::Role;
use phalanx_node::{ConfigField, StartError, TokenLoadError};
use phalanx_trust::{CertLoadError, CertSource};

/// Explains why the node failed to start.
pub(crate) fn from_start_error(
    error: &StartError,
    role: Role,
    settings: &ResolvedSettings,
) -> CommandError {
    let is_invalid = matches!(
        error,
        StartError::Invalid { .. } | StartError::Token(TokenLoadError::Unusable { .. })
    );
    let report = match error {
        StartError::Tls(error) => error.into(),
        _ => ErrorReport::split(&error.to_string(), error.remedy()),
    };
    explain(settings, &candidate_keys(error, role), is_invalid, report)
}

/// Explains why the management port failed to open.
pub(crate) fn from_admin_error(error: &AdminError, settings: &ResolvedSettings) -> CommandError {
    let keys = [error.setting.to_owned()];
    let certificate = error.source().and_then(|it| it.downcast_ref());
    let remedy = certificate.and_then(CertLoadError::remedy);
    // Unlike `Display`, `Debug` includes the causes.
    let text = format!("{error:?}");
    let report = ErrorReport::split(&text, remedy.as_deref().or_else(|| error.remedy()));
    explain(settings, &keys, error.is_invalid, report)
}

fn explain(
    settings: &ResolvedSettings,
    keys: &[String],
    is_invalid: bool,
    mut report: ErrorReport,
) -> CommandError {
    let exit = if is_invalid {
        ExitStatus::Usage
    } else {
        ExitStatus::CannotStart
    };
    report.note = effective_setting(settings, keys)
        .map(|setting| format!("configured by {}", describe_setting(setting)));
    CommandError::new(exit, report)
}

/// Returns the settings that could have caused the error, highest precedence first.
fn candidate_keys(error: &StartError, role: Role) -> Vec<String> {
    let is_broker = role == Role::Broker;
    let hosts: &[&str] = if is_broker {
        &["network.internalApi.host", "network.host"]
    } else {
        &["cluster.host"]
    };
    let is_host_error = match error {
        // These two errors point to the port setting. All other errors point to the host setting.
        StartError::Bind(error) => !matches!(
            error.source.kind(),
            io::ErrorKind::AddrInUse | io::ErrorKind::PermissionDenied
        ),
        StartError::Resolve { field, .. } => *field == ConfigField::Bind,
        _ => false,
    };
    let paths: &[&str] = match (error, error.field()) {
        (StartError::Tls(error), _) => {
            let security = if is_broker { "network" } else { "cluster" };
            let names: &[&str] = match error.cert_source {
                CertSource::CertificateChain => &["certificateChain", "certificateChainPath"],
                CertSource::PrivateKey => &["privateKey", "privateKeyPath"],
                other => &[other.setting()],
            };
            let path = |name: &&str| format!("zeebe.{role}.{security}.security.{name}");
            return names.iter().map(path).collect();
        }
        _ if is_host_error => hosts,
        (_, Some(ConfigField::AdvertisedHost)) if is_broker => &[
            "network.internalApi.advertisedHost",
            "network.advertisedHost",
        ],
        (_, Some(ConfigField::AdvertisedHost)) => &["cluster.advertisedHost"],
        (_, Some(ConfigField::Bind)) if is_broker => &["network.internalApi.port"],
        (_, Some(ConfigField::Bind)) => &["cluster.port"],
        (_, Some(ConfigField::QuicPort)) if is_broker => &["network.quic.port"],
        (_, Some(ConfigField::QuicPort)) => &["cluster.quic.port"],
        (_, Some(ConfigField::ClusterId)) => &["cluster.clusterId"],
        (_, Some(ConfigField::ClusterName)) => &["cluster.clusterName"],
        (_, Some(ConfigField::Token)) => &[
            "cluster.tokenFile",
            "cluster.token",
            "cluster.initialContactPoints",
        ],
        _ => &[],
    };
    let path = |path: &&str| format!("zeebe.{role}.{path}");
    paths.iter().map(path).collect()
}

/// Returns the first of `keys` that was set explicitly, falling back to the last.
fn effective_setting<'a>(settings: &'a ResolvedSettings, keys: &[String]) -> Option<&'a Setting> {
    let found = |key: &String| settings.iter().find(|setting| setting.key.path == *key);
    let mut candidates = keys.iter().filter_map(found);
    let set = candidates
        .clone()
        .find(|setting| setting.is_set() && !setting.source.is_default());
    set.or_else(|| candidates.next_back())
}

/// Formats a setting's key with its variable or flag, plus its position if it came from a file.
fn describe_setting(setting: &Setting) -> String {
    let key = &setting.key.path;
    match &setting.source {
        SettingSource::Default => format!("{key} ({})", setting.key.variable),
        SettingSource::Environment { variable } => format!("{key} ({variable})"),
        SettingSource::Flag { flag } => format!("{key} ({flag})"),
        SettingSource::File { .. } => {
            format!("{key} ({}) at {}", setting.key.variable, setting.source)
        }
    }
}
