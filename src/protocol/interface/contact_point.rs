//! Parsing for hosts and [`ContactPoint`]s.

use std::fmt;
use std::net::{Ipv6Addr, SocketAddr};
use std::str::FromStr;

use phalanx_common::needs_escaping;

/// Maximum number of contact points. A lone node goes through all of them after every dial, so a
/// round takes quadratic time.
pub const CONTACT_POINTS_MAX: usize = 1_024;

/// An address used to join a cluster, often called a seed node.
///
/// A contact point is a host name or IP address plus a TCP port, written as `host:port`. IPv6
/// addresses must be enclosed in brackets, as in `[2001:db8::1]:26502`. Host names are resolved
/// again on every attempt to join.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub struct ContactPoint {
    /// A DNS name or an IP address, without brackets.
    pub host: String,
    /// The TCP port, which must not be 0.
    pub port: u16,
}

/// Error returned when a string can't be parsed as a [`ContactPoint`], or there are too many.
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ContactPointError {
    /// The host is not a valid name or IP address.
    #[error(transparent)]
    Host(HostError),
    /// The port is missing.
    #[error("missing port; use {host}:26502")]
    #[non_exhaustive]
    NoPort {
        /// The host that was given.
        host: String,
    },
    /// The port is followed by a URL path, query or fragment, such as `?token=`. The error omits
    /// that suffix, since it may contain a secret.
    #[error(
        "expected nothing after the port; to pass a join token, use the token setting or write \
         <token>@host:port"
    )]
    Parameters,
    /// The port is not a number from 1 to 65535.
    #[error("port must be a number from 1 to 65535, got {port:?}")]
    #[non_exhaustive]
    Port {
        /// The port that was given.
        port: String,
    },
    /// The host is preceded by what looks like a join token, as in `token@host:port`.
    #[error(
        "cannot use the part before @ as a join token here; use the node's token setting instead"
    )]
    Token,
    /// The input contains several contact points, or is wrapped in quotes or brackets.
    #[error(
        "each contact point must be a single host:port without brackets, quotes, spaces or \
         semicolons (variables and flags take a comma-separated list, as in a:26502,b:26502)"
    )]
    Separator,
    /// The input is the name of a DNS SRV record, such as `_phalanx._tcp.example.com`.
    #[error("SRV records are not supported; use host:port, where the host has A or AAAA records")]
    Srv,
    /// The input contains more than one colon.
    #[error("too many colons; each contact point must be a single host:port")]
    Colons,
    /// The input is a URL rather than `host:port`.
    #[error("expected host:port without the {scheme}:// prefix")]
    Scheme {
        /// The URL's scheme.
        scheme: String,
    },
    /// There are more than 1,024 contact points.
    #[error(
        "expected at most {CONTACT_POINTS_MAX} contact points, got {count}; a node only needs a \
         few, and learns about the other members from them"
    )]
    #[non_exhaustive]
    TooMany {
        /// The number of contact points that were given.
        count: usize,
    },
    /// An IPv6 address is missing its brackets.
    #[error("IPv6 addresses must be enclosed in brackets, as in [::1]:26502")]
    Unbracketed,
    /// An IPv6 address has a zone, as in `[fe80::1%eth0]:26502`.
    #[error(
        "IPv6 zones are not supported, because members pass addresses on to other machines; use a \
         global or unique local address"
    )]
    Zone,
}

/// Error returned when a string is not a valid host.
#[derive(Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum HostError {
    /// The host contains a character that isn't allowed in names or addresses.
    #[error("invalid character {0:?} in host")]
    Character(char),
    /// The host includes a URL scheme or a port.
    #[error("expected a host without a scheme or port; the port is a separate setting")]
    HasSchemeOrPort,
    /// The host is empty.
    #[error("host must not be empty")]
    Empty,
    /// The host contains brackets or colons but is not a valid IPv6 address.
    #[error("brackets and colons are only allowed in a valid IPv6 address")]
    NotIpv6,
    /// The host is `0.0.0.0` or `::`, which other nodes can't connect to.
    #[error("a wildcard address can only be used for binding")]
    Wildcard,
}

