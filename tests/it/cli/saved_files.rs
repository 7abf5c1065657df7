//! Checks that the files that each earlier release wrote or read still open, with nothing lost.
//!
//! `tests/releases/save.sh` wrote them. The CA and node certificates are valid for a century.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use phalanx_test_support::{paths_below, read_file, repository};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::fixture::{BrokerFixture, final_error, phalanx, run};
use crate::support::{ChildProcess, TIMEOUT};

/// A private copy of one release's files.
struct SavedFiles(TempDir);

impl SavedFiles {
    fn of_every_release() -> Vec<Self> {
        let mut releases = paths_below(&repository().join("tests/releases"));
        releases.retain(|path| path.is_dir());
        assert!(!releases.is_empty(), "tests/releases has no release");
        releases.iter().map(|path| Self::copy(path)).collect()
    }

    /// Returns the releases that saved `file`, whose form the earliest ones couldn't read.
    fn with(file: &str) -> Vec<Self> {
        let mut releases = Self::of_every_release();
        releases.retain(|files| files.0.path().join(file).exists());
        assert!(!releases.is_empty(), "no release has saved {file}");
        releases
    }

    fn copy(release: &Path) -> Self {
        let directory = tempfile::tempdir().unwrap();
        for file in paths_below(release) {
            let copy = directory.path().join(file.file_name().unwrap());
            fs::copy(&file, &copy).unwrap();
            // Git doesn't preserve the keys' permissions.
            fs::set_permissions(copy, Permissions::from_mode(0o600)).unwrap();
        }
        Self(directory)
    }

    fn command(&self, args: &str) -> Command {
        let mut command = phalanx(&[]);
        command.args(args.split(' ')).current_dir(&self.0);
        command
    }

    /// Returns a command that takes its settings from a saved `.yaml` or `.env` file.
    fn command_with(&self, settings: &str, args: &str) -> Command {
        let mut command = self.command(args);
        if settings.ends_with(".env") {
            let text = read_file(self.0.path().join(settings));
            command.envs(text.lines().map(|line| line.split_once('=').unwrap()));
        } else {
            command.args(["--config", settings]);
        }
        command
    }

    /// Returns the values that `file` sets, by the last part of their key.
    fn explicit_settings(&self, file: &str, section: &str) -> Value {
        let show = format!("config show --section {section} --format json");
        let shown = succeed(self.command_with(file, &show));
        let mut loaded = json!({});
        for entry in serde_json::from_str::<Vec<Value>>(&shown).unwrap() {
            if entry["source"]["kind"] != "default" {
                let (_, key) = entry["key"].as_str().unwrap().rsplit_once('.').unwrap();
                loaded[key] = entry["value"].clone();
            }
        }
        loaded
    }

    fn spawn(&self, settings: &str, args: &str) -> ChildProcess {
        let mut command = self.command_with(settings, args);
        ChildProcess::spawn(settings, &mut command, self.0.path())
    }
}

#[track_caller]
fn succeed(mut command: Command) -> String {
    let (code, output, errors) = run(&mut command);
    assert_eq!(code, Some(0), "{command:?}: {output}{errors}");
    output
}

#[test]
fn saved_settings_keep_every_value() {
    for files in SavedFiles::of_every_release() {
        for (file, section, own) in [
            (
                "node0.yaml",
                "broker",
                json!({"nodeId": 0, "clusterSize": 2}),
            ),
            ("node2.env", "broker", json!({"nodeId": 2})),
            ("east.yaml", "gateway", json!({"memberId": "east"})),
            ("west.env", "gateway", json!({"memberId": "west"})),
        ] {
            let (name, _) = file.split_once('.').unwrap();
            let mut expected = json!({
                "initialContactPoints[0]": "127.0.0.1:26502",
                "initialContactPoints[1]": "127.0.0.1:26512",
                "enabled": true,
                "certificateChainPath": format!("./{name}.pem"),
                "privateKeyPath": format!("./{name}.key"),
                "revokedCertificatesPath": "./revoked.txt",
                "commonName[0]": "node-{memberId}",
            });
            for (key, value) in own.as_object().unwrap() {
                expected[key] = value.clone();
            }

            let loaded = files.explicit_settings(file, section);
            assert_eq!(loaded, expected, "{file}");
        }
    }
}

#[test]
fn saved_rule_with_escaped_punctuation_admits_only_its_own_names() {
    for (settings, id) in [("node3.yaml", 3), ("node4.env", 4)] {
        for files in SavedFiles::with(settings) {
            let loaded = files.explicit_settings(settings, "broker");
            let rule = "[(]Zürich[)] {memberId}[.]example [(]east[)]";
            assert_eq!(loaded["commonName[0]"], rule, "{settings}");

            let inspect = |id| {
                let args = format!("certs inspect node{id}.pem --id {id}");
                let mut command = files.command_with(settings, &args);
                if settings.ends_with(".env") {
                    // `certs inspect` only reads the environment along with a file.
                    command.args(["--config", "/dev/null"]);
                }
                command
            };
            succeed(inspect(id));
            let (code, output, errors) = run(&mut inspect(0));
            let shown = output + &errors;
            assert_ne!(code, Some(0), "{shown}");
            assert!(shown.contains("IdentityMismatch"), "{shown}");
        }
    }
}

#[test]
fn saved_list_elements_stay_whole() {
    for settings in ["lists.yaml", "lists.env"] {
        for files in SavedFiles::with(settings) {
            let expected = json!({
                "metadata[0]": "dsn=db;name=shop",
                "metadata[1]": "tags=a,b=c",
            });
            let loaded = files.explicit_settings(settings, "broker");
            assert_eq!(loaded, expected, "{settings}");
        }
    }
}

