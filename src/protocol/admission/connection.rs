//! [`Connection`] is the handshake of one connection, which proves both ends.
//!
//! ```text
//! dialer                                   listener
//!   |---- Hello, proof ---------------------->|
//!   |<--- WantIntroduction -------------------|   if h(I) is unknown there
//!   |---- Introduction ---------------------->|   verified by the driver
//!   |                                         |   the dialer is proven here
//!   |<--- Hello, proof -----------------------|
//!   |---- WantIntroduction ------------------>|   if h(I) is unknown here
//!   |<--- Introduction -----------------------|
//!   |   the listener is proven here           |
//!   |---- Ready ----------------------------->|   both ends are proven: other frames may pass
//! ```
//!
//! The listener answers only a proven dialer. A peer is proven if all of these are true:
//!
//! * This node has verified its introduction.
//! * The introduction agrees with its hello, and with the certificate from the TLS handshake if
//!   there was one.
//! * Its gossip key pair has signed the exporter value of this connection. Something between the
//!   two ends that terminates TLS would have another value.
//!
//! Without TLS, the handshake has no introductions and no proofs, so it proves nothing.

use std::collections::BTreeSet;

use super::action::Peer;
use super::introductions::KnownIntroductions;
use super::link::{LinkId, OpenedLink, ProvenLink};
use super::local::LocalIdentity;
use crate::seal;
use phalanx_gossip::wire::correlation::CorrelationId;
use phalanx_gossip::wire::frame::Frame;
use phalanx_gossip::wire::hello::{
    Hello, Introduction, IntroductionFields, IntroductionHash, LinkSecurity, Purpose, Side,
    proof_statement, token_statement,
};
use phalanx_gossip::wire::refusal::Code;
use phalanx_time::Timestamp;

/// The most bytes that a peer may send before it is proven, including frame headers.
pub const UNPROVEN_LEN_MAX: usize = 32 * 1024;

#[derive(Debug)]
pub(super) struct Connection {
    link: LinkId,
    opened: OpenedLink,
    stage: Stage,
    received_len: usize,
    is_introduced: bool,
    ours: Option<Hello>,
    theirs: Option<PeerHello>,
}

/// The next frame that the peer must send.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Hello,
    Introduction,
    /// None, because its introduction is being verified.
    Verdict,
    /// None, because this node decides whether to accept it.
    Judgement,
    Ready,
    /// Any frame, because both ends are proven.
    Proven,
}

#[derive(Debug)]
struct PeerHello {
    hello: Hello,
    encoded: Vec<u8>,
    proof: Vec<u8>,
    leaf: Option<[u8; 32]>,
}

/// The result of a frame.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Progress {
    /// Send this frame, and wait for the peer's next one.
    Answer(Frame),
    /// The peer is proven. Continue with [`Connection::create_hello`] as the listener or
    /// [`Connection::create_ready`] as the dialer, or refuse the peer.
    Identified,
    /// Both ends are proven.
    Up,
    /// Verify this introduction, and then call [`Connection::handle_verified`].
    Verify(Introduction),
}

impl Connection {
    pub(super) const fn new(link: LinkId, opened: OpenedLink) -> Self {
        Self {
            link,
            opened,
            stage: Stage::Hello,
            received_len: 0,
            is_introduced: false,
            ours: None,
            theirs: None,
        }
    }

    /// Creates this node's hello. A dialer sends it at once, and a listener after the peer is
    /// proven.
    pub(super) fn create_hello(&mut self, local: &LocalIdentity, hello: Hello) -> Frame {
        let encoded = hello.encode();
        let proof = local.prove(self.opened.side, &self.opened.channel, &encoded);
        self.ours = Some(hello);
        if self.opened.side == Side::Listener {
            debug_assert_eq!(self.stage, Stage::Judgement);
            self.stage = Stage::Ready;
        }
        Frame::Hello {
            hello: encoded,
            proof,
        }
    }