phalanx_common::debug_as_text! { ContactPointError; HostError; }

/// Checks that there are at most [`CONTACT_POINTS_MAX`] contact points.
///
/// # Errors
///
/// Returns [`ContactPointError::TooMany`] if there are more.
pub const fn check_count(points: &[ContactPoint]) -> Result<(), ContactPointError> {
    match points.len() {
        ..=CONTACT_POINTS_MAX => Ok(()),
        count => Err(ContactPointError::TooMany { count }),
    }
}

/// Validates a host name or IP address, and strips the brackets from an IPv6 address.
pub fn parse_host(text: &str) -> Result<&str, HostError> {
    let has_port = |(host, port): (&str, &str)| {
        let is_port = !port.is_empty() && port.bytes().all(|byte| byte.is_ascii_digit());
        is_port && !host.is_empty() && (host.ends_with(']') || !host.contains([':', '[']))
    };
    if text.contains("://") || text.rsplit_once(':').is_some_and(has_port) {
        return Err(HostError::HasSchemeOrPort);
    }
    let bare = match text.strip_prefix('[') {
        Some(rest) => rest.strip_suffix(']').ok_or(HostError::NotIpv6)?,
        None => text,
    };
    if bare.is_empty() {
        return Err(HostError::Empty);
    }
    if bare.len() < text.len() || bare.contains(':') {
        return is_ipv6(bare).then_some(bare).ok_or(HostError::NotIpv6);
    }
    match bare
        .chars()
        .find(|c| !c.is_ascii_alphanumeric() && !"-._".contains(*c))
    {
        Some(found) => Err(HostError::Character(found)),
        None => Ok(bare),
    }
}

/// Returns whether `text` is an IPv6 address, optionally with a zone as in `fe80::1%eth0`.
fn is_ipv6(text: &str) -> bool {
    let (address, zone) = text.split_once('%').unwrap_or((text, "0"));
    !zone.is_empty() && !zone.contains(needs_escaping) && address.parse::<Ipv6Addr>().is_ok()
}

/// Returns whether `text` looks like an attempt to list several contact points.
fn is_list(text: &str) -> bool {
    let count = |bracket| text.matches(bracket).count();
    let is_wrapped = || {
        let inner = text
            .strip_prefix('[')
            .and_then(|rest| rest.strip_suffix(']'));
        inner.is_some_and(|inner| !is_ipv6(inner))
    };
    let is_mark = |c: char| c.is_whitespace() || [';', '"', '\'', '|'].contains(&c);
    text.contains(is_mark) || count('[') != count(']') || is_wrapped()
}

/// Returns whether `text` has the protocol label of an SRV name (RFC 2782).
fn is_srv_name(text: &str) -> bool {
    let is_protocol = |label: &str| ["_tcp", "_udp"].contains(&&*label.to_ascii_lowercase());
    text.split('.').any(is_protocol)
}

impl FromStr for ContactPoint {
    type Err = ContactPointError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        // The error quotes the scheme, so anything else before `://` could leak a token.
        if let Some((scheme, _)) = text.split_once("://")
            && scheme.chars().all(char::is_alphabetic)
        {
            let scheme = scheme.to_owned();
            return Err(ContactPointError::Scheme { scheme });
        }
        if text.contains('@') {
            return Err(ContactPointError::Token);
        }
        if text.contains(['/', '?', '#', '=']) {
            return Err(ContactPointError::Parameters);
        }
        if is_list(text) {
            return Err(ContactPointError::Separator);
        }
        if is_ipv6(text) || text.rsplit_once(':').is_some_and(|(name, _)| is_ipv6(name)) {
            return Err(ContactPointError::Unbracketed);
        }
        let (name, port) = match text.rsplit_once(':') {
            Some((name, port)) if !port.ends_with(']') => (name, port),
            _ if is_srv_name(text) => return Err(ContactPointError::Srv),
            _ => {
                let host = text.to_owned();
                return Err(ContactPointError::NoPort { host });
            }
        };
        if name.contains(':') && !name.starts_with('[') {
            return Err(ContactPointError::Colons);
        }
        let host = parse_host(name)
            .map_err(ContactPointError::Host)?
            .to_owned();
        if host.contains('%') {
            return Err(ContactPointError::Zone);
        }
        match port.parse() {
            Ok(number) if number > 0 && !port.starts_with('+') => Ok(Self { host, port: number }),
            _ => Err(ContactPointError::Port {
                port: port.to_owned(),
            }),
        }
    }
}

