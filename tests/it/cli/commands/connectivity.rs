//! Tests `phalanx doctor` and `phalanx certs check`, which ask a running cluster's members
//! to test their connections to each other and to vet a certificate before it's deployed.

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::{fs, io};

use phalanx_trust::{DevCertificates, DevNodeFiles, certificates_from_pem, certificates_to_pem};
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;

use crate::cli::fixture::{
    BrokerFixture, BrokerProcess, BrokerSecurity, alive, phalanx, request, wait_for_view,
};
use crate::support::{free_ports, now};
use crate::tls::openssl_recipes::NodeCertFiles;

/// Longer than any of these tests, so that no member is declared dead.
const FAILURE_TIMEOUT: (&str, &str) = ("ZEEBE_BROKER_CLUSTER_MEMBERSHIP_FAILURETIMEOUT", "5m");

fn start_cluster(fixture: &BrokerFixture, security: &[BrokerSecurity]) -> Vec<BrokerProcess> {
    let start = |id: usize| {
        let mut variables = fixture.variables(id, &security[id], &[0, 1, 2]);
        variables.push((FAILURE_TIMEOUT.0, FAILURE_TIMEOUT.1.to_owned()));
        fixture.start_with_env(id, &variables)
    };
    let brokers: Vec<BrokerProcess> = (0..3).map(start).collect();
    wait_for_view(&brokers.iter().collect::<Vec<_>>(), &alive(0..3));
    brokers
}

/// Runs a command against broker 0 and returns its JSON output and exit code.
fn run_json(fixture: &BrokerFixture, args: &[&str]) -> (Vec<Value>, Option<i32>) {
    let (code, stdout, stderr) = fixture.run_admin(0, &[args, &["--format", "json"]].concat());
    let json = serde_json::from_str(&stdout).unwrap_or_else(|error| panic!("{error}: {stderr}"));
    (json, code)
}

/// Returns each failure as the refusing member, the refused member and the code.
fn failures(found: &[Value]) -> Vec<(&str, &str, &str)> {
    for one in found {
        let is_ok = one["ok"].as_bool().unwrap();
        assert_eq!(is_ok, one["code"].is_null(), "{one}");
        assert_eq!(is_ok, one["remedy"].is_null(), "{one}");
    }
    found
        .iter()
        .filter(|one| one["ok"] == false)
        .map(|one| {
            let part = |name: &str| one[name].as_str().unwrap();
            (part("from"), part("to"), part("code"))
        })
        .collect()
}

/// Returns everything in a chain file except the leaf certificate.
fn ca_certificates(pem: &str) -> String {
    let certificates = certificates_from_pem(pem.as_bytes()).unwrap();
    certificates_to_pem(&certificates[1..])
}

fn files(security: &BrokerSecurity) -> &NodeCertFiles {
    let BrokerSecurity::Tls(files) = security else {
        panic!("the broker should have TLS enabled");
    };
    files
}

/// Replaces a broker's chain file, without an overlap, and waits for it to take effect.
///
/// This relies on the HTTP response, since the broker logs the reload before its connections have
/// switched certificates.
fn reload(fixture: &BrokerFixture, id: usize, chain: &Path, pem: &str) {
    fs::write(chain, pem).unwrap();
    let path = "/certificates/reload?overlap=false";
    let (head, body) = request(fixture.admin_port(id), "POST", path).unwrap();
    assert!(head.starts_with("HTTP/1.0 200"), "{head}\n{body}");
}

