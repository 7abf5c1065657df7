//! Tests clusters on awkward networks, such as hosts with no default route, IPv6-only hosts and
//! paths that drop large packets.
//!
//! Each node runs in its own network namespace. This requires root, `ip` and `nft`, and the tests
//! report themselves as skipped without them.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::pin::pin;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use phalanx::options::SwimConfig;
use phalanx::{DeliveryStatus, MessageError, Node, RefusalCode, Request, testing};
use phalanx_test_support::{
    assert_child_passes, child_test, is_child_test, isolated_command, require, skip,
};
use serde_json::Value;
use tokio::time::timeout;

use crate::cli::fixture::{BrokerFixture, BrokerSecurity, TIMEOUT, phalanx, run};
use crate::support::{ChildProcess, send_signal, wait_until};

const NODES: u32 = 3;
const ALL_ALIVE: [&str; 3] = ["0=alive", "1=alive", "2=alive"];

/// One network namespace per node, numbered from 1, joined by a bridge in namespace 0.
struct NamespaceNetwork {
    name: String,
    nodes: u32,
}

impl NamespaceNetwork {
    /// Creates a network and assigns `addrs` to each node, with `N` replaced by the node's number.
    /// Returns `None` if we lack permission.
    fn new(nodes: u32, addrs: &[&str]) -> Option<Self> {
        static NETWORKS: AtomicU32 = AtomicU32::new(0);
        if !require("ip") || !require("nft") {
            return None;
        }
        let count = NETWORKS.fetch_add(1, Ordering::Relaxed);
        let network = Self {
            name: format!("phalanx-{}-test{count}", std::process::id()),
            nodes,
        };
        let mut hub = "link add br0 type bridge stp_state 0 forward_delay 0 mcast_snooping 0\n\
                       link set br0 up\n"
            .to_owned();
        for number in 0..=nodes {
            let namespace = network.namespace(number);
            if let Err(error) =
                run_with_stdin(&["ip", "-batch", "-"], &format!("netns add {namespace}\n"))
            {
                println!("ip netns add: {error}");
                skip("the permission to make network namespaces");
                return None;
            }
            if number > 0 {
                hub += &format!(
                    "link add p{number} type veth peer name eth0 netns {namespace}\n\
                     link set p{number} master br0 up\n"
                );
            }
        }
        network.exec(0, &["ip", "-batch", "-"], &hub);
        for number in 1..=nodes {
            let mut text = "link set lo up\nlink set eth0 up\n\
                            link add docker0 type bridge\nlink set docker0 up\n"
                .to_owned();
            for addr in addrs {
                text += &format!("addr add {}\n", addr.replace('N', &number.to_string()));
            }
            network.exec(number, &["ip", "-batch", "-"], &text);
        }
        Some(network)
    }

    fn namespace(&self, number: u32) -> String {
        format!("{}-{number}", self.name)
    }

    /// Runs a program in a namespace with `text` on its stdin.
    fn exec(&self, number: u32, program: &[&str], text: &str) {
        let namespace = self.namespace(number);
        let within = [&["ip", "netns", "exec", &namespace], program].concat();
        run_with_stdin(&within, text).unwrap();
    }

    /// Returns a command that runs the binary in a node's namespace.
    fn phalanx(&self, number: u32, args: &[&str], variables: &[(&str, String)]) -> Command {
        let bare = phalanx(&[]);
        let mut command = isolated_command("ip");
        command
            .args(["netns", "exec", &self.namespace(number)])
            .arg(bare.get_program())
            .args(args)
            .envs(variables.iter().map(|(name, value)| (name, value)));
        command
    }

    /// Starts a broker in each namespace and waits for the cluster to form. All brokers listen on
    /// `host` and use the first as their contact point.
    fn start_cluster(
        &self,
        fixture: &BrokerFixture,
        security: &[BrokerSecurity],
        host: &str,
        contact: &str,
    ) -> Vec<ChildProcess> {
        let start = |number: u32| {
            let id = number as usize - 1;
            let mut variables = fixture.variables(id, &security[id], &[]);
            for (name, value) in &mut variables {
                let own = match *name {
                    "ZEEBE_BROKER_CLUSTER_INITIALCONTACTPOINTS" => contact,
                    "ZEEBE_BROKER_NETWORK_HOST" => host,
                    "ZEEBE_BROKER_NETWORK_INTERNALAPI_PORT" => "26502",
                    "MANAGEMENT_SERVER_PORT" => "9600",
                    _ => continue,
                };
                own.clone_into(value);
            }
            let mut command = self.phalanx(number, &["broker"], &variables);
            ChildProcess::spawn(&format!("node{number}"), &mut command, fixture.directory())
        };
        let brokers = (1..=NODES).map(start).collect();
        for number in 1..=NODES {
            self.wait_until_seen(number, &ALL_ALIVE);
        }
        brokers
    }

