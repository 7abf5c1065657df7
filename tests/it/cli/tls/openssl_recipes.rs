//! Clusters with the files of published openssl recipes. The brokers need nothing but these files
//! and environment variables.

use crate::cli::fixture::{BrokerFixture, BrokerSecurity};
use crate::tls::openssl_recipes::{NodeCertFiles, OpensslRecipe, RootCertLocation};

/// The commands are from Zeebe's documentation, and every question is answered with Enter. Paths
/// are relative to the working directory.
#[test]
fn cluster_forms_with_zeebe_openssl_recipe() {
    let Some(recipe) = OpensslRecipe::chain_files() else {
        return;
    };
    let fixture = BrokerFixture::new(3);
    let relative = |files: &NodeCertFiles| {
        let here = |path: &std::path::Path| {
            let name = path.file_name().unwrap();
            std::fs::copy(path, fixture.directory().join(name)).unwrap();
            name.into()
        };
        BrokerSecurity::Tls(NodeCertFiles {
            chain: here(&files.chain),
            key: here(&files.key),
            trusted: None,
        })
    };
    let security: Vec<_> = recipe.nodes.iter().map(relative).collect();
    let brokers = fixture.start_cluster(&security);
    for broker in &brokers {
        broker
            .process
            .wait_for_stderr("TLS 1.3 on every connection");
        broker
            .process
            .wait_for_stderr("authenticated, not encrypted");
    }
}

/// The commands are from Cribl's blog, for a leader and two workers that share a certificate.
#[test]
fn cluster_forms_with_cribl_openssl_recipe() {
    for root in [RootCertLocation::InChainFile, RootCertLocation::Separate] {
        let Some(recipe) = OpensslRecipe::leader_and_worker(root) else {
            return;
        };
        let [leader, worker] = &recipe.nodes[..] else {
            panic!("two nodes");
        };
        let security = [leader, worker, worker].map(|files| BrokerSecurity::Tls(files.clone()));
        BrokerFixture::new(3).start_cluster(&security);
    }
}
