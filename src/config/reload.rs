//! Reloads a running node's settings from its configuration file.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;

use crate::diagnostic::ConfigError;
use crate::load::{LoadedConfig, environment, load_with_flags};
use crate::schema::{SettingKey, table};
use crate::settings::ResolvedSettings;
use crate::source::reader::FlagValue;
use phalanx_common::Remedy;
use phalanx_gossip::member::Role;
use phalanx_node::tls_inputs;
use phalanx_node::{AdminHandle, Node, ReloadError, ReloadOutcome, ReloadTarget, TrustOverlap};
use phalanx_trust::Secret;

/// A running node's settings, and the file to reload them from.
///
/// For a node configured in code, use [`ReloadableConfig::default`], which has neither settings nor
/// a file.
#[derive(Debug, Default)]
pub struct ReloadableConfig {
    location: Option<ConfigLocation>,
    current: Mutex<Arc<ResolvedSettings>>,
    /// Held throughout a reload, so that an older read can't overwrite a newer one.
    reloading: tokio::sync::Mutex<()>,
}

#[derive(Debug)]
struct ConfigLocation {
    section: Role,
    file: Option<PathBuf>,
    flags: Vec<FlagValue>,
}

/// The result of [`ReloadableConfig::reload`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ConfigReloadOutcome {
    /// The certificates now in use, or `None` if the node has no certificate files.
    pub trust: Option<ReloadOutcome>,
    /// The keys of the changed settings that took effect.
    pub applied: Vec<String>,
    /// The keys of the changed settings that won't take effect until a restart.
    pub needs_restart: Vec<String>,
}

