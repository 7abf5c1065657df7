//! [`LocalRecord`] keeps this node's own record, and handles updates about this node. Only the
//! member itself raises its incarnation.
//!
//! | update about this node | reaction |
//! |---|---|
//! | an accusation of the current version | a higher incarnation, in the same step |
//! | an accusation of a later version of this generation | a higher incarnation; but none if records are signed, because then the version is forged |
//! | a newer record of this generation, or a different record of the current version | a higher incarnation |
//! | the same, but more than [`INCARNATION_JUMP_MAX`] above the current incarnation, or at the last possible one | [`SwimAction::NeedsGeneration`] |
//! | a record of a later generation | [`SwimAction::NeedsGeneration`] |
//! | an accusation of an older version of this generation | the current record again, because the accuser has missed it |
//! | anything else that is older | none |
//!
//! So a forged record or accusation costs this node one incarnation or one generation, but never
//! locks it out. This node ignores an accusation of an incarnation that it never issued and cannot
//! exceed, because all others ignore it too.

use std::fmt;
use std::sync::Arc;

#[cfg(feature = "fault-injection")]
use crate::fault_injection::FaultSwitch;
use crate::member::{Generation, Incarnation, Lifecycle, MemberId, MemberRecord};
use crate::swim::context::SwimContext;
use crate::swim::{Member, SwimAction};
use crate::wire::update::{
    AccusationRef, RecordRef, SIGNATURE_LEN, UpdateRef, encode_signed_body, record_body,
};
use phalanx_time::Timestamp;

/// The largest distance above its own incarnation that this node still refutes with a higher
/// incarnation.
pub const INCARNATION_JUMP_MAX: u32 = 1 << 20;

/// The kind of update about this node that it has to supersede.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ForeignUpdate {
    Record,
    Accusation,
}

/// The record of this node, and whether this node has left.
#[derive(Debug)]
pub(crate) struct LocalRecord {
    member: Member,
    signer: RecordSigner,
    has_left: bool,
    /// The highest `above` of any [`SwimAction::NeedsGeneration`] in this generation.
    generation_requested: Option<Generation>,
}

impl LocalRecord {
    pub(crate) fn new(now: Timestamp, record: MemberRecord) -> Self {
        let signer = RecordSigner::default();
        Self {
            member: Member::local(now, record, &signer),
            signer,
            has_left: false,
            generation_requested: None,
        }
    }

    pub(crate) fn set_signer(&mut self, signer: RecordSigner) {
        self.signer = signer;
    }

    /// Applies a changed record. Returns whether there is a new version to publish. See
    /// [`Swim::set_local`](crate::swim::Swim::set_local).
    pub(crate) fn update(
        &mut self,
        now: Timestamp,
        context: &mut SwimContext,
        record: MemberRecord,
    ) -> bool {
        let current = self.member.version();
        if record.generation < current.generation {
            return false;
        }
        if record.generation > current.generation {
            self.generation_requested = None;
            self.issue(now, record);
            return true;
        }
        let Some(incarnation) = current.incarnation.next() else {
            self.request_generation(context, current.generation);
            return false;
        };
        self.issue(
            now,
            MemberRecord {
                incarnation,
                ..record
            },
        );
        true
    }

    /// Issues the `left` record. After that, this node refutes nothing.
    pub(crate) fn leave(&mut self, now: Timestamp) {
        let record = MemberRecord {
            lifecycle: Lifecycle::Left,
            ..self.member.record().clone()
        };
        self.issue(now, record);
        self.has_left = true;
    }

    /// Handles an update about this node. Returns whether this node has issued a newer record.
    pub(crate) fn handle_update(
        &mut self,
        now: Timestamp,
        context: &mut SwimContext,
        update: &UpdateRef<'_>,
    ) -> bool {
        match update {
            UpdateRef::Accusation(accusation) => self.handle_accusation(now, context, accusation),
            UpdateRef::Record(record) => self.handle_record(now, context, record),
        }
    }

    /// Returns whether an update accuses an older version of this node. Then the accuser has missed
    /// the newer record.
    pub(crate) fn is_outdated(&self, update: &UpdateRef<'_>) -> bool {
        let current = self.member.version();
        matches!(update, UpdateRef::Accusation(accusation)
            if accusation.generation == current.generation && accusation.incarnation < current.incarnation)
    }

