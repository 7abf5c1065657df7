//! Runs the [x509-limbo](https://x509-limbo.com) suite, which isn't part of this repository.
//! `.ci/run limbo` downloads it, unless `PHALANX_LIMBO` is the path to a copy.
//!
//! Each case's trusted certificates become the truststore, and its expected peer name becomes an
//! identity rule. Cases that need revocation lists or a depth limit are counted separately, since
//! nodes support neither. The output also compares our verdicts with those of plain webpki.

use std::collections::BTreeMap;
use std::time::Duration;

use phalanx_common::{Timestamp, UtcDateTime};
use phalanx_test_support::{read_file, skip};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use serde_json::Value;
use webpki::{EndEntityCert, KeyUsage, anchor_from_trusted_cert};

use crate::{PeerIdentityConfig, PeerRole, TlsContext, TlsPem};

/// The default time for cases that don't specify one, 2026-01-01.
const NOW: Timestamp = Timestamp::from_secs(1_767_225_600);
/// Suite features that nodes don't support.
const INAPPLICABLE: [&str; 2] = ["has-crl", "max-chain-depth"];
/// The results behind `docs/SECURITY.md`, keyed like [`LimboResults::counts`].
const PUBLISHED: [((bool, bool), usize); 4] = [
    ((true, true), 46),
    ((true, false), 10),
    ((false, true), 44),
    ((false, false), 95),
];

#[test]
fn security_docs_show_limbo_results() {
    let docs = read_file("docs/SECURITY.md");
    let counts = PUBLISHED.map(|(_, count)| count);
    for claim in [
        format!("{} applicable cases", counts.iter().sum::<usize>()),
        format!("refuses {} that should pass", counts[1]),
        format!("accepts {} that should fail", counts[2]),
    ] {
        assert!(
            docs.replace('\n', " ").contains(&claim),
            "docs/SECURITY.md lacks {claim:?}; restore it or update this test"
        );
    }
}

#[test]
#[ignore = "requires a copy of the suite"]
fn verifier_matches_published_limbo_results() {
    let Some(file) = std::env::var_os("PHALANX_LIMBO") else {
        return skip("the path of limbo.json in PHALANX_LIMBO");
    };
    let text = std::fs::read_to_string(file).expect("PHALANX_LIMBO should be a readable file");
    let suite: Value = serde_json::from_str(&text).expect("the suite should be valid JSON");
    let cases = suite["testcases"]
        .as_array()
        .expect("`testcases` should be an array");
    let results = LimboResults::of(cases.iter().map(LimboCase::read));
    results.print();
    // New cases can only raise a count, whereas a changed verdict always lowers one.
    for (key @ (should_pass, is_accepted), published) in PUBLISHED {
        let count = results.counts.get(&key).copied().unwrap_or(0);
        assert!(
            count >= published,
            "should pass: {should_pass}, accepted: {is_accepted}: fell from {published} to {count}"
        );
    }
    assert!(
        results.severe.is_empty(),
        "severe cases should be rejected: {:#?}",
        results.severe
    );
}

struct LimboCase<'a> {
    id: &'a str,
    is_severe: bool,
    is_applicable: bool,
    should_pass: bool,
    role: PeerRole,
    now: Timestamp,
    trusted: String,
    /// The peer's chain, leaf first.
    chain: Vec<CertificateDer<'static>>,
    /// The expected peer name, as a kind and a value.
    name: Option<(&'a str, &'a str)>,
}

impl<'a> LimboCase<'a> {
    fn read(case: &'a Value) -> Self {
        let text = |name: &str| case[name].as_str().unwrap();
        let list = |name: &str| case[name].as_array().into_iter().flatten();
        let texts = |name: &'a str| list(name).map(|item| item.as_str().unwrap());
        let der = |pem: &str| CertificateDer::from_pem_slice(pem.as_bytes()).unwrap();
        let peer = std::iter::once(text("peer_certificate"));
        let name = &case["expected_peer_name"];
        Self {
            id: text("id"),
            is_severe: ["critical", "high"].contains(&text("importance")),
            is_applicable: !texts("features").any(|feature| INAPPLICABLE.contains(&feature)),
            should_pass: text("expected_result") == "SUCCESS",
            role: match text("validation_kind") {
                "CLIENT" => PeerRole::Client,
                _ => PeerRole::Server,
            },
            now: case["validation_time"].as_str().map_or(NOW, timestamp),
            trusted: texts("trusted_certs").collect::<Vec<_>>().join("\n"),
            chain: peer
                .chain(texts("untrusted_intermediates"))
                .map(der)
                .collect(),
            name: name["kind"].as_str().zip(name["value"].as_str()),
        }
    }

