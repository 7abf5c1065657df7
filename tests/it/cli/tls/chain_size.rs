//! Tests the limit on the size of the chain that a node presents.

use std::fs;

use phalanx::Credentials;
use phalanx::testing::wait_converged;
use phalanx_gossip::member::{CLUSTER_NAME_LEN_MAX, MEMBER_ID_LEN_MAX};
use phalanx_test_support::{TestCa, TestCertificate, read_file};
use phalanx_trust::{CHAIN_BYTES_MAX, ClientAuth, certificates_from_pem};
use rcgen::{CertificateParams, CustomExtension, KeyPair};

use crate::cli::fixture::{
    BrokerFixture, BrokerProcess, BrokerSecurity, alive, phalanx, run, wait_for_view,
};
use crate::support::{NodeFixture, node_tests};
use crate::tls::openssl_recipes::NodeCertFiles;

const RSA_4096: &str = "tests/certs/corpus/keys/rsa4096.key";
const RSA_8192: &str = "tests/certs/rsa8192.key";
/// Each limit, with the key whose signature leaves the least room for it.
const LIMITS: [(&str, usize); 2] = [(RSA_4096, CHAIN_BYTES_MAX), (RSA_8192, 29 * 1024)];
/// The longest name that DNS allows.
const HOST_LEN_MAX: usize = 253;

node_tests!(Simulated, [tls, quic]: chain_at_limit_can_join);

/// Issues a certificate that takes `len` bytes together with its intermediate CA. The chain file
/// also lists the root and an unrelated CA, which must not count.
fn issue(key_file: &str, len: usize) -> TestCertificate {
    let root = TestCa::new("root");
    let issuer = root.intermediate("issuer");
    let key = KeyPair::from_pem(&read_file(key_file)).unwrap();
    let padded = |padding| {
        let mut params = CertificateParams::default();
        let extension = CustomExtension::from_oid_content(&[2, 999], vec![0; padding]);
        params.custom_extensions.push(extension);
        issuer.sign(&params, &key)
    };
    let size = |certificate: &TestCertificate| -> usize {
        let chain = certificates_from_pem(certificate.chain.as_bytes()).unwrap();
        chain.iter().map(|der| der.len()).sum()
    };
    let overhead = size(&padded(len)) - len;
    let mut certificate = padded(len - overhead);
    assert_eq!(size(&certificate), len);
    certificate.chain += &(root.pem() + &root.intermediate("unrelated").pem());
    certificate
}

async fn chain_at_limit_can_join(fixture: NodeFixture) {
    let longest = "x".repeat(CLUSTER_NAME_LEN_MAX);
    for (key_file, limit) in LIMITS {
        let builder = |letter: &str, len| {
            let TestCertificate { chain, key, .. } = issue(key_file, len);
            fixture
                .builder(&letter.repeat(MEMBER_ID_LEN_MAX))
                .cluster_name(&longest)
                .configure(|config| config.advertised_host = Some(letter.repeat(HOST_LEN_MAX)))
                .configure(|config| config.cluster_id = Some(longest.clone()))
                .configure(|config| config.tls.client_auth = ClientAuth::Required)
                .credentials(Credentials::pem(&chain, &key))
        };
        let error = builder("a", limit + 1).start().await.unwrap_err();
        assert!(
            format!("{error:?}").contains("fit in a handshake"),
            "{error:?}"
        );

        let first = builder("a", limit).start().await.unwrap();
        let join = |letter| builder(letter, limit).contact_point(first.addr()).start();
        // The joiners also have to fetch each other's chains.
        let (second, third) = (join("b").await.unwrap(), join("c").await.unwrap());
        wait_converged(&[&first, &second, &third]).await;
        for node in [first, second, third] {
            node.abort().await;
        }
    }
}

#[test]
fn oversized_chain_is_rejected_before_use() {
    let fixture = BrokerFixture::new(2);
    let install = |name: &str, len| {
        let (certificate, file) = (issue(RSA_4096, len), fixture.directory().join(name));
        fs::write(&file, certificate.chain + &certificate.key).unwrap();
        BrokerSecurity::Tls(NodeCertFiles {
            chain: file.clone(),
            key: file,
            trusted: None,
        })
    };
    let assert_rejected = |(code, out, err): (Option<i32>, String, String), expected| {
        let text = out + &err;
        assert_eq!(code, Some(expected), "{text}");
        assert!(
            text.contains(&format!("{} bytes", CHAIN_BYTES_MAX + 1)),
            "{text}"
        );
        assert!(text.contains("fewer names"), "{text}");
    };
    let security = ["0.pem", "1.pem"].map(|name| install(name, CHAIN_BYTES_MAX));
    let mut brokers = fixture.start_cluster(&security);
    let paths = ["0.pem", "1.pem"].map(|name| fixture.directory().join(name));
    let [large, valid] = paths.each_ref().map(|path| path.to_str().unwrap());
    let own_certificate = |broker: &BrokerProcess| {
        broker.get("/certificates").unwrap()["members"][0]["sha256"]
            .as_str()
            .unwrap()
            .to_owned()
    };
    let before = own_certificate(&brokers[0]);
    let oversized = install("0.pem", CHAIN_BYTES_MAX + 1);

    assert_eq!(fixture.run_admin(0, &["certs", "check", valid]).0, Some(0));
    assert_rejected(fixture.run_admin(0, &["certs", "check", large]), 1);
    assert_rejected(fixture.run_admin(0, &["certs", "reload"]), 1);
    let command = |args: &[&str]| run(phalanx(&fixture.variables(1, &oversized, &[0])).args(args));
    assert_rejected(command(&["config", "check"]), 2);
    assert_rejected(command(&["certs", "inspect", large]), 1);
    let as_peer = ["certs", "inspect", large, "--chain", valid, "--key", valid];
    assert_rejected(command(&as_peer), 1);
    assert_eq!(command(&["certs", "revoke", large]).0, Some(0));
    brokers.pop();
    assert_rejected(command(&["broker"]), 3);

    assert_eq!(own_certificate(&brokers[0]), before);
    let restarted = fixture.start(1, &security[1]);
    wait_for_view(&[&brokers[0], &restarted], &alive(0..2));
}
