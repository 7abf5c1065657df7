//! Parses management port URLs and encodes path segments.

use hyper::Uri;
use hyper::http::uri::Scheme;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use crate::settings::with_default_host;

/// Parses `http://host:port`, `https://host:port`, `host:port` or `:port`. The scheme defaults to
/// HTTP and the host to this machine.
pub(crate) fn parse_admin_url(text: &str) -> Result<Uri, String> {
    let text = with_default_host(text.trim());
    // A bare number would otherwise be taken for a host name.
    if let Ok(port) = text.parse::<u16>() {
        return Err(format!("a bare port needs a leading colon, as in :{port}"));
    }
    let form = "expected http://host:port, https://host:port, host:port or :port";
    if text.contains(['@', '?']) {
        return Err(format!("{form}; to pass a token, set PHALANX_ADMIN_TOKEN"));
    }
    let url = if text.contains("://") {
        text
    } else {
        format!("http://{text}")
    };
    let uri: Uri = url.parse().map_err(|error| format!("{error}; {form}"))?;
    let is_known = uri.scheme() == Some(&Scheme::HTTP) || uri.scheme() == Some(&Scheme::HTTPS);
    let is_root = matches!(uri.path(), "" | "/");
    // `Uri` accepts non-numeric ports, so check with `port_u16`.
    let has_host = uri.authority().is_some_and(|authority| {
        let has_port = authority.port_u16().is_some() || authority.as_str() == authority.host();
        has_port && !authority.host().is_empty()
    });
    if is_known && is_root && has_host {
        Ok(uri)
    } else {
        Err(form.to_owned())
    }
}

/// Everything except the unreserved characters from RFC 3986 §2.3.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');

/// Percent-encodes a string for use as a single URL path segment.
pub(crate) fn percent_encode(id: &str) -> String {
    utf8_percent_encode(id, ESCAPED).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn path_segments_are_percent_encoded() {
        assert_eq!(percent_encode("gateway-1"), "gateway-1");
        assert_eq!(percent_encode("a/b?c%"), "a%2Fb%3Fc%25");
    }

    #[test]
    fn admin_url_scheme_defaults_to_http() {
        for (text, expected) in [
            ("127.0.0.1:9600", "http://127.0.0.1:9600/"),
            (":9600", "http://127.0.0.1:9600/"),
            ("[::1]:9600", "http://[::1]:9600/"),
            ("broker-0:9600", "http://broker-0:9600/"),
            ("http://127.0.0.1:9600/", "http://127.0.0.1:9600/"),
            ("https://broker-0", "https://broker-0/"),
        ] {
            assert_eq!(
                parse_admin_url(text).unwrap().to_string(),
                expected,
                "{text}"
            );
        }
        for wrong in [
            "",
            ":",
            ":x",
            "9600",
            "ftp://a:1",
            "http://",
            "http://a:x",
            "a:1/members",
            "a b",
        ] {
            assert!(
                parse_admin_url(wrong).is_err(),
                "{wrong} should be rejected"
            );
        }
    }
}