impl From<SocketAddr> for ContactPoint {
    fn from(addr: SocketAddr) -> Self {
        Self {
            host: addr.ip().to_string(),
            port: addr.port(),
        }
    }
}

impl fmt::Display for ContactPoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.host.contains(':') {
            write!(f, "[{}]:{}", self.host, self.port)
        } else {
            write!(f, "{}:{}", self.host, self.port)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn contact_point_parses_host_and_port() {
        for (text, expected_host, port) in [
            ("127.0.0.1:26502", "127.0.0.1", 26_502),
            ("broker-0.zeebe.svc:1", "broker-0.zeebe.svc", 1),
            ("[::1]:26502", "::1", 26_502),
            ("my_host:65535", "my_host", 65_535),
        ] {
            let point: ContactPoint = text.parse().unwrap();
            assert_eq!((point.host.as_str(), point.port), (expected_host, port));
            assert_eq!(point.to_string(), text);
        }
    }

    #[test]
    fn host_rejects_scheme_and_port() {
        for text in [
            "10.0.0.5:26502",
            "node-1:1",
            "[::1]:26502",
            "tcp://10.0.0.5",
            "http://a:1/",
        ] {
            assert_eq!(parse_host(text), Err(HostError::HasSchemeOrPort), "{text}");
        }
        for text in ["a:", "a:b", "1:2:3", "[::1"] {
            assert_eq!(parse_host(text), Err(HostError::NotIpv6), "{text}");
        }
        assert_eq!(parse_host("::1"), Ok("::1"));
    }

    #[test]
    fn invalid_contact_point_error_explains_cause() {
        for (text, expected) in [
            ("broker-0", "missing port; use broker-0:26502"),
            ("[::1]", "missing port"),
            ("_phalanx._tcp.example.com", "SRV records are not supported"),
            ("dnssrv+_gossip._UDP.shop", "SRV records are not supported"),
            ("::1", "enclosed in brackets"),
            ("2001:db8::1:26502", "enclosed in brackets"),
            ("broker-0:0", "from 1 to 65535, got \"0\""),
            ("broker-0:65536", "got \"65536\""),
            ("broker-0:+1", "got \"+1\""),
            ("broker-0:", "got \"\""),
            (":26502", "host must not be empty"),
            ("bro ker:26502", "comma-separated list"),
            ("[a:1", "comma-separated list"),
            ("b:2]", "comma-separated list"),
            ("[a:1]", "comma-separated list"),
            ("[]", "comma-separated list"),
            ("a:1;b:2", "comma-separated list"),
            ("a:1 b:2", "comma-separated list"),
            ("\"a:1", "comma-separated list"),
            ("a:b:1", "too many colons"),
            ("a:1:2", "too many colons"),
            ("a:1\nb:2", "comma-separated list"),
            ("a:1?token=x", "nothing after the port"),
            ("a:1/?token=x", "nothing after the port"),
            ("[fe80::1%eth0]:1", "zones are not supported"),
            ("[fe80::1%2]:1", "zones are not supported"),
            ("[broker]:1", "valid IPv6 address"),
            ("tls://broker-0:26502", "without the tls:// prefix"),
            ("t0k3n@broker-0:26502", "before @ as a join token"),
        ] {
            let error = text.parse::<ContactPoint>().unwrap_err().to_string();
            assert!(
                error.contains(expected),
                "expected {expected:?} for {text:?}: {error}"
            );
        }
    }
}