    /// Starts a broker on the wildcard address, with the first node as its contact point. If it
    /// advertises a name, the fixture's `hosts` file stands in for DNS.
    fn start_pod(
        &self,
        fixture: &BrokerFixture,
        number: u32,
        security: &[BrokerSecurity],
        name: Option<&str>,
    ) -> ChildProcess {
        let id = number as usize - 1;
        let mut variables = fixture.variables(id, &security[id], &[]);
        variables.retain(|(name, _)| !name.ends_with("_PORT") && !name.ends_with("_HOST"));
        variables.push((
            "ZEEBE_BROKER_CLUSTER_INITIALCONTACTPOINTS",
            "10.77.0.1:26502".to_owned(),
        ));
        let mut script = "exec \"$0\" broker".to_owned();
        if let Some(name) = name {
            variables.push(("ZEEBE_BROKER_NETWORK_ADVERTISEDHOST", name.to_owned()));
            // `ip netns exec` creates its own mount namespace, so this doesn't affect the host.
            script.insert_str(0, "mount --bind hosts /etc/hosts && ");
        }
        let mut command = isolated_command("ip");
        command
            .args([
                "netns",
                "exec",
                &self.namespace(number),
                "sh",
                "-c",
                &script,
            ])
            .arg(phalanx(&[]).get_program())
            .envs(variables)
            .current_dir(fixture.directory());
        ChildProcess::spawn(&format!("node{number}"), &mut command, fixture.directory())
    }

    fn is_ready(&self, number: u32) -> bool {
        let output = self.phalanx(number, &["ready"], &[]).output();
        output.unwrap().status.success()
    }

    /// Waits until node 2 is ready and node 1 sees it alive at `ip`.
    fn wait_for_second_node_at(&self, ip: &str) {
        wait_until(&format!("node 2 is a member at {ip}"), TIMEOUT, || {
            let output = self.phalanx(1, &["members"], &[]).output().unwrap();
            let text = String::from_utf8_lossy(&output.stdout).into_owned();
            let is_there = |line: &str| line.contains(ip) && line.contains("alive");
            (text.lines().any(is_there) && self.is_ready(2))
                .then_some(())
                .ok_or(text)
        });
    }

    /// Waits until a node's view matches `states`, given as `id=state`.
    fn wait_until_seen(&self, number: u32, states: &[&str]) {
        let until = states.iter().flat_map(|state| ["--until", state]);
        let args: Vec<_> = ["members"].into_iter().chain(until).collect();
        wait_until(&format!("node {number} sees {states:?}"), TIMEOUT, || {
            let output = self.phalanx(number, &args, &[]).output().unwrap();
            let text = [output.stdout, output.stderr].concat();
            if output.status.success() {
                Ok(())
            } else {
                Err(String::from_utf8_lossy(&text).into_owned())
            }
        });
    }

    /// Waits until a node has reported at least `count` events of one kind, and returns their number.
    fn wait_for_events(&self, number: u32, kind: &str, count: usize) -> usize {
        let args = ["events", "--format", "json"];
        wait_until(&format!("node {number} reports {kind}"), TIMEOUT, || {
            let (_, stdout, stderr) = run(&mut self.phalanx(number, &args, &[]));
            let events: Vec<Value> = serde_json::from_str(&stdout).map_err(|_| stderr)?;
            let seen = events.iter().filter(|event| event["kind"] == kind).count();
            (seen >= count).then_some(seen).ok_or(stdout)
        })
    }

    /// Waits until a node reports the given reachability and number of live members.
    fn wait_for_reachability(&self, number: u32, reachability: &str, alive: usize) {
        let args = ["members", "--format", "json"];
        wait_until(&format!("node {number} is {reachability}"), TIMEOUT, || {
            let (_, stdout, stderr) = run(&mut self.phalanx(number, &args, &[]));
            let members: Vec<Value> = serde_json::from_str(&stdout).map_err(|_| stderr)?;
            let local = members.iter().find(|it| it["self"] == true).unwrap();
            let seen = members.iter().filter(|it| it["state"] == "alive").count();
            let is_reported = local["reachability"] == reachability && seen == alive;
            is_reported.then_some(()).ok_or(stdout)
        });
    }

