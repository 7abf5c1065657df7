//! Tests of a node's TLS with `openssl s_client`.

use std::process::{Command, Stdio};

use phalanx_test_support::require;

use crate::cli::fixture::BrokerFixture;

#[test]
fn openssl_client_connects_only_with_tls13() {
    if !require("openssl") {
        return;
    }
    let fixture = BrokerFixture::new(1);
    let brokers = fixture.start_cluster(&fixture.certificates());
    let address = format!("127.0.0.1:{}", fixture.port(0));
    let connect = |version: &str| {
        let output = Command::new("openssl")
            .args(["s_client", "-connect", &address, version])
            .stdin(Stdio::null())
            .output()
            .unwrap();
        let text = [&output.stdout[..], &output.stderr].concat();
        (
            output.status.success(),
            String::from_utf8_lossy(&text).into_owned(),
        )
    };
    // This test ignores the end of the connection. The node closes it, because no application
    // protocol was agreed.
    let (_, text) = connect("-tls1_3");
    assert!(text.contains("New, TLSv1.3, Cipher is TLS_"), "{text}");
    let (is_connected, text) = connect("-tls1_2");
    assert!(
        !is_connected && text.contains("alert protocol version"),
        "{text}"
    );
    drop(brokers);
}
