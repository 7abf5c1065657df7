//! Parses an X.509 certificate (RFC 5280 §4) into an owned copy of the fields we need.
//!
//! Parsing is as strict as webpki's, rejecting duplicate extensions, trailing bytes, extensions in
//! a version 1 certificate, and mismatched inner and outer signature algorithms. Unlike webpki, we
//! do parse version 1 certificates, since popular tutorials produce them. [`crate::verify`] decides
//! how they may be used.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use aws_lc_rs::digest::{SHA256, digest};
use rustls::pki_types::{CertificateDer, SubjectPublicKeyInfoDer};
use thiserror::Error;
use x509_parser::asn1_rs::{Any, FromDer, Oid, oid};
use x509_parser::certificate::X509CertificateParser;
use x509_parser::extensions::{self, X509Extension};
use x509_parser::nom::Parser;
use x509_parser::prelude::{ASN1Time, X509Certificate, X509Name, X509Version};

use super::der::{BIT_STRING, DerFields, SEQUENCE, oid_text, tlv};
use super::distinguished_name::DistinguishedName;
use super::peer_role::PeerRole;
use super::trust_settings::TrustSettings;
use phalanx_common::{Timestamp, UtcDateTime};

#[derive(Clone)]
pub(crate) struct ParsedCertificate {
    der: CertificateDer<'static>,
    version: CertVersion,
    subject: DistinguishedName,
    issuer: DistinguishedName,
    validity: ValidityPeriod,
    spki: SubjectPublicKeyInfoDer<'static>,
    signed: SignedData,
    extensions: CertExtensions,
    trust_settings: TrustSettings,
    is_for_development: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CertVersion {
    /// Version 1 has no extensions, so it can't restrict how a certificate is used.
    V1,
    /// Version 3 has been the standard since 1996.
    V3,
}

/// A certificate's validity period, inclusive at both ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ValidityPeriod {
    pub(crate) not_before: Timestamp,
    pub(crate) not_after: Timestamp,
}

/// The signed portion of a certificate or request, and its signature.
#[derive(Clone)]
pub(crate) struct SignedData {
    /// The signed bytes exactly as received, never re-encoded.
    pub(crate) message: Vec<u8>,
    /// The contents of the outer AlgorithmIdentifier, in the form webpki uses to identify
    /// algorithms.
    pub(crate) algorithm: Vec<u8>,
    pub(crate) signature: Vec<u8>,
}

/// The extensions relevant to verification.
#[derive(Clone, Default)]
pub(crate) struct CertExtensions {
    pub(crate) basic_constraints: Option<BasicConstraints>,
    pub(crate) key_usage: Option<KeyUsage>,
    pub(crate) extended_key_usage: Option<ExtendedKeyUsage>,
    /// The encoded subjectAltName, which is parsed in [`super::names`].
    pub(super) alt_names: Option<Vec<u8>>,
    /// The encoded name constraints.
    pub(crate) name_constraints: Option<Vec<u8>>,
    /// Whether a policy extension is marked critical, which webpki only tolerates in a trust
    /// anchor.
    pub(crate) has_critical_policies: bool,
    /// Whether the certificate carries a CA/Browser Forum policy, meaning that anyone can get one
    /// from the same issuer. Browsers require such a policy (Baseline Requirements §7.1.6.4).
    pub(crate) is_publicly_trusted: bool,
    pub(crate) subject_key_id: Option<Vec<u8>>,
    /// The issuer's `subject_key_id`.
    pub(crate) authority_key_id: Option<Vec<u8>>,
    /// The OID of an unrecognised critical extension, if any.
    pub(crate) unknown_critical: Option<String>,
}

#[derive(Clone, Copy)]
pub(crate) struct BasicConstraints {
    pub(crate) is_ca: bool,
    pub(crate) path_len_max: Option<u32>,
}

#[derive(Clone, Copy)]
pub(crate) struct KeyUsage {
    pub(crate) digital_signature: bool,
    pub(crate) key_cert_sign: bool,
}

#[derive(Clone, Copy)]
pub(crate) struct ExtendedKeyUsage {
    any: bool,
    server_auth: bool,
    client_auth: bool,
}