    fn wait_for_quorum(&self, number: u32, quorum: &str) {
        let args = ["members", "--format", "json"];
        wait_until(&format!("{quorum} at node {number}"), TIMEOUT, || {
            let output = self.phalanx(number, &args, &[]).output().unwrap();
            let text = String::from_utf8_lossy(&output.stdout).into_owned();
            let is_reported = text.contains(&format!("\"status\": \"{quorum}\""));
            is_reported.then_some(()).ok_or(text)
        });
    }
}

impl Drop for NamespaceNetwork {
    fn drop(&mut self) {
        for number in 0..=self.nodes {
            // Some namespaces won't exist if setup failed.
            let _ = run_with_stdin(&["ip", "netns", "del", &self.namespace(number)], "");
        }
    }
}

/// Runs a program with `text` on its stdin, returning its stderr if it fails.
fn run_with_stdin(program: &[&str], text: &str) -> Result<(), String> {
    let mut child = isolated_command(program[0])
        .args(&program[1..])
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .map_err(|error| error.to_string())?;
    // The program may have exited early, in which case its status will say why.
    let _ = child.stdin.take().unwrap().write_all(text.as_bytes());
    let output = child.wait_with_output().unwrap();
    if output.status.success() {
        Ok(())
    } else {
        Err(String::from_utf8_lossy(&output.stderr).into_owned())
    }
}

fn host_without_udp() -> Option<NamespaceNetwork> {
    let network = NamespaceNetwork::new(1, &[])?;
    let rules = "add table ip t\n\
                 add chain ip t c { type filter hook input priority 0; }\n\
                 add rule ip t c meta l4proto udp drop\n";
    network.exec(1, &["nft", "-f", "-"], rules);
    Some(network)
}

/// Blocking UDP stalls the gossip check, which leaves time to kill a node.
#[ignore = "needs root; run by `.ci/run root`"]
#[test]
fn local_check_reports_a_crashed_node() {
    let Some(network) = host_without_udp() else {
        return;
    };
    let directory = tempfile::tempdir().unwrap();
    let variables = [("TMPDIR", directory.path().display().to_string())];
    let mut command = network.phalanx(1, &["local", "--tls", "--check"], &variables);
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut local = command.spawn().unwrap();
    let stdout = BufReader::new(local.stdout.take().unwrap());
    let mut lines = stdout.lines().map(Result::unwrap);
    let row = lines.nth(2).unwrap();
    let pid = row.split_whitespace().nth(1).unwrap().parse().unwrap();
    assert!(lines.any(|line| line.contains("encrypted TCP")));
    assert!(send_signal("KILL", pid));
    let err = String::from_utf8(local.wait_with_output().unwrap().stderr).unwrap();
    assert!(err.contains("node 1 exited unexpectedly"), "{err}");
}

#[ignore = "needs root; run by `.ci/run root`"]
#[test]
fn local_check_fails_when_udp_is_blocked() {
    let Some(network) = host_without_udp() else {
        return;
    };
    let directory = tempfile::tempdir().unwrap();
    let variables = [("TMPDIR", directory.path().display().to_string())];
    let (code, out, err) = run(&mut network.phalanx(1, &["local", "--tls", "--check"], &variables));
    assert_eq!(code, Some(1), "{out}{err}");
    assert!(out.contains("FAIL  UDP gossip"), "{out}{err}");
    assert!(err.contains("no datagrams arrived"), "{err}");
    let logs = out.lines().find_map(|line| line.strip_prefix("Logs: "));
    assert!(fs::exists(format!("{}/node0.log", logs.unwrap())).unwrap());
}

/// Only a namespace guarantees that the default ports are free.
#[ignore = "needs root; run by `.ci/run root`"]
#[test]
fn local_cluster_takes_default_ports_if_free() {
    let Some(network) = NamespaceNetwork::new(1, &[]) else {
        return;
    };
    let directory = tempfile::tempdir().unwrap();
    let start = |name: &str| {
        let variables = [("TMPDIR", directory.path().display().to_string())];
        let mut command = network.phalanx(1, &["local", "--nodes", "1"], &variables);
        let local = ChildProcess::spawn(name, &mut command, directory.path());
        let text = wait_until("the node is alive", TIMEOUT, || {
            let text = String::from_utf8(local.stdout()).unwrap();
            if text.contains("alive") {
                Ok(text)
            } else {
                Err(text)
            }
        });
        (local, text)
    };
    let (_first, text) = start("first");
    assert!(text.contains("run: phalanx members\n"), "{text}");
    let (_, members, err) = run(&mut network.phalanx(1, &["members"], &[]));
    assert!(members.contains("127.0.0.1:26502"), "{members}{err}");
    let (_second, text) = start("second");
    assert!(text.contains("run: phalanx members --admin "), "{text}");
}

