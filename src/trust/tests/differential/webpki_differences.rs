//! The differences from webpki in `docs/SECURITY.md`. Each has a function that corrects a chain.

use std::fmt;

use super::VerifierResults;
use super::chain_generator::{
    AnchorChoice, CaFlag, CertSpec, ChainSpec, SigningDefect, ValidityCase,
};

/// The verifier that accepts more.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LaxerVerifier {
    /// This package accepts a chain that webpki refuses.
    Laxer,
    /// This package refuses a chain that webpki accepts.
    Stricter,
}

impl LaxerVerifier {
    /// Returns `None` if the results are equal.
    pub(super) const fn of(results: VerifierResults) -> Option<Self> {
        match (results.ours, results.webpki) {
            (true, false) => Some(Self::Laxer),
            (false, true) => Some(Self::Stricter),
            _ => None,
        }
    }
}

pub(super) struct WebpkiDifference {
    pub(super) name: &'static str,
    pub(super) direction: LaxerVerifier,
    pub(super) fix: fn(&mut ChainSpec),
}

impl fmt::Debug for WebpkiDifference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)
    }
}

impl PartialEq for WebpkiDifference {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
    }
}

pub(super) const DIFFERENCES: &[WebpkiDifference] = &[
    // This difference must be the first, because it makes an end-entity certificate out of a
    // trusted one.
    WebpkiDifference {
        name: "a listed certificate is that peer",
        direction: LaxerVerifier::Laxer,
        fix: |plan| {
            if is_leaf_listed(plan) {
                let leaf = CertSpec {
                    defect: SigningDefect::None,
                    ..leaf(plan).clone()
                };
                plan.certificates = vec![CertSpec::ca(), leaf];
                plan.listed = AnchorChoice::Root;
            }
        },
    },
    WebpkiDifference {
        name: "a version 1 end-entity",
        direction: LaxerVerifier::Laxer,
        fix: |plan| {
            if leaf(plan).is_version_1 {
                *leaf_mut(plan) = CertSpec {
                    defect: leaf(plan).defect,
                    validity: leaf(plan).validity,
                    ..CertSpec::leaf()
                };
            }
        },
    },
    WebpkiDifference {
        name: "an end-entity that says CA:TRUE",
        direction: LaxerVerifier::Laxer,
        fix: |plan| {
            if let Some(CaFlag::Yes(_)) = leaf(plan).ca {
                leaf_mut(plan).ca = None;
            }
        },
    },
    WebpkiDifference {
        name: "anyExtendedKeyUsage",
        direction: LaxerVerifier::Laxer,
        fix: |plan| {
            for facts in &mut plan.certificates {
                if facts
                    .extended_key_usage
                    .is_some_and(|usages| usages.contains(&0))
                {
                    facts.extended_key_usage = None;
                }
            }
        },
    },
    WebpkiDifference {
        name: "up to 8 authorities between",
        direction: LaxerVerifier::Laxer,
        fix: |plan| {
            // webpki accepts 6.
            while plan.certificates.len() > 8 {
                plan.certificates.remove(1);
            }
        },
    },
    WebpkiDifference {
        name: "name constraints bind the names of the end-entity alone",
        direction: LaxerVerifier::Laxer,
        fix: |plan| {
            let last = plan.certificates.len() - 1;
            for facts in &mut plan.certificates[..last] {
                facts.dns_name = None;
            }
        },
    },
    WebpkiDifference {
        name: "an anchor must be an authority",
        direction: LaxerVerifier::Stricter,
        fix: |plan| {
            each_anchor(plan, |facts| {
                if facts.is_version_1 {
                    // webpki does not check the algorithms in such a trusted certificate.
                    let issue = match facts.defect {
                        SigningDefect::AlgorithmsDiffer => SigningDefect::None,
                        other => other,
                    };
                    *facts = CertSpec {
                        defect: issue,
                        validity: facts.validity,
                        ..CertSpec::ca()
                    };
                }
                if !matches!(facts.ca, Some(CaFlag::Yes(_))) {
                    facts.ca = Some(CaFlag::Yes(None));
                }
                drop_unless(&mut facts.key_usage, CERT_SIGN);
            });
        },
    },
    WebpkiDifference {
        name: "the dates and extensions of an anchor are enforced",
        direction: LaxerVerifier::Stricter,
        fix: |plan| {
            each_anchor(plan, |facts| {
                facts.validity = ValidityCase::Within;
                facts.unknown = None;
                facts.extended_key_usage = None;
                if let Some(CaFlag::Yes(path_len)) = &mut facts.ca {
                    *path_len = None;
                }
            });
        },
    },
    WebpkiDifference {
        name: "an end-entity's key usage must have digitalSignature",
        direction: LaxerVerifier::Stricter,
        fix: |plan| drop_unless(&mut leaf_mut(plan).key_usage, DIGITAL_SIGNATURE),
    },
    WebpkiDifference {
        name: "an authority's key usage must have keyCertSign",
        direction: LaxerVerifier::Stricter,
        fix: |plan| {
            let last = plan.certificates.len() - 1;
            for facts in &mut plan.certificates[..last] {
                drop_unless(&mut facts.key_usage, CERT_SIGN);
            }
        },
    },
];

const DIGITAL_SIGNATURE: u8 = 0x80;
const CERT_SIGN: u8 = 0x04;

fn drop_unless(key_usage: &mut Option<u8>, bit: u8) {
    *key_usage = key_usage.filter(|usage| usage & bit != 0);
}

fn is_leaf_listed(plan: &ChainSpec) -> bool {
    match plan.listed {
        AnchorChoice::Leaf | AnchorChoice::RootAndLeaf => true,
        AnchorChoice::Root | AnchorChoice::SameNameAndRoot => plan.certificates.len() == 1,
        AnchorChoice::LastCa | AnchorChoice::Nothing => false,
    }
}

fn leaf(plan: &ChainSpec) -> &CertSpec {
    plan.certificates.last().expect("a chain has a certificate")
}

fn leaf_mut(plan: &mut ChainSpec) -> &mut CertSpec {
    plan.certificates
        .last_mut()
        .expect("a chain has a certificate")
}

/// Corrects each trusted certificate except the peer's own.
fn each_anchor(plan: &mut ChainSpec, fix: impl Fn(&mut CertSpec)) {
    let ca_count = plan.certificates.len() - 1;
    match plan.listed {
        AnchorChoice::LastCa => plan.certificates[..ca_count].last_mut().map(fix),
        AnchorChoice::Leaf | AnchorChoice::Nothing => None,
        AnchorChoice::Root | AnchorChoice::RootAndLeaf | AnchorChoice::SameNameAndRoot => {
            plan.certificates[..ca_count].first_mut().map(fix)
        }
    };
}
