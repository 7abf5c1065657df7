//! Tests command-line flags for settings, command aliases, and the commands that read the same
//! settings as a node.

use std::fs;

use serde_json::{Value, json};

use crate::cli::fixture::{
    BrokerFixture, BrokerSecurity, TIMEOUT, alive, final_error, phalanx, run, wait_for_view,
};
use crate::support::wait_until;

const CHAIN: &str = "ZEEBE_BROKER_NETWORK_SECURITY_CERTIFICATECHAINPATH";
const KEY: &str = "ZEEBE_BROKER_NETWORK_SECURITY_PRIVATEKEYPATH";

#[test]
fn flags_start_cluster_and_survive_reload() {
    let fixture = BrokerFixture::new(2);
    let brokers = [0, 1].map(|id| {
        let line = format!(
            "--id {id} --bind 127.0.0.1:{} --join 127.0.0.1:{} --management-port {} --log-level info",
            fixture.port(id),
            fixture.port(0),
            fixture.admin_port(id)
        );
        let overridden = [("ZEEBE_BROKER_CLUSTER_NODEID", "7".to_owned()), ("PHALANX_LOG", "off".to_owned())];
        fixture.start_with_args(id, &overridden, &line.split(' ').collect::<Vec<_>>())
    });
    wait_for_view(&brokers.each_ref(), &alive(0..2));
    brokers[1].signal("HUP");
    let log = brokers[1].process.wait_for_stderr("SIGHUP");
    assert!(!log.contains("need a restart"), "{log}");
}

#[test]
fn config_show_names_flag_as_source() {
    let line = "config show -o json --section gateway --node g --bind [::1] --advertise :7 --join a:1 --join b:2,c:3";
    let (code, out, err) = run(phalanx(&[]).args(line.split(' ')));
    assert_eq!(code, Some(0), "{err}");
    let entries: Vec<Value> = serde_json::from_str(&out).unwrap();
    for (key, value, flag) in [
        ("memberId", json!("g"), "--id"),
        ("host", json!("::1"), "--bind"),
        ("advertisedPort", json!(7), "--advertise"),
        ("initialContactPoints[2]", json!("c:3"), "--join"),
    ] {
        let key = format!("zeebe.gateway.cluster.{key}");
        let entry = entries.iter().find(|entry| entry["key"] == key).unwrap();
        assert_eq!(
            (&entry["value"], &entry["source"]["variable"]),
            (&value, &json!(flag))
        );
    }
    let (code, _, err) = run(phalanx(&[]).args(["agent", "--bind", "localhost:http"]));
    assert_eq!(code, Some(2));
    assert!(err.starts_with("error: flag --bind: "), "{err}");
}

#[test]
fn bind_flag_keeps_advertised_host() {
    let fixture = BrokerFixture::new(1);
    let variables = [
        (
            "ZEEBE_BROKER_NETWORK_ADVERTISEDHOST",
            "192.0.2.7".to_owned(),
        ),
        (
            "ZEEBE_BROKER_NETWORK_INTERNALAPI_HOST",
            "192.0.2.1".to_owned(),
        ),
    ];
    let args = ["--bind", "127.0.0.1:0", "--management-port", "-1"];
    let broker = fixture.start_with_args(0, &variables, &args);
    let log = wait_until("the node listens", TIMEOUT, || {
        let log = broker.process.stderr();
        log.contains("broker started")
            .then(|| log.clone())
            .ok_or(log)
    });
    assert!(
        log.contains("bound=127.0.0.1:") && log.contains("advertised=192.0.2.7:"),
        "{log}"
    );
}

#[test]
fn port_offset_does_not_move_flags() {
    let fixture = BrokerFixture::new(1);
    let address = format!("127.0.0.1:{}", fixture.port(0));
    let variables = [
        ("ZEEBE_BROKER_NETWORK_PORTOFFSET", "2".to_owned()),
        ("MANAGEMENT_SERVER_PORT", "-1".to_owned()),
    ];
    let args = ["--bind", &address, "--advertise", &address];
    let broker = fixture.start_with_args(0, &variables, &args);
    let log = broker.process.wait_for_stderr("broker started");
    let expected = format!("bound={address} advertised={address}");
    assert!(log.contains(&expected), "expected {expected:?} in: {log}");
}