#[ignore = "needs root; run by `.ci/run root`"]
#[test]
fn cluster_forms_without_default_route() {
    let addrs = ["172.17.0.1/16 dev docker0", "10.77.0.N/24 dev eth0"];
    if let Some(network) = NamespaceNetwork::new(NODES, &addrs) {
        let plain = [const { BrokerSecurity::Plain }; NODES as usize];
        network.start_cluster(&BrokerFixture::new(3), &plain, "0.0.0.0", "10.77.0.1:26502");
    }
}

#[ignore = "needs root; run by `.ci/run root`"]
#[test]
fn ipv6_only_cluster_needs_no_advertised_host() {
    let addrs = ["fd88::1/64 dev docker0", "fd77::N/64 dev eth0 nodad"];
    if let Some(network) = NamespaceNetwork::new(NODES, &addrs) {
        let plain = [const { BrokerSecurity::Plain }; NODES as usize];
        network.start_cluster(&BrokerFixture::new(3), &plain, "::", "[fd77::1]:26502");
    }
}

/// This setting is the default on Windows.
#[ignore = "needs root; run by `.ci/run root`"]
#[test]
fn management_ports_accept_ipv4_despite_bindv6only() {
    let Some(network) = NamespaceNetwork::new(1, &["10.77.0.N/24 dev eth0"]) else {
        return;
    };
    network.exec(1, &["tee", "/proc/sys/net/ipv6/bindv6only"], "1");
    let variables = [
        ("MANAGEMENT_SERVER_ADDRESS", "::"),
        ("MANAGEMENT_SERVER_METRICS_ADDRESS", "::"),
        ("MANAGEMENT_SERVER_METRICS_PORT", "9601"),
        ("MANAGEMENT_SERVER_TOKEN", "8d6bff1b2c0e4a7f93"),
    ];
    let directory = tempfile::tempdir().unwrap();
    let mut command = network.phalanx(1, &["broker"], &[]);
    let _broker = ChildProcess::spawn("broker", command.envs(variables), directory.path());
    for admin in ["127.0.0.1:9600", "127.0.0.1:9601", "[::1]:9600"] {
        wait_until(&format!("{admin} responds"), TIMEOUT, || {
            let mut ready = network.phalanx(1, &["ready", "--admin", admin], &[]);
            let output = ready.output().unwrap();
            let error = || format!("{output:?}");
            output.status.success().then_some(()).ok_or_else(error)
        });
    }
}

/// In IPVS mode, kube-proxy gives every host each Service's address, on an interface that stays
/// down. Here, nftables stands in for IPVS and routes the Service to the first node.
#[ignore = "needs root; run by `.ci/run root`"]
#[test]
fn cluster_forms_through_ipvs_service() {
    let Some(network) = NamespaceNetwork::new(NODES, &["10.77.0.N/24 dev eth0"]) else {
        return;
    };
    let links = "route add default via 10.77.0.254\n\
                 link add kube-ipvs0 type bridge\n\
                 addr add 10.96.0.50/32 dev kube-ipvs0\n";
    let rules = "add table ip t\n\
                 add chain ip t out { type nat hook output priority -100; }\n\
                 add rule ip t out ip daddr 10.96.0.50 tcp dport 26502 dnat to 10.77.0.1\n\
                 add chain ip t post { type nat hook postrouting priority 100; }\n\
                 add rule ip t post ct status dnat oifname eth0 masquerade\n";
    for number in 1..=NODES {
        network.exec(number, &["ip", "-batch", "-"], links);
        network.exec(number, &["nft", "-f", "-"], rules);
    }
    let fixture = BrokerFixture::new(3);
    let security = fixture.certificates();
    let _brokers = network.start_cluster(&fixture, &security, "0.0.0.0", "10.96.0.50:26502");
    network.wait_for_second_node_at("10.77.0.2");
}

