//! Tests how the client commands handle addresses, usage errors and machine-readable output.

use std::fs;

use phalanx_test_support::repository;
use serde_json::Value;

use crate::cli::fixture::{BrokerFixture, BrokerSecurity, TIMEOUT, phalanx, run};
use crate::support::wait_until;

#[test]
fn admin_address_comes_from_flag_or_env() {
    let fixture = BrokerFixture::new(1);
    let _brokers = fixture.start_cluster(&[BrokerSecurity::Plain]);
    let address = format!("127.0.0.1:{}", fixture.admin_port(0));
    let by_variable = [("PHALANX_ADMIN", address.clone())];
    for command in [
        phalanx(&by_variable).arg("members"),
        phalanx(&[]).args(["members", "--admin", &address]),
        phalanx(&[("PHALANX_ADMIN", "nowhere:1".to_owned())]).args([
            "members",
            "--admin",
            &format!("http://{address}"),
        ]),
    ] {
        let (code, out, err) = run(command);
        assert_eq!(code, Some(0), "{err}");
        assert!(out.contains("this node"), "{out}");
    }

    // The node is reachable but rejects the command.
    let (code, _, err) = run(phalanx(&by_variable).args(["forget", "0"]));
    assert_eq!(code, Some(1));
    assert!(
        err.starts_with(&format!("error: response from http://{address}/: ")),
        "{err}"
    );
}

#[test]
fn refused_connection_mentions_loopback_default() {
    let fixture = BrokerFixture::new(1);
    let (code, _, err) = fixture.run_admin(0, &["members"]);
    assert_eq!(code, Some(1), "{err}");
    for words in ["loopback", "MANAGEMENT_SERVER_ADDRESS"] {
        assert!(err.contains(words), "{err}");
    }
}

#[test]
fn invalid_admin_address_is_usage_error() {
    for wrong in ["ftp://127.0.0.1:9600", "127.0.0.1:9600/members", ""] {
        for args in [
            &["members", "--until", "0=alive"][..],
            &["status"],
            &["doctor"],
        ] {
            let (code, _, err) = run(phalanx(&[]).args(args).args(["--admin", wrong]));
            assert_eq!(code, Some(2), "{args:?} {wrong:?}: {err}");
            assert!(err.contains("http://host:port"), "{err}");
        }
    }
}

#[test]
fn token_in_admin_address_is_never_printed() {
    for wrong in [
        "hush@127.0.0.1:1",
        "hush@localhost",
        "hush\n@localhost:1",
        "https://user:hush@localhost:1",
        "localhost:1?token=hush",
        "http://localhost:1/?token=hush",
    ] {
        for (code, out, err) in [
            run(phalanx(&[]).args(["status", "--admin", wrong])),
            run(phalanx(&[]).env("PHALANX_ADMIN", wrong).arg("members")),
        ] {
            assert!(!(out + &err).contains("hush"), "secret leaked: {err}");
            assert_eq!(code, Some(2), "{err}");
            assert!(err.contains("PHALANX_ADMIN_TOKEN"), "{err}");
        }
    }
}

#[test]
fn token_in_place_of_a_value_is_never_printed() {
    const TOKEN: &str = "8d6bff1b2c0e4a7f93";
    for line in [
        "members --until 0=alive --within TOKEN",
        "members --until 0=TOKEN",
        "members --state TOKEN",
        "simulate a.yaml --seeds TOKEN",
        "simulate a.yaml --seeds 1..TOKEN",
        "simulate TOKEN",
        "certs inspect TOKEN",
        "certs node out --id 0 --ca=TOKEN",
        // The resolver refuses an empty label without sending a query.
        "status --admin TOKEN..invalid",
    ] {
        let (code, out, err) = run(phalanx(&[]).args(line.replace("TOKEN", TOKEN).split(' ')));
        assert_ne!(code, Some(0), "{line}");
        assert!(err.contains("******"), "{line}: {err}");
        assert!(!(out + &err).contains(TOKEN), "secret leaked: {err}");
    }
}

#[test]
fn token_in_contact_flag_is_never_printed() {
    for wrong in [
        "hush@localhost:1",
        "tls://hush@localhost:1",
        "localhost:1@hush",
        "localhost:1?token=hush",
    ] {
        let args = ["certs", "node", "out", "--ca", "ca.pem", "--id", "0"];
        let (code, out, err) = run(phalanx(&[]).args(args).args(["--contact", wrong]));
        assert!(!(out + &err).contains("hush"), "secret leaked: {err}");
        assert_eq!(code, Some(2), "{err}");
        assert!(err.contains("invalid value for --contact: "), "{err}");
    }
}

#[test]
fn likely_guesses_get_a_hint() {
    for (line, hint) in [
        ("start", "`phalanx broker`"),
        ("broker --tls", "ZEEBE_BROKER_NETWORK_SECURITY_ENABLED=true"),
        (
            "gateway --tls-cert=a.pem",
            "ZEEBE_GATEWAY_CLUSTER_SECURITY_ENABLED=true",
        ),
        ("broker --bnid", "'--bind'"),
    ] {
        let (code, _, err) = run(phalanx(&[]).args(line.split(' ')));
        assert_eq!(code, Some(2), "{line}: {err}");
        assert!(
            err.contains(hint) && !err.contains("status"),
            "{line}: {err}"
        );
    }
}

