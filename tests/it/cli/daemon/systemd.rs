//! Tests the notifications that a broker sends to systemd with `Type=notify`, and the unit's reload.
//!
//! The broker is a real process, and the test plays systemd's part by owning the notification
//! socket and running the unit's commands.

use std::fs;
use std::io::Write;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram, UnixListener, UnixStream};

use phalanx_test_support::{isolated_command, read_file};

use crate::cli::fixture::{BrokerFixture, BrokerProcess, BrokerSecurity, TIMEOUT, phalanx, run};
use crate::support::{ChildProcess, wait_until};

const UNIT: &str = "docs/deploy/systemd/phalanx-broker.service";
const EXTEND_TIMEOUT: &str = "EXTEND_TIMEOUT_USEC=40000000\n";

/// Starts a broker the way systemd would, and returns it along with its notification socket.
fn start(fixture: &BrokerFixture, id: usize, watchdog: &str) -> (BrokerProcess, UnixDatagram) {
    let path = fixture.directory().join(format!("notify{id}"));
    let socket = UnixDatagram::bind(&path).unwrap();
    socket.set_read_timeout(Some(TIMEOUT)).unwrap();
    let mut variables = fixture.variables(id, &BrokerSecurity::Plain, &[0]);
    variables.push(("NOTIFY_SOCKET", path.display().to_string()));
    variables.push(("WATCHDOG_USEC", watchdog.to_owned()));
    (fixture.start_with_env(id, &variables), socket)
}

/// Returns the next notification, skipping the initial request for more time.
fn next_notification(socket: &UnixDatagram) -> String {
    let mut notifications = std::iter::repeat_with(|| receive(socket));
    notifications.find(|text| text != EXTEND_TIMEOUT).unwrap()
}

fn receive(socket: &UnixDatagram) -> String {
    let mut buffer = [0; 256];
    let len = socket
        .recv(&mut buffer)
        .expect("a notification should arrive");
    String::from_utf8(buffer[..len].to_vec()).unwrap()
}

#[test]
fn daemon_sends_systemd_ready_watchdog_and_stopping() {
    let fixture = BrokerFixture::new(1);
    let (mut broker, socket) = start(&fixture, 0, "200000");
    assert_eq!(next_notification(&socket), "READY=1\n");
    for _ in 0..3 {
        assert_eq!(next_notification(&socket), "WATCHDOG=1\n");
    }
    broker.signal("TERM");
    let last = std::iter::repeat_with(|| next_notification(&socket))
        .find(|message| message != "WATCHDOG=1\n");
    assert_eq!(last.as_deref(), Some("STOPPING=1\n"));
    assert_eq!(broker.wait().code(), Some(0));
}

#[test]
fn daemon_refused_by_cluster_never_signals_systemd_readiness() {
    let fixture = BrokerFixture::new(2);
    let (_first, first_socket) = start(&fixture, 0, "0");
    assert_eq!(next_notification(&first_socket), "READY=1\n");
    // This broker reuses the first one's node id, so it will be refused.
    let path = fixture.directory().join("notify-second");
    let socket = UnixDatagram::bind(&path).unwrap();
    socket.set_nonblocking(true).unwrap();
    let mut variables = fixture.variables(1, &BrokerSecurity::Plain, &[0]);
    for (name, value) in &mut variables {
        if *name == "ZEEBE_BROKER_CLUSTER_NODEID" {
            "0".clone_into(value);
        }
    }
    variables.push(("NOTIFY_SOCKET", path.display().to_string()));
    let mut second = fixture.start_with_env(1, &variables);
    assert_eq!(second.wait().code(), Some(4));
    let mut buffer = [0; 256];
    while let Ok(len) = socket.recv(&mut buffer) {
        assert_eq!(&buffer[..len], EXTEND_TIMEOUT.as_bytes());
    }
    // The first broker sends no watchdog pings either, since its timeout is 0.
    first_socket.set_nonblocking(true).unwrap();
    assert!(first_socket.recv(&mut [0; 256]).is_err());
}