#[test]
fn doctor_leaves_different_voters_to_status() {
    let fixture = BrokerFixture::new(2);
    let start = |(id, voters): (usize, &str)| {
        let mut variables = fixture.variables(id, &BrokerSecurity::Plain, &[0, 1]);
        variables.push(("ZEEBE_BROKER_CLUSTER_VOTERS", voters.to_owned()));
        fixture.start_with_env(id, &variables)
    };
    let brokers = [(0, "0"), (1, "0,1,2")].map(start);
    wait_for_view(&brokers.each_ref(), &alive(0..2));
    brokers[0]
        .process
        .wait_for_stderr("has a different voter list");
    let (code, report, _) = fixture.run_admin(0, &["status"]);
    assert!(
        report.contains("voter list differs on member 1"),
        "{report}"
    );
    assert_eq!(code, Some(1));
    let (_, report, _) = fixture.run_admin(0, &["doctor"]);
    assert!(report.contains("verifies"), "{report}");
    assert!(!report.contains("voter"), "{report}");
}

#[test]
fn connectivity_check_passes_in_healthy_cluster() {
    let fixture = BrokerFixture::new(3);
    for security in [fixture.certificates(), vec![BrokerSecurity::Plain; 3]] {
        let brokers = start_cluster(&fixture, &security);
        let (found, exit) = run_json(&fixture, &["doctor"]);
        assert_eq!((found.len(), exit), (6, Some(0)), "{found:#?}");
        assert_eq!(failures(&found), []);
        for broker in &brokers {
            assert_eq!(
                broker.states().unwrap(),
                alive(0..3),
                "the views should not change"
            );
        }
    }
}

/// The cluster uses two CAs, and one member stops trusting another's. Dials fail in both
/// directions, but only the member that refuses the certificate should be blamed.
#[test]
fn connectivity_check_finds_member_missing_ca() {
    let fixture = BrokerFixture::new(3);
    let cas = [0, 1].map(|_| DevCertificates::new(now()).unwrap());
    let nodes = [0, 1, 0].map(|of| &cas[of]);
    let nodes = std::array::from_fn::<_, 3, _>(|id| {
        nodes[id]
            .write_node(fixture.directory(), &format!("node{id}"))
            .unwrap()
    });
    let own = nodes
        .clone()
        .map(|node| fs::read_to_string(node.certificate_chain).unwrap());
    let mut security = Vec::new();
    for (id, node) in nodes.into_iter().enumerate() {
        let other = own[usize::from(id != 1)].clone();
        fs::write(
            &node.certificate_chain,
            own[id].clone() + &ca_certificates(&other),
        )
        .unwrap();
        security.push(BrokerSecurity::Tls(NodeCertFiles {
            chain: node.certificate_chain,
            key: node.private_key,
            trusted: None,
        }));
    }
    let _brokers = start_cluster(&fixture, &security);
    reload(&fixture, 2, &files(&security[2]).chain, &own[2]);
    let (found, exit) = run_json(&fixture, &["doctor"]);
    assert_eq!(exit, Some(1));
    // The code is `BadSignature` because both CAs have the same name.
    assert_eq!(failures(&found), [("2", "1", "BadSignature")], "{found:#?}");
}

#[test]
fn doctor_blames_address_leading_back_to_dialer() {
    let fixture = BrokerFixture::new(2);
    // Two members can't advertise the same address, so this one takes a detour.
    let dialer = (Ipv4Addr::LOCALHOST, fixture.port(0));
    let (_proxy, port) = spawn_server(move |mut stream| async move {
        copy_bidirectional(&mut stream, &mut TcpStream::connect(dialer).await?).await?;
        Ok(())
    });
    for security in [fixture.certificates(), vec![BrokerSecurity::Plain; 2]] {
        assert_doctor_blames_address(&fixture, &security, port);
    }
}

#[test]
fn doctor_blames_address_of_another_program() {
    const HTTP_ERROR: &[u8] = b"HTTP/1.1 400 Bad Request\r\n\r\n";
    /// The `protocol_version` alert, as sent by a server that only speaks TLS 1.2.
    const TLS_ALERT: &[u8] = &[21, 3, 3, 0, 2, 2, 70];
    let fixture = BrokerFixture::new(2);
    let (tls, plain) = (fixture.certificates(), vec![BrokerSecurity::Plain; 2]);
    for (security, response) in [(&plain, HTTP_ERROR), (&tls, HTTP_ERROR), (&tls, TLS_ALERT)] {
        let (_server, port) = spawn_server(move |mut stream| async move {
            stream.write_all(response).await?;
            // Closing with unread data would reset the connection.
            stream.read_to_end(&mut Vec::new()).await?;
            Ok(())
        });
        assert_doctor_blames_address(&fixture, security, port);
    }
}

