//! Serves the dashboard, a single self-contained page that only talks to this server.
//!
//! The page contains no data, so anyone may load it, but its API requests need the token if one is
//! configured. Data from other nodes is always inserted as text rather than markup, and the content
//! security policy stops the browser from loading or running anything else.

use std::sync::LazyLock;

use aws_lc_rs::digest::{SHA256, digest};
use axum::http::HeaderValue;
use axum::http::header::{CONTENT_SECURITY_POLICY, CONTENT_TYPE, REFERRER_POLICY};
use axum::response::{IntoResponse, Response};
use base64ct::{Base64, Encoding};

const PAGE: &str = include_str!("page.html");
const STYLE: &str = include_str!("page.css");
const SCRIPT: &str = concat!(
    include_str!("api.js"),
    include_str!("format.js"),
    include_str!("patch.js"),
    include_str!("scroll.js"),
    include_str!("token.js"),
    include_str!("summary.js"),
    include_str!("connectivity.js"),
    include_str!("metadata.js"),
    include_str!("panels.js"),
    include_str!("search.js"),
    include_str!("events.js"),
    include_str!("page.js"),
);

static ASSEMBLED_PAGE: LazyLock<String> = LazyLock::new(|| {
    PAGE.replace("/* style */", STYLE)
        .replace("/* script */", SCRIPT)
});

static CSP_HEADER: LazyLock<HeaderValue> = LazyLock::new(|| {
    let policy = format!(
        "default-src 'none'; script-src 'sha256-{}'; style-src 'sha256-{}'; img-src data:; connect-src 'self'; \
         base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'",
        hash(SCRIPT),
        hash(STYLE)
    );
    policy.parse().expect("the policy should be ASCII")
});

pub(super) async fn page() -> Response {
    let headers = [
        (
            CONTENT_TYPE,
            HeaderValue::from_static("text/html; charset=utf-8"),
        ),
        (CONTENT_SECURITY_POLICY, CSP_HEADER.clone()),
        (REFERRER_POLICY, HeaderValue::from_static("no-referrer")),
    ];
    (headers, ASSEMBLED_PAGE.as_str()).into_response()
}

/// Hashes an inline script or style for the content security policy.
fn hash(text: &str) -> String {
    Base64::encode_string(digest(&SHA256, text.as_bytes()).as_ref())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dashboard_page_loads_no_external_resources() {
        for (open, close, part) in [
            ("<style>", "</style>", STYLE),
            ("<script type=\"module\">", "</script>", SCRIPT),
        ] {
            let (_, rest) = ASSEMBLED_PAGE.split_once(open).unwrap();
            let (inside, rest) = rest.split_once(close).unwrap();
            assert_eq!(inside, part);
            assert!(!rest.contains(open));
        }
        // The SVG namespace looks like a URL but is never fetched.
        let addresses = ASSEMBLED_PAGE.replace("http://www.w3.org/2000/svg", "");
        for outside in ["http:", "https:", "//www", "src=", "@import", "url(http"] {
            assert!(
                !addresses.contains(outside),
                "the dashboard should not reference {outside}"
            );
        }
    }

    #[test]
    fn dashboard_script_has_no_html_injection_sinks() {
        for sink in [
            "innerHTML",
            "outerHTML",
            "insertAdjacentHTML",
            "document.write",
            "eval(",
            "new Function",
            "DOMParser",
        ] {
            assert!(!SCRIPT.contains(sink), "the script should not use {sink}");
        }
    }
}
