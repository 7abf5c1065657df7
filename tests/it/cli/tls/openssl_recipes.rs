//! Tests that brokers can form a cluster using only environment variables and the files from
//! published openssl recipes.

use crate::cli::fixture::{BrokerFixture, BrokerSecurity, alive, wait_for_view};
use crate::tls::openssl_recipes::{CertForm, NodeCertFiles, OpensslRecipe, RootCertLocation};

#[test]
fn zeebe_recipe_forms_cluster_with_v1_certificates() {
    check_zeebe_recipe(CertForm::V1);
}

#[test]
fn zeebe_recipe_forms_cluster_with_v3_certificates() {
    check_zeebe_recipe(CertForm::V3);
}

/// Checks that the recipe's three nodes form a cluster, using relative paths as Zeebe's
/// documentation does, and that a node's key can't admit a fourth.
fn check_zeebe_recipe(form: CertForm) {
    let Some(recipe) = OpensslRecipe::chain_files_in(form) else {
        return;
    };
    let fixture = BrokerFixture::new(4);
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
    // Node A lists the signing certificate in its own chain file, whereas node B doesn't.
    let minted = BrokerSecurity::Tls(recipe.signed_by_node_a(form));
    for contact in &brokers[..2] {
        let mut intruder = fixture.start_with(3, &minted, &[contact.id]);
        let status = intruder.wait();
        assert_eq!(status.code(), Some(4), "{}", intruder.process.stderr());
        contact.wait_for_refusals("NotACa", 1);
    }
    wait_for_view(&brokers.iter().collect::<Vec<_>>(), &alive(0..3));
}

/// Follows the commands on Cribl's blog, with a leader and two workers that share a certificate.
#[test]
fn cluster_forms_with_cribl_openssl_recipe() {
    for root in [RootCertLocation::InChainFile, RootCertLocation::Separate] {
        let Some(recipe) = OpensslRecipe::leader_and_worker(root) else {
            return;
        };
        let [leader, worker] = &recipe.nodes[..] else {
            panic!("the recipe should produce two nodes");
        };
        let security = [leader, worker, worker].map(|files| BrokerSecurity::Tls(files.clone()));
        BrokerFixture::new(3).start_cluster(&security);
    }
}