#[test]
fn daemon_waiting_for_members_completes_systemd_startup() {
    let fixture = BrokerFixture::new(2);
    let path = fixture.directory().join("notify");
    let socket = UnixDatagram::bind(&path).unwrap();
    socket.set_read_timeout(Some(TIMEOUT)).unwrap();
    let mut variables = fixture.variables(0, &BrokerSecurity::Plain, &[0]);
    variables.push(("NOTIFY_SOCKET", path.display().to_string()));
    variables.push(("ZEEBE_BROKER_CLUSTER_READYMEMBERS", "2".to_owned()));
    variables.push(("WATCHDOG_USEC", "2000000".to_owned()));
    let _waiting = fixture.start_with_env(0, &variables);
    assert_eq!(receive(&socket), EXTEND_TIMEOUT);
    assert_eq!(receive(&socket), "READY=1\n");
    let wait_for = |prefix: &str| {
        let mut notifications = std::iter::repeat_with(|| receive(&socket)).take(100);
        notifications.find(|it| it.starts_with(prefix)).unwrap()
    };
    let status = wait_for("STATUS=not ready: ");
    assert!(status.contains("readyMembers"), "{status}");
    wait_for("WATCHDOG=1\n");

    let _peer = fixture.start(1, &BrokerSecurity::Plain);
    wait_for("STATUS=\n");
}

#[test]
fn daemon_notifies_abstract_systemd_socket() {
    let fixture = BrokerFixture::new(1);
    // The directory only serves as a unique name.
    let name = fixture.directory().display().to_string();
    let socket = UnixDatagram::bind_addr(&SocketAddr::from_abstract_name(&name).unwrap()).unwrap();
    socket.set_read_timeout(Some(TIMEOUT)).unwrap();
    let mut variables = fixture.variables(0, &BrokerSecurity::Plain, &[0]);
    variables.push(("NOTIFY_SOCKET", format!("@{name}")));
    let _broker = fixture.start_with_env(0, &variables);
    assert_eq!(next_notification(&socket), "READY=1\n");
}

/// A broker that was installed and started as the unit prescribes.
struct Service {
    fixture: BrokerFixture,
    unit: String,
    variables: Vec<(String, String)>,
}

