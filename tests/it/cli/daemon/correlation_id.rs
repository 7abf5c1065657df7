//! Tests that both ends of a refused connection report the same correlation id.
//!
//! The id must appear in both logs, in the refusing node's refusals and events, and in the refused
//! node's final log line.

use std::collections::BTreeSet;

use phalanx_trust::DevCertificates;
use serde_json::Value;

use crate::cli::fixture::{BrokerFixture, BrokerProcess, BrokerSecurity, TIMEOUT};
use crate::support::{now, wait_until};
use crate::tls::openssl_recipes::NodeCertFiles;

/// Codes that close a connection before the TLS handshake completes. These connections never get a
/// span.
const HANDSHAKE_CODES: [&str; 3] = ["BadSignature", "IdentityMismatch", "SecurityMismatch"];

const CLIENT_AUTH: &str = "ZEEBE_BROKER_NETWORK_SECURITY_CLIENTAUTH";
const CLUSTER_ID: &str = "ZEEBE_BROKER_CLUSTER_CLUSTERID";
const TOKEN: &str = "ZEEBE_BROKER_CLUSTER_TOKEN";

#[derive(Clone, Copy, PartialEq, Eq)]
enum MemberTlsMode {
    Plain,
    Tls,
    MutualTls,
}

#[derive(Clone, Copy)]
enum JoinerTlsMode {
    Plain,
    Tls,
    /// The joiner's certificate comes from a different CA, which is the only one it trusts.
    OtherCa,
    /// The joiner's certificate comes from a different CA, but it also trusts the cluster's.
    OtherCaTrustingCluster,
}

struct RefusalCase {
    member: MemberTlsMode,
    joiner: JoinerTlsMode,
    /// An environment variable to set on the joiner to cause the refusal.
    variable: Option<(&'static str, &'static str)>,
    code: &'static str,
}

const CASES: &[RefusalCase] = &[
    RefusalCase {
        member: MemberTlsMode::Plain,
        joiner: JoinerTlsMode::Plain,
        variable: Some(("ZEEBE_BROKER_CLUSTER_CLUSTERNAME", "another")),
        code: "ClusterNameMismatch",
    },
    RefusalCase {
        member: MemberTlsMode::Plain,
        joiner: JoinerTlsMode::Plain,
        variable: Some(("ZEEBE_BROKER_CLUSTER_CLUSTERID", "another")),
        code: "ClusterNameMismatch",
    },
    RefusalCase {
        member: MemberTlsMode::Plain,
        joiner: JoinerTlsMode::Plain,
        variable: Some(("ZEEBE_BROKER_CLUSTER_TOKEN", "another-token-1234567890")),
        code: "TokenMismatch",
    },
    RefusalCase {
        member: MemberTlsMode::Plain,
        joiner: JoinerTlsMode::Plain,
        variable: Some(("ZEEBE_BROKER_CLUSTER_NODEID", "0")),
        code: "MemberIdInUse",
    },
    RefusalCase {
        member: MemberTlsMode::Plain,
        joiner: JoinerTlsMode::Plain,
        variable: Some((
            "ZEEBE_BROKER_NETWORK_INTERNALAPI_ADVERTISEDPORT",
            "UNUSED_PORT",
        )),
        code: "DialBackFailed",
    },
    RefusalCase {
        member: MemberTlsMode::Plain,
        joiner: JoinerTlsMode::Tls,
        variable: None,
        code: "SecurityMismatch",
    },
    RefusalCase {
        member: MemberTlsMode::Tls,
        joiner: JoinerTlsMode::Tls,
        variable: Some(("ZEEBE_BROKER_CLUSTER_CLUSTERNAME", "another")),
        code: "ClusterNameMismatch",
    },
    RefusalCase {
        member: MemberTlsMode::Tls,
        joiner: JoinerTlsMode::Tls,
        variable: Some(("ZEEBE_BROKER_CLUSTER_TOKEN", "")),
        code: "TokenRequired",
    },
    RefusalCase {
        member: MemberTlsMode::Tls,
        joiner: JoinerTlsMode::Tls,
        variable: Some(("ZEEBE_BROKER_CLUSTER_NODEID", "0")),
        code: "MemberIdInUse",
    },
    RefusalCase {
        member: MemberTlsMode::Tls,
        joiner: JoinerTlsMode::Plain,
        variable: None,
        code: "SecurityMismatch",
    },
    RefusalCase {
        member: MemberTlsMode::Tls,
        joiner: JoinerTlsMode::OtherCa,
        variable: None,
        code: "BadSignature",
    },
    RefusalCase {
        member: MemberTlsMode::Tls,
        joiner: JoinerTlsMode::Tls,
        variable: Some((
            "ZEEBE_BROKER_NETWORK_SECURITY_PEERIDENTITY_COMMONNAME",
            "nobody",
        )),
        code: "IdentityMismatch",
    },
    RefusalCase {
        member: MemberTlsMode::MutualTls,
        joiner: JoinerTlsMode::OtherCaTrustingCluster,
        variable: None,
        code: "BadSignature",
    },
];

