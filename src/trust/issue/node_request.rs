//! The names and lifetime to put in a new node certificate.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use rcgen::{CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, KeyUsagePurpose, SanType};

use rustls::pki_types::ServerName;

use super::{IssueError, SigningRequest};
use crate::verify::identity::IdentityRuleKind;
use crate::x509::certificate::ParsedCertificate;
use crate::x509::name_constraints::NameConstraints;
use crate::x509::names::server_name;

/// Parameters for a new node certificate.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeCertRequest {
    /// The subject's common name.
    pub common_name: String,
    /// The subject's organisation, if any.
    pub organization: Option<String>,
    /// DNS names and IP addresses, where names may start with a `*.` wildcard. localhost, 127.0.0.1
    /// and ::1 are added unless the CA's name constraints rule them out.
    pub hosts: Vec<String>,
    /// An optional URI, such as a SPIFFE id. Only one is allowed, since several wouldn't identify a
    /// single member.
    pub uri: Option<String>,
    /// How long the certificate will be valid, starting now. It never outlives its CA.
    pub lifetime: Duration,
}

impl NodeCertRequest {
    /// Adds the DNS names and IP addresses from a certificate signing request.
    ///
    /// # Errors
    ///
    /// Returns [`IssueError::IdentityMismatch`] if `csr` asks for a different common name or URI.
    pub fn merge_csr(&mut self, csr: &SigningRequest) -> Result<(), IssueError> {
        csr.check_identity(self)?;
        let hosts = csr.names().hosts().iter();
        // Loopback names are included anyway, wherever they are permitted.
        let new = hosts.filter(|host| !LOOPBACK_HOSTS.contains(&host.as_str()));
        self.hosts.extend(new.cloned());
        Ok(())
    }

    /// Builds the rcgen parameters for a certificate below `cas`, leaving the validity period to
    /// the caller.
    pub(super) fn params(
        &self,
        cas: &[ParsedCertificate],
    ) -> Result<CertificateParams, IssueError> {
        let mut params = CertificateParams::default();
        params.subject_alt_names = self.names(cas)?;
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![
            ExtendedKeyUsagePurpose::ServerAuth,
            ExtendedKeyUsagePurpose::ClientAuth,
        ];
        set_subject(&mut params, &self.common_name, self.organization.as_deref())?;
        Ok(params)
    }

    fn names(&self, cas: &[ParsedCertificate]) -> Result<Vec<SanType>, IssueError> {
        let constraints = || cas.iter().filter_map(NameConstraints::of);
        let loopback = (LOOPBACK_HOSTS.into_iter())
            .filter(|host| constraints().all(|it| it.permits_host(host)));
        let requested = self.hosts.iter().map(String::as_str);
        let hosts: BTreeSet<_> = requested.chain(loopback).collect();
        let mut names = hosts
            .into_iter()
            .map(|host| host_name(host).ok_or_else(|| invalid_name(host, "DNS name or IP address")))
            .collect::<Result<Vec<_>, _>>()?;
        if let Some(uri) = &self.uri {
            let name = uri_name(uri);
            names.push(name.ok_or_else(|| invalid_name(uri, "URI (spiffe://trust.domain/path)"))?);
        }
        Ok(names)
    }
}

pub(super) fn set_subject(
    params: &mut CertificateParams,
    common_name: &str,
    organization: Option<&str>,
) -> Result<(), IssueError> {
    if common_name.is_empty() {
        return Err(invalid_name(common_name, "common name"));
    }
    let subject = &mut params.distinguished_name;
    subject.push(DnType::CommonName, common_name);
    if let Some(organization) = organization {
        subject.push(DnType::OrganizationName, organization);
    }
    Ok(())
}

fn invalid_name(name: &str, kind: &'static str) -> IssueError {
    let name = name.to_owned();
    IssueError::Name { name, kind }
}

fn host_name(host: &str) -> Option<SanType> {
    if let Ok(address) = host.parse::<IpAddr>() {
        return Some(SanType::IpAddress(address));
    }
    match server_name(host.strip_prefix("*.").unwrap_or(host)) {
        Some(ServerName::DnsName(_)) => host.try_into().map(SanType::DnsName).ok(),
        _ => None,
    }
}

fn uri_name(uri: &str) -> Option<SanType> {
    IdentityRuleKind::Uri.check(uri).ok()?;
    let spiffe = uri.strip_prefix("spiffe://");
    let is_valid = spiffe.is_none_or(is_spiffe);
    uri.try_into().map(SanType::URI).ok().filter(|_| is_valid)
}

/// Validates the part of a SPIFFE id after the scheme: a lowercase trust domain, followed by
/// non-empty path segments (SPIFFE-ID §2).
fn is_spiffe(rest: &str) -> bool {
    let (domain, path) = rest.split_once('/').unwrap_or((rest, ""));
    let is_domain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || "-._".contains(c);
    let is_path = |c: char| c.is_ascii_alphanumeric() || "-._".contains(c);
    let is_segment =
        |segment: &str| !matches!(segment, "" | "." | "..") && segment.chars().all(is_path);
    let is_path_valid = !rest.contains('/') || path.split('/').all(is_segment);
    !domain.is_empty() && domain.chars().all(is_domain) && is_path_valid
}

/// Included by default so that a node can reach itself and other nodes on the same host.
const LOOPBACK_HOSTS: [&str; 3] = ["localhost", "127.0.0.1", "::1"];
