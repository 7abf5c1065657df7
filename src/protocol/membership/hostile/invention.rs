//! Members that do not exist. A certificate is valid for any free id, so its holder can invent any
//! number of members, at any address.

use std::net::SocketAddr;

use super::{Hostile, sign_introduction};
use crate::membership::local::local_record;
use crate::seal::{GossipKeyPair, Keyring};
use phalanx_gossip::member::{Generation, MemberId, MemberRecord};
use phalanx_gossip::wire::datagram::{DatagramGroup, DatagramHeader, encode_header};
use phalanx_gossip::wire::hello::{Introduction, IntroductionFields};
use phalanx_gossip::wire::message::{GossipMessage, encode_message};
use phalanx_gossip::wire::update::{
    UpdateRef, decode_record, encode_record, record_body, record_statement,
};
use phalanx_trust::Trust;

/// A member that does not exist, with all data that proves it.
#[derive(Clone, Debug)]
pub struct Invention {
    record: MemberRecord,
    introduction: Introduction,
    gossip: GossipKeyPair,
    /// The gossip keys at the time of its invention.
    keyring: Keyring,
    sequence: u64,
}

impl Hostile<'_> {
    /// Invents a member at `addr` with this certificate. Announce it after this node has had time
    /// to verify it.
    ///
    /// # Panics
    ///
    /// If the key of `trust` cannot sign, or the node has no TLS.
    pub fn invent(&mut self, trust: &Trust, id: &MemberId, addr: SocketAddr) -> Invention {
        let (context, _) = self.0.split();
        let gossip = context.secrets.gossip_key_pair();
        let generation = Generation::new(context.now.as_millis());
        let options = context.options;
        let fields = IntroductionFields {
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
        let introduction = sign_introduction(trust, &fields);
        let record = MemberRecord {
            id: id.clone(),
            addr,
            ..local_record(options, generation, Some(introduction.hash().tag()))
        };
        self.verify(introduction.clone());
        Invention {
            record,
            introduction,
            gossip,
            keyring: self.0.parts.keys.keyring().clone(),
            sequence: 0,
        }
    }

    /// Returns whether this node has verified an invention, so that it can be announced.
    #[must_use]
    pub fn is_verified(&self, invention: &Invention) -> bool {
        let tag = invention.introduction.hash().tag();
        self.0.certificates().find(&tag).is_some()
    }

    /// Adds an invented member to the view of this node, which then tells the others about it. Each
    /// call makes a new version of the member.
    ///
    /// # Panics
    ///
    /// If this node has not verified the invention yet.
    pub fn announce(&mut self, invention: &mut Invention) {
        let Invention { record, gossip, .. } = invention;
        record.incarnation = record.incarnation.next().expect("there are many");
        let (mut context, parts) = self.0.split();
        let statement = record_statement(&context.options.cluster, &record_body(record));
        let encoded = encode_record(record, &gossip.sign(&statement));
        let decoded = decode_record(&encoded).expect("just encoded");
        context
            .swim
            .handle_update(context.now, &UpdateRef::Record(decoded));
        let tag = invention.introduction.hash().tag();
        let introduced = parts.introductions.certificates(&context).find(&tag);
        let introduced = introduced.cloned().expect("it was verified");
        parts.introductions.keep(&mut context, Some(introduced));
        self.0.settle();
    }

    /// Returns a datagram that an invented member would send.
    pub fn speak_as(
        &mut self,
        invention: &mut Invention,
        to: &MemberId,
        message: &GossipMessage<'_>,
    ) -> Vec<u8> {
        invention.sequence += 1;
        let keyring = &invention.keyring;
        let header = DatagramHeader {
            group: DatagramGroup::Tagged {
                key: keyring.active(),
                newest: keyring.newest(),
            },
            sender: invention.record.id.as_str(),
            generation: invention.record.generation,
            recipient: to.as_str(),
            sequence: invention.sequence,
        };
        let mut payload = Vec::new();
        encode_header(&header, &mut payload);
        encode_message(message, &mut payload);
        let recipient = self.0.parts.introductions.of(to);
        let theirs = &recipient.expect("it is a member").fields().agreement_key;
        let secret = invention.gossip.agree(theirs).expect("the key is sound");
        let tag = keyring.tag(&secret, &payload);
        payload.extend_from_slice(&tag);
        payload
    }
}