/// Error returned when a certificate is malformed or uses an unsupported format.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum CertificateError {
    /// The inner and outer signature algorithms differ.
    #[error("its inner and outer signature algorithms differ")]
    AlgorithmMismatch,
    /// The input isn't a DER-encoded certificate.
    #[error("it is not a DER-encoded certificate")]
    BadDer,
    /// A known extension is malformed or has trailing bytes.
    #[error("its extension {oid} is malformed")]
    BadExtension {
        /// The extension's OID.
        oid: String,
    },
    /// A version 1 certificate contains extensions.
    #[error("it has extensions, which version 1 does not allow")]
    ExtensionsInVersion1,
    /// An extension appears more than once.
    #[error("its extension {oid} appears more than once")]
    RepeatedExtension {
        /// The extension's OID.
        oid: String,
    },
    /// The certificate is followed by extra bytes.
    #[error("it is followed by {len} trailing bytes")]
    TrailingData {
        /// The number of extra bytes.
        len: usize,
    },
    /// The certificate contains an issuer or subject unique identifier. These have been obsolete
    /// since 1996.
    #[error("it contains obsolete unique identifiers")]
    UniqueIdentifiers,
    /// The X.509 version is neither 1 nor 3.
    #[error("X.509 version {version} is not supported")]
    UnsupportedVersion {
        /// The version number, starting at 1.
        version: u32,
    },
}

/// A certificate isn't due for renewal while it has more than this much time left.
const RENEWAL_MARGIN_MAX: Duration = Duration::from_secs(30 * 86_400);

impl ValidityPeriod {
    /// Returns when renewal is due: 30 days before expiry or with a twelfth of the lifetime left,
    /// whichever is later.
    ///
    /// Automated issuers commonly renew with between a third and a tenth of the lifetime left, so
    /// they only miss this time if something is wrong.
    pub(crate) fn renew_by(self) -> Timestamp {
        let lifetime = self.not_after.saturating_since(self.not_before);
        self.not_after - RENEWAL_MARGIN_MAX.min(lifetime / 12)
    }

    /// Returns the intersection of two periods, or `None` if they don't overlap.
    pub(crate) fn overlap(self, other: Self) -> Option<Self> {
        let overlap = Self {
            not_before: self.not_before.max(other.not_before),
            not_after: self.not_after.min(other.not_after),
        };
        (overlap.not_before <= overlap.not_after).then_some(overlap)
    }

    pub(crate) fn contains(self, now: Timestamp) -> bool {
        self.not_before <= now && now <= self.not_after
    }
}

impl ParsedCertificate {
    /// Parses a DER-encoded certificate, rejecting trailing bytes.
    pub(crate) fn from_der(der: &[u8]) -> Result<Self, CertificateError> {
        let (rest, certificate) = Self::parse_prefix(der)?;
        match rest {
            0 => Ok(certificate),
            len => Err(CertificateError::TrailingData { len }),
        }
    }

    /// Parses a certificate that may be followed by OpenSSL's trust settings.
    pub(crate) fn from_der_with_trailer(der: &[u8]) -> Result<Self, CertificateError> {
        let (len, certificate) = Self::parse_prefix(der)?;
        let trust_settings = TrustSettings::from_der(&der[der.len() - len..]);
        Ok(Self {
            trust_settings: trust_settings.ok_or(CertificateError::TrailingData { len })?,
            ..certificate
        })
    }

    fn parse_prefix(der: &[u8]) -> Result<(usize, Self), CertificateError> {
        let mut parser = X509CertificateParser::new().with_deep_parse_extensions(false);
        let (rest, parsed) = parser.parse(der).map_err(|_| CertificateError::BadDer)?;
        Ok((rest.len(), Self::from_parsed(&parsed)?))
    }

    fn from_parsed(parsed: &X509Certificate<'_>) -> Result<Self, CertificateError> {
        let tbs = &parsed.tbs_certificate;
        if tbs.signature != parsed.signature_algorithm {
            return Err(CertificateError::AlgorithmMismatch);
        }
        if tbs.issuer_uid.is_some() || tbs.subject_uid.is_some() {
            return Err(CertificateError::UniqueIdentifiers);
        }
        let version = match tbs.version {
            X509Version::V1 if !tbs.extensions().is_empty() => {
                return Err(CertificateError::ExtensionsInVersion1);
            }
            X509Version::V1 => CertVersion::V1,
            X509Version::V3 => CertVersion::V3,
            X509Version(other) => {
                return Err(CertificateError::UnsupportedVersion {
                    version: other.saturating_add(1),
                });
            }
        };
        Ok(Self {
            der: CertificateDer::from(parsed.as_raw().to_vec()),
            version,
            subject: DistinguishedName::from(&tbs.subject),
            issuer: DistinguishedName::from(&tbs.issuer),
            validity: ValidityPeriod {
                not_before: timestamp(tbs.validity.not_before),
                not_after: timestamp(tbs.validity.not_after),
            },
            spki: SubjectPublicKeyInfoDer::from(tbs.subject_pki.raw.to_vec()),
            signed: SignedData {
                message: tbs.as_ref().to_vec(),
                algorithm: outer_algorithm(parsed).ok_or(CertificateError::BadDer)?,
                signature: parsed.signature_value.data.to_vec(),
            },
            extensions: CertExtensions::read(tbs.extensions())?,
            trust_settings: TrustSettings::default(),
            is_for_development: is_for_development(&tbs.subject),
        })
    }

