//! Runs handshakes between bare rustls connections, to show that bad certificates are refused even
//! if nobody checks the verdict.

use std::assert_matches;
use std::sync::Arc;
use std::time::Duration;

use rustls::pki_types::UnixTime;
use rustls::time_provider::TimeProvider;
use rustls::{AlertDescription, ClientConnection, Connection, Error, ServerConnection};

use super::*;
use phalanx_common::Timestamp;

#[derive(Debug)]
struct FixedClock(Timestamp);

impl TimeProvider for FixedClock {
    fn current_time(&self) -> Option<UnixTime> {
        let secs = Duration::from_secs(self.0.as_secs());
        Some(UnixTime::since_unix_epoch(secs))
    }
}

/// Returns a node that requires client certificates, with its clock stopped at `now`.
fn node_at(certificates: &[&CertificateDer<'_>], key: &TestKey, now: Timestamp) -> TlsContext {
    let (chain, key) = (chain_file(certificates), key.pem());
    let pem = TlsPem {
        certificate_chain: chain.as_bytes(),
        private_key: key.as_bytes(),
        client_auth: ClientAuth::Required,
        ..TlsPem::default()
    };
    let (context, _) = TlsContext::from_pem(&pem, now).unwrap();
    context.with_runtime(Arc::new(FixedClock(now)), None)
}

/// Checks that `verifier` fails the handshake in either role, and that `peer` receives `alert`.
#[track_caller]
fn assert_handshake_fails(
    verifier: &TlsContext,
    peer: &TlsContext,
    reason: &str,
    alert: AlertDescription,
) {
    let client = |node: &TlsContext| {
        let (config, verdict) = node.client_config(&[]);
        let connection = ClientConnection::new(config, "a.test".try_into().unwrap());
        (Connection::from(connection.unwrap()), verdict)
    };
    let server = |node: &TlsContext| {
        let (config, verdict) = node.server_config();
        let connection = ServerConnection::new(config);
        (Connection::from(connection.unwrap()), verdict)
    };
    for ((mut ours, verdict), (mut theirs, _)) in [
        (client(verifier), server(peer)),
        (server(verifier), client(peer)),
    ] {
        let (mut our_error, mut their_error) = (None, None);
        for _ in 0..3 {
            our_error = our_error.or_else(|| deliver(&mut theirs, &mut ours));
            their_error = their_error.or_else(|| deliver(&mut ours, &mut theirs));
        }
        let refusal = verdict.refusal().unwrap();
        assert_eq!((refusal.error.reason(), refusal.alert()), (reason, alert));
        assert_matches!(our_error, Some(Error::InvalidCertificate(_)));
        assert!(ours.is_handshaking());
        assert_eq!(their_error, Some(Error::AlertReceived(alert)));
    }
}

fn deliver(from: &mut Connection, to: &mut Connection) -> Option<Error> {
    let mut bytes = Vec::new();
    while from.wants_write() {
        from.write_tls(&mut bytes).unwrap();
    }
    let mut rest = &bytes[..];
    while !rest.is_empty() {
        to.read_tls(&mut rest).unwrap();
    }
    to.process_new_packets().err()
}

#[test]
fn refused_certificate_fails_the_handshake() {
    let pki = TestPki::new(&CertBuilder::ca("root", "root"));
    let verifier = node_at(&[&pki.own, &pki.root], &pki.own_key, NOW);
    let key = TestKey::new();
    let leaf = |issuer| CertBuilder::v3("peer", issuer);
    let future = leaf("root").valid_from("260101000001Z");
    for (leaf, signer, reason, alert) in [
        (
            leaf("other"),
            &key,
            "unknown-issuer",
            AlertDescription::UnknownCA,
        ),
        (
            leaf("root"),
            &key,
            "bad-signature",
            AlertDescription::DecryptError,
        ),
        (
            leaf("own"),
            &pki.own_key,
            "not-a-ca",
            AlertDescription::AccessDenied,
        ),
        (
            future,
            &pki.root_key,
            "not-yet-valid",
            AlertDescription::CertificateExpired,
        ),
    ] {
        let leaf = leaf.sign(&key, signer);
        let peer = node_at(&[&leaf, &pki.root], &key, NOW + Duration::from_secs(1));
        assert_handshake_fails(&verifier, &peer, reason, alert);
    }
}

/// The two CAs share a name, so the alert would otherwise be `decrypt_error`.
#[test]
fn outdated_certificate_is_refused_with_unknown_ca() {
    let [old, new] = [(); 2].map(|()| {
        let pki = TestPki::new(&CertBuilder::ca("root", "root"));
        node_at(&[&pki.own, &pki.root], &pki.own_key, NOW)
    });
    let rotating = new.with_previous(&old, []).with_credentials_of(&old);
    assert_handshake_fails(
        &new,
        &rotating,
        "bad-signature",
        AlertDescription::UnknownCA,
    );
}

#[test]
fn new_certificate_from_removed_ca_fails_handshake() {
    let [old, new] = ["old", "new"].map(|name| (name, TestKey::new()));
    let issue = |(ca_name, ca_key): &(&'static str, TestKey)| {
        let key = TestKey::new();
        let ca = CertBuilder::ca(ca_name, ca_name).self_signed(ca_key);
        let leaf = CertBuilder::v3("a", ca_name).sign(&key, ca_key);
        node_at(&[&leaf, &ca], &key, NOW)
    };
    let (member, newcomer) = (issue(&old), issue(&old));
    let rotating = issue(&new)
        .with_previous(&member, [member.leaf_sha256()])
        .with_credentials_of(&member);
    assert_handshake_fails(
        &rotating,
        &newcomer,
        "unknown-issuer",
        AlertDescription::UnknownCA,
    );
}