#[test]
fn saved_utf16_settings_keep_every_value() {
    for files in SavedFiles::with("windows.yaml") {
        let expected = json!({
            "clusterName": "Zürich",
            "gossipInterval": "500ms",
            "failureTimeout": "90s",
            "metadata[0]": "rack=r1",
            "metadata[1]": "dsn=jdbc:sqlserver://db;databaseName=shop",
        });
        assert_eq!(files.explicit_settings("windows.yaml", "broker"), expected);
    }
}

#[test]
fn saved_utf16_revocations_still_apply() {
    for files in SavedFiles::with("windows-revoked.txt") {
        for (id, is_revoked) in [(1, true), (2, false)] {
            let inspect = format!("certs inspect node{id}.pem --id {id}");
            let mut command = files.command_with("node0.yaml", &inspect);
            let list = "ZEEBE_BROKER_NETWORK_SECURITY_REVOKEDCERTIFICATESPATH";
            let (code, output, errors) = run(command.env(list, "windows-revoked.txt"));
            let shown = output + &errors;
            assert_eq!(code != Some(0), is_revoked, "{shown}");
            assert_eq!(shown.contains("CertificateRevoked"), is_revoked, "{shown}");
        }
    }
}

#[test]
fn saved_scenario_still_checks_reachability() {
    for files in SavedFiles::with("reachability.yaml") {
        let simulate = "simulate reachability.yaml --no-shrink";
        succeed(files.command(simulate));

        let file = files.0.path().join("reachability.yaml");
        fs::write(&file, read_file(&file).replace("who: n5", "who: n1")).unwrap();
        let (code, _, errors) = run(&mut files.command(simulate));
        assert_eq!(code, Some(1), "{errors}");
        assert!(errors.contains("expect.eventually[0]"), "{errors}");
    }
}

#[test]
fn saved_nodes_form_a_cluster_without_the_revoked_key() {
    for files in SavedFiles::of_every_release() {
        let ports = BrokerFixture::new(1);
        let (contact, admin) = (ports.port(0), ports.admin_port(0));
        let join = format!("--join 127.0.0.1:{contact}");
        let first = format!("broker --bind 127.0.0.1:{contact} --management-port {admin} {join}");
        let joiner = |role| format!("{role} --bind 127.0.0.1:0 --management-port -1 {join}");
        let _members = [
            files.spawn("node0.yaml", &first),
            // This node's revocation has been undone.
            files.spawn("node2.env", &joiner("broker")),
            files.spawn("east.yaml", &joiner("gateway")),
            files.spawn("west.env", &joiner("gateway")),
        ];
        let all_alive = "0=alive,2=alive,east=alive,west=alive";
        let (code, _, errors) = ports.run_admin(0, &["members", "--until", all_alive]);
        assert_eq!(code, Some(0), "{errors}");

        // A node refuses to start with a key that its own list revokes.
        fs::write(files.0.path().join("nothing.txt"), "# Revoked keys\n").unwrap();
        let mut command = files.command_with("node1.yaml", &joiner("broker"));
        let list = "ZEEBE_BROKER_NETWORK_SECURITY_REVOKEDCERTIFICATESPATH";
        command.env(list, "nothing.txt");
        let mut revoked = ChildProcess::spawn("revoked", &mut command, files.0.path());
        assert_eq!(revoked.wait(TIMEOUT).code(), Some(4));
        assert!(final_error(&revoked.stderr()).contains("CertificateRevoked"));
    }
}

#[test]
fn saved_encrypted_ca_key_issues_trusted_certificates() {
    for files in SavedFiles::of_every_release() {
        let issue = "certs node new --ca ca.pem --ca-key-password-file password --id 1";
        succeed(files.command(issue));
        succeed(files.command_with("node0.yaml", "certs inspect new/node1.pem --id 1"));
    }
}

/// The saved certificate has expired, so this compares public keys instead of starting a node.
#[test]
fn saved_development_key_matches_its_certificate() {
    for files in SavedFiles::of_every_release() {
        succeed(files.command("certs ca other"));
        succeed(files.command("certs node new --ca other/ca.pem --id 0 --key dev.key"));
        let [saved, reissued] = ["dev.pem", "new/node0.pem"].map(|file| {
            let entry = succeed(files.command(&format!("certs revoke {file}")));
            entry.split_once(' ').unwrap().0.to_owned()
        });
        assert_eq!(saved, reissued);
    }
}

#[test]
fn saved_minimised_scenario_fails_the_same_way() {
    for files in SavedFiles::of_every_release() {
        let simulate = "simulate failing-seed-1-shrunk.yaml --no-shrink";
        let (code, output, errors) = run(&mut files.command(simulate));
        assert_eq!(code, Some(1), "{errors}");
        assert!(output.contains("isolate n1"), "{output}");
        assert!(output.contains("(TLS)"), "{output}");
        assert!(errors.contains("expect.eventually[0]"), "{errors}");
        assert!(errors.contains("within 20s"), "{errors}");

        // The failure doesn't depend on the saved setting, so check separately that it is read.
        let file = files.0.path().join("failing-seed-1-shrunk.yaml");
        let edited = read_file(&file).replace("probeInterval: 2s", "probeInterval: soon");
        fs::write(file, edited).unwrap();
        let (code, _, errors) = run(&mut files.command(simulate));
        assert_eq!(code, Some(2), "{errors}");
        assert!(errors.contains("probeInterval"), "{errors}");
    }
}