#[test]
fn bare_number_is_not_a_host() {
    for flag in [
        "--advertise=26502",
        "--bind=26502",
        "--bind=10.1:1",
        "--join=26502:1",
    ] {
        let (code, _, err) = run(phalanx(&[]).args(["config", "show", flag]));
        assert_eq!(code, Some(2), "{flag}: {err}");
        assert!(err.contains("not a host name or IP address"), "{err}");
    }
    let (_, _, err) = run(phalanx(&[]).args(["config", "show", "--join=26502"]));
    assert!(err.contains("missing host, as in HOST:26502"), "{err}");
}

#[cfg(unix)]
#[test]
fn endless_files_are_refused() {
    let too_long = "file is larger than";
    for (variable, line, words) in [
        ("UNUSED", "config check --config /dev/zero", too_long),
        ("UNUSED", "simulate /dev/zero", too_long),
        (
            "ZEEBE_BROKER_CLUSTER_TOKENFILE",
            "config check",
            "invalid token",
        ),
        (
            "MANAGEMENT_SERVER_TOKENFILE",
            "config check",
            "invalid token",
        ),
    ] {
        let (code, _, err) = run(phalanx(&[])
            .env(variable, "/dev/zero")
            .args(line.split(' ')));
        assert_eq!(code, Some(2), "{variable} {line}: {err}");
        assert!(
            err.contains(words),
            "expected {words:?} for {variable} {line}: {err}"
        );
    }
}

#[cfg(unix)]
#[test]
fn certificate_files_cannot_be_pipes() {
    let fixture = BrokerFixture::new(1);
    let variables = fixture.variables(0, &fixture.certificates()[0], &[0]);
    for variable in [
        CHAIN,
        KEY,
        "ZEEBE_BROKER_NETWORK_SECURITY_REVOKEDCERTIFICATESPATH",
    ] {
        let mut command = phalanx(&variables);
        command.env(variable, "/dev/stdin").arg("broker");
        let (code, _, err) = run(command.stdin(std::process::Stdio::piped()));
        assert_eq!(code, Some(3), "{err}");
        assert!(
            err.contains("pipes are not supported") && err.contains(variable),
            "{err}"
        );
    }
}

#[test]
fn empty_flag_does_not_select_default() {
    for flag in [
        "--id=",
        "--bind=",
        "--bind=a:",
        "--advertise= ",
        "--management-port=",
    ] {
        let (code, _, err) = run(phalanx(&[]).args(["config", "show", flag]));
        assert_eq!(code, Some(2), "{flag}: {err}");
    }
    // These are still valid: the first node has no contact point, and `::` needs no port.
    let (code, _, err) = run(phalanx(&[]).args(["config", "show", "--join=", "--bind=::"]));
    assert_eq!(code, Some(0), "{err}");
}

#[test]
fn empty_join_flag_clears_default_contact_point() {
    let (_, out, err) = run(phalanx(&[]).args(["config", "show", "--section=gateway", "--join="]));
    let line = out.lines().find(|it| it.contains("initialContactPoints"));
    assert!(line.unwrap().contains("[]"), "{out}");
    assert!(!err.contains("empty"), "{err}");
}

#[test]
fn help_groups_commands_and_hides_aliases() {
    let output = |line: &str| {
        let (code, out, err) = run(phalanx(&[]).args(line.split(' ')));
        assert_eq!(code, Some(0), "{line}: {err}");
        out
    };
    assert_eq!(output("force-leave --help"), output("forget --help"));
    let help = output("--help");
    let position = |command: &str| help.find(&format!("\n  {command} ")).unwrap();
    assert!(
        ["broker", "status", "members", "certs", "simulate"]
            .map(position)
            .is_sorted()
    );
    assert!(
        help.contains("membership") && help.contains("\nRun nodes:\n"),
        "{help}"
    );
    assert!(
        help.lines().all(|line| line.len() <= 80),
        "lines should fit in 80 columns:\n{help}"
    );
    for hidden in ["agent", "force-leave", "completions"] {
        assert!(!help.contains(hidden), "{hidden} should be hidden: {help}");
    }
}

