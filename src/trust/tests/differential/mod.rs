//! Compares the verifier with stock webpki on thousands of generated chains. The results must be
//! equal, except for the differences listed in `docs/SECURITY.md`.
//!
//! Each documented difference can fix a chain, so that the difference does not apply any more. A
//! different result is explained only if both verifiers accept the corrected chain. The first
//! result that is not explained is simplified, and printed with its seed.

mod chain_generator;
mod webpki_differences;

use std::collections::BTreeMap;

use rand::SeedableRng;
use rand_pcg::Pcg64;
use rustls::pki_types::UnixTime;
use webpki::{EndEntityCert, KeyUsage, anchor_from_trusted_cert};

use self::chain_generator::{ChainKeys, ChainSpec, GeneratedChain};
use self::webpki_differences::{DIFFERENCES, LaxerVerifier, WebpkiDifference};
use super::*;
use crate::verify::identity::IdentityRules;
use crate::verify::identity::PeerClaims;
use crate::verify::path;
use crate::verify::truststore::Truststore;
use crate::x509::signature;
use phalanx_test_support::seeds;

/// Its chains show every difference. `PHALANX_SEEDS=7 cargo test generated_chains` tests others.
const SEED: u64 = 20_260_101;
const CHAINS: usize = 4_000;

/// The results of this package and of webpki.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct VerifierResults {
    ours: bool,
    webpki: bool,
}

#[test]
fn generated_chains_match_webpki_except_documented_differences() {
    seeds([SEED]).for_each(compare_chains);
}

fn compare_chains(seed: u64) {
    let keys = ChainKeys::new();
    let mut rng = Pcg64::seed_from_u64(seed);
    let mut counts: BTreeMap<VerifierResults, usize> = BTreeMap::new();
    let mut seen: BTreeMap<&str, usize> = BTreeMap::new();
    for number in 0..CHAINS {
        let plan = ChainSpec::random(&mut rng);
        let results = verify_with_both(&plan.build(&keys), plan.role);
        *counts.entry(results).or_default() += 1;
        let Some(direction) = LaxerVerifier::of(results) else {
            continue;
        };
        match explanation(&plan, direction, &keys) {
            Some(differences) => {
                for difference in differences {
                    *seen.entry(difference.name).or_default() += 1;
                }
            }
            None => {
                let plan = shrink(plan, &keys);
                let ours = ours(&plan.build(&keys), plan.role);
                panic!(
                    "seed {seed}, chain {number}: {results:?}, which no departure explains; \
                     ours says {ours:?} of {plan:#?}"
                );
            }
        }
    }
    println!("{counts:?}\n{seen:#?}");
    if seed == SEED {
        let unseen = |difference: &&WebpkiDifference| !seen.contains_key(difference.name);
        assert_eq!(DIFFERENCES.iter().find(unseen), None, "no chain shows it");
    }
    for verdict in [true, false] {
        let both = VerifierResults {
            ours: verdict,
            webpki: verdict,
        };
        assert!(
            counts[&both] >= CHAINS / 8,
            "{counts:?}: the chains are too much alike"
        );
    }
}

/// Returns the documented differences that explain a mismatch, if they do. Both verifiers must
/// accept the chain after the corrections.
fn explanation(
    plan: &ChainSpec,
    direction: LaxerVerifier,
    keys: &ChainKeys,
) -> Option<Vec<&'static WebpkiDifference>> {
    let of_direction = |difference: &&WebpkiDifference| difference.direction == direction;
    let mut fixed = plan.clone();
    let mut used = Vec::new();
    for difference in DIFFERENCES.iter().filter(of_direction) {
        let before = fixed.clone();
        (difference.fix)(&mut fixed);
        if fixed != before {
            used.push(difference);
        }
    }
    let results = verify_with_both(&fixed.build(keys), fixed.role);
    (results.ours && results.webpki && !used.is_empty()).then_some(used)
}

/// Simplifies a chain as long as the results still differ.
fn shrink(mut plan: ChainSpec, keys: &ChainKeys) -> ChainSpec {
    loop {
        let differs = |simpler: &ChainSpec| {
            let results = verify_with_both(&simpler.build(keys), simpler.role);
            LaxerVerifier::of(results)
                .is_some_and(|direction| explanation(simpler, direction, keys).is_none())
        };
        match plan.simpler().into_iter().find(differs) {
            Some(simpler) => plan = simpler,
            None => return plan,
        }
    }
}

fn verify_with_both(built: &GeneratedChain, role: PeerRole) -> VerifierResults {
    VerifierResults {
        ours: ours(built, role).is_ok(),
        webpki: is_accepted_by_webpki(built, role),
    }
}

fn ours(built: &GeneratedChain, role: PeerRole) -> Result<(), VerifyError> {
    let mut truststore = Truststore::new(IdentityRules::default(), Vec::new());
    let anchors = built
        .listed
        .iter()
        .map(|der| ParsedCertificate::from_der(der));
    truststore.add(anchors.flatten(), AnchorOrigin::ChainFile);
    path::verify(&truststore, &built.sent, role, &PeerClaims::default(), NOW).map(|_| ())
}

fn is_accepted_by_webpki(built: &GeneratedChain, role: PeerRole) -> bool {
    let Ok(leaf) = EndEntityCert::try_from(&built.sent[0]) else {
        return false;
    };
    let anchors: Vec<_> = built
        .listed
        .iter()
        .flat_map(anchor_from_trusted_cert)
        .collect();
    let usage = match role {
        PeerRole::Client => KeyUsage::client_auth(),
        PeerRole::Server => KeyUsage::server_auth(),
    };
    let now = UnixTime::since_unix_epoch(std::time::Duration::from_secs(NOW.as_secs()));
    let algorithms = signature::algorithms().all;
    let others = &built.sent[1..];
    leaf.verify_for_usage(algorithms, &anchors, others, now, usage, None, None)
        .is_ok()
}