#[test]
fn doctor_blames_address_of_another_cluster() {
    let (fixture, other) = (BrokerFixture::new(2), BrokerFixture::new(1));
    let (tls, plain) = (fixture.certificates(), vec![BrokerSecurity::Plain; 2]);
    let renamed = Some(("ZEEBE_BROKER_CLUSTER_CLUSTERNAME", "other".to_owned()));
    // Every stranger has the dialer's id, and some also differ in cluster name or TLS mode.
    for (ours, theirs, name) in [
        (&tls, &tls, None),
        (&tls, &tls, renamed),
        (&tls, &plain, None),
        (&plain, &tls, None),
    ] {
        let mut variables = other.variables(0, &theirs[0], &[]);
        variables.extend(name);
        let stranger = other.start_with_env(0, &variables);
        wait_for_view(&[&stranger], &alive([0]));
        assert_doctor_blames_address(&fixture, ours, other.port(0));
    }
}

/// Has broker 1 advertise `port`, and checks that `doctor` only reports the dial to broker 1.
fn assert_doctor_blames_address(fixture: &BrokerFixture, security: &[BrokerSecurity], port: u16) {
    let brokers = [(0, fixture.port(0)), (1, port)].map(|(id, port)| {
        let mut variables = fixture.variables(id, &security[id], &[0]);
        variables.extend([
            (
                "ZEEBE_BROKER_NETWORK_INTERNALAPI_ADVERTISEDPORT",
                port.to_string(),
            ),
            // The dial-back would keep broker 1 from joining.
            ("ZEEBE_BROKER_NETWORK_SECURITY_DIALBACK", "off".to_owned()),
            (FAILURE_TIMEOUT.0, FAILURE_TIMEOUT.1.to_owned()),
        ]);
        fixture.start_with_env(id, &variables)
    });
    wait_for_view(&brokers.each_ref(), &alive(0..2));
    let (found, exit) = run_json(fixture, &["doctor"]);
    let [("0", "1", code)] = failures(&found)[..] else {
        panic!("only the dial to broker 1 should fail: {found:#?}");
    };
    assert_ne!(
        code, "Unreachable",
        "something should answer at the address"
    );
    assert!(found.iter().all(|it| it["tested"] == true), "{found:#?}");
    assert_eq!(exit, Some(1));
}

/// Serves connections on a free port until the returned runtime is dropped.
fn spawn_server<F>(serve: impl Fn(TcpStream) -> F + Send + 'static) -> (Runtime, u16)
where
    F: Future<Output = io::Result<()>> + Send + 'static,
{
    let runtime = Runtime::new().unwrap();
    let port = *free_ports(1).start();
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port));
    let listener = runtime.block_on(listener).unwrap();
    runtime.spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(serve(stream));
        }
    });
    (runtime, port)
}

#[test]
fn connectivity_check_times_out_on_paused_member() {
    let fixture = BrokerFixture::new(3);
    let brokers = start_cluster(&fixture, &fixture.certificates());
    brokers[2].process.stop();
    let (found, exit) = run_json(&fixture, &["doctor"]);
    assert_eq!((found.len(), exit), (6, Some(1)));
    let expected = [("0", "2"), ("1", "2"), ("2", "0"), ("2", "1")];
    let expected = expected.map(|(from, to)| (from, to, "HandshakeTimeout"));
    assert_eq!(failures(&found), expected, "{found:#?}");
    // Broker 0 can't tell whether 2 reaches 1.
    let tested: Vec<_> = found.iter().map(|it| it["tested"] == true).collect();
    assert_eq!(tested, [true, true, true, true, false, false]);
    assert_eq!(found[5]["detail"], "2 did not respond to this node");
}

