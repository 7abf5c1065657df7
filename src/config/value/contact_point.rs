//! [`ContactUrl`]: a contact point with the scheme and the join token it may have.

use std::fmt;
use std::str::FromStr;

use super::MASK;
use phalanx_gossip::member::{ContactPoint, ContactPointError};
use phalanx_trust::Secret;

/// A contact point as written: `host:port`, `tcp://host:port` or `tls://host:port`. `token@` before
/// the host is the join token. Characters with a meaning in URLs are written as `%` and two
/// hexadecimal digits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ContactUrl {
    /// The scheme. It switches nothing on, but must agree with `security.enabled`.
    pub scheme: Option<ContactScheme>,
    /// The join token. It is for the whole node, not only for this contact point.
    pub token: Option<Secret>,
    /// The host and the port.
    pub point: ContactPoint,
}

/// The scheme of a contact point, which tells whether the cluster has TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ContactScheme {
    /// `tcp://`, for a cluster without TLS.
    Tcp,
    /// `tls://`, for a cluster with TLS.
    Tls,
}

/// Returns the text of a contact point without its token. The text may be wrong.
pub(crate) fn masked(text: &str) -> String {
    let (scheme, rest) = match text.find("://") {
        Some(end) => text.split_at(end + "://".len()),
        None => ("", text),
    };
    let end = rest.find(['/', '?', '#']);
    match (rest.rsplit_once('@'), end) {
        (Some((before, host)), None) if !before.is_empty() => format!("{scheme}{MASK}@{host}"),
        (None, None) => text.to_owned(),
        (None, Some(end)) => format!("{scheme}{}{MASK}", &rest[..=end]),
        // The secret may be on either side.
        (Some(_), _) => format!("{scheme}{MASK}"),
    }
}

/// Decodes a token in a URL. Returns `None` if it is not a text, or if a percent sign is wrong.
fn percent_decoded(text: &str) -> Option<Secret> {
    // `percent_decode_str` would keep a wrong escape as it is.
    let is_escape = |rest: &str| rest.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2;
    if !text.split('%').skip(1).all(is_escape) {
        return None;
    }
    // The buffer never grows, so it leaves no copy of the token behind.
    let mut bytes = zeroize::Zeroizing::new(Vec::with_capacity(text.len()));
    bytes.extend(percent_encoding::percent_decode_str(text));
    Some(std::str::from_utf8(&bytes).ok()?.into())
}

impl FromStr for ContactUrl {
    type Err = ContactPointError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (scheme, rest) = match text.split_once("://") {
            Some((scheme, rest)) if scheme.eq_ignore_ascii_case("tcp") => {
                (Some(ContactScheme::Tcp), rest)
            }
            Some((scheme, rest)) if scheme.eq_ignore_ascii_case("tls") => {
                (Some(ContactScheme::Tls), rest)
            }
            _ => (None, text),
        };
        let (token, host) = match rest.rsplit_once('@') {
            Some((token, host)) => (
                Some(percent_decoded(token).ok_or(ContactPointError::Token)?),
                host,
            ),
            None => (None, rest),
        };
        Ok(Self {
            scheme,
            token,
            point: host.parse()?,
        })
    }
}

impl fmt::Display for ContactUrl {
    /// Writes it as in the configuration, with the token masked.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(scheme) = self.scheme {
            write!(f, "{scheme}://")?;
        }
        if self.token.is_some() {
            write!(f, "{MASK}@")?;
        }
        self.point.fmt(f)
    }
}

impl fmt::Display for ContactScheme {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Tcp => "tcp",
            Self::Tls => "tls",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn contact_url_token_is_parsed_and_masked() {
        for (text, token, shown) in [
            (
                "tls://s3cr%21t@leader:4200",
                Some("s3cr!t"),
                "tls://******@leader:4200",
            ),
            ("a%40b@[::1]:1", Some("a@b"), "******@[::1]:1"),
            ("a@b@host:1", Some("a@b"), "******@host:1"),
            ("TCP://host:1", None, "tcp://host:1"),
        ] {
            let contact: ContactUrl = text.parse().unwrap();
            assert_eq!(contact.token.as_ref().map(Secret::expose), token, "{text}");
            assert_eq!(contact.to_string(), shown);
            assert!(!format!("{contact:?}").contains("s3cr"));
        }
    }

    #[test]
    fn invalid_contact_url_masks_its_token() {
        for (text, shown) in [
            ("tls://s3cr%2@leader:4200", "tls://******@leader:4200"),
            ("s3cret@leader", "******@leader"),
            ("leader", "leader"),
            ("tls://leader:4200?token=s3cret", "tls://leader:4200?******"),
            ("leader:4200/?token=s3cret", "leader:4200/******"),
            ("leader:4200?token=s3cret@x", "******"),
            ("s3cret?@leader", "******"),
        ] {
            let error = text.parse::<ContactUrl>().unwrap_err().to_string();
            assert!(!error.contains("s3cr"), "{error}");
            assert_eq!(masked(text), shown);
        }
    }
}