#[test]
fn refusal_has_same_correlation_id_at_both_ends() {
    let fixture = BrokerFixture::new(4);
    let tls = fixture.certificates();
    let ca = DevCertificates::new(now()).unwrap();
    let directory = fixture.directory().join("other-ca");
    let files = ca.write_node(&directory, "node1").unwrap();
    let untrusted = BrokerSecurity::Tls(NodeCertFiles {
        chain: files.certificate_chain,
        key: files.private_key,
        trusted: None,
    });
    let trusts_cluster = trusting(&fixture, &untrusted, &tls[0]);
    let unused_port = fixture.cluster_ports().last().unwrap().to_string();
    let token = (TOKEN, "a-token-of-this-cluster-123456");
    for (mode, security, inside) in [
        (
            MemberTlsMode::Plain,
            &BrokerSecurity::Plain,
            &[token, (CLUSTER_ID, "one")][..],
        ),
        (MemberTlsMode::Tls, &tls[0], &[token]),
        // In this case, the member doesn't trust the joiner's certificate.
        (
            MemberTlsMode::MutualTls,
            &tls[0],
            &[(CLIENT_AUTH, "required")],
        ),
    ] {
        let start = |id, security: &BrokerSecurity, extra: Option<(&str, &str)>| {
            let mut variables: Vec<(&str, String)> = fixture.variables(id, security, &[0]);
            for (name, value) in inside.iter().copied().chain(extra) {
                variables.retain(|(known, _)| *known != name);
                variables.push((name, value.replace("UNUSED_PORT", &unused_port)));
            }
            // An empty value means that the variable should be unset.
            variables.retain(|(_, value)| !value.is_empty());
            // Enable debug logging. A refused node logs its final line outside any span, but its
            // debug lines are inside spans.
            let with_spans =
                "info,phalanx_node::driver::log_spans=debug,phalanx_node::telemetry=debug";
            variables.push(("PHALANX_LOG", with_spans.to_owned()));
            fixture.start_with_args(id, &variables, &["--log-format", "json"])
        };
        let member = start(0, security, None);
        wait_until("the member answers", TIMEOUT, || member.states());
        for case in CASES.iter().filter(|case| case.member == mode) {
            let security = match case.joiner {
                JoinerTlsMode::Plain => &BrokerSecurity::Plain,
                JoinerTlsMode::Tls => &tls[1],
                JoinerTlsMode::OtherCa => &untrusted,
                JoinerTlsMode::OtherCaTrustingCluster => &trusts_cluster,
            };
            expect_same_correlation_id(&member, start(1, security, case.variable), case.code);
        }
    }
}

/// Returns a copy of `one` that also trusts the CA of `other`.
fn trusting(
    fixture: &BrokerFixture,
    one: &BrokerSecurity,
    other: &BrokerSecurity,
) -> BrokerSecurity {
    let (BrokerSecurity::Tls(one), BrokerSecurity::Tls(other)) = (one, other) else {
        panic!("both brokers should have TLS enabled");
    };
    let trusted = fixture.directory().join("others.pem");
    std::fs::copy(&other.chain, &trusted).unwrap();
    BrokerSecurity::Tls(NodeCertFiles {
        chain: one.chain.clone(),
        key: one.key.clone(),
        trusted: Some(trusted),
    })
}

/// Waits for both ends to log a refusal with `code`, and checks that their correlation ids match.
fn expect_same_correlation_id(member: &BrokerProcess, joiner: BrokerProcess, code: &str) {
    let found = wait_until(&format!("both log {code}"), TIMEOUT, || {
        let member_side = correlation_ids(member, member_code(code));
        let joiner_side = correlation_ids(&joiner, code);
        let common: BTreeSet<_> = member_side.intersection(&joiner_side).cloned().collect();
        if common.is_empty() {
            Err(format!(
                "{member_side:?}, {joiner_side:?}\n{}",
                joiner.process.stderr()
            ))
        } else {
            Ok(common)
        }
    });
    for name in &found {
        let is_short = name.len() == 8 && name.chars().all(|digit| digit.is_ascii_hexdigit());
        assert!(is_short, "malformed correlation id: {name}");
    }
    expect_listed(member, &joiner, code);
    if !HANDSHAKE_CODES.contains(&code) {
        expect_spans(member, &joiner, &found);
    }
    expect_final_log_line(joiner, member, code);
}

/// Maps the code that the joiner logs to the one that the member sees. They can differ because TLS
/// has no alert for an identity mismatch.
fn member_code(code: &str) -> &str {
    match code {
        "IdentityMismatch" => "CertificateRejected",
        code => code,
    }
}

