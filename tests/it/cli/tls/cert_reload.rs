//! Tests reloading a running broker's certificates with SIGHUP, `POST /certificates/reload` and
//! `phalanx certs reload`.

use std::fs;
use std::path::Path;

use phalanx_test_support::TestCa;
use phalanx_trust::DevCertificates;
use rcgen::CertificateParams;
use serde_json::{Value, json};

use crate::cli::fixture::{
    BrokerFixture, BrokerSecurity, TIMEOUT, alive, replace_files, request, request_with,
    wait_for_view,
};
use crate::support::{now, wait_until};
use crate::tls::openssl_recipes::NodeCertFiles;

#[test]
fn any_change_to_presented_chain_is_a_renewal() {
    let roots = [TestCa::new("old"), TestCa::new("new")];
    // Both have the same name and key.
    let [issuing, reissued] = roots.each_ref().map(|root| root.intermediate("issuing"));
    let issue = |host: &str| {
        let params = CertificateParams::new([host.to_owned()]).unwrap();
        issuing.issue_for_key(&params, b"node")
    };
    let (first, second) = (issue("first"), issue("second"));
    let fixture = BrokerFixture::new(1);
    let files = NodeCertFiles {
        chain: fixture.directory().join("node.pem"),
        key: fixture.directory().join("node.key"),
        trusted: None,
    };
    fs::write(&files.key, &first.key).unwrap();
    fs::write(&files.chain, &first.chain).unwrap();
    let mut variables = fixture.variables(0, &BrokerSecurity::Tls(files.clone()), &[0]);
    variables.push((
        "ZEEBE_BROKER_NETWORK_SECURITY_RELOADINTERVAL",
        "100ms".to_owned(),
    ));
    let broker = fixture.start_with_env(0, &variables);
    wait_for_view(&[&broker], &alive(0..1));
    let mut expected = Vec::new();
    let unrelated = roots[0].intermediate("unrelated");
    for (chain, is_renewed) in [
        (first.chain.clone() + &roots[0].pem(), false),
        (first.chain.clone() + &unrelated.pem(), false),
        (first.leaf.clone() + &reissued.pem(), true),
        (first.chain.clone(), true),
        (first.chain.clone() + &reissued.pem(), true),
        (second.leaf.clone() + &reissued.pem(), true),
    ] {
        let staged = files.chain.with_extension("new");
        fs::write(&staged, chain).unwrap();
        fs::rename(staged, &files.chain).unwrap();
        expected.push(is_renewed);
        // Releasing the replaced files' CAs must not log the line again.
        wait_until("the reload is logged once", TIMEOUT, || {
            let log = broker.process.stderr();
            let outcomes: Vec<_> = log
                .lines()
                .filter(|line| line.contains("the certificate files are loaded"))
                .map(|line| line.contains("is_renewed=true"))
                .collect();
            let is_released = broker.get("/certificates")?["previous_anchors"] == json!([]);
            (outcomes == expected && is_released)
                .then_some(())
                .ok_or(log)
        });
    }
}

