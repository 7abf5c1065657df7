//! [`ChainSpec`]: the description of a chain. It can be drawn at random, simplified, and built from
//! hand-built certificates.

use rand::{Rng, RngExt};

use crate::tests::cert_builder::*;
use crate::tests::*;

/// A root, the CAs below it, and the peer's own certificate at the end.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ChainSpec {
    /// The certificates. Each signs the next one.
    pub(super) certificates: Vec<CertSpec>,
    /// The certificates that the verifier trusts.
    pub(super) listed: AnchorChoice,
    /// The other certificates that the peer sends, and their order.
    pub(super) sent: SentChainOrder,
    pub(super) role: PeerRole,
    /// True if all certificates have the same name, like those of tutorials that accept openssl's
    /// defaults.
    pub(super) same_names: bool,
}

/// The contents of one certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct CertSpec {
    pub(super) is_version_1: bool,
    pub(super) ca: Option<CaFlag>,
    /// The bits of a key usage: digitalSignature 0x80, keyEncipherment 0x20, keyCertSign 0x04.
    pub(super) key_usage: Option<u8>,
    /// The values for [`extended_key_usage`].
    pub(super) extended_key_usage: Option<&'static [u8]>,
    /// An unknown extension. The value tells whether it is critical.
    pub(super) unknown: Option<bool>,
    pub(super) validity: ValidityCase,
    pub(super) constraint: Option<DnsConstraint>,
    pub(super) dns_name: Option<&'static str>,
    pub(super) defect: SigningDefect,
}

/// The value of the basic constraints.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CaFlag {
    No,
    Yes(Option<u8>),
}

/// The position of the current time in the validity.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ValidityCase {
    Within,
    AtFirstSecond,
    SecondBefore,
    AtLastSecond,
    SecondAfter,
}