/// Returns the correlation ids logged for connections refused with `code`.
fn correlation_ids(broker: &BrokerProcess, code: &str) -> BTreeSet<String> {
    lines(broker)
        .iter()
        .filter(|line| line["code"] == code)
        .filter_map(|line| line["correlation"].as_str().map(str::to_owned))
        .collect()
}

/// Rate limits and the log level both keep refusals out of the log.
#[test]
fn refusals_only_list_ids_that_were_logged() {
    for (filter, is_logged) in [("info", true), ("error", false)] {
        let fixture = BrokerFixture::new(2);
        let mut variables = fixture.variables(0, &fixture.certificates()[0], &[]);
        variables.push(("PHALANX_LOG", filter.to_owned()));
        let member = fixture.start_with_env(0, &variables);
        wait_until("the member is up", TIMEOUT, || member.get("/members"));
        for _ in 0..12 {
            fixture.start_with(1, &BrokerSecurity::Plain, &[0]).wait();
        }
        member.wait_for_refusals("SecurityMismatch", 12);
        let refusals = member.get("/refusals").unwrap();
        let id = refusals[0]["last_correlation"].as_str();
        assert_eq!(id.is_some(), is_logged, "{refusals}");
        if let Some(id) = id {
            member.process.wait_for_stderr(id);
        }
    }
}

/// Parses the JSON log, ignoring an incomplete last line.
fn lines(broker: &BrokerProcess) -> Vec<Value> {
    let log = broker.process.stderr();
    let whole = log.rsplit_once('\n').map_or("", |(whole, _)| whole);
    let object =
        |line| serde_json::from_str(line).unwrap_or_else(|_| panic!("invalid JSON: {line}"));
    whole.lines().map(object).collect()
}

/// Checks that the correlation ids in the member's refusals and events also appear in the joiner's
/// log.
fn expect_listed(member: &BrokerProcess, joiner: &BrokerProcess, code: &str) {
    wait_until("refusals and events have the id", TIMEOUT, || {
        let joiner_side = correlation_ids(joiner, code);
        let response = member.get("/refusals")?;
        let listed = response
            .as_array()
            .unwrap()
            .iter()
            .find(|refusal| refusal["code"] == member_code(code))
            .and_then(|refusal| refusal["last_correlation"].as_str());
        let events = member.get("/events/recent")?;
        let has_event = events["events"].as_array().unwrap().iter().any(|event| {
            event["code"] == member_code(code)
                && event["correlation"]
                    .as_str()
                    .is_some_and(|name| joiner_side.contains(name))
        });
        let is_listed = listed.is_some_and(|name| joiner_side.contains(name));
        if is_listed && has_event {
            Ok(())
        } else {
            Err(format!(
                "listed: {listed:?}, event: {has_event}, joiner: {joiner_side:?}"
            ))
        }
    });
}

/// Checks that both ends log within a connection span and a join span.
fn expect_spans(member: &BrokerProcess, joiner: &BrokerProcess, found: &BTreeSet<String>) {
    let within = |broker: &BrokerProcess| {
        lines(broker).into_iter().find_map(|line| {
            let spans = line["spans"].as_array()?.clone();
            let connection = spans.iter().find(|span| {
                span["name"] == "connection"
                    && span["correlation"]
                        .as_str()
                        .is_some_and(|name| found.contains(name))
            })?;
            let join = spans.iter().find(|span| span["name"] == "join")?;
            Some((connection.clone(), join["role"].clone()))
        })
    };
    let ((member_side, contact), (joiner_side, role)) =
        wait_until("both log within spans", TIMEOUT, || {
            within(member)
                .zip(within(joiner))
                .ok_or_else(|| format!("{found:?}\n{}", joiner.process.stderr()))
        });
    assert_eq!((&contact, &role), (&"contact".into(), &"joiner".into()));
    assert_eq!(
        (&member_side["role"], &joiner_side["role"]),
        (&"listener".into(), &"dialer".into())
    );
    for span in [&member_side, &joiner_side] {
        assert_eq!(span["purpose"], "join", "{span}");
        assert!(
            span["peer"].as_str().unwrap().starts_with("127.0.0.1:"),
            "{span}"
        );
    }
}

/// Checks that a permanently refused node includes the correlation id in its final log line.
fn expect_final_log_line(mut joiner: BrokerProcess, member: &BrokerProcess, code: &str) {
    if code == "DialBackFailed" {
        return;
    }
    assert_eq!(joiner.wait().code(), Some(4), "{code}");
    let last = lines(&joiner).pop().unwrap();
    let message = last["message"].as_str().unwrap();
    let ours = "this node cannot join because it refused ";
    let is_final_error = message.starts_with(ours) || message.contains(" refused this node: ");
    assert!(is_final_error, "expected the final error, got {last}");
    assert_eq!(last["level"], "ERROR", "{last}");
    assert!(
        correlation_ids(member, member_code(code))
            .iter()
            .any(|name| message.contains(name)),
        "the error should carry the correlation id: {last}"
    );
}