#[test]
fn daemon_reloads_certificates_on_request() {
    let fixture = BrokerFixture::new(2);
    let ca = DevCertificates::new(now()).unwrap();
    let files: Vec<_> = (0..2).map(|id| issue(&fixture, &ca, id, "first")).collect();
    let security: Vec<_> = files.iter().cloned().map(BrokerSecurity::Tls).collect();
    let mut variables = fixture.variables(0, &security[0], &[0, 1]);
    // Effectively disable periodic reloads.
    variables.push((
        "ZEEBE_BROKER_NETWORK_SECURITY_RELOADINTERVAL",
        "1d".to_owned(),
    ));
    let brokers = [
        fixture.start_with_env(0, &variables),
        fixture.start(1, &security[1]),
    ];
    wait_for_view(&brokers.iter().collect::<Vec<_>>(), &alive(0..2));

    replace_files(&files[0], &issue(&fixture, &ca, 0, "second"));
    brokers[0].signal("HUP");
    wait_until("the reload's outcome is logged", TIMEOUT, || {
        let log = brokers[0].process.stderr();
        if log.contains("the certificate files are loaded") && log.contains("second-0") {
            Ok(())
        } else {
            Err(log)
        }
    });

    replace_files(&files[0], &issue(&fixture, &ca, 0, "third"));
    let (code, out, _) = reload(&fixture, &[]);
    assert_eq!(code, Some(0));
    let view: Value = serde_json::from_str(&out).unwrap();
    assert_eq!(view["renewed"], true);
    assert!(
        view["subject"].as_str().unwrap().contains("third-0"),
        "{view}"
    );

    let other_ca = DevCertificates::new(now()).unwrap();
    replace_files(&files[0], &issue(&fixture, &other_ca, 0, "fourth"));
    let (code, out, _) = reload(&fixture, &[]);
    let view: Value = serde_json::from_str(&out).unwrap();
    assert_eq!((code, &view["renewed"]), (Some(0), &Value::Bool(false)));
    assert_eq!(view["waiting_for"][0], "1", "{view}");
    let (code, out, err) = reload(&fixture, &["--no-overlap"]);
    assert_eq!((code, out.as_str()), (Some(1), ""));
    assert!(err.contains("no longer trust any other member"), "{err}");
    wait_for_view(&brokers.iter().collect::<Vec<_>>(), &alive(0..2));
    let certificates = brokers[0].get("/certificates").unwrap();
    assert_eq!(certificates["members"][1]["member"], "1");
    assert!(
        certificates["days_left"].as_u64().unwrap() > 0,
        "{certificates}"
    );
    let (_, metrics) = request(fixture.admin_port(0), "GET", "/metrics").unwrap();
    for whose in ["own", "soonest"] {
        let line = format!("phalanx_certificate_expiry_seconds{{certificate=\"{whose}\"}} ");
        assert!(metrics.contains(&line), "expected {line:?} in:\n{metrics}");
    }
    let (head, body) = request(fixture.admin_port(0), "GET", "/connections").unwrap();
    assert!(head.starts_with("HTTP/1.0 200"), "{head}");
    let seen: Value = serde_json::from_str(&body).unwrap();
    assert_eq!(seen[0]["tls"]["key_exchange"], "X25519MLKEM768", "{seen}");
}

fn reload(fixture: &BrokerFixture, options: &[&str]) -> (Option<i32>, String, String) {
    let args = [&["certs", "reload", "--format", "json"], options].concat();
    fixture.run_admin(0, &args)
}

fn issue(fixture: &BrokerFixture, ca: &DevCertificates, id: usize, name: &str) -> NodeCertFiles {
    let directory = fixture.directory().join(format!("{name}-{id}"));
    fs::create_dir_all(&directory).unwrap();
    let files = ca.write_node(&directory, &format!("{name}-{id}")).unwrap();
    NodeCertFiles {
        chain: files.certificate_chain,
        key: files.private_key,
        trusted: None,
    }
}

#[test]
fn changed_tls_settings_need_a_restart() {
    let fixture = BrokerFixture::new(2);
    let ca = DevCertificates::new(now()).unwrap();
    let security: Vec<_> = (0..2)
        .map(|id| BrokerSecurity::Tls(issue(&fixture, &ca, id, "node")))
        .collect();
    let config = fixture.directory().join("broker.yaml");
    let write = |client_auth, name, fanout| {
        let text = format!(
            "zeebe:\n  broker:\n    cluster: {{membership: {{gossipFanout: {fanout}}}}}\n    network:\n      security:\n        \
             clientAuth: {client_auth}\n        peerIdentity: {{commonName: ['{name}']}}\n"
        );
        fs::write(&config, text).unwrap();
    };
    write("none", "node-{memberId}", 2);
    let file = config.to_str().unwrap();
    let mut variables = fixture.variables(0, &security[0], &[0, 1]);
    let interval = "ZEEBE_BROKER_NETWORK_SECURITY_RELOADINTERVAL";
    variables.push((interval, "1d".to_owned()));
    let brokers = [
        fixture.start_with_args(0, &variables, &["--config", file]),
        fixture.start(1, &security[1]),
    ];
    wait_for_view(&brokers.iter().collect::<Vec<_>>(), &alive(0..2));

    write("required", "nobody", 5);
    let (code, _, err) = reload(&fixture, &[]);
    assert_eq!(code, Some(1));
    for words in ["clientAuth", "commonName", "broker.yaml:", "restart"] {
        assert!(err.contains(words), "expected {words:?} in: {err}");
    }

    write("none", "node-{memberId}", 5);
    let (code, out, _) = reload(&fixture, &[]);
    assert_eq!(code, Some(0));
    let view: Value = serde_json::from_str(&out).unwrap();
    let key = |name: &str| format!("zeebe.broker.{name}");
    let changed = [key("cluster.membership.gossipFanout")];
    assert_eq!(view["applied"], serde_json::json!([]));
    assert_eq!(view["needs_restart"], serde_json::json!(changed));
    let effective = |name: &str| {
        let settings = brokers[0].get("/config").unwrap();
        let found = settings
            .as_array()
            .unwrap()
            .iter()
            .find(|setting| setting["key"] == key(name));
        found.unwrap()["value"].clone()
    };
    assert_eq!(effective("network.security.clientAuth"), "none");
    assert_eq!(effective("cluster.membership.gossipFanout"), 2);

    // An invalid configuration is reported, but doesn't hold up a renewal.
    let BrokerSecurity::Tls(files) = &security[0] else {
        unreachable!("both brokers use TLS");
    };
    replace_files(files, &issue(&fixture, &ca, 0, "renewed"));
    fs::write(
        &config,
        "zeebe: {broker: {network: {security: {clientAuth: perhaps}}}}",
    )
    .unwrap();
    brokers[0].signal("HUP");
    wait_until("the log names the fault", TIMEOUT, || {
        let log = brokers[0].process.stderr();
        if ["perhaps", "SIGHUP", "renewed-0"]
            .iter()
            .all(|it| log.contains(it))
        {
            Ok(())
        } else {
            Err(log)
        }
    });
    wait_for_view(&brokers.iter().collect::<Vec<_>>(), &alive(0..2));
    assert_eq!(effective("network.security.clientAuth"), "none");
}