    /// Creates the frame that tells the listener that the dialer has verified it.
    pub(super) fn create_ready(&mut self) -> Frame {
        debug_assert_eq!(self.stage, Stage::Judgement);
        self.stage = Stage::Proven;
        Frame::Ready
    }

    /// Takes a frame on a connection that is not proven yet. `own_nonces` has the nonces of this
    /// node's hellos on all connections that it dialled.
    pub(super) fn handle_frame(
        &mut self,
        now: Timestamp,
        local: &LocalIdentity,
        known: &KnownIntroductions,
        own_nonces: &BTreeSet<[u8; 32]>,
        frame: Frame,
    ) -> Result<Progress, Code> {
        self.received_len += frame.encoded_len();
        if self.received_len > UNPROVEN_LEN_MAX {
            return Err(Code::ProtocolViolation);
        }
        match (self.stage, frame) {
            (Stage::Hello, Frame::Hello { hello, proof }) => {
                self.handle_hello(local, own_nonces, hello, proof)?;
                self.identify(now, known)
            }
            (Stage::Hello | Stage::Ready, Frame::WantIntroduction) => self.send_introduction(local),
            (Stage::Introduction, Frame::Introduction(introduction)) => {
                if Some(introduction.hash()) != self.introduction() {
                    return Err(Code::ProtocolViolation);
                }
                self.stage = Stage::Verdict;
                Ok(Progress::Verify(introduction))
            }
            (Stage::Ready, Frame::Ready) => {
                self.stage = Stage::Proven;
                Ok(Progress::Up)
            }
            _ => Err(Code::ProtocolViolation),
        }
    }

    /// Continues after the verification of the peer's introduction, which is in `known` now.
    pub(super) fn handle_verified(
        &mut self,
        now: Timestamp,
        known: &KnownIntroductions,
    ) -> Result<Progress, Code> {
        match self.identify(now, known)? {
            // The certificate has expired since the verification.
            Progress::Answer(_) => Err(Code::CertificateExpired),
            progress => Ok(progress),
        }
    }

    fn handle_hello(
        &mut self,
        local: &LocalIdentity,
        own_nonces: &BTreeSet<[u8; 32]>,
        encoded: Vec<u8>,
        proof: Vec<u8>,
    ) -> Result<(), Code> {
        let hello = Hello::decode(&encoded).map_err(|_| Code::ProtocolViolation)?;
        let is_own = own_nonces.contains(&hello.nonce);
        let verdict = local.check(&self.opened.channel, &hello, &proof, is_own);
        let repeats = self
            .ours
            .as_ref()
            .is_none_or(|ours| ours.purpose == hello.purpose);
        // The hello is stored even if the peer is refused, because the log names the peer.
        self.theirs = Some(PeerHello {
            hello,
            encoded,
            proof,
            leaf: None,
        });
        verdict?;
        if repeats {
            Ok(())
        } else {
            Err(Code::ProtocolViolation)
        }
    }

    fn send_introduction(&mut self, local: &LocalIdentity) -> Result<Progress, Code> {
        // A listener sends its introduction only to a proven dialer. A dialer sends it only after
        // its hello.
        let may = self.ours.is_some() && !self.is_introduced;
        let introduction = local.introduction(&self.opened.channel);
        let introduction = introduction.filter(|_| may);
        self.is_introduced = true;
        let introduction = introduction.ok_or(Code::ProtocolViolation)?;
        Ok(Progress::Answer(Frame::Introduction(introduction.clone())))
    }

    /// Proves the peer if its introduction is known. Otherwise, asks for the introduction.
    fn identify(&mut self, now: Timestamp, known: &KnownIntroductions) -> Result<Progress, Code> {
        let theirs = self.theirs.as_mut().expect("identified by its hello");
        if let Some(hash) = theirs.hello.introduction {
            let Some(introduced) = known.get(now, &hash) else {
                self.stage = Stage::Introduction;
                return Ok(Progress::Answer(Frame::WantIntroduction));
            };
            theirs.prove(&self.opened, introduced.fields())?;
        }
        self.stage = Stage::Judgement;
        Ok(Progress::Identified)
    }
}

