//! [`DriverCommand`] and [`ReloadRequest`]: the requests of handles to the driver, and to the task
//! that loads certificate files.

use std::time::Duration;

use tokio::sync::oneshot;

use crate::error::ReloadError;
use phalanx_gossip::member::MemberId;
use phalanx_protocol::membership::{
    BarrierOutcome, ConnectivityCheckError, Membership, PeerCheckReport, PropagationBarrier,
};
use phalanx_time::Timestamp;
use phalanx_trust::TlsConfig;

/// A command from a handle to the driver.
pub(crate) enum DriverCommand {
    /// Stop without a message to other members.
    Abort,
    /// Give the state machine a command, carry out all outputs, and then notify the caller.
    Run(MembershipCommand, oneshot::Sender<()>),
    /// Ask all live members whether they reach and trust each other, or whether they would trust
    /// these certificates of this node.
    CheckConnectivity(Option<Vec<Vec<u8>>>, ConnectivityReplySender),
    /// Leave the cluster, and then stop. The time is the longest wait for open work.
    Leave(Duration),
}

/// A request from one of the node's own tasks.
///
/// Unlike [`DriverCommand`]s, these travel on a queue that doesn't keep the node alive, so they
/// still work while the node leaves after its last handle was dropped.
pub(crate) enum InternalCommand {
    PollBarrier(BarrierPoll),
    #[cfg_attr(
        not(feature = "messaging"),
        expect(dead_code, reason = "only the messaging layer needs it, to dial")
    )]
    Run(MembershipCommand),
}

/// Asks a member whether an update has reached it.
#[derive(Debug)]
pub(crate) struct BarrierPoll {
    pub(crate) member: MemberId,
    pub(crate) barrier: PropagationBarrier,
    pub(crate) timeout: Duration,
    pub(crate) reply: oneshot::Sender<BarrierOutcome>,
}

/// A command for the state machine.
pub(crate) type MembershipCommand = Box<dyn FnOnce(&mut Membership, Timestamp) + Send>;

/// The caller that waits for a connectivity check.
pub(crate) type ConnectivityReplySender =
    oneshot::Sender<Result<Vec<PeerCheckReport>, ConnectivityCheckError>>;

/// The result of loading certificates again.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ReloadOutcome {
    /// True if the node presents another certificate than before.
    pub is_renewed: bool,
    /// The subject of the certificate in the files.
    pub subject: String,
    /// The last second at which that certificate is valid.
    pub not_after: Timestamp,
    /// The number of trusted certificates.
    pub anchors: usize,
    /// The number of trusted certificates that the files no longer list. The node trusts them until
    /// no member needs them.
    pub previous_anchors: usize,
    /// The members that would not trust the certificate yet. The node presents its previous one
    /// until they do.
    pub waiting_for: Vec<MemberId>,
    /// The latest time at which the node presents the certificate, if it waits.
    pub deadline: Option<Timestamp>,
}

/// The caller that waits for a reload.
pub(crate) type ReloadReplySender = oneshot::Sender<Result<ReloadOutcome, ReloadError>>;

/// Whether replaced certificates remain trusted for a while after a reload.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[doc(hidden)]
pub enum TrustOverlap {
    /// Keep trusting them during the overlap period.
    #[default]
    Keep,
    /// Trust only what the certificate files list now.
    Skip,
}

/// A request to load the files now.
#[derive(Default)]
pub(crate) struct ReloadRequest {
    /// New settings, which replace the old ones if they are valid.
    pub(crate) options: Option<Box<TlsConfig>>,
    pub(crate) overlap: TrustOverlap,
    /// The caller, if one waits.
    pub(crate) reply: Option<ReloadReplySender>,
}
