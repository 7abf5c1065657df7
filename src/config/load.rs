//! Loads a configuration by reading each source, resolving the settings and validating the result.

use std::path::Path;

use crate::admin::AdminConfig;
use crate::consumer::Consumer;
use crate::diagnostic::{ConfigError, Diagnostic, Diagnostics};
use crate::origin::SettingSource;
use crate::schema::SettingSpec;
use crate::settings::{ResolvedSettings, Setting};
use crate::source::layer::Layer;
use crate::source::reader::SourceReader;
use crate::source::yaml::{self, YamlNode, YamlSyntaxError};
use crate::source::{FlagValue, read_text};
use crate::value::kind::ValueKind;
use crate::value::mask::masked_path;
use crate::{lint, validate};
use phalanx_gossip::member::Role;
use phalanx_node::NodeConfig;

/// A validated configuration, as returned by [`load`].
#[derive(Clone, Debug)]
pub struct LoadedConfig {
    /// The node's configuration.
    pub node: NodeConfig,
    /// The management port's configuration, or `None` if it is disabled.
    pub admin: Option<AdminConfig>,
    /// Every setting's value and where it came from.
    pub settings: ResolvedSettings,
    /// Warnings to show to the operator.
    pub warnings: Vec<Diagnostic>,
}

impl LoadedConfig {
    /// Returns a warning for each configured file that doesn't exist.
    ///
    /// These aren't errors, since the configuration may be intended for another machine.
    #[must_use]
    pub fn missing_files(&self) -> Vec<Diagnostic> {
        let has_tls = self.node.require_tls;
        let missing = |setting: &Setting| {
            let key = setting.key;
            let is_effective = has_tls || !key.needs_tls();
            if key.spec.kind != ValueKind::Path || !is_effective {
                return None;
            }
            let file = Path::new(setting.values().next()?.as_text()?);
            let text = format!("file {} does not exist", masked_path(file).display());
            (!file.exists()).then(|| Diagnostic::new(key, &setting.source, text, ""))
        };
        self.settings.iter().filter_map(missing).collect()
    }
}

/// Loads the configuration for the role given by `section`, with `environment` overriding `file`.
///
/// Unknown names and the other role's settings have no effect. They are errors if they ask for a
/// protection that this node wouldn't get.
///
/// # Errors
///
/// Returns [`ConfigError`] if the file can't be read or isn't valid YAML, or if any settings are
/// invalid. The error lists every invalid setting.
///
/// # Examples
///
/// ```
/// use phalanx_gossip::member::Role;
///
/// let environment = [("ZEEBE_BROKER_CLUSTER_NODEID".to_owned(), "2".to_owned())];
/// let loaded = phalanx_config::load(Role::Broker, None, environment.into_iter())?;
/// assert_eq!(loaded.node.member_id.unwrap().as_str(), "2");
/// assert_eq!(loaded.node.bind_port, 26_502);
/// # Ok::<(), phalanx_config::ConfigError>(())
/// ```
pub fn load(
    section: Role,
    file: Option<&Path>,
    environment: impl Iterator<Item = (String, String)>,
) -> Result<LoadedConfig, ConfigError> {
    load_with_flags(section, file, environment, &[])
}

/// Like [`load`], but also applies command-line flags, which override the environment.
///
/// # Errors
///
/// Fails in the same cases as [`load`].
pub fn load_with_flags(
    section: Role,
    file: Option<&Path>,
    environment: impl Iterator<Item = (String, String)>,
    flags: &[FlagValue],
) -> Result<LoadedConfig, ConfigError> {
    load_file(section, Consumer::Daemon, file, environment, flags)
}

/// Like [`load`], but for an application, which may supply the credentials afterwards.
///
/// # Errors
///
/// Fails like [`load`], except that TLS may be enabled without a chain and key, and its rules may
/// be set without `security.enabled`.
pub fn load_embedded(
    section: Role,
    file: Option<&Path>,
    environment: impl Iterator<Item = (String, String)>,
) -> Result<LoadedConfig, ConfigError> {
    load_file(section, Consumer::Application, file, environment, &[])
}

