//! Sybil members, which have no process. A certificate is valid for any free id, so its holder can
//! create any number of members, at any address.

use std::net::SocketAddr;

use super::{ByzantineNode, sign_identity};
use crate::crypto::{GossipKeyPair, Keyring};
use crate::membership::local_member::local_record;
use phalanx_gossip::member::{Generation, MemberId, MemberRecord};
use phalanx_gossip::wire::datagram::{DatagramHeader, DatagramScope, encode_header};
use phalanx_gossip::wire::hello::{IdentityClaims, SignedIdentity};
use phalanx_gossip::wire::message::{GossipMessage, encode_message};
use phalanx_gossip::wire::update::{
    UpdateRef, decode_record, encode_record, record_body, record_statement,
};
use phalanx_trust::TlsContext;

/// A member without a process, with the keys and the identity that authenticate it.
#[derive(Clone, Debug)]
pub struct SybilMember {
    record: MemberRecord,
    signed_identity: SignedIdentity,
    gossip: GossipKeyPair,
    /// The gossip keys at the time of its creation.
    keyring: Keyring,
    sequence: u64,
}

impl ByzantineNode<'_> {
    /// Creates a Sybil member at `addr` with this certificate. Announce it after this node has had
    /// time to verify it.
    ///
    /// # Panics
    ///
    /// If the key of `trust` cannot sign, or the node has no TLS.
    pub fn create_sybil(
        &mut self,
        trust: &TlsContext,
        id: &MemberId,
        addr: SocketAddr,
    ) -> SybilMember {
        let (context, _) = self.0.split();
        let gossip = context.secrets.gossip_key_pair();
        let generation = Generation::new(context.now.as_millis());
        let options = context.options;
        let claims = IdentityClaims {
            cluster: options.cluster.clone(),
            cluster_id: options.cluster_id.clone(),
            id: id.clone(),
            generation,
            serial: 0,
            gossip_key: gossip.public(),
            agreement_key: gossip.agreement(),
            advertised: addr.to_string(),
            leaf: options
                .certificate
                .expect("the node has a certificate")
                .leaf,
            quic: None,
        };
        let signed_identity = sign_identity(trust, &claims);
        let record = MemberRecord {
            id: id.clone(),
            addr,
            ..local_record(options, generation, Some(signed_identity.hash().digest()))
        };
        self.verify(signed_identity.clone());
        SybilMember {
            record,
            signed_identity,
            gossip,
            keyring: self.0.parts.keys.keyring().clone(),
            sequence: 0,
        }
    }

    /// Returns whether this node has verified a Sybil member, so that it can be announced.
    #[must_use]
    pub fn is_verified(&self, sybil: &SybilMember) -> bool {
        let digest = sybil.signed_identity.hash().digest();
        self.0.certificates().find(&digest).is_some()
    }

    /// Adds a Sybil member to the view of this node, which then gossips about it. Each call
    /// increments the member's incarnation.
    ///
    /// # Panics
    ///
    /// If this node has not verified the member yet.
    pub fn announce(&mut self, sybil: &mut SybilMember) {
        let SybilMember { record, gossip, .. } = sybil;
        record.incarnation = record.incarnation.next().expect("there are many");
        let (mut context, parts) = self.0.split();
        let statement = record_statement(&context.options.cluster, &record_body(record));
        let encoded = encode_record(record, &gossip.sign(&statement));
        let decoded = decode_record(&encoded).expect("just encoded");
        context
            .swim
            .handle_update(context.now, &UpdateRef::Record(decoded));
        let digest = sybil.signed_identity.hash().digest();
        let verified = parts
            .identities
            .certificates(&context)
            .find(&digest)
            .cloned()
            .expect("it was verified");
        parts.identities.store(&mut context, Some(verified));
        self.0.run_to_quiescence();
    }

    /// Returns a datagram that a Sybil member would send.
    pub fn datagram_from(
        &mut self,
        sybil: &mut SybilMember,
        to: &MemberId,
        message: &GossipMessage<'_>,
    ) -> Vec<u8> {
        sybil.sequence += 1;
        let keyring = &sybil.keyring;
        let header = DatagramHeader {
            scope: DatagramScope::Tagged {
                key: keyring.active(),
                newest: keyring.newest(),
            },
            sender: sybil.record.id.as_str(),
            generation: sybil.record.generation,
            recipient: to.as_str(),
            sequence: sybil.sequence,
        };
        let mut payload = Vec::new();
        encode_header(&header, &mut payload);
        encode_message(message, &mut payload);
        let recipient = self.0.parts.identities.of(to);
        let theirs = &recipient.expect("it is a member").claims().agreement_key;
        let secret = sybil.gossip.agree(theirs).expect("the key is sound");
        let tag = keyring.tag(&secret, &payload);
        payload.extend_from_slice(&tag);
        payload
    }
}