#[test]
fn config_check_finds_start_failures() {
    let fixture = BrokerFixture::new(2);
    let security = fixture.certificates();
    let BrokerSecurity::Tls(other) = &security[1] else {
        panic!("the broker should have TLS enabled");
    };
    let variables = fixture.variables(0, &security[0], &[0]);
    let broker = fixture.start_with_env(0, &variables);
    wait_for_view(&[&broker], &alive([0]));
    let (code, _, err) = run(phalanx(&variables).args(["config", "check"]));
    assert_eq!(
        code,
        Some(0),
        "ports in use should not fail the check: {err}"
    );
    for (variable, value) in [
        (KEY, "missing.key"),
        (KEY, other.key.to_str().unwrap()),
        ("ZEEBE_BROKER_CLUSTER_TOKENFILE", "/missing/token"),
        ("ZEEBE_BROKER_NETWORK_HOST", "192.0.2.1"),
        ("MANAGEMENT_SERVER_TOKENFILE", "/missing/token"),
    ] {
        let mut command = phalanx(&variables);
        command.env(variable, value).args(["config", "check"]);
        let (code, out, err) = run(&mut command);
        assert_eq!((code, out.as_str()), (Some(2), ""), "{variable}: {err}");
        assert!(
            final_error(&err).contains(variable),
            "the final error should name {variable}: {err}"
        );
        assert!(
            !err.contains(&format!("warning: environment variable {variable}")),
            "{err}"
        );
        assert_eq!(run(command.arg("--settings-only")).0, Some(0), "{variable}");
    }

    let (code, _, err) =
        run(phalanx(&[]).args(["config", "check", "--advertise", "nobody.invalid"]));
    assert_eq!(code, Some(0), "{err}");
    assert!(err.contains("cannot resolve `nobody.invalid`"), "{err}");

    let crl = fixture.directory().join("crl.pem");
    fs::write(
        &crl,
        "-----BEGIN X509 CRL-----\nAAAA\n-----END X509 CRL-----\n",
    )
    .unwrap();
    for (variable, remedy) in [
        (CHAIN, "CRLs are not supported"),
        (
            "ZEEBE_BROKER_NETWORK_SECURITY_REVOKEDCERTIFICATESPATH",
            "`phalanx certs revoke node.pem` to generate the line",
        ),
    ] {
        let (_, _, err) = run(phalanx(&variables)
            .env(variable, &crl)
            .args(["config", "check"]));
        assert!(err.contains(remedy), "expected {remedy:?} in: {err}");
    }
}

#[test]
fn config_check_prints_warnings_of_start() {
    let fixture = BrokerFixture::new(1);
    let mut variables = fixture.variables(0, &fixture.certificates()[0], &[0]);
    variables.extend([
        (
            "ZEEBE_BROKER_NETWORK_SECURITY_PEERIDENTITY_COMMONNAME",
            "CN=node0".to_owned(),
        ),
        ("MANAGEMENT_SERVER_TOKEN", "changeme".to_owned()),
    ]);
    let (code, out, err) = run(phalanx(&variables).args(["config", "check", "-o", "json"]));
    assert_eq!(code, Some(0), "{err}");
    for words in [
        "matches no identity rule",
        "development certificate",
        "easy to guess",
    ] {
        assert!(
            out.contains(words) && err.contains(words),
            "expected {words:?} on both stdout and stderr: {out}{err}"
        );
    }
}

#[test]
fn certs_inspect_config_reads_environment() {
    let fixture = BrokerFixture::new(1);
    let variables = fixture.variables(0, &fixture.certificates()[0], &[0]);
    let config = fixture.directory().join("config.yaml");
    fs::write(&config, "zeebe.broker.cluster.clusterName: test").unwrap();
    let (_, chain) = variables.iter().find(|(name, _)| *name == CHAIN).unwrap();
    let mut command = phalanx(&variables);
    command.args(["certs", "inspect", chain, "-o", "json", "--config"]);
    let (code, out, err) = run(command.arg(config));
    assert_eq!(code, Some(0), "{err}");
    let report: Value = serde_json::from_str(&out).unwrap();
    assert!(report["certificates"][0]["days_left"].is_u64(), "{out}");
}

#[test]
fn address_flags_accept_bare_port() {
    let fixture = BrokerFixture::new(2);
    let _contact = fixture.start_with(0, &BrokerSecurity::Plain, &[]);
    let variables = fixture.variables(1, &BrokerSecurity::Plain, &[]);
    let contact = format!(":{}", fixture.port(0));
    let _joiner = fixture.start_with_args(1, &variables, &["--join", &contact]);
    let admin = format!(":{}", fixture.admin_port(1));
    let (code, _, err) = run(phalanx(&[]).args(["members", "--until=0=alive", "--admin", &admin]));
    assert_eq!(code, Some(0), "{err}");
}
