//! Prepares every node's files and settings before any node is started.

use std::fs::File;
use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::{env, fs, process};

use hyper::Uri;
use tokio::net::TcpSocket;
use tokio::process::{Child, Command};

use super::args::LocalClusterArgs;
use super::overrides::Overrides;
use crate::client::parse_admin_url;
use crate::term::error::ErrorReport;
use crate::term::escape;
use crate::term::exit::{CommandError, ExitStatus};
use crate::term::output::one_line;
use phalanx_config::schema::{SettingKey, SettingSpec, table};
use phalanx_config::{AdminConfig, ConfigError, LoadedConfig, ResolvedSettings, environment};
use phalanx_gossip::member::Role;
use phalanx_node::transport::tcp::should_try_another_port;
use phalanx_node::wall_clock;
use phalanx_trust::DevCertificates;

/// How many log lines to show when a node fails.
const TAIL_LINES_MAX: usize = 20;

/// Every node's settings, and the directory that holds their files.
pub(super) struct LocalClusterPlan {
    pub(super) nodes: Vec<LocalNodePlan>,
    pub(super) directory: PathBuf,
    pub(super) overrides: Overrides,
    /// Keeps the ports reserved while the cluster runs, so that a running node can't take a port
    /// meant for a node that is still starting.
    _reserved_ports: Vec<TcpSocket>,
    /// Keeps another `phalanx local` away from the default ports while this one uses them.
    _default_ports_lock: Option<UdpSocket>,
}

pub(super) struct LocalNodePlan {
    pub(super) id: u16,
    pub(super) log: PathBuf,
    pub(super) addr: SocketAddr,
    /// The node's management port address.
    pub(super) admin: SocketAddr,
    /// The variables that `local` sets for this node.
    variables: Vec<(&'static str, String)>,
}

impl LocalClusterPlan {
    /// Picks ports, creates the directory and generates certificates if TLS is enabled.
    pub(super) fn new(args: &LocalClusterArgs) -> Result<Self, CommandError> {
        let (size, tls) = (args.nodes, args.tls);
        let mut reserved = Vec::new();
        // A check is over before anyone could query it, so it has no use for well-known ports.
        let wants_defaults = args.base_port.is_none() && !args.check;
        let defaults = wants_defaults.then(|| default_ports(size)).flatten();
        let (defaults, lock) = defaults.unzip();
        let ports = match (args.base_port, defaults) {
            (Some(base), _) => numbered_ports(base, size)?,
            (None, Some(ports)) => ports,
            (None, None) => (0..size)
                .map(|_| Ok((free_port(&mut reserved)?, free_port(&mut reserved)?)))
                .collect::<io::Result<_>>()
                .map_err(|error| {
                    cannot_start(format!(
                        "cannot find a free port on 127.0.0.1: {error}. Choose ports with \
                         --base-port"
                    ))
                })?,
        };
        let directory = make_directory()?;
        let mut files = if tls {
            make_certificates(&directory, size)?.into_iter()
        } else {
            Vec::new().into_iter()
        };
        let contact_points = ports
            .iter()
            .map(|(port, _)| loopback(*port).to_string())
            .collect::<Vec<_>>()
            .join(",");
        let nodes = (0..).zip(ports).map(|(id, (port, admin_port))| {
            let mut variables = vec![
                (variable(&table::CLUSTER_SIZE), size.to_string()),
                (variable(&table::CONTACT_POINTS), contact_points.clone()),
                (variable(&table::NODE_ID), id.to_string()),
                (variable(&table::HOST), "127.0.0.1".to_owned()),
                (variable(&table::PORT), port.to_string()),
                (variable(&table::QUIC_PORT), "0".to_owned()),
                (variable(&table::ADMIN_PORT), admin_port.to_string()),
            ];
            variables.extend(files.next().into_iter().flatten());
            LocalNodePlan {
                id,
                log: directory.join(format!("node{id}.log")),
                addr: loopback(port),
                admin: loopback(admin_port),
                variables,
            }
        });
        let nodes: Vec<LocalNodePlan> = nodes.collect();
        let is_chosen = |key: &SettingKey, value: &str| {
            let variable = (key.variable.as_str(), value.to_owned());
            nodes.iter().all(|node| node.variables.contains(&variable))
        };
        let overrides = Overrides::new(environment(), tls, is_chosen);
        Ok(Self {
            nodes,
            directory,
            overrides,
            _reserved_ports: reserved,
            _default_ports_lock: lock,
        })
    }