/// A name constraint of a CA.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DnsConstraint {
    Permits(&'static str),
    Excludes(&'static str),
}

/// The way in which a certificate was issued.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SigningDefect {
    None,
    /// The inner algorithm differs from the outer one.
    AlgorithmsDiffer,
    /// The certificate has an algorithm that is no longer accepted.
    Sha1,
    /// The certificate has another hash algorithm than the one that was used.
    OtherHash,
    CorruptSignature,
    /// The key is not the issuer's.
    WrongKey,
    /// The issuer's name is not in the chain.
    WrongName,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum AnchorChoice {
    Root,
    /// The CA that has signed the peer's certificate, without the root.
    LastCa,
    Leaf,
    RootAndLeaf,
    /// First another certificate with the root's name, then the root.
    SameNameAndRoot,
    Nothing,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SentChainOrder {
    InOrder,
    Reversed,
    WithRoot,
    WithGarbage,
    /// The peer's own certificate is there twice.
    Twice,
    /// The last CA follows a certificate with the same name and another key.
    WithSameName,
    /// The last CA is missing.
    WithGap,
}

/// The input of a verifier.
pub(super) struct GeneratedChain {
    pub(super) listed: Vec<CertificateDer<'static>>,
    /// The sent certificates, the peer's own first.
    pub(super) sent: Vec<CertificateDer<'static>>,
}

/// The keys for the certificates of any chain, by position. They are created once.
pub(super) struct ChainKeys {
    of_chain: Vec<TestKey>,
    unrelated: TestKey,
}

impl ChainKeys {
    pub(super) fn new() -> Self {
        Self {
            of_chain: NAMES.iter().map(|_| TestKey::new()).collect(),
            unrelated: TestKey::new(),
        }
    }
}

impl CertSpec {
    pub(super) const fn leaf() -> Self {
        Self {
            is_version_1: false,
            ca: None,
            key_usage: None,
            extended_key_usage: None,
            unknown: None,
            validity: ValidityCase::Within,
            constraint: None,
            dns_name: None,
            defect: SigningDefect::None,
        }
    }

    pub(super) const fn ca() -> Self {
        Self {
            ca: Some(CaFlag::Yes(None)),
            ..Self::leaf()
        }
    }

    /// Draws the contents of a certificate. In most cases, it is valid.
    fn random(rng: &mut impl Rng, is_leaf: bool) -> Self {
        let mut spec = if is_leaf { Self::leaf() } else { Self::ca() };
        // Returns true for one of `n` certificates.
        let mut rarely = |n: u32| rng.random_range(0..n) == 0;
        let changes = [
            rarely(12),
            rarely(6),
            rarely(4),
            rarely(4),
            rarely(12),
            rarely(6),
            rarely(8),
            rarely(2),
            rarely(16),
        ];
        let mut change = changes.into_iter();
        let mut changed = || change.next() == Some(true);
        spec.is_version_1 = changed();
        if changed() {
            spec.ca = pick(rng, CA_FLAGS);
        }
        if changed() {
            spec.key_usage = pick(rng, KEY_USAGES);
        }
        if changed() {
            spec.extended_key_usage = pick(rng, EXTENDED_KEY_USAGES);
        }
        if changed() {
            spec.unknown = pick(rng, &[Some(false), Some(true)]);
        }
        if changed() {
            spec.validity = pick(rng, VALIDITIES);
        }
        if changed() && !is_leaf {
            spec.constraint = pick(rng, CONSTRAINTS);
        }
        if changed() {
            spec.dns_name = pick(rng, DNS_NAMES);
        }
        if changed() {
            spec.defect = pick(rng, DEFECTS);
        }
        spec
    }

    /// Returns the same contents, each time with one unusual property less.
    fn simpler(&self, is_leaf: bool) -> Vec<Self> {
        let plain = if is_leaf { Self::leaf() } else { Self::ca() };
        let resets: [fn(&mut Self, &Self); 9] = [
            |spec, plain| spec.is_version_1 = plain.is_version_1,
            |spec, plain| spec.ca = plain.ca,
            |spec, plain| spec.key_usage = plain.key_usage,
            |spec, plain| spec.extended_key_usage = plain.extended_key_usage,
            |spec, plain| spec.unknown = plain.unknown,
            |spec, plain| spec.validity = plain.validity,
            |spec, plain| spec.constraint = plain.constraint,
            |spec, plain| spec.dns_name = plain.dns_name,
            |spec, plain| spec.defect = plain.defect,
        ];
        let reset = |reset: &fn(&mut Self, &Self)| {
            let mut spec = self.clone();
            reset(&mut spec, &plain);
            spec
        };
        resets
            .iter()
            .map(reset)
            .filter(|spec| spec != self)
            .collect()
    }

    fn extensions(&self) -> Vec<Vec<u8>> {
        let ca = self.ca.map(|ca| match ca {
            CaFlag::No => not_ca_constraints(),
            CaFlag::Yes(path_len) => ca_constraints(path_len),
        });
        let constraint = self.constraint.map(|constraint| match constraint {
            DnsConstraint::Permits(name) => permitted_dns(name),
            DnsConstraint::Excludes(name) => excluded_dns(name),
        });
        let unknown = |critical| extension(&[0x2b, 6, 1, 4, 1, 0x82, 0x37, 99], critical, &[5, 0]);
        let all = [
            ca,
            self.key_usage.map(key_usage),
            self.extended_key_usage.map(extended_key_usage),
            self.unknown.map(unknown),
            constraint,
            self.dns_name.map(dns_name),
        ];
        all.into_iter().flatten().collect()
    }
}

impl ChainSpec {
    pub(super) fn random(rng: &mut impl Rng) -> Self {
        // Most chains have a root, one or two CAs and an end-entity certificate. A few are longer
        // than webpki accepts.
        let len = match rng.random_range(0..20) {
            0 => rng.random_range(5..=NAMES.len()),
            1 => 1,
            draw => 2 + draw % 3,
        };
        let spec = |position| CertSpec::random(rng, position + 1 == len);
        let certificates = (0..len).map(spec).collect();
        let listed = rng.random_bool(0.3);
        let sent = rng.random_bool(0.4);
        Self {
            certificates,
            listed: if listed {
                pick(rng, LISTED)
            } else {
                AnchorChoice::Root
            },
            sent: if sent {
                pick(rng, SENT)
            } else {
                SentChainOrder::InOrder
            },
            role: pick(rng, &[PeerRole::Client, PeerRole::Server]),
            same_names: rng.random_bool(0.15),
        }
    }

    /// Returns the same plan, each time with one unusual property less.
    pub(super) fn simpler(&self) -> Vec<Self> {
        let mut all = Vec::new();
        let mut add = |change: &dyn Fn(&mut Self)| {
            let mut plan = self.clone();
            change(&mut plan);
            if plan != *self {
                all.push(plan);
            }
        };
        add(&|plan| plan.same_names = false);
        add(&|plan| plan.listed = AnchorChoice::Root);
        add(&|plan| plan.sent = SentChainOrder::InOrder);
        for position in 0..self.certificates.len() {
            if self.certificates.len() > 1 {
                add(&|plan| {
                    plan.certificates.remove(position);
                });
            }
            let is_leaf = position + 1 == self.certificates.len();
            for spec in self.certificates[position].simpler(is_leaf) {
                add(&|plan| plan.certificates[position] = spec.clone());
            }
        }
        all
    }

    pub(super) fn build(&self, keys: &ChainKeys) -> GeneratedChain {
        let chain: Vec<_> = (0..self.certificates.len())
            .map(|position| self.certificate(position, keys))
            .collect();
        let (leaf, cas) = chain.split_last().expect("a chain has a certificate");
        let same_name = |position: usize| {
            let name = self.name(position);
            CertBuilder::ca(name, name).self_signed(&keys.unrelated)
        };
        let root = &chain[0];
        let listed = match self.listed {
            AnchorChoice::Root => vec![root.clone()],
            AnchorChoice::LastCa => cas.last().cloned().into_iter().collect(),
            AnchorChoice::Leaf => vec![leaf.clone()],
            AnchorChoice::RootAndLeaf => vec![root.clone(), leaf.clone()],
            AnchorChoice::SameNameAndRoot => vec![same_name(0), root.clone()],
            AnchorChoice::Nothing => Vec::new(),
        };
        let mut others: Vec<_> = cas.iter().skip(1).rev().cloned().collect();
        match self.sent {
            SentChainOrder::InOrder => {}
            SentChainOrder::Reversed => others.reverse(),
            SentChainOrder::WithRoot => others.push(root.clone()),
            SentChainOrder::WithGarbage => {
                others.insert(0, CertificateDer::from(b"\x30\x03\x02\x01\x07".to_vec()))
            }
            SentChainOrder::Twice => others.insert(0, leaf.clone()),
            SentChainOrder::WithSameName => {
                others.insert(0, same_name(cas.len().saturating_sub(1)))
            }
            SentChainOrder::WithGap => others = others.split_off(others.len().min(1)),
        }
        others.insert(0, leaf.clone());
        GeneratedChain {
            listed,
            sent: others,
        }
    }

    /// Returns the certificate at a position. The one before has signed it, and the first one has
    /// signed itself.
    fn certificate(&self, position: usize, keys: &ChainKeys) -> CertificateDer<'static> {
        let spec = &self.certificates[position];
        let issuer = position.saturating_sub(1);
        let (not_before, not_after) = spec.validity.dates();
        let (inner_algorithm, outer_algorithm) = spec.defect.algorithms();
        let builder = CertBuilder {
            version: if spec.is_version_1 { 1 } else { 3 },
            not_before,
            not_after,
            extensions: if spec.is_version_1 {
                Vec::new()
            } else {
                spec.extensions()
            },
            inner_algorithm,
            outer_algorithm,
            serial: u8::try_from(position).expect("a chain is short") + 1,
            ..CertBuilder::v3(
                self.name(position),
                match spec.defect {
                    SigningDefect::WrongName => "somebody",
                    _ => self.name(issuer),
                },
            )
        };
        let signer = match spec.defect {
            SigningDefect::WrongKey => &keys.unrelated,
            _ => &keys.of_chain[issuer],
        };
        let certificate = builder.sign(&keys.of_chain[position], signer);
        match spec.defect {
            SigningDefect::CorruptSignature => corrupt_signature(&certificate),
            _ => certificate,
        }
    }

    fn name(&self, position: usize) -> &'static str {
        NAMES[if self.same_names { 0 } else { position }]
    }
}

