//! [`Hostile`] is a member that breaks the rules, with its own valid keys. Tests of several nodes
//! use it. Only the feature `fault-injection` compiles it, and only dev-dependencies enable that.

mod detection;
mod invention;
mod keys;

use phalanx_time::Timestamp;

pub use invention::Invention;

use super::connections::Job;
use super::introductions::IdClaim;
use super::{Certificates, Introduced, Keys, LinkId, Membership};
use crate::admission::Peer;
use phalanx_gossip::member::{IntroductionTag, MemberId};
use phalanx_gossip::wire::datagram::KeyId;
use phalanx_gossip::wire::frame::{PageEntry, WireKeyring};
use phalanx_gossip::wire::hello::{Introduction, IntroductionFields};
use phalanx_trust::Trust;

/// Borrows a node to make it do things that a correct node never does, or not at this time.
#[derive(Debug)]
pub struct Hostile<'a>(&'a mut Membership);

/// Signs an introduction with any content.
///
/// # Panics
///
/// If the key of `trust` cannot sign.
#[must_use]
pub fn sign_introduction(trust: &Trust, fields: &IntroductionFields) -> Introduction {
    let fields = fields.encode();
    let signature = trust.sign_introduction(&fields).expect("the key can sign");
    Introduction {
        fields,
        chain: trust.chain().iter().map(|der| der.to_vec()).collect(),
        scheme: signature.scheme,
        signature: signature.bytes,
    }
}

/// Returns the introduction of a node, if it is signed.
#[must_use]
pub fn introduction_of(node: &Membership) -> Option<&Introduction> {
    node.parts.local.introduction()
}

impl<'a> Certificates<'a> {
    /// Returns the verified introduction of a member.
    #[must_use]
    pub fn of(&self, id: &MemberId) -> Option<&'a Introduced> {
        self.introductions.of(id).map(std::sync::Arc::as_ref)
    }

    /// Returns when this node last verified the certificates of all members.
    #[must_use]
    pub const fn judged_at(&self) -> Timestamp {
        self.introductions.judged_at()
    }

    /// Returns whether this introduction may use its id now.
    ///
    /// # Panics
    ///
    /// If this node has not verified the introduction.
    #[must_use]
    pub fn claim_of_introduction(&self, tag: &IntroductionTag) -> IdClaim {
        self.claim(self.find(tag).expect("it was verified here"))
    }
}

impl Keys {
    /// Returns the key for the tags of this node's datagrams.
    #[must_use]
    pub const fn active(&self) -> KeyId {
        self.keyring().active()
    }
}

impl<'a> Hostile<'a> {
    /// Borrows a node.
    pub const fn new(node: &'a mut Membership, now: Timestamp) -> Self {
        node.now = now;
        Self(node)
    }

    /// Returns a datagram with any body.
    ///
    /// # Panics
    ///
    /// If the recipient is not a member.
    pub fn seal_datagram(&mut self, to: &MemberId, body: &[u8]) -> Vec<u8> {
        let (context, parts) = self.0.split();
        let sealed = parts.datagrams.seal(
            &context,
            &parts.local,
            &mut parts.introductions,
            &parts.keys,
            to,
            body.to_vec(),
        );
        sealed.expect("the recipient has introduced itself")
    }

    /// Signs any statement about any member with this node's gossip key pair.
    ///
    /// # Panics
    ///
    /// If the node has no TLS.
    #[must_use]
    pub fn sign(&self, statement: &[u8]) -> [u8; 64] {
        let gossip = self.0.parts.local.gossip();
        gossip.expect("a TLS node has a key").sign(statement)
    }

    /// Takes an entry as if it had arrived in a page from `from`.
    pub fn take_entry(&mut self, from: MemberId, entry: PageEntry) -> Option<Option<PageEntry>> {
        let (mut context, parts) = self.0.split();
        let introductions = &mut parts.introductions;
        let taken = introductions.receive_entry(&mut context, &parts.local, from, None, entry);
        self.0.settle();
        taken
    }

    /// Verifies an introduction as if it had been fetched.
    pub fn verify(&mut self, introduction: Introduction) {
        self.0.admission.verify_fetched(introduction);
        self.0.settle();
    }

    /// Starts a sync with a member.
    pub fn push_pull(&mut self, with: &MemberId) {
        self.0.reach(with, Job::PushPull);
        self.0.settle();
    }

    /// Sends a gossip body to a member over a connection.
    pub fn gossip(&mut self, to: &MemberId, body: Vec<u8>) {
        self.0.reach(to, Job::Body(body));
        self.0.settle();
    }

    /// Joins through an address, as if it belonged to a contact point.
    pub fn join(&mut self, addr: std::net::SocketAddr) {
        let (mut context, parts) = self.0.split();
        parts.joining.join_contact(&mut context, addr);
        self.0.settle();
    }

    /// Returns the gossip keys.
    pub fn hand_out_keys(&mut self) -> WireKeyring {
        self.0.parts.keys.hand_out()
    }

    /// Makes a joining node a member without any check.
    pub fn commit_joiner(&mut self, peer: &Peer, record: &[u8], ring: &WireKeyring) {
        let link = LinkId::accepted(u64::from(u32::MAX));
        let (mut context, parts) = self.0.split();
        let (joining, basis) = parts.for_joining();
        joining.commit(&mut context, basis, link, peer, record, ring);
        self.0.settle();
    }
}
