//! Reads a configuration file, and the files that it imports with `spring.config.import`.

use std::fs;
use std::path::{self, Path, PathBuf};
use std::sync::Arc;

use super::flatten;
use super::origin::SettingSource;
use super::placeholder::{EnvVars, PlaceholderResolver};
use super::yaml::{self, YamlNode, YamlSyntaxError};
use crate::diagnostic::ConfigError;
use crate::schema;

/// A file and its tree.
pub(crate) type ParsedConfigFile = (Arc<Path>, YamlNode);

/// The maximum number of files that a file may import, directly or not.
const FILES_MAX: usize = 100;

/// Reads `file`, then the files that it imports. Later files override earlier ones.
pub(crate) fn read(
    file: &Path,
    variables: &EnvVars,
    files: &mut Vec<ParsedConfigFile>,
) -> Result<(), ConfigError> {
    let text = fs::read_to_string(file).map_err(|cause| ConfigError::Read {
        file: path::absolute(file).unwrap_or_else(|_| file.to_owned()),
        cause,
    })?;
    let root =
        yaml::parse(&text).map_err(|YamlSyntaxError { at, message }| ConfigError::Syntax {
            file: file.to_owned(),
            at,
            message,
        })?;
    let placeholders = PlaceholderResolver::new(variables, [&root]);
    let imports: Vec<String> = flatten::leaves(&root)
        .into_iter()
        .filter(|leaf| is_import(&schema::normalize(&leaf.path)))
        .filter_map(|leaf| placeholders.expand(leaf.text).ok())
        .collect();
    files.push((Arc::from(file), root));
    for import in imports.iter().flat_map(|import| import.split(',')) {
        let Some((imported, is_optional)) = import_of(import, file) else {
            continue;
        };
        let is_known = files.iter().any(|(file, _)| **file == *imported);
        if !is_known && files.len() < FILES_MAX && (imported.exists() || !is_optional) {
            read(&imported, variables, files)?;
        }
    }
    Ok(())
}

fn is_import(word: &str) -> bool {
    word.starts_with("springconfigimport")
}

/// Returns the YAML file in an import of `importer`, and whether it may be missing.
fn import_of(import: &str, importer: &Path) -> Option<(PathBuf, bool)> {
    let import = import.trim();
    let required = import.strip_prefix("optional:");
    let import = required.unwrap_or(import);
    let is_optional = required.is_some();
    let file = match import.strip_prefix("file:") {
        Some(file) => PathBuf::from(file.strip_prefix("//").unwrap_or(file)),
        None if import.contains(':') => return None,
        None => importer.with_file_name(import),
    };
    let is_yaml = ["yaml", "yml", "json"]
        .iter()
        .any(|end| file.extension() == Some(end.as_ref()));
    is_yaml.then_some((file, is_optional))
}

/// Returns whether a name asks Spring for further files or profiles that [`read`] does not support.
pub(crate) fn is_unsupported_feature(word: &str, value: &str, source: &SettingSource) -> bool {
    let mut imports = value.split(',');
    let is_read = source.is_file()
        && is_import(word)
        && imports.all(|import| import_of(import, Path::new("")).is_some());
    word.starts_with("springconfig") && !value.is_empty() && !is_read
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ConfigError, LoadedConfig, load};
    use phalanx_gossip::member::Role;

    const SWITCH: &str = "zeebe.broker.network.security.enabled";

    fn load_with(
        file: Option<&Path>,
        variables: &[(&str, &str)],
    ) -> Result<LoadedConfig, ConfigError> {
        let owned = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
        load(Role::Broker, file, variables.iter().map(owned))
    }

    #[test]
    fn imported_config_file_overrides_importing_file() {
        let directory = tempfile::tempdir().unwrap();
        let at = |name: &str| directory.path().join(name);
        let write = |name: &str, text: &str| fs::write(at(name), text).unwrap();
        let fixed = at("fixed.yaml").display().to_string();
        let import = "spring.config.import: [\"optional:file:${DIRECTORY}/fixed.yaml\", optional:beside.yml, \
             optional:missing.yaml, 'optional:configtree:/etc/secrets/']\n\
             zeebe.broker.cluster: {nodeId: 1, clusterSize: 3, clusterName: '${my.name}'}\n";
        write("main.yaml", import);
        write(
            "fixed.yaml",
            "zeebe.broker.cluster: {nodeId: 2, clusterSize: 4}\nspring.config.import: main.yaml\n",
        );
        write(
            "beside.yml",
            "zeebe.broker.cluster.clusterSize: 5\nmy.name: orders\n",
        );
        let variables = [("DIRECTORY", directory.path().to_str().unwrap())];
        let loaded = load_with(Some(&at("main.yaml")), &variables).unwrap();
        assert_eq!(loaded.node.id.unwrap().as_str(), "2");
        assert_eq!(loaded.node.cluster, "orders");
        assert_eq!(loaded.settings.cluster_size(), Some(5));
        let warnings: Vec<String> = loaded
            .warnings
            .iter()
            .map(ToString::to_string)
            .filter(|text| text.contains("Spring"))
            .collect();
        assert_eq!(warnings.len(), 1, "{warnings:?}");
        write("fixed.yaml", &format!("{SWITCH}: true\n"));
        let error = load_with(Some(&at("main.yaml")), &variables).unwrap_err();
        assert!(
            error.to_string().starts_with(&format!("{fixed}:1:40: ")),
            "{error}"
        );
        write("main.yaml", "spring.config.import: missing.yaml\n");
        let error = load_with(Some(&at("main.yaml")), &[]).unwrap_err();
        assert!(error.to_string().contains("missing.yaml"), "{error}");
    }

    #[test]
    fn enabling_tls_through_java_options_is_rejected() {
        for name in [
            "JAVA_TOOL_OPTIONS",
            "JAVA_OPTS",
            "JDK_JAVA_OPTIONS",
            "_JAVA_OPTIONS",
            "CATALINA_OPTS",
        ] {
            for key in [
                SWITCH,
                "camunda.security.transport-layer-security.cluster.enabled",
            ] {
                let options = format!("-Xmx1g \"-D{key}=true\" -Dfile.encoding=UTF-8");
                let error = load_with(None, &[(name, &options)])
                    .unwrap_err()
                    .to_string();
                assert!(
                    error.contains(&format!("{name}: {key} asks for TLS")),
                    "{error}"
                );
            }
        }
        let other = "-Dserver.ssl.enabled=true -Djavax.net.ssl.trustStore=/a -Xss1m";
        assert!(
            load_with(None, &[("JAVA_OPTS", other)])
                .unwrap()
                .warnings
                .is_empty()
        );
        let options = "-Dzeebe.broker.cluster.nodeId=2";
        let loaded = load_with(None, &[("JAVA_OPTS", options)]).unwrap();
        assert!(
            loaded.warnings[0]
                .to_string()
                .contains("ZEEBE_BROKER_CLUSTER_NODEID")
        );
    }

    #[test]
    fn null_in_spring_json_keeps_env_var() {
        let json = r#"{"zeebe.broker.network.security.enabled": null}"#;
        for name in [
            "SPRING_APPLICATION_JSON",
            "spring.application.json",
            "spring_application_json",
        ] {
            let error = load_with(None, &[(name, json), (SWITCH, "true")]).unwrap_err();
            assert!(error.to_string().contains("switches TLS on"), "{error}");
        }
        let json = json.replace("null", "true");
        let error = load_with(None, &[("spring.application.json", &json)]).unwrap_err();
        assert!(error.to_string().contains("switches TLS on"), "{error}");
    }
}