impl Service {
    fn start(management_token: Option<&str>) -> (Self, ChildProcess) {
        let fixture = BrokerFixture::new(1);
        let directory = fixture.directory();
        for args in ["certs ca .", "certs node . --ca ca.pem --id 0"] {
            let (code, _, errors) = run(phalanx(&[]).args(args.split(' ')).current_dir(directory));
            assert_eq!(code, Some(0), "{errors}");
        }
        for (issued, installed) in [
            ("node0.yaml", "config.yaml"),
            ("node0.pem", "certificate.pem"),
            ("node0.key", "key.pem"),
        ] {
            fs::copy(directory.join(issued), directory.join(installed)).unwrap();
        }
        let unit = read_file(UNIT)
            .replace("/usr/local/bin/phalanx", r#""$PHALANX""#)
            .replace("/etc/phalanx/", "");
        let mut variables = fixture.variables(0, &BrokerSecurity::Plain, &[0]);
        variables.push(("PHALANX", env!("CARGO_BIN_EXE_phalanx").to_owned()));
        variables.extend(management_token.map(|it| ("MANAGEMENT_SERVER_TOKEN", it.to_owned())));
        let variables = variables.iter().map(|(name, value)| (*name, &**value));
        let variables = unit_values(&unit, "Environment")
            .map(|variable| variable.split_once('=').unwrap())
            .chain(variables)
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .collect();
        let service = Self {
            fixture,
            unit,
            variables,
        };

        let start = unit_values(&service.unit, "ExecStart").next().unwrap();
        let mut start = service.command(&format!("exec {start}"));
        let broker = ChildProcess::spawn("broker", &mut start, service.fixture.directory());
        wait_until("the broker is ready", TIMEOUT, || {
            let (code, _, errors) = service.fixture.run_admin(0, &["ready"]);
            (code == Some(0)).then_some(()).ok_or(errors)
        });
        (service, broker)
    }

    fn command(&self, line: &str) -> std::process::Command {
        let mut shell = isolated_command("sh");
        shell.args(["-c", line]).envs(self.variables.clone());
        shell.current_dir(self.fixture.directory());
        shell
    }

    /// Overwrites a file and returns whether `systemctl reload` would succeed.
    fn reloads(&self, broker: &ChildProcess, file: &str, text: &str) -> bool {
        fs::write(self.fixture.directory().join(file), text).unwrap();
        unit_values(&self.unit, "ExecReload").all(|line| {
            let mut command = self.command(line);
            run(command.env("MAINPID", broker.id().to_string())).0 == Some(0)
        })
    }
}

fn unit_values<'a>(unit: &'a str, key: &'a str) -> impl Iterator<Item = &'a str> {
    unit.lines()
        .filter_map(move |line| line.strip_prefix(key)?.strip_prefix('='))
}

#[test]
fn systemd_reload_fails_on_broken_files() {
    let (service, mut broker) = Service::start(Some("8d6bff1b2c0e4a7f93"));
    for file in ["certificate.pem", "key.pem", "revoked.txt", "config.yaml"] {
        let valid = read_file(service.fixture.directory().join(file));
        assert!(!service.reloads(&broker, file, "typo: ["), "{file}");
        assert!(service.reloads(&broker, file, &valid), "{file}");
    }
    assert_eq!(broker.exit_status(), None);
}

#[test]
fn systemd_reload_fails_on_valid_file_that_the_node_rejects() {
    let (service, broker) = Service::start(None);
    let entry = "ab".repeat(32);
    assert!(service.reloads(&broker, "revoked.txt", &entry));
    assert!(!service.reloads(&broker, "revoked.txt", "# The entry has been lost.\n"));
    assert!(service.reloads(&broker, "revoked.txt", &entry));
}

/// The management port has moved, and may need a token, so the unit's commands can't rely on it.
#[test]
fn systemd_reload_fails_on_new_protection_in_file() {
    for management_token in [None, Some("8d6bff1b2c0e4a7f93")] {
        let (service, broker) = Service::start(management_token);
        let original = read_file(service.fixture.directory().join("config.yaml"));
        for (line, is_enforced) in [
            ("zeebe.broker.cluster.token: 4a7f938d6bff1b2c0e", false),
            ("zeebe.broker.cluster.membership.failureTimeout: 20s", true),
        ] {
            let text = format!("{original}\n{line}\n");
            let reloads = service.reloads(&broker, "config.yaml", &text);
            assert_eq!(reloads, is_enforced, "{line}");
        }
    }
}

#[test]
fn reload_ignores_result_from_another_process() {
    let (service, broker) = Service::start(None);
    fs::write(service.fixture.directory().join("key.pem"), "typo").unwrap();
    let pid = broker.id().to_string();
    broker.stop();
    std::thread::scope(|scope| {
        let reload = scope.spawn(|| run(phalanx(&[]).args(["config", "reload", "--pid", &pid])));
        let name = SocketAddr::from_abstract_name(format!("phalanx-reload-{pid}")).unwrap();
        wait_until("the command is listening", TIMEOUT, || {
            let mut stream = UnixStream::connect_addr(&name).map_err(|it| it.to_string())?;
            // The command may already have hung up.
            let _ = stream.write_all(b"null");
            Ok(())
        });
        broker.signal("CONT");
        let (code, _, errors) = reload.join().unwrap();
        assert_eq!(code, Some(1), "{errors}");
        assert!(errors.contains("key.pem"), "{errors}");
    });
}

#[test]
fn reload_applies_but_fails_if_its_socket_is_taken() {
    let (service, broker) = Service::start(None);
    let name = format!("phalanx-reload-{}", broker.id());
    let taken = UnixListener::bind_addr(&SocketAddr::from_abstract_name(name).unwrap()).unwrap();
    assert!(!service.reloads(&broker, "revoked.txt", "# No entries.\n"));
    taken.set_nonblocking(true).unwrap();
    wait_until("the node has been signalled", TIMEOUT, || {
        taken.accept().map(drop).map_err(|it| it.to_string())
    });
}

/// systemd rereads the environment file for each reload command, but the node keeps its variables.
#[test]
fn systemd_reload_fails_on_any_changed_variable() {
    const TOKEN: &str = "8d6bff1b2c0e4a7f93";
    for management_token in [None, Some(TOKEN)] {
        let (mut service, broker) = Service::start(management_token);
        for (name, value, is_in_effect) in [
            ("ZEEBE_BROKER_CLUSTER_TOKEN", TOKEN, false),
            ("MANAGEMENT_SERVER_TOKEN", "4a7f938d6bff1b2c0e", false),
            (
                "ZEEBE_BROKER_NETWORK_SECURITY_PEERIDENTITY_COMMONNAME",
                "node-0",
                false,
            ),
            (
                "ZEEBE_BROKER_CLUSTER_INITIALCONTACTPOINTS",
                "127.0.0.1:1",
                false,
            ),
            (
                "ZEEBE_BROKER_CLUSTER_MEMBERSHIP_FAILURETIMEOUT",
                "20s",
                false,
            ),
            ("ZEEBE_BROKER_CLUSTER_VOTERS", "0", false),
            ("ZEEBE_LOG_LEVEL", "trace", false),
            ("INVOCATION_ID", "1", true),
        ] {
            service.variables.push((name.to_owned(), value.to_owned()));
            let reloads = service.reloads(&broker, "revoked.txt", "# No entries.\n");
            assert_eq!(reloads, is_in_effect, "{name}");
            service.variables.pop();
        }
    }
}

#[test]
fn reload_names_settings_that_need_a_restart() {
    let (service, broker) = Service::start(None);
    let file = service.fixture.directory().join("config.yaml");
    let key = "zeebe.broker.cluster.membership.suspectProbes";
    fs::write(&file, format!("{}\n{key}: 5\n", read_file(&file))).unwrap();
    let pid = broker.id().to_string();
    let (code, _, errors) = run(phalanx(&[]).args(["config", "reload", "--pid", &pid]));
    assert!(code == Some(0) && errors.contains(key), "{errors}");
}

#[test]
fn reload_never_signals_another_program() {
    let directory = tempfile::tempdir().unwrap();
    let started = directory.path().join("started");
    // Handling the signal doesn't make a wrapper a node.
    for trap in ["", "trap exit HUP"] {
        let script = format!("{trap}\ntouch started\nwhile :; do sleep 0.1; done");
        fs::write(directory.path().join("broker"), script).unwrap();
        let mut shell = isolated_command("sh");
        shell.arg("broker").current_dir(directory.path());
        let mut wrapper = ChildProcess::spawn("wrapper", &mut shell, directory.path());
        wait_until("the script is running", TIMEOUT, || {
            fs::remove_file(&started).map_err(|it| it.to_string())
        });
        let pid = wrapper.id().to_string();
        let (code, _, errors) = run(phalanx(&[]).args(["config", "reload", "--pid", &pid]));
        assert!(
            code == Some(1) && errors.contains("not a running"),
            "{errors}"
        );
        assert_eq!(wrapper.exit_status(), None);
    }
}

/// systemd doesn't reset the backoff when a restart succeeds, so every crash ends up at the maximum.
#[test]
fn systemd_restart_delay_stays_short() {
    let unit = read_file(UNIT);
    let delay_max = unit_values(&unit, "RestartMaxDelaySec").last().unwrap();
    assert!(delay_max.parse::<u32>().unwrap() <= 10, "{delay_max}");
}