impl ValidityCase {
    /// Returns the first and the last date. [`NOW`] is the first second of 2026.
    const fn dates(self) -> (&'static str, &'static str) {
        match self {
            Self::Within => ("250101000000Z", "261231235959Z"),
            Self::AtFirstSecond => ("260101000000Z", "261231235959Z"),
            Self::SecondBefore => ("260101000001Z", "261231235959Z"),
            Self::AtLastSecond => ("250101000000Z", "260101000000Z"),
            Self::SecondAfter => ("250101000000Z", "251231235959Z"),
        }
    }
}

impl SigningDefect {
    const fn algorithms(self) -> (&'static [u8], &'static [u8]) {
        match self {
            Self::AlgorithmsDiffer => (ECDSA_SHA384, ECDSA_SHA256),
            Self::OtherHash => (ECDSA_SHA384, ECDSA_SHA384),
            Self::Sha1 => (ECDSA_SHA1, ECDSA_SHA1),
            _ => (ECDSA_SHA256, ECDSA_SHA256),
        }
    }
}

/// Returns the certificate with its last bit changed. The signature still has a valid format.
fn corrupt_signature(certificate: &CertificateDer<'_>) -> CertificateDer<'static> {
    let mut der = certificate.to_vec();
    *der.last_mut().expect("a certificate has bytes") ^= 1;
    CertificateDer::from(der)
}

fn pick<T: Copy>(rng: &mut impl Rng, of: &[T]) -> T {
    of[rng.random_range(0..of.len())]
}

/// The names by position. No verifier accepts longer chains.
const NAMES: [&str; 12] = [
    "root", "ca 1", "ca 2", "ca 3", "ca 4", "ca 5", "ca 6", "ca 7", "ca 8", "ca 9", "ca 10", "peer",
];
const CA_FLAGS: &[Option<CaFlag>] = &[
    None,
    Some(CaFlag::No),
    Some(CaFlag::Yes(None)),
    Some(CaFlag::Yes(Some(0))),
    Some(CaFlag::Yes(Some(1))),
];
const KEY_USAGES: &[Option<u8>] = &[Some(0x80), Some(0x04), Some(0x84), Some(0x20)];
const EXTENDED_KEY_USAGES: &[Option<&[u8]>] = &[
    Some(&[1]),
    Some(&[2]),
    Some(&[1, 2]),
    Some(&[4]),
    Some(&[0]),
    Some(&[4, 0]),
];
const VALIDITIES: &[ValidityCase] = &[
    ValidityCase::AtFirstSecond,
    ValidityCase::SecondBefore,
    ValidityCase::AtLastSecond,
    ValidityCase::SecondAfter,
];
const CONSTRAINTS: &[Option<DnsConstraint>] = &[
    Some(DnsConstraint::Permits("example.com")),
    Some(DnsConstraint::Permits("example.org")),
    Some(DnsConstraint::Excludes("example.com")),
];
const DNS_NAMES: &[Option<&str>] = &[Some("node.example.com"), Some("node.example.org")];
const DEFECTS: &[SigningDefect] = &[
    SigningDefect::AlgorithmsDiffer,
    SigningDefect::Sha1,
    SigningDefect::OtherHash,
    SigningDefect::CorruptSignature,
    SigningDefect::WrongKey,
    SigningDefect::WrongName,
];
const LISTED: &[AnchorChoice] = &[
    AnchorChoice::LastCa,
    AnchorChoice::Leaf,
    AnchorChoice::RootAndLeaf,
    AnchorChoice::SameNameAndRoot,
    AnchorChoice::Nothing,
];
const SENT: &[SentChainOrder] = &[
    SentChainOrder::Reversed,
    SentChainOrder::WithRoot,
    SentChainOrder::WithGarbage,
    SentChainOrder::Twice,
    SentChainOrder::WithSameName,
    SentChainOrder::WithGap,
];