/// A certificate that only the system's roots vouch for must name a host that was listed at startup.
#[test]
fn reloaded_contact_points_leave_listed_hosts_unchanged() {
    let fixture = BrokerFixture::new(2);
    let write = |name: &str, text: &str| fs::write(fixture.directory().join(name), text).unwrap();
    let (company, public) = (TestCa::new("company"), TestCa::new("public"));
    let (own, peer) = (company.issue("node-0"), public.issue("localhost"));
    write("system.pem", &public.pem());
    write("0.pem", &own.chain);
    write("0.key", &own.key);
    write("1.pem", &(peer.chain + &company.pem()));
    write("1.key", &peer.key);
    let security = [0, 1].map(|id| {
        BrokerSecurity::Tls(NodeCertFiles {
            chain: format!("{id}.pem").into(),
            key: format!("{id}.key").into(),
            trusted: None,
        })
    });
    let configure = |host: &str| {
        let settings = format!(
            "zeebe.broker.network.security.systemRoots: true\n\
             zeebe.broker.cluster.initialContactPoints: {host}:{}\n",
            fixture.port(0)
        );
        write("broker.yaml", &settings);
    };
    let mut variables = fixture.variables(0, &security[0], &[]);
    variables.retain(|(name, _)| !name.ends_with("INITIALCONTACTPOINTS"));
    variables.push(("SSL_CERT_FILE", "system.pem".to_owned()));
    let start_and_reload = |at_startup: &str, afterwards: &str| {
        configure(at_startup);
        let broker = fixture.start_with_args(0, &variables, &["--config", "broker.yaml"]);
        wait_for_view(&[&broker], &alive([0]));
        configure(afterwards);
        let (code, _, err) = reload(&fixture, &[]);
        assert_eq!(code, Some(0), "{err}");
        broker
    };

    let broker = start_and_reload("127.0.0.1", "localhost");
    let mut refused = fixture.start_with(1, &security[1], &[0]);
    assert_eq!(refused.wait().code(), Some(4));
    drop(broker);

    let broker = start_and_reload("localhost", "127.0.0.1");
    let admitted = fixture.start_with(1, &security[1], &[0]);
    wait_for_view(&[&broker, &admitted], &alive(0..2));
}

#[test]
fn plaintext_reload_reports_applied_settings() {
    const CONTACTS: &str = "zeebe.broker.cluster.initialContactPoints";
    let fixture = BrokerFixture::new(1);
    let config = fixture.directory().join("broker.yaml");
    fs::write(&config, "zeebe: {broker: {}}").unwrap();
    let mut variables = fixture.variables(0, &BrokerSecurity::Plain, &[]);
    variables.retain(|(name, _)| !name.ends_with("INITIALCONTACTPOINTS"));
    let broker = fixture.start_with_args(0, &variables, &["--config", config.to_str().unwrap()]);
    wait_for_view(&[&broker], &alive(0..1));
    fs::write(&config, format!("{CONTACTS}: ['127.0.0.1:1']")).unwrap();
    for applied in [&[CONTACTS][..], &[]] {
        let (code, out, err) = reload(&fixture, &[]);
        assert_eq!(code, Some(0), "{err}");
        let view: Value = serde_json::from_str(&out).unwrap();
        assert_eq!(view["applied"], serde_json::json!(applied));
    }
}

