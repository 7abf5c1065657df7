//! Checks across the corpus that a node's first identity rule can only narrow whom it admits.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::{env, fs};

use phalanx_test_support::{assert_child_passes, child_test, is_child_test, quick_or_full};
use phalanx_trust::{
    CertificateInfo, Credentials, PeerClaims, PeerIdentityConfig, PeerRole, SystemRoots,
    TlsContext, TlsInputs, certificates_from_pem, certificates_to_pem,
};
use rustls::pki_types::CertificateDer;

use super::manifest::{CertCaseKind, CertCorpus};

/// Each verifier runs with its usual files and with a lone leaf, under each value of `systemRoots`.
/// The system's store holds its CAs and a public root. The full run covers the whole corpus, and
/// repeats everything with a contact point.
#[test]
fn first_rule_never_admits_refused_certificate() {
    if !is_child_test() {
        let store = tempfile::NamedTempFile::new().unwrap();
        let mut child = child_test(&[]);
        child.env("SSL_CERT_FILE", store.path());
        return assert_child_passes(&mut child);
    }
    let store = env::var_os("SSL_CERT_FILE").unwrap();
    let corpus = CertCorpus::open();
    let mut seen = BTreeSet::new();
    for (verifier, chains) in verifiers(&corpus) {
        let peers: Vec<_> = chains
            .iter()
            .filter_map(|file| Peer::read(&corpus, file))
            .collect();
        for inputs in verifier.variants(&corpus, store.as_ref()) {
            let mode = mode_name(&inputs.config.system_roots);
            let before = corpus.load(&inputs).ok();
            for (kind, rules) in matching_rules(&peers) {
                let mut restricted = inputs.clone();
                restricted.config.peer_identity = rules;
                let Ok(after) = corpus.load(&restricted) else {
                    continue;
                };
                let before = before.as_ref();
                let before = before.expect("a node that starts with a rule should start without");
                for peer in &peers {
                    let refusal = peer.refusal(before);
                    let is_admitted = peer.refusal(&after).is_none();
                    assert!(
                        refusal.is_none() || !is_admitted,
                        "a {kind} rule admits {} despite {refusal:?}, given {:?} and {:?}",
                        peer.file,
                        verifier.trust,
                        inputs.config,
                    );
                    if peer.matches_rule(&after) {
                        seen.insert((mode, kind, refusal));
                    }
                }
            }
        }
    }
    // The dangerous certificates are those that match the rule and lack only a listed host.
    for mode in ["auto", "true", "false"] {
        for kind in ["commonName", "commonName with {memberId}", "uri"] {
            // No public certificate has a URI, and without system roots, no other needs a host.
            let refusal = match (mode, kind) {
                ("false", "uri") => "unknown-issuer",
                _ => "name-mismatch",
            };
            for outcome in [None, Some(refusal)] {
                let expected = (mode, kind, outcome);
                assert!(
                    seen.contains(&expected),
                    "the corpus should cover {expected:?}"
                );
            }
        }
    }
}

/// A verifying node's files in the corpus.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Verifier<'a> {
    trust: &'a [String],
    key: &'a str,
    system_roots: Option<&'a str>,
}

struct Peer<'a> {
    file: &'a str,
    chain: Vec<CertificateDer<'static>>,
    info: CertificateInfo,
}

/// Returns each verifier with the chains of its own cases, and with two public chains.
fn verifiers(corpus: &CertCorpus) -> BTreeMap<Verifier<'_>, BTreeSet<&str>> {
    let mut verifiers = BTreeMap::new();
    let directories = quick_or_full(&["identity/", "public/", "workers/"][..], &[""]);
    let is_selected = |file: &str| directories.iter().any(|it| file.starts_with(it));
    for case in corpus.cases() {
        if case.kind == CertCaseKind::Handshake && is_selected(case.chain()) {
            let verifier = Verifier {
                trust: &case.trust,
                key: case.own_key.as_deref().unwrap(),
                system_roots: case.system_roots.as_deref(),
            };
            let public = || BTreeSet::from(["public/evil-full.pem", "public/peer-full.pem"]);
            let chains = verifiers.entry(verifier).or_insert_with(public);
            chains.insert(case.chain());
        }
    }
    verifiers
}

/// Returns one set of rules per kind, each matching as many of `peers` as it can.
fn matching_rules(peers: &[Peer<'_>]) -> Vec<(&'static str, PeerIdentityConfig)> {
    let common_name = |rule: &str| {
        let mut rules = PeerIdentityConfig::default();
        rules.common_name = vec![rule.to_owned()];
        rules
    };
    let mut uri = PeerIdentityConfig::default();
    uri.uri = vec!["spiffe://cluster.local/unused".to_owned()];
    for peer in peers {
        uri.uri.extend(peer.info.uris.iter().cloned());
    }
    vec![
        ("commonName", common_name(".*")),
        ("commonName with {memberId}", common_name("{memberId}")),
        ("uri", uri),
    ]
}

const fn mode_name(system_roots: &SystemRoots) -> &'static str {
    match system_roots {
        SystemRoots::Auto => "auto",
        SystemRoots::Off => "false",
        _ => "true",
    }
}

impl Verifier<'_> {
    /// Fills the system's `store`, and returns the configurations to try, all without rules.
    fn variants(&self, corpus: &CertCorpus, store: &Path) -> Vec<TlsInputs> {
        let listed = certificates_from_pem(&corpus.read_all(self.trust)).unwrap();
        let mut roots = certificates_to_pem(&listed[1..]).into_bytes();
        for file in self.system_roots.into_iter().chain(["public/x1.pem"]) {
            roots.extend(corpus.read(file));
        }
        fs::write(store, roots).unwrap();

        let key = String::from_utf8(corpus.read(self.key)).unwrap();
        let contacts = quick_or_full(&[None][..], &[None, Some("node-1.example")]);
        let mut variants = Vec::new();
        for chain in [&listed[..], &listed[..1]] {
            for system_roots in [SystemRoots::Auto, SystemRoots::On, SystemRoots::Off] {
                for contact in contacts {
                    let credentials = Credentials::pem(certificates_to_pem(chain), key.clone());
                    let mut inputs = TlsInputs::new(credentials);
                    inputs.config.system_roots = system_roots.clone();
                    inputs.config.contact_hosts = contact.iter().map(ToString::to_string).collect();
                    variants.push(inputs);
                }
            }
        }
        variants
    }
}

impl<'a> Peer<'a> {
    /// Returns `None` if the certificate is too malformed for any rule to be consulted.
    fn read(corpus: &CertCorpus, file: &'a str) -> Option<Self> {
        let chain = certificates_from_pem(&corpus.read(file)).ok()?;
        let info = CertificateInfo::of(chain.first()?)?;
        Some(Self { file, chain, info })
    }

    /// The peer claims its common name as its id, which suits the rule `{memberId}`.
    fn id(&self) -> &str {
        self.info.common_name.as_deref().unwrap_or("1")
    }

    fn matches_rule(&self, node: &TlsContext) -> bool {
        !node.matching_rules(&self.chain[0], self.id()).is_empty()
    }

    fn refusal(&self, node: &TlsContext) -> Option<&'static str> {
        let claims = PeerClaims {
            member_id: Some(self.id()),
            hosts: &[],
        };
        let verdict = node.verify_claims(&self.chain, PeerRole::Server, &claims, node.now());
        verdict.err().map(|error| error.reason())
    }
}