    /// Returns the certificate as sent to peers, without any trust settings.
    pub(crate) const fn der(&self) -> &CertificateDer<'static> {
        &self.der
    }

    pub(crate) const fn version(&self) -> CertVersion {
        self.version
    }

    pub(crate) const fn subject(&self) -> &DistinguishedName {
        &self.subject
    }

    pub(crate) const fn issuer(&self) -> &DistinguishedName {
        &self.issuer
    }

    pub(crate) const fn validity(&self) -> ValidityPeriod {
        self.validity
    }

    pub(crate) const fn spki(&self) -> &SubjectPublicKeyInfoDer<'static> {
        &self.spki
    }

    pub(crate) const fn signed(&self) -> &SignedData {
        &self.signed
    }

    pub(crate) const fn extensions(&self) -> &CertExtensions {
        &self.extensions
    }

    pub(crate) const fn trust_settings(&self) -> TrustSettings {
        self.trust_settings
    }

    /// Returns whether the subject's organisation is [`DEV_ORGANIZATION`].
    pub(crate) const fn is_for_development(&self) -> bool {
        self.is_for_development
    }

    /// Returns whether the subject and issuer are the same name. This doesn't imply that the
    /// certificate is self-signed.
    pub(crate) fn is_self_issued(&self) -> bool {
        self.subject == self.issuer
    }
}

impl fmt::Debug for ParsedCertificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "Certificate({:?}, {}, until {})",
            self.version,
            self.subject,
            UtcDateTime(self.validity.not_after)
        )
    }
}

impl ExtendedKeyUsage {
    /// Returns whether the role's usage or anyExtendedKeyUsage is listed.
    pub(crate) const fn allows(self, role: PeerRole) -> bool {
        self.any || self.names(role)
    }

    /// Returns whether the role's usage is listed explicitly, as webpki requires.
    pub(crate) const fn names(self, role: PeerRole) -> bool {
        match role {
            PeerRole::Client => self.client_auth,
            PeerRole::Server => self.server_auth,
        }
    }
}

impl CertExtensions {
    /// Returns whether any extension indicates what the certificate is for. Alternative names
    /// count, as they suggest an end entity.
    pub(crate) const fn states_purpose(&self) -> bool {
        self.basic_constraints.is_some()
            || self.key_usage.is_some()
            || self.extended_key_usage.is_some()
            || self.alt_names.is_some()
    }

    fn read(list: &[X509Extension<'_>]) -> Result<Self, CertificateError> {
        let mut read = Self::default();
        let mut seen = BTreeSet::new();
        for extension in list {
            if !seen.insert(extension.oid.as_bytes().to_vec()) {
                return Err(CertificateError::RepeatedExtension {
                    oid: oid_text(&extension.oid),
                });
            }
            read.add(extension)?;
        }
        Ok(read)
    }

    fn add(&mut self, extension: &X509Extension<'_>) -> Result<(), CertificateError> {
        if extension.oid == BASIC_CONSTRAINTS {
            let value: extensions::BasicConstraints = parse_exact(extension)?;
            self.basic_constraints = Some(BasicConstraints {
                is_ca: value.ca,
                path_len_max: value.path_len_constraint,
            });
        } else if extension.oid == KEY_USAGE {
            let value: extensions::KeyUsage = parse_exact(extension)?;
            self.key_usage = Some(KeyUsage {
                digital_signature: value.digital_signature(),
                key_cert_sign: value.key_cert_sign(),
            });
        } else if extension.oid == EXTENDED_KEY_USAGE {
            let value: extensions::ExtendedKeyUsage<'_> = parse_exact(extension)?;
            self.extended_key_usage = Some(ExtendedKeyUsage {
                any: value.any,
                server_auth: value.server_auth,
                client_auth: value.client_auth,
            });
        } else if extension.oid == SUBJECT_ALT_NAME {
            self.alt_names = Some(extension.value.to_vec());
        } else if extension.oid == NAME_CONSTRAINTS {
            self.name_constraints = Some(extension.value.to_vec());
        } else if extension.oid == CERTIFICATE_POLICIES {
            self.is_publicly_trusted = has_public_policy(extension.value);
            self.has_critical_policies |= extension.critical;
        } else if IGNORED_EXTENSIONS.contains(&extension.oid) {
            self.has_critical_policies |= extension.critical;
        } else if extension.critical {
            self.unknown_critical = Some(oid_text(&extension.oid));
        } else if extension.oid == SUBJECT_KEY_ID {
            let id = Any::from_der(extension.value).ok();
            self.subject_key_id = id.map(|(_, id)| id.data.to_vec());
        } else if extension.oid == AUTHORITY_KEY_ID {
            let mut fields = DerFields::of(extension.value).into_iter().flatten();
            let id = fields.find(|field| field.tag().0 == 0);
            self.authority_key_id = id.map(|id| id.data.to_vec());
        }
        Ok(())
    }
}

/// Returns whether a certificatePolicies extension includes a CA/Browser Forum policy. The value is
/// a `SEQUENCE OF SEQUENCE { OBJECT IDENTIFIER, .. }` (RFC 5280 §4.2.1.4).
fn has_public_policy(value: &[u8]) -> bool {
    DerFields::of(value).into_iter().flatten().any(|policy| {
        Oid::from_der(policy.data).is_ok_and(|(_, oid)| oid.as_bytes().starts_with(PUBLIC_POLICIES))
    })
}

/// Parses an extension's value, rejecting trailing bytes.
fn parse_exact<'a, T, E>(extension: &X509Extension<'a>) -> Result<T, CertificateError>
where
    T: FromDer<'a, E>,
{
    match T::from_der(extension.value) {
        Ok(([], value)) => Ok(value),
        _ => Err(CertificateError::BadExtension {
            oid: oid_text(&extension.oid),
        }),
    }
}