#[test]
fn cluster_checks_name_skipped_members() {
    let fixture = BrokerFixture::new(3);
    let security = fixture.certificates();
    let brokers = fixture.start_cluster(&security);
    let chain = files(&security[0]).chain.display().to_string();
    let mut view = alive(0..3);
    for (killed, skipped, exit) in [(2, "2 (dead)", 0), (1, "1 (dead), 2 (dead)", 1)] {
        brokers[killed].signal("KILL");
        view.insert(killed.to_string(), "dead".to_owned());
        wait_for_view(&brokers[..killed].iter().collect::<Vec<_>>(), &view);
        for command in [&["doctor"][..], &["certs", "check", &chain]] {
            let (code, report, errors) = fixture.run_admin(0, command);
            assert_eq!(errors, format!("warning: members not checked: {skipped}\n"));
            assert_eq!(code, Some(exit), "{report}");
        }
    }
}

/// A new certificate is rejected until its CA is trusted, and accepted afterwards.
#[test]
fn certs_check_rejects_certificate_of_untrusted_ca() {
    let fixture = BrokerFixture::new(3);
    let security = fixture.certificates();
    let brokers = start_cluster(&fixture, &security);
    let other = DevCertificates::new(now()).unwrap();
    let DevNodeFiles {
        certificate_chain,
        private_key,
    } = other.write_node(fixture.directory(), "new").unwrap();
    let new = fs::read_to_string(&certificate_chain).unwrap();
    let check = |chain: &Path| {
        let key = private_key.display().to_string();
        let chain = chain.display().to_string();
        run_json(&fixture, &["certs", "check", &chain, "--key", &key])
    };

    let (found, exit) = check(&certificate_chain);
    assert_eq!(exit, Some(1));
    // Both CAs have the same name, as a CA and its successor often do.
    let both_ways = [("1", "0"), ("2", "0"), ("0", "1"), ("0", "2")];
    let expected = both_ways.map(|(from, to)| (from, to, "BadSignature"));
    assert_eq!(failures(&found), expected, "{found:#?}");

    // Have the other nodes trust the new CA first, then check a chain file that contains the new
    // certificate and the old CA.
    let current_chain = |id: usize| fs::read_to_string(&files(&security[id]).chain).unwrap();
    let both: PathBuf = fixture.directory().join("both.pem");
    fs::write(&both, new.clone() + &ca_certificates(&current_chain(0))).unwrap();
    for id in [1, 2] {
        let chain = &files(&security[id]).chain;
        reload(
            &fixture,
            id,
            chain,
            &(current_chain(id) + &ca_certificates(&new)),
        );
    }
    let (found, exit) = check(&both);
    assert_eq!(
        (failures(&found), found.len(), exit),
        (Vec::new(), 4, Some(0)),
        "{found:#?}"
    );
    for broker in &brokers {
        assert_eq!(
            broker.states().unwrap(),
            alive(0..3),
            "the views should not change"
        );
    }
}

/// A key that doesn't match its certificate is caught without contacting any member.
#[test]
fn certs_check_rejects_mismatched_key_locally() {
    let fixture = BrokerFixture::new(2);
    let security = fixture.certificates();
    let output = phalanx(&[])
        .args(["certs", "check"])
        .arg(&files(&security[0]).chain)
        .arg("--key")
        .arg(&files(&security[1]).key)
        .output()
        .unwrap();
    assert_eq!(output.status.code(), Some(1));
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(errors.contains("does not match"), "{errors}");
}

/// This is only a note, since sharing a key works fine.
#[test]
fn doctor_notes_shared_keys() {
    let fixture = BrokerFixture::new(2);
    let shared = fixture.certificates().remove(0);
    let _cluster = fixture.start_cluster(&[shared.clone(), shared]);
    let (_, _, stderr) = fixture.run_admin(0, &["doctor"]);
    assert!(stderr.contains("members 0 and 1 share a key"), "{stderr}");
}