#[test]
fn missing_certificate_file_is_usage_error() {
    for command in ["inspect", "check"] {
        let (code, _, err) = run(phalanx(&[]).args(["certs", command, "missing.pem"]));
        assert_eq!(code, Some(2), "{command}: {err}");
        assert!(err.contains("missing.pem"), "{command}: {err}");
    }
}

#[test]
fn ready_command_fails_until_node_joins() {
    let fixture = BrokerFixture::new(2);
    let unused_port = fixture.cluster_ports().last().unwrap().to_string();
    let contact = fixture.start_with(0, &BrokerSecurity::Plain, &[0]);
    let ready = |id: usize| {
        let address = format!("127.0.0.1:{}", fixture.admin_port(id));
        run(phalanx(&[("PHALANX_ADMIN", address)]).arg("ready"))
    };
    wait_until("broker 0 is ready", TIMEOUT, || match ready(0) {
        (Some(0), out, _) if out == "ready\n" => Ok(()),
        other => Err(format!("{other:?}")),
    });
    // This node is running but can't join, since it isn't reachable at its advertised address.
    let mut variables = fixture.variables(1, &BrokerSecurity::Plain, &[0]);
    variables.push((
        "ZEEBE_BROKER_NETWORK_INTERNALAPI_ADVERTISEDPORT",
        unused_port,
    ));
    let outside = fixture.start_with_env(1, &variables);
    wait_until("the node is refused", TIMEOUT, || {
        outside.get("/members")?;
        let count = outside.refusals("DialBackFailed") + contact.refusals("DialBackFailed");
        (count > 0)
            .then_some(())
            .ok_or_else(|| outside.process.stderr())
    });
    let (code, out, err) = ready(1);
    assert_eq!(code, Some(1), "{err}");
    assert!(out.starts_with("not ready: "), "{out}");
    drop(outside);
    let (code, out, err) = ready(1);
    assert_eq!((code, out.as_str()), (Some(1), ""));
    assert!(err.starts_with("error: no response from "), "{err}");
}

#[test]
fn local_command_prints_json_lines() {
    let (code, out, err) =
        run(phalanx(&[]).args(["local", "--nodes", "2", "--check", "--format", "json"]));
    assert_eq!(code, Some(0), "{err}");
    let lines: Vec<Value> = out
        .lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect();
    let [nodes, sees, checks @ .., end] = &lines[..] else {
        panic!("unexpected output: {out}");
    };
    assert_eq!(nodes["nodes"].as_array().unwrap().len(), 2);
    assert!(
        nodes["nodes"][1]["admin"]
            .as_str()
            .unwrap()
            .starts_with("http://127.0.0.1:")
    );
    assert_eq!(sees["sees"]["0"]["1"], "alive");
    assert_eq!(checks.len(), 4, "{out}");
    assert!(checks.iter().all(|check| check["ok"] == true), "{out}");
    assert!(
        end["formed_secs"].is_f64() && end["left_secs"].is_f64(),
        "{end}"
    );
}

#[test]
fn simulate_check_lists_scenarios_as_json() {
    let file = repository().join("simulations/partitions/bridge-node.yaml");
    let file = file.to_str().unwrap();
    let (code, out, err) =
        run(phalanx(&[]).args(["simulate", file, "--check", "--format", "json"]));
    assert_eq!(code, Some(0), "{err}");
    let listed: Value = serde_json::from_str(&out).unwrap();
    assert_eq!(listed[0]["scenario"], "bridge-node");
    assert_eq!(listed[0]["file"], file);
}

#[test]
fn simulate_names_scenario_key_for_ignored_variables() {
    let file = repository().join("simulations/partitions/bridge-node.yaml");
    for (variable, advice) in [
        (
            "ZEEBE_BROKER_CLUSTER_MEMBERSHIP_PROBEINTERVAL",
            "set zeebe.broker.cluster.membership.probeInterval under `nodes.config`\n",
        ),
        (
            "ZEEBE_BROKER_CLUSTER_INITIALCONTACTPOINTS",
            "use `nodes.contacts` or `nodes.dns`\n",
        ),
    ] {
        let mut command = phalanx(&[(variable, "1".to_owned())]);
        let (code, _, err) = run(command.args(["simulate", "--check"]).arg(&file));
        assert_eq!(code, Some(0), "{err}");
        let start = format!("warning: {variable} is ignored");
        assert!(err.starts_with(&start) && err.ends_with(advice), "{err}");
    }
}

#[test]
fn startup_error_uses_configured_log_format() {
    let directory = tempfile::tempdir().unwrap();
    let config = directory.path().join("config.yaml");
    fs::write(&config, "zeebe: {broker: {cluster: {nodeId: many}}}").unwrap();
    let mut command = phalanx(&[]);
    let config = config.display().to_string();
    command.args(["broker", "--log-format", "json", "--config", &config]);
    let (code, _, err) = run(&mut command);
    assert_eq!(code, Some(2), "{err}");
    let lines: Vec<Value> = err
        .lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect();
    let last = lines.last().unwrap();
    assert_eq!(last["level"], "ERROR");
    assert!(
        last["message"].as_str().unwrap().contains("nodeId"),
        "{last}"
    );
}