    /// Returns whether a node would accept the chain. Failing to load the trusted certificates
    /// counts as a refusal.
    fn is_accepted(&self) -> bool {
        let own = rcgen::generate_simple_self_signed(["limbo".to_owned()]).unwrap();
        let certificate = own.cert.pem();
        let key = own.signing_key.serialize_pem();
        let mut identity = PeerIdentityConfig::default();
        match self.name {
            Some(("IP", address)) => identity.ip.push(address.to_owned()),
            Some((_, name)) => identity.dns.push(name.to_owned()),
            None => {}
        }
        let pem = TlsPem {
            certificate_chain: certificate.as_bytes(),
            private_key: key.as_bytes(),
            trusted_certificates: Some(self.trusted.as_bytes()),
            identity,
            ..TlsPem::default()
        };
        let loaded = TlsContext::from_pem(&pem, self.now);
        loaded.is_ok_and(|(trust, _)| trust.verify_peer(&self.chain, self.role, self.now).is_ok())
    }

    fn is_accepted_by_webpki(&self) -> bool {
        let anchors: Vec<_> = CertificateDer::pem_slice_iter(self.trusted.as_bytes())
            .flatten()
            .collect();
        let anchors: Vec<_> = anchors.iter().flat_map(anchor_from_trusted_cert).collect();
        let Ok(leaf) = EndEntityCert::try_from(&self.chain[0]) else {
            return false;
        };
        let provider = rustls::crypto::aws_lc_rs::default_provider();
        let algorithms = provider.signature_verification_algorithms.all;
        let usage = match self.role {
            PeerRole::Client => KeyUsage::client_auth(),
            PeerRole::Server => KeyUsage::server_auth(),
        };
        let now = UnixTime::since_unix_epoch(Duration::from_secs(self.now.as_secs()));
        let others = &self.chain[1..];
        let path = leaf.verify_for_usage(algorithms, &anchors, others, now, usage, None, None);
        let is_named = |name: &str| {
            ServerName::try_from(name)
                .is_ok_and(|name| leaf.verify_is_valid_for_subject_name(&name).is_ok())
        };
        path.is_ok() && self.name.is_none_or(|(_, name)| is_named(name))
    }
}

#[derive(Default)]
struct LimboResults<'a> {
    /// Case counts, keyed by expected and actual result. `true` means accepted. BetterTLS is left
    /// out because its thousands of cases would mask any change.
    counts: BTreeMap<(bool, bool), usize>,
    /// Cases that were wrongly accepted.
    accepted: Vec<&'a str>,
    /// Wrongly accepted cases that the suite rates as critical or high.
    severe: Vec<&'a str>,
    laxer_than_webpki: Vec<&'a str>,
    stricter_than_webpki: Vec<&'a str>,
    inapplicable: usize,
    /// Inapplicable cases that were wrongly accepted.
    inapplicable_accepted: Vec<&'a str>,
}

impl<'a> LimboResults<'a> {
    fn of(cases: impl Iterator<Item = LimboCase<'a>>) -> Self {
        let mut results = Self::default();
        cases.for_each(|case| results.add(&case));
        results
    }

    fn add(&mut self, case: &LimboCase<'a>) {
        let is_accepted = case.is_accepted();
        let is_wrong = is_accepted && !case.should_pass;
        if !case.is_applicable {
            self.inapplicable += 1;
            self.inapplicable_accepted
                .extend(is_wrong.then_some(case.id));
            return;
        }
        *self
            .counts
            .entry((case.should_pass, is_accepted))
            .or_default() += usize::from(!case.id.starts_with("bettertls::"));
        self.accepted.extend(is_wrong.then_some(case.id));
        self.severe
            .extend((is_wrong && case.is_severe).then_some(case.id));
        match (is_accepted, case.is_accepted_by_webpki()) {
            (true, false) => self.laxer_than_webpki.push(case.id),
            (false, true) => self.stricter_than_webpki.push(case.id),
            _ => {}
        }
    }

    fn print(&self) {
        for ((should_pass, is_accepted), count) in &self.counts {
            let word = |yes: &bool| if *yes { "accepted" } else { "refused" };
            println!(
                "should be {}, was {}: {count}",
                word(should_pass),
                word(is_accepted)
            );
        }
        let lists = [
            ("wrongly accepted", &self.accepted),
            ("of which critical or high", &self.severe),
            ("accepted, and refused by webpki", &self.laxer_than_webpki),
            (
                "refused, and accepted by webpki",
                &self.stricter_than_webpki,
            ),
        ];
        for (what, ids) in lists {
            println!("{what}: {} {ids:#?}", ids.len());
        }
        let count = self.inapplicable;
        let accepted = &self.inapplicable_accepted;
        println!("inapplicable: {count}, of which wrongly accepted: {accepted:#?}");
    }
}

/// Parses a UTC time such as `2024-03-01T00:00:00.999+00:00`, ignoring fractional seconds.
fn timestamp(text: &str) -> Timestamp {
    UtcDateTime::parse(&format!("{}Z", &text[..19])).expect("the time should be in RFC 3339 format")
}
