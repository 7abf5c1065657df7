//! Tests the limits of the exception for version 1 and `CA:TRUE` leaves.

use super::*;

fn irregular_leaves(issuer: &'static str) -> [CertBuilder; 2] {
    let ca = CertBuilder::ca("peer", issuer).with(dns_name("a.test"));
    [CertBuilder::v1("peer", issuer), ca]
}

#[test]
fn irregular_leaf_needs_a_listed_issuer() {
    let pki = TestPki::new(&CertBuilder::ca("root", "root"));
    let key = TestKey::new();
    let int = CertBuilder::ca("int", "root").sign(&key, &pki.root_key);
    let stranger = TestPki::new(&CertBuilder::ca("other", "other"));
    for leaf in irregular_leaves("int") {
        let leaf = leaf.sign(&TestKey::new(), &key);
        assert_accepted(&node(&[&pki.own, &int], &pki.own_key), &[&leaf]);
        assert_refused(&pki.verifier(), &[&leaf, &int], "unsupported");
        assert_refused(&stranger.verifier(), &[&leaf, &int], "unknown-issuer");
    }
}

#[test]
fn irregular_leaf_cannot_bypass_name_constraints() {
    let pki = TestPki::new(&CertBuilder::ca("root", "root").with(permitted_dns("b.test")));
    for leaf in irregular_leaves("root") {
        let leaf = leaf.sign(&TestKey::new(), &pki.root_key);
        assert_refused(&pki.verifier(), &[&leaf], "unsupported");
    }
}

#[test]
fn irregular_leaf_is_subject_to_the_rules_for_its_issuer() {
    for (root, reason) in invalid_variants(&CertBuilder::ca("root", "root")) {
        let pki = TestPki::new(&root);
        for leaf in irregular_leaves("root") {
            let leaf = leaf.sign(&TestKey::new(), &pki.root_key);
            assert_refused(&pki.verifier(), &[&leaf], reason);
        }
    }
}

/// Only webpki objects to critical policies, so the direct signature check would accept this leaf.
#[test]
fn leaf_refused_by_webpki_is_not_retried_as_an_exception() {
    let pki = TestPki::new(&CertBuilder::ca("root", "root"));
    let leaf = CertBuilder::v3("peer", "root").with(policies(&[ANY_POLICY], Critical));
    let leaf = leaf.sign(&TestKey::new(), &pki.root_key);
    assert_refused(&pki.verifier(), &[&leaf], "unsupported");
}