/// Like [`load`], but only returns a broker's explicit membership settings, including
/// `udpEnabled`, and any warnings.
///
/// # Errors
///
/// Fails like [`load`], except that problems with other settings are ignored. A production file is
/// often incomplete without the secrets in its environment.
pub fn load_membership(
    file: &Path,
    environment: impl Iterator<Item = (String, String)>,
) -> Result<(Vec<MembershipSetting>, Vec<Diagnostic>), ConfigError> {
    let loaded = load_file(
        Role::Broker,
        Consumer::Detector,
        Some(file),
        environment,
        &[],
    )?;
    let settings = loaded
        .settings
        .iter()
        .filter(|setting| setting.key.spec.affects_detection() && setting.is_explicit())
        .flat_map(|setting| {
            setting.values().map(|value| MembershipSetting {
                spec: setting.key.spec,
                value: value.to_string(),
                source: setting.source.clone(),
            })
        });
    Ok((settings.collect(), loaded.warnings))
}

/// A setting returned by [`load_membership`].
#[derive(Clone, Debug)]
pub struct MembershipSetting {
    /// The setting's row in the schema.
    pub spec: &'static SettingSpec,
    /// The value in its canonical form, which never needs quoting.
    pub value: String,
    /// Where the value came from.
    pub source: SettingSource,
}

/// Like [`load`], but reads already parsed mappings from anywhere in `file`, with later mappings
/// overriding earlier ones.
///
/// This is meant for simulation scenarios. Every unknown name is an error, so that a typo can't
/// make a scenario pass.
pub fn load_mappings(
    section: Role,
    file: &Path,
    mappings: &[&YamlNode],
    environment: impl Iterator<Item = (String, String)>,
) -> Result<LoadedConfig, ConfigError> {
    let trees = mappings.iter().map(|root| (file, *root));
    load_trees(section, Consumer::Scenario, trees, environment, &[])
}

fn load_file(
    role: Role,
    consumer: Consumer,
    file: Option<&Path>,
    environment: impl Iterator<Item = (String, String)>,
    flags: &[FlagValue],
) -> Result<LoadedConfig, ConfigError> {
    let root = file.map(parse_file).transpose()?;
    load_trees(role, consumer, file.zip(root.as_ref()), environment, flags)
}

fn load_trees<'a>(
    role: Role,
    consumer: Consumer,
    trees: impl IntoIterator<Item = (&'a Path, &'a YamlNode)>,
    environment: impl Iterator<Item = (String, String)>,
    flags: &[FlagValue],
) -> Result<LoadedConfig, ConfigError> {
    let mut diagnostics = Diagnostics::new(consumer);
    let mut reader = SourceReader::new(role, &mut diagnostics);
    let mut from_file = Layer::default();
    for (file, root) in trees {
        from_file.merge(reader.read_tree(file, root));
    }
    let mut overrides = reader.read_variables(environment);
    overrides.yield_to(&from_file);
    overrides.override_with(reader.read_flags(flags));
    let leftovers = reader.finish();

    let settings = ResolvedSettings::resolve(role, &from_file, &overrides, &mut diagnostics);
    lint::check(role, consumer, &settings, &leftovers, &mut diagnostics);
    let source_warnings = diagnostics.warnings.len();
    let (node, admin) = validate::build_config(role, consumer, &settings, &mut diagnostics);
    if diagnostics.errors.is_empty() {
        return Ok(LoadedConfig {
            node,
            admin,
            settings,
            warnings: diagnostics.warnings,
        });
    }
    // Validation substituted defaults for the invalid values, so its warnings would be misleading.
    diagnostics.warnings.truncate(source_warnings);
    Err(ConfigError::Settings {
        problems: diagnostics.errors,
        warnings: diagnostics.warnings,
    })
}

/// Returns this process's environment variables, replacing invalid UTF-8 with U+FFFD, which
/// no setting accepts.
pub fn environment() -> impl Iterator<Item = (String, String)> {
    std::env::vars_os().map(|(name, value)| {
        let text = |part: std::ffi::OsString| part.to_string_lossy().into_owned();
        (text(name), text(value))
    })
}

fn parse_file(file: &Path) -> Result<YamlNode, ConfigError> {
    let text = read_text(file).map_err(|cause| ConfigError::Read {
        file: masked_path(file),
        cause,
    })?;
    yaml::parse(&text).map_err(|YamlSyntaxError { at, message }| ConfigError::Syntax {
        file: file.to_owned(),
        line: at.line,
        column: at.column,
        message,
    })
}
