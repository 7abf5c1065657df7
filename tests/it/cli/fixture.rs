//! Helpers for running brokers as child processes.
//!
//! A [`BrokerFixture`] allocates the ports and certificates for one test, and starts each
//! [`BrokerProcess`].

use std::collections::BTreeMap;
use std::fs;
use std::ops::RangeInclusive;
use std::path::Path;
use std::process::{Command, ExitStatus};
use std::time::Duration;

use phalanx_test_support::isolated_command;
use phalanx_trust::{DevCertificates, DevNodeFiles};
use serde_json::Value;
use tempfile::TempDir;

pub(crate) use crate::support::http::{request, request_with};
use crate::support::{ChildProcess, free_ports, now, wait_until};
use crate::tls::openssl_recipes::NodeCertFiles;

/// Longer than any wait should take, so only a failing test will hit it.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);

/// The brokers for one test, numbered from 0. By default, they all list each other as contact
/// points.
pub(crate) struct BrokerFixture {
    directory: TempDir,
    ports: Vec<u16>,
    size: usize,
}

/// Whether a broker uses plaintext or TLS. File paths may be relative to the fixture's directory.
#[derive(Clone, Debug)]
pub(crate) enum BrokerSecurity {
    Plain,
    Tls(NodeCertFiles),
}

impl BrokerFixture {
    /// Creates a fixture for `size` brokers.
    pub(crate) fn new(size: u16) -> Self {
        Self {
            directory: tempfile::tempdir().unwrap(),
            ports: free_ports(2 * size + 1).collect(),
            size: size.into(),
        }
    }

    pub(crate) fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// Issues a certificate for every broker from a single new CA.
    pub(crate) fn certificates(&self) -> Vec<BrokerSecurity> {
        self.certificates_for(self.size)
    }

    /// Issues `count` certificates from a single new CA.
    pub(crate) fn certificates_for(&self, count: usize) -> Vec<BrokerSecurity> {
        let ca = DevCertificates::new(now()).unwrap();
        let node = |id| {
            let DevNodeFiles {
                certificate_chain,
                private_key,
            } = ca
                .write_node(&self.directory().join("certificates"), &format!("node{id}"))
                .unwrap();
            BrokerSecurity::Tls(NodeCertFiles {
                chain: certificate_chain,
                key: private_key,
                trusted: None,
            })
        };
        (0..count).map(node).collect()
    }

    pub(crate) fn port(&self, id: usize) -> u16 {
        self.ports[id]
    }

    pub(crate) fn admin_port(&self, id: usize) -> u16 {
        self.ports[self.size + id]
    }

    pub(crate) fn admin_url(&self, id: usize) -> String {
        format!("http://127.0.0.1:{}", self.admin_port(id))
    }

    /// Runs a command against broker `id` and returns its exit code, stdout and stderr.
    pub(crate) fn run_admin(&self, id: usize, args: &[&str]) -> (Option<i32>, String, String) {
        run(phalanx(&[])
            .args(args)
            .args(["--admin", &self.admin_url(id)]))
    }

    /// Returns the range covering every broker's TCP and gossip ports, plus one unused port.
    pub(crate) fn cluster_ports(&self) -> RangeInclusive<u16> {
        self.ports[0]..=self.ports[0] + 2 * u16::try_from(self.size).unwrap()
    }

    /// Returns the environment for broker `id`, with the brokers in `contacts` as its contact
    /// points.
    pub(crate) fn variables(
        &self,
        id: usize,
        security: &BrokerSecurity,
        contacts: &[usize],
    ) -> Vec<(&'static str, String)> {
        let contacts = contacts
            .iter()
            .map(|id| format!("127.0.0.1:{}", self.port(*id)));
        let contacts = contacts.reduce(|list, contact| format!("{list},{contact}"));
        let mut variables = vec![
            ("ZEEBE_BROKER_CLUSTER_NODEID", id.to_string()),
            ("ZEEBE_BROKER_CLUSTER_CLUSTERSIZE", self.size.to_string()),
            (
                "ZEEBE_BROKER_CLUSTER_INITIALCONTACTPOINTS",
                contacts.unwrap_or_else(|| "[]".to_owned()),
            ),
            ("ZEEBE_BROKER_NETWORK_HOST", "127.0.0.1".to_owned()),
            (
                "ZEEBE_BROKER_NETWORK_INTERNALAPI_PORT",
                self.port(id).to_string(),
            ),
            ("MANAGEMENT_SERVER_PORT", self.admin_port(id).to_string()),
        ];
        if let BrokerSecurity::Tls(files) = security {
            let text = |path: &Path| path.display().to_string();
            variables.extend([
                ("ZEEBE_BROKER_NETWORK_SECURITY_ENABLED", "true".to_owned()),
                (
                    "ZEEBE_BROKER_NETWORK_SECURITY_CERTIFICATECHAINPATH",
                    text(&files.chain),
                ),
                (
                    "ZEEBE_BROKER_NETWORK_SECURITY_PRIVATEKEYPATH",
                    text(&files.key),
                ),
            ]);
            variables.extend(files.trusted.as_ref().map(|trusted| {
                (
                    "ZEEBE_BROKER_NETWORK_SECURITY_TRUSTEDCERTIFICATESPATH",
                    text(trusted),
                )
            }));
        }
        variables
    }