/// Unlike a Service's address, this one is on an interface that is up.
#[ignore = "needs root; run by `.ci/run root`"]
#[test]
fn contact_point_advertises_its_own_host_route() {
    let addrs = ["192.168.0.N/24 dev eth0", "10.77.0.N/32 dev lo"];
    let Some(network) = NamespaceNetwork::new(1, &addrs) else {
        return;
    };
    let route = "route add default via 192.168.0.254\n";
    network.exec(1, &["ip", "-batch", "-"], route);
    let fixture = BrokerFixture::new(1);
    let _broker = network.start_pod(&fixture, 1, &[BrokerSecurity::Plain], None);
    network.wait_until_seen(1, &["0=alive"]);
    let (_, members, _) = run(&mut network.phalanx(1, &["members"], &[]));
    assert!(members.contains("10.77.0.1:26502"), "{members}");
}

/// One node only gets an address after starting, and later moves to a different one.
#[ignore = "needs root; run by `.ci/run root`"]
#[test]
fn node_follows_address_of_its_interface() {
    let Some(network) = NamespaceNetwork::new(2, &[]) else {
        return;
    };
    let fixture = BrokerFixture::new(2);
    let ip = |number, text| network.exec(number, &["ip", "-batch", "-"], text);
    ip(1, "addr add 10.77.0.1/24 dev eth0\n");
    let security = fixture.certificates();
    let brokers = [1, 2].map(|number| network.start_pod(&fixture, number, &security, None));
    network.wait_for_events(2, "Alone", 1);
    assert!(
        !network.is_ready(2),
        "a node advertising loopback should not be ready"
    );
    ip(2, "addr add 10.77.0.2/24 dev eth0\n");
    network.wait_for_second_node_at("10.77.0.2");
    ip(2, "addr flush dev eth0\n");
    wait_until("node 2 is not ready", TIMEOUT, || {
        (!network.is_ready(2))
            .then_some(())
            .ok_or_else(|| brokers[1].stderr())
    });
    ip(2, "addr add 10.77.0.9/24 dev eth0\n");
    network.wait_for_second_node_at("10.77.0.9");
}

/// Camunda's charts advertise the pod's name, which may not resolve yet or may still point to the
/// previous pod.
#[ignore = "needs root; run by `.ci/run root`"]
#[test]
fn advertised_address_follows_dns_change() {
    // The last answer is on a different network, so it could be a forwarded address.
    let rows = [
        (true, ""),
        (true, "10.77.0.9 pod"),
        (false, "10.99.0.9 pod"),
    ];
    for (has_tls, first_answer) in rows {
        let Some(network) = NamespaceNetwork::new(2, &["10.77.0.N/24 dev eth0"]) else {
            return;
        };
        let fixture = BrokerFixture::new(2);
        let security = if has_tls {
            fixture.certificates()
        } else {
            vec![BrokerSecurity::Plain; 2]
        };
        let hosts = fixture.directory().join("hosts");
        fs::write(&hosts, format!("{first_answer}\n")).unwrap();
        let _second = network.start_pod(&fixture, 2, &security, Some("pod"));
        network.wait_for_events(2, "Alone", 1);
        // A wrong answer delays readiness, but a missing one doesn't.
        assert_eq!(
            network.is_ready(2),
            first_answer.is_empty(),
            "{first_answer}"
        );
        let _first = network.start_pod(&fixture, 1, &security, None);
        if first_answer.contains("10.99") {
            network.wait_for_events(2, "JoinRefused", 1);
        } else {
            network.wait_for_second_node_at("10.77.0.2");
        }
        fs::write(&hosts, "10.77.0.2 pod\n").unwrap();
        network.wait_for_second_node_at("10.77.0.2");
    }
}

/// Both addresses accept connections, but only one leads to the node.
#[ignore = "needs root; run by `.ci/run root`"]
#[test]
fn node_tells_forwarded_from_reused_address() {
    for (answer, expected) in [("10.77.0.1", "10.77.0.2"), ("10.77.0.50", "10.77.0.50")] {
        let Some(network) = NamespaceNetwork::new(2, &["10.77.0.N/24 dev eth0"]) else {
            return;
        };
        let forward = "table ip nat { chain output { type nat hook output priority -100; \
                       ip daddr 10.77.0.50 dnat to 10.77.0.2; }; }\n";
        network.exec(2, &["nft", "-f", "-"], forward);
        let fixture = BrokerFixture::new(2);
        let security = vec![BrokerSecurity::Plain; 2];
        fs::write(fixture.directory().join("hosts"), format!("{answer} pod\n")).unwrap();
        let _first = network.start_pod(&fixture, 1, &security, None);
        network.wait_until_seen(1, &["0=alive"]);
        let second = network.start_pod(&fixture, 2, &security, Some("pod"));
        second.wait_for_stderr(&format!("advertised={expected}:"));
    }
}

