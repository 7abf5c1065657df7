//! [`NodeCertRequest`]: the contents of a node's new certificate.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use rcgen::{CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, KeyUsagePurpose, SanType};

use rustls::pki_types::ServerName;

use super::{IssueError, SigningRequest};
use crate::verify::identity::IdentityRuleKind;
use crate::x509::names::server_name;

/// The contents of a node's certificate.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeCertRequest {
    /// The common name of its subject.
    pub common_name: String,
    /// The organization of its subject, if any.
    pub organization: Option<String>,
    /// The DNS names and addresses, in addition to localhost, 127.0.0.1 and ::1. The first label of
    /// a name may be an asterisk.
    pub hosts: Vec<String>,
    /// A URI, such as a SPIFFE id. There is at most one, because several do not identify a member.
    pub uri: Option<String>,
    /// The time for which it is valid from now on. It does not end later than its CA.
    pub lifetime: Duration,
}

impl NodeCertRequest {
    /// Adds the DNS names and addresses that a certificate signing request asks for.
    ///
    /// # Errors
    ///
    /// [`IssueError::IdentityMismatch`] if the common name or the URI differs from this request.
    pub fn merge_csr(&mut self, csr: &SigningRequest) -> Result<(), IssueError> {
        csr.check_identity(self)?;
        let hosts = csr.names().hosts().iter();
        // Every certificate already has the names of the host itself.
        let new = hosts.filter(|host| !LOOPBACK_HOSTS.contains(&host.as_str()));
        self.hosts.extend(new.cloned());
        Ok(())
    }

    /// Returns the parameters for rcgen, without dates.
    pub(super) fn params(&self) -> Result<CertificateParams, IssueError> {
        let mut params = CertificateParams::default();
        params.subject_alt_names = self.names()?;
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![
            ExtendedKeyUsagePurpose::ServerAuth,
            ExtendedKeyUsagePurpose::ClientAuth,
        ];
        set_subject(&mut params, &self.common_name, self.organization.as_deref())?;
        Ok(params)
    }

    fn names(&self) -> Result<Vec<SanType>, IssueError> {
        let own = LOOPBACK_HOSTS.map(str::to_owned);
        let hosts: BTreeSet<&String> = self.hosts.iter().chain(&own).collect();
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

/// Sets the subject of a certificate.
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

/// Returns whether this is a SPIFFE id without its scheme. It has a trust domain in lower case, and
/// a path of segments that are not empty (SPIFFE-ID §2).
fn is_spiffe(rest: &str) -> bool {
    let (domain, path) = rest.split_once('/').unwrap_or((rest, ""));
    let is_domain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || "-._".contains(c);
    let is_path = |c: char| c.is_ascii_alphanumeric() || "-._".contains(c);
    let is_segment =
        |segment: &str| !matches!(segment, "" | "." | "..") && segment.chars().all(is_path);
    let is_path_valid = !rest.contains('/') || path.split('/').all(is_segment);
    !domain.is_empty() && domain.chars().all(is_domain) && is_path_valid
}

/// The names at which a node reaches itself and other nodes on its host.
const LOOPBACK_HOSTS: [&str; 3] = ["localhost", "127.0.0.1", "::1"];