    /// Starts broker `id` with all brokers, including itself, as contact points.
    pub(crate) fn start(&self, id: usize, security: &BrokerSecurity) -> BrokerProcess {
        let all: Vec<usize> = (0..self.size).collect();
        self.start_with(id, security, &all)
    }

    /// Starts broker `id` with the given contact points.
    pub(crate) fn start_with(
        &self,
        id: usize,
        security: &BrokerSecurity,
        contacts: &[usize],
    ) -> BrokerProcess {
        self.start_with_env(id, &self.variables(id, security, contacts))
    }

    /// Starts broker `id` with only the given environment variables.
    pub(crate) fn start_with_env(&self, id: usize, variables: &[(&str, String)]) -> BrokerProcess {
        self.start_with_args(id, variables, &[])
    }

    /// Like `start_with_env`, but also passes command-line arguments.
    pub(crate) fn start_with_args(
        &self,
        id: usize,
        variables: &[(&str, String)],
        args: &[&str],
    ) -> BrokerProcess {
        let mut command = phalanx(variables);
        command
            .arg("broker")
            .args(args)
            .current_dir(self.directory());
        BrokerProcess {
            id,
            admin_port: self.admin_port(id),
            process: ChildProcess::spawn(&format!("broker{id}"), &mut command, self.directory()),
        }
    }

    /// Starts all brokers and waits until they see each other as alive.
    pub(crate) fn start_cluster(&self, security: &[BrokerSecurity]) -> Vec<BrokerProcess> {
        let brokers: Vec<BrokerProcess> = security
            .iter()
            .enumerate()
            .map(|(id, security)| self.start(id, security))
            .collect();
        let all: Vec<&BrokerProcess> = brokers.iter().collect();
        wait_for_view(&all, &alive(0..brokers.len()));
        brokers
    }
}

/// A running broker, which is killed on drop.
pub(crate) struct BrokerProcess {
    pub(crate) id: usize,
    pub(crate) process: ChildProcess,
    admin_port: u16,
}

impl BrokerProcess {
    /// Returns the state of every member in the broker's view, including itself, or an error if it
    /// doesn't respond.
    pub(crate) fn states(&self) -> Result<MemberStates, String> {
        let response = self.get("/members")?;
        let members = response.as_array().ok_or("expected a JSON array")?;
        let text = |member: &Value, name| member[name].as_str().unwrap().to_owned();
        Ok(members
            .iter()
            .map(|member| (text(member, "id"), text(member, "state")))
            .collect())
    }

    /// Returns the broker's recent events of one kind, such as `MemberDied`.
    pub(crate) fn events(&self, kind: &str) -> Vec<Value> {
        let recent = self.get("/events/recent").unwrap();
        let events = recent["events"].as_array().unwrap().iter();
        events
            .filter(|event| event["kind"] == kind)
            .cloned()
            .collect()
    }

    /// Returns how many refusals with `code` the broker has sent or received.
    pub(crate) fn refusals(&self, code: &str) -> u64 {
        self.get("/refusals")
            .unwrap()
            .as_array()
            .unwrap()
            .iter()
            .find(|refusal| refusal["code"] == code)
            .map_or(0, |refusal| refusal["count"].as_u64().unwrap())
    }

