//! Checks that a node's verdict on its own certificate agrees with its peers' verdict.

use std::collections::BTreeSet;

use phalanx_trust::{
    CertFileInspection, ClientAuth, Credentials, DevCertificates, PeerRole, SystemRoots,
    TlsContext, TlsInputs, TlsWarning, certificates_from_pem, certificates_to_pem,
};

use super::manifest::{CertCaseKind, CertCorpus};
use super::own_files;

/// Each chain is tried on its own, and together with the certificates that its case trusts.
#[test]
fn node_objects_whenever_peers_refuse_its_certificate() {
    let corpus = CertCorpus::open();
    let now = corpus.now();
    let directory = tempfile::tempdir().unwrap();
    let bystander = DevCertificates::new(now)
        .unwrap()
        .write_node(directory.path(), "peer")
        .unwrap();
    let mut warned_reasons = BTreeSet::new();
    let setups: BTreeSet<_> = corpus
        .cases()
        .iter()
        .filter(|case| case.kind == CertCaseKind::Handshake)
        .flat_map(|case| [&[][..], &case.trust].map(|trust| (case.chain(), case.key(), trust)))
        .collect();
    for (chain, key, trust) in setups {
        let name = format!("{chain} with {trust:?}");
        let pem = [corpus.read(chain), corpus.read_all(trust)].concat();
        let file = directory.path().join("chain.pem");
        std::fs::write(&file, &pem).unwrap();
        let options = TlsInputs {
            credentials: Credentials::files(&file, corpus.path(key)),
            ..own_files(&corpus, chain, key)
        };
        let Ok(inspection) = CertFileInspection::read(&file, Some(&corpus.path(key)), None, now)
        else {
            assert!(
                TlsContext::load(&options, now).is_err(),
                "{name} should not load"
            );
            continue;
        };
        let is_approved = inspection.error.is_none() && !inspection.is_ca_only;
        let Ok((node, warnings)) = TlsContext::load(&options, now) else {
            assert!(
                !is_approved,
                "{name}: inspect should object, as startup does"
            );
            continue;
        };
        let is_warned = warnings.iter().any(is_refusal);
        // Inspection assumes that a lone certificate's CA is listed in another file.
        if inspection.certificates.len() > 1 {
            assert_eq!(
                is_approved, !is_warned,
                "{name}: inspect should agree with {warnings:?}"
            );
        }

        // A self-signed certificate is its own CA, so it is the only kind that the peer lists.
        let mut cas = certificates_from_pem(&pem).unwrap();
        let own = cas[0].clone();
        std::fs::write(
            directory.path().join("own.pem"),
            certificates_to_pem(&cas[..1]),
        )
        .unwrap();
        let alone = TlsInputs {
            credentials: Credentials::files(directory.path().join("own.pem"), corpus.path(key)),
            ..options.clone()
        };
        let (_, when_alone) = TlsContext::load(&alone, now).unwrap();
        let lacks_issuer = |it: &TlsWarning| matches!(it, TlsWarning::OwnIssuerNotListed { .. });
        let is_self_signed = !when_alone.iter().any(lacks_issuer);
        cas.retain(|ca| is_self_signed || *ca != own);
        let read = |file| std::fs::read_to_string(file).unwrap();
        let peer_chain = read(&bystander.certificate_chain) + &certificates_to_pem(&cas);
        let mut peer = TlsInputs::new(Credentials::pem(peer_chain, read(&bystander.private_key)));
        peer.config.system_roots = SystemRoots::Off;
        let (peer, _) = TlsContext::load(&peer, now).unwrap();

        let refusal = peer.verify_peer(node.chain(), PeerRole::Server, now).err();
        assert_eq!(
            is_warned,
            refusal.is_some(),
            "{name}: {warnings:?} should match {refusal:?}"
        );
        warned_reasons.extend(refusal.map(|refusal| refusal.reason()));

        if let Err(refusal) = peer.verify_peer(node.chain(), PeerRole::Client, now) {
            let mut mutual = options;
            mutual.config.client_auth = ClientAuth::Required;
            let is_silent = TlsContext::load(&mutual, now)
                .is_ok_and(|(_, warnings)| !warnings.iter().any(is_refusal));
            assert!(!is_silent, "{name}: startup should report that {refusal}");
        }
    }
    for reason in [
        "name-constraint",
        "not-a-ca",
        "unknown-issuer",
        "weak-signature",
    ] {
        assert!(
            warned_reasons.contains(reason),
            "the corpus should cover {reason}"
        );
    }
}

const fn is_refusal(warning: &TlsWarning) -> bool {
    matches!(
        warning,
        TlsWarning::OwnCertificateRefused { .. } | TlsWarning::OwnIssuerNotListed { .. }
    )
}