// Views.
impl Connection {
    /// Returns the connection as a [`ProvenLink`] if both ends are proven.
    pub(super) fn proven(&self) -> Option<ProvenLink> {
        (self.stage == Stage::Proven).then(|| ProvenLink::new(self.link))
    }

    /// Returns whether the peer is proven and waits for this node's decision.
    pub(super) fn awaits_judgement(&self) -> bool {
        self.stage == Stage::Judgement
    }

    /// Returns whether the peer's introduction is being verified.
    pub(super) fn awaits_verification(&self) -> bool {
        self.stage == Stage::Verdict
    }

    pub(super) const fn channel(&self) -> &LinkSecurity {
        &self.opened.channel
    }

    pub(super) const fn side(&self) -> Side {
        self.opened.side
    }

    pub(super) const fn ours(&self) -> Option<&Hello> {
        self.ours.as_ref()
    }

    pub(super) fn theirs(&self) -> Option<&Hello> {
        Some(&self.theirs.as_ref()?.hello)
    }

    /// Returns the id of the connection in the logs of both ends, or `None` before the dialer has
    /// sent its hello.
    pub(super) fn correlation(&self) -> Option<CorrelationId> {
        let dialer = match self.opened.side {
            Side::Dialer => self.ours(),
            Side::Listener => self.theirs(),
        };
        self.opened
            .correlation
            .or_else(|| dialer.map(Hello::correlation))
    }

    /// Returns the purpose of the connection, or `None` before the dialer has sent its hello.
    pub(super) fn purpose(&self) -> Option<Purpose> {
        self.ours()
            .or_else(|| self.theirs())
            .map(|hello| hello.purpose)
    }

    /// Returns the other end, or `None` before it has sent its hello.
    pub(super) fn peer(&self) -> Option<Peer> {
        let PeerHello { hello, leaf, .. } = self.theirs.as_ref()?;
        Some(Peer {
            addr: self.opened.peer,
            id: hello.id.clone(),
            generation: hello.generation,
            introduction: hello.introduction,
            leaf: *leaf,
            key_ids: hello.key_ids.clone(),
            lineage: hello.lineage,
        })
    }

    /// Returns the bytes over which the end `side` proves that it has the join token. Returns
    /// `None` before both ends have sent hellos.
    pub(super) fn token_statement(&self, side: Side) -> Option<Vec<u8>> {
        let (ours, theirs) = (self.ours.as_ref()?.encode(), &self.theirs.as_ref()?.encoded);
        let (dialer, listener) = match self.opened.side {
            Side::Dialer => (&ours, theirs),
            Side::Listener => (theirs, &ours),
        };
        Some(token_statement(
            side,
            &self.opened.channel,
            dialer,
            listener,
        ))
    }

    fn introduction(&self) -> Option<IntroductionHash> {
        self.theirs.as_ref()?.hello.introduction
    }
}

impl PeerHello {
    /// Checks that a verified introduction agrees with the hello, the TLS connection and the proof.
    fn prove(&mut self, opened: &OpenedLink, fields: &IntroductionFields) -> Result<(), Code> {
        let LinkSecurity::Tls {
            exporter,
            peer_leaf,
            ..
        } = opened.channel
        else {
            return Err(Code::ProtocolViolation);
        };
        let said = (
            &self.hello.id,
            self.hello.generation,
            &self.hello.cluster,
            &self.hello.cluster_id,
        );
        if said
            != (
                &fields.id,
                fields.generation,
                &fields.cluster,
                &fields.cluster_id,
            )
        {
            return Err(Code::ProtocolViolation);
        }
        let statement = proof_statement(opened.side.other(), &exporter, &self.encoded);
        let is_bound = peer_leaf.is_none_or(|leaf| leaf == fields.leaf)
            && seal::verify(&fields.gossip_key, &statement, &self.proof);
        if !is_bound {
            return Err(Code::ConnectionNotBound);
        }
        self.leaf = Some(fields.leaf);
        Ok(())
    }
}