/// Mimics a pod in an IPv6-only cluster with no host configured.
#[ignore = "needs root; run by `.ci/run root`"]
#[test]
fn ipv4_bind_on_ipv6_only_host_warns() {
    let addrs = ["fd88::1/64 dev docker0", "fd77::N/64 dev eth0 nodad"];
    let Some(network) = NamespaceNetwork::new(1, &addrs) else {
        return;
    };
    let fixture = BrokerFixture::new(1);
    let mut variables = fixture.variables(0, &BrokerSecurity::Plain, &[]);
    variables.retain(|(name, _)| *name != "ZEEBE_BROKER_NETWORK_HOST");
    let mut node = network.phalanx(1, &["broker"], &variables);
    let node = ChildProcess::spawn("node", &mut node, fixture.directory());
    wait_until("the node warns", TIMEOUT, || {
        let log = node.stderr();
        let is_reported = log
            .lines()
            .filter(|line| line.contains("WARN"))
            .any(|line| line.contains("only IPv6 addresses") && line.contains("Set host to"));
        is_reported.then_some(()).ok_or(log)
    });
}

#[ignore = "needs root; run by `.ci/run root`"]
#[test]
fn tls_cluster_forms_despite_mtu_black_hole() {
    let Some(network) = NamespaceNetwork::new(NODES, &["10.77.0.N/24 dev eth0"]) else {
        return;
    };
    // The length includes the 14-byte Ethernet header.
    let rules = "table bridge hole {\n chain forward {\n  type filter hook forward priority 0;\n  \
                 iifname \"p3\" meta length > 1294 drop\n  oifname \"p3\" meta length > 1294 drop\n }\n}\n";
    network.exec(0, &["nft", "-f", "-"], rules);
    let fixture = BrokerFixture::new(3);
    network.start_cluster(
        &fixture,
        &fixture.certificates(),
        "0.0.0.0",
        "10.77.0.1:26502",
    );
}

/// Every other worker runs the binary in `PHALANX_PREVIOUS`, which `.ci/run upgrade` sets.
#[ignore = "needs root; run by `.ci/run root`"]
#[test]
fn mixed_fleet_recovers_from_partition() {
    const WORKERS: u32 = 7;
    let Some(network) = NamespaceNetwork::new(WORKERS, &["10.77.0.N/24 dev eth0"]) else {
        return;
    };
    let fixture = BrokerFixture::new(1);
    let current = phalanx(&[]).get_program().to_owned();
    let previous = std::env::var_os("PHALANX_PREVIOUS").unwrap_or_else(|| current.clone());
    let start = |number: u32| {
        let mut command = isolated_command("ip");
        command
            .args(["netns", "exec", &network.namespace(number)])
            .arg([&current, &previous][number as usize % 2])
            .args(["gateway", "--id", &format!("w{number}")])
            .args(["--bind", &format!("10.77.0.{number}")])
            .args(["--join", "10.77.0.1:26502,10.77.0.2:26502"]);
        ChildProcess::spawn(&format!("w{number}"), &mut command, fixture.directory())
    };
    let _workers: Vec<_> = (1..=WORKERS).map(start).collect();
    let wait_until_whole = || {
        for number in 1..=WORKERS {
            network.wait_for_reachability(number, "connected", WORKERS as usize);
        }
    };
    wait_until_whole();

    let cut = "define minority = { \"p5\", \"p6\", \"p7\" }\n\
               table bridge cut {\n chain forward {\n  type filter hook forward priority 0;\n  \
               ether type arp accept\n  \
               iifname $minority oifname != $minority drop\n  \
               iifname != $minority oifname $minority drop\n }\n}\n";
    network.exec(0, &["nft", "-f", "-"], cut);
    for number in 1..=4 {
        network.wait_for_reachability(number, "connected", 4);
    }
    for number in 5..=WORKERS {
        network.wait_for_reachability(number, "cut_off", 3);
    }
    network.exec(0, &["nft", "delete", "table", "bridge", "cut"], "");
    wait_until_whole();
}