    /// Waits for the broker to count at least `count` refusals with `code`. A refusal is only
    /// counted after it has been sent.
    pub(crate) fn wait_for_refusals(&self, code: &str, count: u64) {
        wait_until(code, TIMEOUT, || match self.refusals(code) {
            seen if seen >= count => Ok(()),
            seen => Err(format!("{seen} of {count} refusals")),
        });
    }

    /// Fetches JSON from the broker's management port.
    pub(crate) fn get(&self, path: &str) -> Result<Value, String> {
        let (head, body) = request(self.admin_port, "GET", path)?;
        if head.starts_with("HTTP/1.0 200") {
            serde_json::from_str(&body).map_err(|error| error.to_string())
        } else {
            Err(head)
        }
    }

    pub(crate) fn signal(&self, signal: &str) {
        self.process.signal(signal);
    }

    /// Waits for the broker to exit.
    pub(crate) fn wait(&mut self) -> ExitStatus {
        self.process.wait(TIMEOUT)
    }
}

/// Maps member ids to their states in a view.
pub(crate) type MemberStates = BTreeMap<String, String>;

/// Returns a view in which all of `ids` are alive.
pub(crate) fn alive(ids: impl IntoIterator<Item = usize>) -> MemberStates {
    ids.into_iter()
        .map(|id| (id.to_string(), "alive".to_owned()))
        .collect()
}

/// Returns a view in which `one` is in `state` and the rest of `ids` are alive.
pub(crate) fn all_but(
    ids: impl IntoIterator<Item = usize>,
    one: usize,
    state: &str,
) -> MemberStates {
    let mut states = alive(ids);
    states.insert(one.to_string(), state.to_owned());
    states
}

/// Waits until every broker's view equals `expected`.
pub(crate) fn wait_for_view(brokers: &[&BrokerProcess], expected: &MemberStates) {
    wait_until(&format!("all see {expected:?}"), TIMEOUT, || {
        brokers.iter().try_for_each(|broker| match broker.states() {
            Ok(states) if states == *expected => Ok(()),
            seen => Err(format!("by {}: {seen:?}", broker.id)),
        })
    });
}

/// Returns a command that runs the binary with `variables` as its only settings.
pub(crate) fn phalanx(variables: &[(&str, String)]) -> Command {
    let mut command = isolated_command(env!("CARGO_BIN_EXE_phalanx"));
    command.envs(variables.iter().map(|(name, value)| (name, value)));
    command
}

/// Runs a command and returns its exit code, stdout and stderr.
pub(crate) fn run(command: &mut Command) -> (Option<i32>, String, String) {
    let output = command.output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    (
        output.status.code(),
        text(output.stdout),
        text(output.stderr),
    )
}

/// Counts the errors and warnings in a command's output, leaving out their help and note lines.
pub(crate) fn message_count(stderr: &str) -> usize {
    let is_hint = |line: &str| line.starts_with("  help: ") || line.starts_with("  note: ");
    stderr.lines().filter(|line| !is_hint(line)).count()
}

/// Returns the error that a log ends with, including its help and note lines.
pub(crate) fn final_error(log: &str) -> &str {
    let start = log.rfind("\nerror: ").map_or(0, |newline| newline + 1);
    let error = log[start..].trim_end();
    assert!(error.starts_with("error: "), "{log}");
    assert_eq!(message_count(error), 1, "{log}");
    error
}

/// Overwrites a broker's certificate chain and key.
pub(crate) fn replace_files(current: &NodeCertFiles, replacement: &NodeCertFiles) {
    fs::copy(&replacement.key, &current.key).unwrap();
    fs::copy(&replacement.chain, &current.chain).unwrap();
}

/// What [`curl_status`] returns if the server accepted the connection but hung up without a
/// response.
pub(crate) const TLS_REFUSED: &str = "refused by TLS";

/// Returns the HTTP status that curl printed, or else why it got no response.
///
/// curl prints `000` for every failure, so that alone can't tell a refused certificate from a
/// server that has crashed or a file that is missing.
pub(crate) fn curl_status(exit: ExitStatus, printed: &[u8]) -> String {
    match exit.code() {
        Some(0) => String::from_utf8_lossy(printed).into_owned(),
        // A TLS 1.3 client may notice the refusal during the handshake (35), or only once it sends
        // (55) or receives (52, 56).
        Some(35 | 52 | 55 | 56) => TLS_REFUSED.to_owned(),
        _ => format!("curl failed with {exit}"),
    }
}
