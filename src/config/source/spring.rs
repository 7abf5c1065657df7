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
    let text = super::read_text(file).map_err(|cause| ConfigError::Read {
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

/// Returns whether `word` is a setting with which Spring finds further sources of settings.
pub(crate) fn names_sources(word: &str) -> bool {
    let word = word.trim_end_matches(|c: char| c.is_ascii_digit());
    let ends = ["import", "location", "name"];
    word.starts_with("springconfig") && ends.iter().any(|end| word.ends_with(end))
}

/// Returns whether each source in the list `sources` is one of `files_read`, or is optional and
/// does not exist. `origin` is the place of the list.
pub(crate) fn are_read(sources: &str, origin: &SettingSource, files_read: &[Arc<Path>]) -> bool {
    let importer = match origin {
        SettingSource::File { file, .. } => file,
        _ => Path::new(""),
    };
    let is_read = |(file, is_optional): (PathBuf, bool)| match fs::canonicalize(file) {
        Ok(file) => {
            let mut read = files_read.iter().flat_map(fs::canonicalize);
            read.any(|read| read == file)
        }
        Err(_) => is_optional,
    };
    let mut sources = sources.split(',').filter(|it| !it.trim().is_empty());
    sources.all(|source| import_of(source, importer).is_some_and(is_read))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::specific_warnings;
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
        let directory = ("DIRECTORY", directory.path().to_str().unwrap());
        let variables = [directory, (SWITCH, "false")];
        let loaded = load_with(Some(&at("main.yaml")), &variables).unwrap();
        assert_eq!(loaded.node.member_id.unwrap().as_str(), "2");
        assert_eq!(loaded.node.cluster_name, "orders");
        assert_eq!(loaded.settings.cluster_size(), Some(5));
        let warnings: Vec<String> = loaded
            .warnings
            .iter()
            .map(ToString::to_string)
            .filter(|text| text.contains("does not read"))
            .collect();
        assert_eq!(warnings.len(), 1, "{warnings:?}");
        write("fixed.yaml", &format!("{SWITCH}: true\n"));
        let error = load_with(Some(&at("main.yaml")), &[directory]).unwrap_err();
        assert!(
            error.to_string().starts_with(&format!("{fixed}:1:40: ")),
            "{error}"
        );
        write("main.yaml", "spring.config.import: missing.yaml\n");
        let error = load_with(Some(&at("main.yaml")), &[]).unwrap_err();
        assert!(error.to_string().contains("missing.yaml"), "{error}");
    }

    #[test]
    fn unread_source_stops_node_unless_switch_is_set() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("tls.yaml");
        fs::write(&file, "zeebe.broker.cluster.nodeId: 1").unwrap();
        let location = format!("optional:file:{}", file.display());
        let option = format!("-Xmx1g -Dspring.config.location={location}");
        for variable in [
            ("SPRING_CONFIG_ADDITIONAL_LOCATION", location.as_str()),
            ("SPRING_CONFIG_IMPORT_0_", "configtree:/etc/secrets/"),
            ("SPRING_CONFIG_LOCATION", "/etc/zeebe/"),
            ("SPRING_CONFIG_NAME", "zeebe"),
            ("JAVA_OPTS", &option),
            ("JAVA_OPTS", "-Dspring.application.json={}"),
            (
                "SPRING_APPLICATION_JSON",
                r#"{"spring.config.import": "a.yaml"}"#,
            ),
        ] {
            let error = load_with(None, &[variable]).unwrap_err().to_string();
            assert!(error.contains("does not read"), "{variable:?}: {error}");
            let loaded = load_with(None, &[variable, (SWITCH, "false")]).unwrap();
            assert!(specific_warnings(&loaded).contains("does not read"));
        }
        // This source is read, because it is the configuration file too.
        let loaded = load_with(Some(&file), &[("SPRING_CONFIG_LOCATION", &location)]).unwrap();
        assert_eq!(specific_warnings(&loaded), "");
        for import in ["tls.properties", "${UNSET}/tls.yaml"] {
            fs::write(&file, format!("spring.config.import: {import}")).unwrap();
            let error = load_with(Some(&file), &[]).unwrap_err().to_string();
            assert!(error.contains("does not read"), "{import}: {error}");
        }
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
        let loaded = load_with(None, &[("JAVA_OPTS", other)]).unwrap();
        assert_eq!(specific_warnings(&loaded), "");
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