    fn handle_record(
        &mut self,
        now: Timestamp,
        context: &mut SwimContext,
        record: &RecordRef<'_>,
    ) -> bool {
        let current = self.member.version();
        let theirs = record.version();
        let is_ours = *record.encoded == **self.member.encoded();
        if self.has_left || is_ours || theirs.generation < current.generation {
            return false;
        }
        if theirs.generation > current.generation {
            self.request_generation(context, theirs.generation);
            return false;
        }
        if theirs.incarnation < current.incarnation {
            return false;
        }
        self.bump_incarnation(now, context, theirs.incarnation, ForeignUpdate::Record)
    }

    fn handle_accusation(
        &mut self,
        now: Timestamp,
        context: &mut SwimContext,
        accusation: &AccusationRef<'_>,
    ) -> bool {
        let current = self.member.version();
        let is_ours = accusation.incarnation == current.incarnation
            || accusation.incarnation > current.incarnation && !self.signer.is_signing();
        let applies = accusation.generation == current.generation && is_ours && !self.has_left;
        applies
            && self.bump_incarnation(
                now,
                context,
                accusation.incarnation,
                ForeignUpdate::Accusation,
            )
    }

    pub(crate) const fn member(&self) -> &Member {
        &self.member
    }

    pub(crate) fn id(&self) -> &MemberId {
        self.member.id()
    }

    /// Returns whether this node signs its records.
    pub(crate) const fn is_signed(&self) -> bool {
        self.signer.is_signing()
    }

    /// Returns whether this node has started to leave.
    pub(crate) const fn has_left(&self) -> bool {
        self.has_left
    }

    /// Issues an incarnation above this one. If that is not possible, asks for a new generation,
    /// but only if other members may accept the foreign update. They do if it is a record
    /// or an accusation of the version that this node has issued.
    fn bump_incarnation(
        &mut self,
        now: Timestamp,
        context: &mut SwimContext,
        above: Incarnation,
        cause: ForeignUpdate,
    ) -> bool {
        let current = self.member.version();
        let jump = above.get().saturating_sub(current.incarnation.get());
        let next = above.next().filter(|_| jump <= INCARNATION_JUMP_MAX);
        let Some(incarnation) = next else {
            if cause == ForeignUpdate::Record || jump == 0 {
                self.request_generation(context, current.generation);
            }
            return false;
        };
        context.stats.contested += 1;
        #[cfg(feature = "fault-injection")]
        let incarnation = match context.fault_switch {
            Some(FaultSwitch::RefutationDropped) => return false,
            Some(FaultSwitch::IncarnationNotRaised) => current.incarnation,
            _ => incarnation,
        };
        let record = MemberRecord {
            incarnation,
            ..self.member.record().clone()
        };
        context.stats.refutations += 1;
        self.issue(now, record);
        true
    }

    /// Asks for a generation above this one, unless this node has done so already.
    fn request_generation(&mut self, context: &mut SwimContext, above: Generation) {
        if self.generation_requested < Some(above) {
            self.generation_requested = Some(above);
            context.push(SwimAction::NeedsGeneration { above });
        }
    }

    fn issue(&mut self, now: Timestamp, record: MemberRecord) {
        self.member = Member::local(now, record, &self.signer);
    }
}

/// Signs this node's own records, or leaves them unsigned. The layers above own the key.
///
/// Signing happens inside of the state machine, because a refutation is sent in the same step in
/// which the accusation arrives.
#[derive(Clone, Default)]
pub struct RecordSigner(Option<Arc<SignFn>>);

type SignFn = dyn Fn(&[u8]) -> [u8; SIGNATURE_LEN] + Send + Sync;

impl RecordSigner {
    /// Creates a signer from a function. The function must return the same signature for the same
    /// bytes each time.
    #[must_use]
    pub fn new(sign: impl Fn(&[u8]) -> [u8; SIGNATURE_LEN] + Send + Sync + 'static) -> Self {
        Self(Some(Arc::new(sign)))
    }

    /// Returns whether records are signed. If they are, no other node can issue records of this
    /// one.
    const fn is_signing(&self) -> bool {
        self.0.is_some()
    }

    /// Encodes and signs a record of this node.
    pub(crate) fn encode(&self, record: &MemberRecord) -> Arc<[u8]> {
        let body = record_body(record);
        #[cfg(feature = "fault-injection")]
        let body = crate::wire::next_release::extend(record.protocols, body);
        match &self.0 {
            None => encode_signed_body(&body, &[]).into(),
            Some(sign) => encode_signed_body(&body, &sign(&body)).into(),
        }
    }
}

impl fmt::Debug for RecordSigner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "RecordSigner({})", self.is_signing())
    }
}