    /// Loads the first node's settings, so that mistakes in the user's variables are reported once
    /// instead of in every node's log.
    pub(super) fn load_settings(&self) -> Result<LoadedConfig, ConfigError> {
        let withheld = self.overrides.withheld();
        let inherited = environment().filter(|(name, _)| !withheld.contains(name));
        let chosen = self.nodes[0].variables.iter();
        let chosen = chosen.map(|(name, value)| ((*name).to_owned(), value.clone()));
        phalanx_config::load(Role::Broker, None, inherited.chain(chosen))
    }

    /// Returns a command that lists the cluster's members, without `--admin` if it isn't needed.
    pub(super) fn members_command(&self) -> String {
        let admin = self.nodes[0].admin;
        let is_default = Some(admin.port()) == AdminConfig::default().port;
        if is_default && env::var_os("PHALANX_ADMIN").is_none() {
            "phalanx members".to_owned()
        } else {
            format!("phalanx members --admin {admin}")
        }
    }

    /// Removes the logs and their directory.
    pub(super) fn remove_logs(&self) -> Result<(), String> {
        let removed = fs::remove_dir_all(&self.directory);
        removed.map_err(|error| format!("cannot remove {}: {error}", self.directory.display()))
    }
}

impl Drop for LocalClusterPlan {
    /// Deletes the certificates and keys, even if the logs are being kept.
    fn drop(&mut self) {
        // The directory doesn't exist if TLS is disabled.
        let _ = fs::remove_dir_all(certificates(&self.directory));
    }
}

impl LocalNodePlan {
    /// Spawns the node, configured entirely through its environment.
    ///
    /// The node leaves when its standard input is closed, and is killed if the `Child` is dropped.
    pub(super) fn start(&self, overrides: &Overrides) -> Result<Child, CommandError> {
        let log = File::create_new(&self.log).and_then(|log| Ok((log.try_clone()?, log)));
        let (out, err) = log.map_err(|error| {
            cannot_start(format!(
                "cannot create log file {}: {error}",
                self.log.display()
            ))
        })?;
        let failed = |error| cannot_start(format!("cannot start node {}: {error}", self.id));
        let mut command = Command::new(env::current_exe().map_err(failed)?);
        command
            .args(["broker", "--leave-with-stdin"])
            .stdin(Stdio::piped())
            .stdout(out)
            .stderr(err)
            .kill_on_drop(true);
        // Use a separate process group so that Ctrl-C in the terminal doesn't reach the nodes
        // directly.
        #[cfg(unix)]
        command.process_group(0);
        for name in overrides.withheld() {
            command.env_remove(name);
        }
        let variables = self.variables.iter().cloned();
        command.envs(variables).spawn().map_err(failed)
    }

    pub(super) fn admin_url(&self) -> Uri {
        parse_admin_url(&self.admin.to_string()).expect("should be host:port")
    }

    /// Returns the node's chain file, if `--tls` generated one.
    pub(super) fn generated_chain(&self) -> Option<PathBuf> {
        let chain = variable(&table::CERTIFICATE_CHAIN_PATH);
        let (_, path) = self.variables.iter().find(|(name, _)| *name == chain)?;
        Some(path.into())
    }

    /// Builds an error for this node that includes the tail of its log.
    pub(super) fn error(&self, problem: &str) -> CommandError {
        let mut text = format!("node {} {problem}", self.id);
        if let Ok(log) = fs::read_to_string(&self.log) {
            let lines: Vec<&str> = log.lines().collect();
            let tail = &lines[lines.len().saturating_sub(TAIL_LINES_MAX)..];
            text += &format!(
                "\nlast lines of {}:\n{}",
                escape::path(&self.log),
                tail.join("\n")
            );
        }
        CommandError::failed(ErrorReport::multiline(&text))
    }
}

fn variable(row: &SettingSpec) -> &'static str {
    &row.key(Role::Broker).variable
}

fn loopback(port: u16) -> SocketAddr {
    (Ipv4Addr::LOCALHOST, port).into()
}

fn certificates(directory: &Path) -> PathBuf {
    directory.join("certificates")
}

fn cannot_start(text: String) -> CommandError {
    CommandError::new(ExitStatus::CannotStart, text)
}

/// Returns each node's cluster port and management port, counting up from `base`.
fn numbered_ports(base: u16, nodes: u16) -> Result<Vec<(u16, u16)>, CommandError> {
    let last = u32::from(base) + 10 * u32::from(nodes - 1) + 5;
    if last > u32::from(u16::MAX) {
        let text = format!(
            "--base-port {base}: {nodes} nodes would need ports up to {last}, but the maximum is \
             65535. Choose a lower base port"
        );
        return Err(CommandError::usage(text));
    }
    let ports = (0..nodes).map(|node| base + 10 * node);
    Ok(ports.map(|port| (port, port + 5)).collect())
}