/// Returns the contents of the outer AlgorithmIdentifier, or `None` if the certificate's outer
/// encoding isn't canonical DER.
///
/// The framing around the signed portion isn't signed and the parser doesn't check all of it, so we
/// re-encode it and compare. Even so, anyone can give a certificate a second fingerprint by turning
/// an ECDSA signature (r, s) into the equally valid (r, n − s). That is why members are identified
/// by their key's fingerprint rather than their certificate's.
fn outer_algorithm(parsed: &X509Certificate<'_>) -> Option<Vec<u8>> {
    let tbs = parsed.tbs_certificate.as_ref();
    let (_, certificate) = Any::from_der(parsed.as_raw()).ok()?;
    let (_, algorithm) = Any::from_der(certificate.data.get(tbs.len()..)?).ok()?;
    let signature = [&[0], parsed.signature_value.data.as_ref()].concat();
    let parts = [
        tbs,
        &tlv(SEQUENCE, algorithm.data),
        &tlv(BIT_STRING, &signature),
    ]
    .concat();
    (tlv(SEQUENCE, &parts) == parsed.as_raw()).then(|| algorithm.data.to_vec())
}

fn is_for_development(subject: &X509Name<'_>) -> bool {
    let mut organizations = subject.iter_organization();
    organizations.any(|organization| organization.as_str() == Ok(DEV_ORGANIZATION))
}

/// Converts a date, clamping anything before 1970 to the epoch.
fn timestamp(time: ASN1Time) -> Timestamp {
    Timestamp::from_secs(u64::try_from(time.timestamp()).unwrap_or(0))
}

pub(crate) fn sha256(bytes: &[u8]) -> [u8; 32] {
    digest(&SHA256, bytes)
        .as_ref()
        .try_into()
        .expect("SHA-256 yields 32 bytes")
}

/// The organisation name that marks a certificate as intended for development only.
pub const DEV_ORGANIZATION: &str = "Phalanx development, not for production";
const KEY_USAGE: Oid<'static> = oid!(2.5.29.15);
const CERTIFICATE_POLICIES: Oid<'static> = oid!(2.5.29.32);
/// The OID prefix 2.23.140.1, shared by all CA/Browser Forum policies.
const PUBLIC_POLICIES: &[u8] = &[0x67, 0x81, 0x0c, 0x01];
/// policyMappings and inhibitAnyPolicy, which are safe to ignore even when critical because we
/// don't require any policy (RFC 5280 §6.1). policyConstraints isn't included, since it can require
/// a policy for the whole path.
const IGNORED_EXTENSIONS: [Oid<'static>; 2] = [oid!(2.5.29.33), oid!(2.5.29.54)];
const SUBJECT_KEY_ID: Oid<'static> = oid!(2.5.29.14);
const AUTHORITY_KEY_ID: Oid<'static> = oid!(2.5.29.35);
const SUBJECT_ALT_NAME: Oid<'static> = oid!(2.5.29.17);
const BASIC_CONSTRAINTS: Oid<'static> = oid!(2.5.29.19);
const NAME_CONSTRAINTS: Oid<'static> = oid!(2.5.29.30);
const EXTENDED_KEY_USAGE: Oid<'static> = oid!(2.5.29.37);