/// Error returned when a reload fails. The node keeps its current settings and certificates.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ConfigReloadError {
    /// The file or the environment is invalid.
    #[error("invalid configuration; keeping the current settings and certificates")]
    Config(#[from] ConfigError),
    /// There are no certificate files to reload, and the changed settings require a restart.
    #[error("no certificate files to reload, and the changed settings need a restart: {0}")]
    NeedsRestart(String),
    /// The certificates could not be loaded.
    #[error(transparent)]
    Trust(#[from] ReloadError),
}

impl Remedy for ConfigReloadError {
    fn remedy(&self) -> Option<String> {
        match self {
            Self::Trust(error) => error.remedy(),
            _ => None,
        }
    }
}

impl ReloadableConfig {
    /// Wraps settings that [`load_with_flags`] loaded from `section`, `file`, `flags` and this
    /// process's environment.
    #[must_use]
    #[doc(hidden)]
    pub fn new(
        section: Role,
        file: Option<&Path>,
        flags: Vec<FlagValue>,
        settings: ResolvedSettings,
    ) -> Self {
        Self {
            location: Some(ConfigLocation {
                section,
                file: file.map(Path::to_owned),
                flags,
            }),
            current: Mutex::new(Arc::new(settings)),
            ..Self::default()
        }
    }

    /// Returns the settings currently in effect.
    #[must_use]
    #[doc(hidden)]
    pub fn settings(&self) -> Arc<ResolvedSettings> {
        Arc::clone(&self.current.lock())
    }

    /// Rereads the file and applies changes to the certificates, certificate rules and contact
    /// points.
    ///
    /// Any other changes need a restart and are listed in the outcome. With [`TrustOverlap::Skip`],
    /// certificates are reloaded as in [`Node::reload_tls_without_overlap`].
    ///
    /// # Errors
    ///
    /// Returns [`ConfigReloadError`] if the reload fails, in which case nothing has changed.
    #[doc(hidden)]
    pub async fn reload(
        &self,
        node: &Node,
        overlap: TrustOverlap,
    ) -> Result<ConfigReloadOutcome, ConfigReloadError> {
        let _one_at_a_time = self.reloading.lock().await;
        let result = self.apply(node, overlap).await;
        let record =
            |result| AdminHandle::new(node).record_reload(ReloadTarget::Configuration, result);
        match &result {
            Err(error @ ConfigReloadError::Config(_)) => record(Err(error as _)),
            // The node records these itself.
            Err(ConfigReloadError::Trust(
                ReloadError::Load(_) | ReloadError::WouldDistrustAllMembers { .. },
            )) => {}
            _ => record(Ok(())),
        }
        result
    }

    async fn apply(
        &self,
        node: &Node,
        overlap: TrustOverlap,
    ) -> Result<ConfigReloadOutcome, ConfigReloadError> {
        let Some(ConfigLocation {
            section,
            file,
            flags,
        }) = &self.location
        else {
            let trust = if overlap == TrustOverlap::Keep {
                node.reload_tls().await?
            } else {
                node.reload_tls_without_overlap().await?
            };
            return Ok(ConfigReloadOutcome {
                trust: Some(trust),
                applied: Vec::new(),
                needs_restart: Vec::new(),
            });
        };
        let section = *section;
        let file = file.clone();
        let flags = flags.clone();
        let read = tokio::task::spawn_blocking(move || {
            load_with_flags(section, file.as_deref(), environment(), &flags)
        });
        let LoadedConfig {
            node: config,
            settings,
            warnings,
            ..
        } = read.await.map_err(|_| ReloadError::NotRunning)??;
        for warning in &warnings {
            tracing::warn!("{warning}");
        }
        let current = self.settings();
        let problems = current.validate_reload(&settings);
        if !problems.is_empty() {
            return Err(ConfigError::Settings { problems, warnings }.into());
        }
        let changed = current.changed(&settings);
        // A join token in a contact point applies to the whole node, so changing it requires a
        // restart.
        let has_same_token = contact_token(&current) == contact_token(&settings);
        // TLS can't be toggled at run time. If the TLS switch has changed, the other TLS settings
        // must wait for the restart too.
        let has_same_switch = !changed.iter().any(|key| key.is_tls_switch());
        let is_applied = |key: &SettingKey| {
            key.spec.is_reloadable
                && (has_same_switch || !key.needs_tls())
                && (has_same_token || !key.is(&table::CONTACT_POINTS))
        };
        let (applied, needs_restart): (Vec<_>, Vec<_>) =
            changed.into_iter().partition(|key| is_applied(key));
        let has_new_contacts = applied.iter().any(|key| key.is(&table::CONTACT_POINTS));
        let (applied, needs_restart) = (paths(&applied), paths(&needs_restart));
        if !needs_restart.is_empty() {
            let settings = needs_restart.join(", ");
            tracing::warn!(settings, "changed settings need a restart");
        }
        let reloaded = match tls_inputs(&config) {
            Some(inputs) => AdminHandle::new(node).replace_tls(inputs).await,
            None => node.reload_tls().await,
        };
        let mut trust = match reloaded {
            Err(ReloadError::TlsDisabled) if has_new_contacts || needs_restart.is_empty() => None,
            Err(ReloadError::TlsDisabled) => {
                return Err(ConfigReloadError::NeedsRestart(needs_restart.join(", ")));
            }
            reloaded => Some(reloaded?),
        };
        if overlap == TrustOverlap::Skip && trust.is_some() {
            trust = Some(node.reload_tls_without_overlap().await?);
        }
        if has_new_contacts {
            let set = node.set_contact_points(&config.contact_points).await;
            set.expect("contact points round-trip through Display");
        }
        if !applied.is_empty() {
            let settings = applied.join(", ");
            tracing::info!(settings, "applied new settings");
        }
        let updated = ResolvedSettings::clone(&current).with_values_from(&settings, is_applied);
        let mut current = self.current.lock();
        *current = Arc::new(updated);
        Ok(ConfigReloadOutcome {
            trust,
            applied,
            needs_restart,
        })
    }
}

fn paths(keys: &[&SettingKey]) -> Vec<String> {
    keys.iter().map(|key| key.path.clone()).collect()
}

/// Returns the join token embedded in the contact points, if any.
fn contact_token(settings: &ResolvedSettings) -> Option<Secret> {
    let mut contacts = settings.get(&table::CONTACT_POINTS).into_iter();
    contacts.find_map(|contact| contact.token)
}
