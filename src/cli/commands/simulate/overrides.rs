//! Takes membership settings from a broker's configuration, for `--config`.

use std::path::{Path, PathBuf};

use crate::term::escape::argument;
use crate::term::output::{print_warning, report_warnings};
use phalanx_common::{escape_line, shell_quote};
use phalanx_config::schema::{self, SettingKey};
use phalanx_config::{
    ConfigError, LOG_LEVEL_VARIABLE, MembershipSetting, environment, load_membership,
};
use phalanx_gossip::member::Role;
use phalanx_simulation::scenario;

/// Everything that a run depends on besides its scenario and seed.
#[derive(Debug, Default)]
pub(super) struct Overrides {
    pub(super) settings: Vec<MembershipSetting>,
    file: Option<PathBuf>,
    /// The membership variables that were read, as shell assignments.
    variables: Vec<String>,
}

impl Overrides {
    /// Reads `file` and the environment, and warns about anything that is ignored.
    ///
    /// Without a file, the environment is ignored too, so that a stray variable can't change a run.
    pub(super) fn load(file: Option<&Path>) -> Result<Self, ConfigError> {
        let Some(file) = file else {
            warn_of_variables();
            return Ok(Self::default());
        };
        let (settings, warnings) = load_membership(file, environment())?;
        report_warnings(&warnings);
        let assignment = |key: &SettingKey| {
            let setting = settings.iter().find(|setting| key.is(setting.spec))?;
            Some(format!("{}={}", key.variable, shell_quote(&setting.value)))
        };
        let variables = environment()
            .filter_map(|(name, _)| schema::find_key(&name))
            .filter(|key| is_overridable(key))
            .filter_map(assignment)
            .collect();
        Ok(Self {
            settings,
            file: Some(file.to_owned()),
            variables,
        })
    }

    /// Lists the settings and their sources, or returns `None` if `--config` wasn't given.
    pub(super) fn describe(&self) -> Option<String> {
        let file = self.file.as_ref()?.display();
        if self.settings.is_empty() {
            return Some(escape_line(&format!(
                "no broker membership settings found in {file} or the environment"
            )));
        }
        let line = |setting: &MembershipSetting| {
            let MembershipSetting {
                spec,
                value,
                source,
            } = setting;
            escape_line(&format!("using {}: {value} from {source}", spec.name))
        };
        let lines: Vec<_> = self.settings.iter().map(line).collect();
        Some(lines.join("\n"))
    }

    /// Returns a shell command that reproduces a run.
    pub(super) fn replay_command(&self, scenario: &Path, seed: u64) -> String {
        let mut words = self.variables.clone();
        words.push(format!(
            "phalanx simulate {} --seeds {seed}",
            argument(scenario)
        ));
        if let Some(file) = &self.file {
            words.push(format!("--config {}", argument(file)));
        }
        words.join(" ")
    }
}

fn warn_of_variables() {
    for (name, _) in environment() {
        if !name.to_ascii_uppercase().starts_with("ZEEBE") || name == LOG_LEVEL_VARIABLE {
            continue;
        }
        let advice = match schema::find_key(&name) {
            Some(key) if is_overridable(key) => {
                format!("pass --config, or {}", scenario::setting_advice(key))
            }
            Some(key) => scenario::setting_advice(key),
            None => "settings belong under `nodes.config`".to_owned(),
        };
        let name = escape_line(&name);
        print_warning(format!(
            "{name} is ignored because simulations only read the scenario; {advice}"
        ));
    }
}

fn is_overridable(key: &SettingKey) -> bool {
    key.spec.affects_detection() && key.section == Some(Role::Broker)
}