/// Confirms on a real network what the partition scenarios expect from the simulated one.
#[ignore = "needs root; run by `.ci/run root`"]
#[test]
fn real_partition_heals_like_simulated_one() {
    let Some(network) = NamespaceNetwork::new(NODES, &["10.77.0.N/24 dev eth0"]) else {
        return;
    };
    let fixture = BrokerFixture::new(3);
    let brokers = network.start_cluster(
        &fixture,
        &fixture.certificates(),
        "0.0.0.0",
        "10.77.0.1:26502",
    );
    for number in 1..=NODES {
        network.wait_for_quorum(number, "majority");
    }
    // Let ARP through, or the hosts would report errors immediately instead of timing out.
    let cut = "table bridge cut {\n chain forward {\n  type filter hook forward priority 0;\n  \
               ether type arp accept\n  iifname \"p3\" drop\n  oifname \"p3\" drop\n }\n}\n";
    network.exec(0, &["nft", "-f", "-"], cut);
    for (number, seen, quorum) in [
        (1, ["0=alive", "1=alive", "2=dead"], "majority"),
        (2, ["0=alive", "1=alive", "2=dead"], "majority"),
        (3, ["0=dead", "1=dead", "2=alive"], "minority"),
    ] {
        network.wait_until_seen(number, &seen);
        network.wait_for_quorum(number, quorum);
    }
    network.exec(0, &["nft", "delete", "table", "bridge", "cut"], "");
    for number in 1..=NODES {
        network.wait_until_seen(number, &ALL_ALIVE);
        network.wait_for_quorum(number, "majority");
    }
    for (number, deaths) in [(1, 1), (2, 1), (3, 2)] {
        let reported = network.wait_for_events(number, "MemberDied", deaths);
        assert_eq!(
            reported, deaths,
            "node {number} should report each death once"
        );
    }

    // Pausing a process doesn't make it lose quorum, since it probes the voters again before
    // reporting its status.
    brokers[2].stop();
    network.wait_until_seen(1, &["0=alive", "1=alive", "2=dead"]);
    network.wait_for_quorum(1, "majority");
    brokers[2].signal("CONT");
    network.wait_for_quorum(3, "majority");
    let losses = network.wait_for_events(3, "QuorumLost", 1);
    assert_eq!(losses, 1, "only the partition should have cost the quorum");
    let log = brokers[2].stderr();
    let is_warning = |line: &str| line.contains("WARN") && line.contains("voters");
    assert!(
        log.lines().any(is_warning),
        "losing quorum should log a warning: {log}"
    );
}

/// Confirms on a real network what the tests on the simulated one expect.
#[ignore = "needs root; run by `.ci/run root`"]
#[test]
fn requests_during_real_outage_match_simulation() {
    if is_child_test() {
        return request_across_outages();
    }
    if let Some(network) = NamespaceNetwork::new(1, &[]) {
        // Rerun this test inside the namespace, where it can safely block the loopback interface.
        let namespace = network.namespace(1);
        assert_child_passes(&mut child_test(&["ip", "netns", "exec", &namespace]));
    }
}

#[tokio::main(flavor = "current_thread")]
async fn request_across_outages() {
    let mut nodes: Vec<Node> = Vec::new();
    for id in 1..=3 {
        let node = testing::node(id)
            .configure(|config| config.membership = SwimConfig::lan())
            .contact_points(nodes.iter().map(Node::addr));
        nodes.push(node.start().await.unwrap());
    }
    testing::wait_converged(&nodes).await;
    let reply = async |request: Request| request.into_payload();
    nodes[2].messenger().handle("echo", reply).forever();
    let call = async || {
        let messenger = nodes[0].messenger();
        let third = nodes[2].id().clone();
        messenger.request(&third, "echo", "hello").await
    };
    let lost = MessageError::closed(RefusalCode::Unreachable, DeliveryStatus::Unknown);
    for (millis, expected) in [(500, Ok(())), (2_000, Ok(())), (30_000, Err(lost))] {
        assert!(call().await.is_ok());
        let cut = "table inet cut {\n chain input {\n  type filter hook input priority 0; policy drop;\n }\n}\n";
        run_with_stdin(&["nft", "-f", "-"], cut).unwrap();
        let mut reply = pin!(call());
        let early = timeout(Duration::from_millis(millis), &mut reply).await;
        run_with_stdin(&["nft", "delete", "table", "inet", "cut"], "").unwrap();
        let reply = match early {
            Ok(reply) => reply,
            Err(_) => reply.await,
        };
        assert_eq!(reply.map(drop), expected, "with a {millis} ms outage");
        testing::wait_converged(&nodes).await;
    }
}