#[test]
fn reload_cannot_enable_tls_without_restart() {
    let fixture = BrokerFixture::new(1);
    let config = fixture.directory().join("broker.yaml");
    fs::write(&config, "zeebe: {broker: {}}").unwrap();
    let variables = fixture.variables(0, &BrokerSecurity::Plain, &[]);
    let broker = fixture.start_with_args(0, &variables, &["--config", config.to_str().unwrap()]);
    wait_for_view(&[&broker], &alive(0..1));
    let security = "{enabled: true, certificateChainPath: a.pem, privateKeyPath: a.key}";
    let text = format!("zeebe: {{broker: {{network: {{security: {security}}}}}}}");
    fs::write(&config, text).unwrap();
    let (code, _, err) = fixture.run_admin(0, &["certs", "reload"]);
    assert_eq!(code, Some(1), "{err}");
    for words in ["restart the node", "zeebe.broker.network.security.enabled"] {
        assert!(err.contains(words), "expected {words:?} in: {err}");
    }
}

/// The log must report every failure to load the files, and every recovery.
#[test]
fn reload_logs_each_failure_and_recovery() {
    let fixture = BrokerFixture::new(1);
    let ca = DevCertificates::new(now()).unwrap();
    let files = issue(&fixture, &ca, 0, "node");
    let good = fs::read(&files.chain).unwrap();
    let other = fs::read(issue(&fixture, &ca, 0, "other").chain).unwrap();
    let mut variables = fixture.variables(0, &BrokerSecurity::Tls(files.clone()), &[0]);
    let every = ("ZEEBE_BROKER_NETWORK_SECURITY_RELOADINTERVAL", "1s");
    variables.push((every.0, every.1.to_owned()));
    let broker = fixture.start_with_env(0, &variables);
    wait_for_view(&[&broker], &alive(0..1));
    for times in 1..=2 {
        for (chain, text) in [
            (&other, "failed to reload certificates"),
            (&good, "certificate files are valid again"),
        ] {
            // Replace the file atomically, since reading a partial write would log an extra error.
            let staged = files.chain.with_extension("new");
            fs::write(&staged, chain).unwrap();
            fs::rename(&staged, &files.chain).unwrap();
            wait_until("the reload's outcome is logged", TIMEOUT, || {
                let log = broker.process.stderr();
                if log.matches(text).count() == times {
                    Ok(())
                } else {
                    Err(log)
                }
            });
        }
    }
}

/// Reloading also picks up a new join token and management token.
#[test]
fn reload_applies_changed_tokens() {
    const OLD: &str = "8d6bff1b2c0e4a7f93";
    const NEW: &str = "3f97a4e0c2b1ffb6d8";
    let fixture = BrokerFixture::new(2);
    let [join, admin] = ["join", "admin"].map(|name| fixture.directory().join(name));
    let write = |token: &str| [&join, &admin].map(|file| fs::write(file, token).unwrap());
    write(OLD);
    let mut variables = fixture.variables(0, &BrokerSecurity::Plain, &[]);
    let text = |file: &Path| file.display().to_string();
    variables.push(("ZEEBE_BROKER_CLUSTER_TOKENFILE", text(&join)));
    variables.push(("MANAGEMENT_SERVER_TOKENFILE", text(&admin)));
    let broker = fixture.start_with_env(0, &variables);
    let get_members = |token: &str| {
        let headers = format!("Authorization: Bearer {token}\r\n");
        request_with(fixture.admin_port(0), "GET", "/members", &headers)
    };
    let is_accepted =
        |token| get_members(token).is_ok_and(|(head, _)| head.starts_with("HTTP/1.0 200"));
    let expect = |expected: [bool; 2]| {
        wait_until(
            &format!("token acceptance is {expected:?}"),
            TIMEOUT,
            || {
                let accepted = [OLD, NEW].map(is_accepted);
                (accepted == expected)
                    .then_some(())
                    .ok_or_else(|| format!("{accepted:?}"))
            },
        );
    };
    expect([true, false]);
    write(&format!("{OLD}\n{NEW}\n"));
    broker.signal("HUP");
    expect([true, true]);
    write(NEW);
    broker.signal("HUP");
    expect([false, true]);

    let mut joiner = fixture.variables(1, &BrokerSecurity::Plain, &[0]);
    joiner.push(("ZEEBE_BROKER_CLUSTER_TOKEN", NEW.to_owned()));
    joiner.push(("ZEEBE_BROKER_CLUSTER_JOINRETRYREFUSED", "true".to_owned()));
    let _joiner = fixture.start_with_env(1, &joiner);
    wait_until("the joiner is admitted", TIMEOUT, || {
        let (_, members) = get_members(NEW)?;
        members
            .contains("\"id\":\"1\"")
            .then_some(())
            .ok_or(members)
    });
}