/// Returns each node's cluster port and management port, counting up from a broker's defaults, or
/// `None` if any of them is in use.
///
/// The nodes only bind their ports later, so two commands could both find them free. The returned
/// socket acts as a lock by holding the first management port's otherwise unused UDP counterpart.
fn default_ports(nodes: u16) -> Option<(Vec<(u16, u16)>, UdpSocket)> {
    let port = ResolvedSettings::default().get(&table::PORT);
    let admin_port = AdminConfig::default().port?;
    let lock = UdpSocket::bind(loopback(admin_port)).ok()?;
    let ports: Vec<_> = (0..nodes)
        .map(|node| (port + 10 * node, admin_port + 10 * node))
        .collect();
    let is_free = |&(port, admin_port): &(u16, u16)| {
        UdpSocket::bind(loopback(port)).is_ok()
            && TcpListener::bind(loopback(port)).is_ok()
            && TcpListener::bind(loopback(admin_port)).is_ok()
    };
    ports.iter().all(is_free).then_some((ports, lock))
}

/// Finds a port that is free for both TCP and UDP.
///
/// On Linux, the port is left bound so that no other process can take it before the node starts. On
/// other systems, the node couldn't use a port that is still bound.
fn free_port(reserved: &mut Vec<TcpSocket>) -> Result<u16, io::Error> {
    let mut tries = 0;
    loop {
        tries += 1;
        let socket = TcpSocket::new_v4()?;
        socket.set_reuseaddr(true)?;
        socket.bind(loopback(0))?;
        let addr = socket.local_addr()?;
        match UdpSocket::bind(addr) {
            Ok(_) if cfg!(target_os = "linux") => reserved.push(socket),
            Ok(_) => {}
            Err(error) if should_try_another_port(&error, tries) => continue,
            Err(error) => return Err(error),
        }
        return Ok(addr.port());
    }
}

/// Creates the temporary directory that will hold the nodes' keys and logs.
fn make_directory() -> Result<PathBuf, CommandError> {
    let prefix = format!("phalanx-local-{}-", process::id());
    let made = tempfile::Builder::new().prefix(&prefix).tempdir();
    let made = made.map_err(|error| {
        cannot_start(format!(
            "cannot create a temporary directory in {}: {error}. Set TMPDIR to a writable \
             directory",
            env::temp_dir().display()
        ))
    })?;
    Ok(made.keep())
}

/// Generates a certificate for each node and returns the variables that point to it.
fn make_certificates(
    directory: &Path,
    size: u16,
) -> Result<Vec<[(&'static str, String); 3]>, CommandError> {
    if directory.to_str().is_none() {
        return Err(cannot_start(format!(
            "cannot use {} for certificates, since settings must be UTF-8. Set TMPDIR to another \
             directory",
            directory.display()
        )));
    }
    let failed = |error| {
        let error = one_line(&error);
        cannot_start(format!("cannot generate development certificates: {error}"))
    };
    let ca = DevCertificates::new(wall_clock()).map_err(failed)?;
    let nodes = ca
        .write_nodes(&certificates(directory), size)
        .map_err(failed)?;
    let variables = nodes.iter().map(|made| {
        let text = |path: &Path| path.display().to_string();
        [
            (variable(&table::TLS_ENABLED), "true".to_owned()),
            (
                variable(&table::CERTIFICATE_CHAIN_PATH),
                text(&made.certificate_chain),
            ),
            (variable(&table::PRIVATE_KEY_PATH), text(&made.private_key)),
        ]
    });
    Ok(variables.collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn base_port_assigns_node_and_admin_ports() {
        assert_eq!(numbered_ports(100, 2).unwrap(), [(100, 105), (110, 115)]);
        assert_eq!(numbered_ports(65_520, 2).unwrap()[1], (65_530, 65_535));
        assert_eq!(
            numbered_ports(65_521, 2).unwrap_err().exit,
            ExitStatus::Usage
        );
    }

    #[tokio::test]
    async fn reserved_ports_are_distinct_and_bindable() {
        let mut reserved = Vec::new();
        let one = free_port(&mut reserved).unwrap();
        assert_ne!(one, free_port(&mut reserved).unwrap());
        tokio::net::TcpListener::bind(loopback(one)).await.unwrap();
    }
}