#[test]
fn advertising_loopback_to_remote_contact_point_warns() {
    let fixture = BrokerFixture::new(1);
    let mut variables = fixture.variables(0, &BrokerSecurity::Plain, &[]);
    // This address is reserved for documentation, so nothing will answer.
    let contact = (
        "ZEEBE_BROKER_CLUSTER_INITIALCONTACTPOINTS",
        "192.0.2.1:26502".to_owned(),
    );
    variables.retain(|(name, _)| *name != contact.0);
    variables.push(contact);
    let broker = fixture.start_with_env(0, &variables);
    wait_until("the node warns", TIMEOUT, || {
        let log = broker.process.stderr();
        let is_named = log
            .lines()
            .any(|line| line.contains("WARN") && line.contains("set advertisedHost"));
        is_named.then_some(()).ok_or(log)
    });
}

/// Ten of thirty TLS brokers sit behind a switch port that goes down.
///
/// This test only prints the detection time. The `rack-30-tls-time` row in `verdicts` enforces a
/// limit in virtual time.
#[test]
#[ignore = "needs root and a quiet machine; run by `.ci/run long`"]
#[expect(
    clippy::disallowed_methods,
    reason = "real processes run on the real clock"
)]
fn lost_rack_of_processes_dies_together() {
    const LEFT: usize = 20;
    const LOST: usize = 10;
    let Some(network) = NamespaceNetwork::new(2, &["10.77.0.N/24 dev eth0"]) else {
        return;
    };
    // Both namespaces use the same ports.
    let fixture = BrokerFixture::new(LEFT as u16);
    let start = |(id, security): (usize, _)| {
        let number = if id < LEFT { 1 } else { 2 };
        let mut variables = fixture.variables(id % LEFT, security, &[]);
        variables.extend([
            ("ZEEBE_BROKER_CLUSTER_NODEID", id.to_string()),
            (
                "ZEEBE_BROKER_CLUSTER_CLUSTERSIZE",
                (LEFT + LOST).to_string(),
            ),
            ("ZEEBE_BROKER_NETWORK_HOST", format!("10.77.0.{number}")),
            (
                "ZEEBE_BROKER_CLUSTER_INITIALCONTACTPOINTS",
                format!("10.77.0.1:{}", fixture.port(0)),
            ),
        ]);
        let mut command = network.phalanx(number, &["broker"], &variables);
        ChildProcess::spawn(&format!("node{id}"), &mut command, fixture.directory())
    };
    let brokers: Vec<_> = fixture
        .certificates_for(LEFT + LOST)
        .iter()
        .enumerate()
        .map(start)
        .collect();
    // Read the logs, because the management API only gives event times to the second.
    let wait_for_lines = |brokers: &[ChildProcess], text: &str, count: usize| {
        wait_until(text, TIMEOUT, || {
            let mut logs = brokers.iter().map(ChildProcess::stderr);
            logs.find(|log| log.matches(text).count() < count)
                .map_or(Ok(()), Err)
        });
    };
    wait_for_lines(&brokers, "member joined", LEFT + LOST - 1);
    // Let the gossip about the joins die down, as it would have in a long-running cluster.
    std::thread::sleep(Duration::from_secs(10));

    network.exec(0, &["ip", "link", "set", "p2", "nomaster"], "");
    let lost = Instant::now();
    wait_for_lines(&brokers[..LEFT], "member died", LOST);
    let took = lost.elapsed();

    let changes: usize = brokers[..LEFT]
        .iter()
        .map(|broker| {
            let log = broker.stderr();
            let deaths = log.lines().filter(|line| line.contains("member died"));
            let times: Vec<_> = deaths.map(seconds_of_minute).collect();
            assert_eq!(times.len(), LOST, "{log}");
            // Lines from the same view change are logged within a few milliseconds of each other.
            let gaps = times
                .windows(2)
                .map(|pair| (pair[1] - pair[0]).rem_euclid(60.0));
            1 + gaps.filter(|gap| *gap > 0.02).count()
        })
        .sum();
    let mean = changes as f64 / LEFT as f64;
    println!("all know after {took:.1?}, with {mean:.2} changes of a view");
    assert!(mean <= 2.0);
}

/// Parses the seconds from the RFC 3339 timestamp at the start of a log line.
fn seconds_of_minute(line: &str) -> f64 {
    let (time, _) = line.split_once('Z').unwrap();
    time.rsplit(':').next().unwrap().parse().unwrap()
}
