//! Measures how much CPU time an unauthenticated peer can make a node spend verifying certificates.
//!
//! ```sh
//! cargo bench --bench hostile_chains
//! ```
//!
//! Every hostile chain is refused, and its cost is reported as a multiple of the time taken to
//! accept an ordinary chain in the same run. The trusted CA uses P-521, the slowest curve that
//! nodes support. All chains fit in a TLS handshake message, which rustls limits to 64 KiB.
//!
//! After refusing a chain, the handshake goes on to verify the peer's next chain, which starts at
//! the second leaf certificate. An attacker who repeats the leaf can therefore make the node
//! process the same CAs twice.

use std::hint::black_box;
use std::time::{Duration, Instant};

use phalanx_common::Timestamp;
use phalanx_trust::{PeerRole, TlsContext, TlsPem};
use rcgen::{
    BasicConstraints, CertificateParams, CustomExtension, DistinguishedName, DnType, IsCa, Issuer,
    KeyPair, PKCS_ECDSA_P521_SHA512, date_time_ymd,
};
use rustls::pki_types::CertificateDer;

type Chain = Vec<CertificateDer<'static>>;

/// 2026-01-01.
const NOW: Timestamp = Timestamp::from_secs(1_767_225_600);
const ROUNDS: usize = 15;

fn main() {
    let root = Party::ca("root");
    let own = Party::leaf();
    let pem = [own.signed_by(&root).pem(), root.signed_by(&root).pem()].concat();
    let key = own.key.serialize_pem();
    let files = TlsPem {
        certificate_chain: pem.as_bytes(),
        private_key: key.as_bytes(),
        ..TlsPem::default()
    };
    let (node, _) =
        TlsContext::from_pem(&files, NOW).expect("the generated certificate should load");

    let team = Party::ca("team");
    let ordinary = [Party::leaf().signed_by(&team), team.signed_by(&root)].map(Into::into);
    let (baseline, outcome) = measure(&node, &ordinary);
    assert_eq!(outcome, "accepted");
    println!("{:<44}{baseline:>10.2?}", "ordinary chain");

    let (time, outcome) = measure(&node, &longest(&root));
    assert_eq!(outcome, "accepted");
    println!(
        "{:<44}{time:>10.2?}",
        "5 CAs with 1,200 extensions each, accepted"
    );

    for (name, mut chain) in [
        ("46 CAs sharing a key and the root's name", twins(46)),
        ("5 such CAs", twins(5)),
        (
            "15 CAs sharing a name",
            namesakes("other", 15, 0, Expired::None),
        ),
        (
            "15 CAs named like the root",
            namesakes("root", 15, 0, Expired::None),
        ),
        (
            "5 CAs named like the root",
            namesakes("root", 5, 0, Expired::None),
        ),
        (
            "the same, one expired",
            namesakes("root", 5, 0, Expired::One),
        ),
        (
            "the same, with 1,200 extensions each",
            namesakes("root", 5, 1200, Expired::One),
        ),
        (
            "the same, none expired",
            namesakes("root", 5, 1200, Expired::None),
        ),
    ] {
        chain.insert(1, chain[0].clone());
        assert!(chain.iter().map(|der| der.len() + 5).sum::<usize>() < 1 << 16);
        let (time, outcome) = measure(&node, &chain);
        assert_ne!(outcome, "accepted");
        let ratio = time.as_secs_f64() / baseline.as_secs_f64();
        println!("{name:<44}{time:>10.2?}{ratio:>7.1}x  {outcome}");
    }
}

/// Returns the fastest round, since it was least affected by other processes.
fn measure(node: &TlsContext, chain: &[CertificateDer<'_>]) -> (Duration, &'static str) {
    let round = |_| {
        #[expect(clippy::disallowed_methods, reason = "a benchmark measures real time")]
        let start = Instant::now();
        let result = black_box(node.verify_tls_chain(chain, PeerRole::Server, NOW));
        let outcome = result.map_or_else(|refusal| refusal.error.reason(), |()| "accepted");
        (start.elapsed(), outcome)
    };
    (0..ROUNDS)
        .map(round)
        .min()
        .expect("ROUNDS should be nonzero")
}

/// Builds the longest chain that is accepted, from the largest CAs that fit.
fn longest(root: &Party) -> Chain {
    let cas: Vec<_> = (0..5).map(|_| Party::padded_ca("root", 1200)).collect();
    let issuers = cas.iter().skip(1).chain([root]);
    let signed = cas.iter().zip(issuers).map(|(ca, by)| ca.signed_by(by));
    let chain = [Party::leaf().signed_by(&cas[0])].into_iter().chain(signed);
    chain.map(Into::into).collect()
}

/// Builds a chain in which every CA has validly signed every certificate, the worst case for a
/// verifier that checks signatures from the leaf upwards.
fn twins(count: usize) -> Chain {
    let ca = Party::ca("root");
    let cas = (0..count).map(|_| ca.signed_by(&ca));
    let chain = [Party::leaf().signed_by(&ca)].into_iter().chain(cas);
    chain.map(Into::into).collect()
}

/// How many of the CAs have expired.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Expired {
    None,
    One,
}

/// Builds a chain of CAs that share a name but not a key.
///
/// The CAs can be arranged in any order, which is the worst case for a verifier that builds paths
/// before checking signatures. An expired CA triggers a second attempt.
fn namesakes(name: &str, count: usize, extensions: u64, expired: Expired) -> Chain {
    let mut cas: Vec<_> = (0..count)
        .map(|_| Party::padded_ca(name, extensions))
        .collect();
    if expired == Expired::One {
        cas[4].params.not_after = date_time_ymd(2020, 1, 1);
    }
    let mut chain = vec![Party::leaf().signed_by(&cas[0]).into()];
    for (index, ca) in cas.iter().enumerate() {
        chain.push(ca.signed_by(&cas[(index + 1) % count]).into());
    }
    chain
}

struct Party {
    params: CertificateParams,
    key: KeyPair,
}

impl Party {
    fn new(name: &str, is_ca: IsCa) -> Self {
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = is_ca;
        let key =
            KeyPair::generate_for(&PKCS_ECDSA_P521_SHA512).expect("P-521 should be supported");
        Self { params, key }
    }

    fn ca(name: &str) -> Self {
        Self::new(name, IsCa::Ca(BasicConstraints::Unconstrained))
    }

    fn padded_ca(name: &str, extensions: u64) -> Self {
        let mut ca = Self::ca(name);
        let extension = |id| CustomExtension::from_oid_content(&[1, 2, id], Vec::new());
        ca.params.custom_extensions = (0..extensions).map(extension).collect();
        ca
    }

    fn leaf() -> Self {
        Self::new("node", IsCa::ExplicitNoCa)
    }

    fn signed_by(&self, issuer: &Self) -> rcgen::Certificate {
        let issuer = Issuer::from_params(&issuer.params, &issuer.key);
        let signed = self.params.signed_by(&self.key, &issuer);
        signed.expect("signing the certificate should succeed")
    }
}
