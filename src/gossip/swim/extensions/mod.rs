//! The larger additions to SWIM's and Lifeguard's failure detection.
//!
//! Each module explains the problem it solves and names a test that fails without it. An extension
//! keeps its state in private fields and only makes decisions, while the core tells it what
//! happened and sends the messages. Extensions can't be disabled.
//!
//! | extension | type | held by |
//! |---|---|---|
//! | [`batch`] | `Batch` | `state/suspicion` |
//! | [`burst`] | `ProbeBurst` | `probe/prober` |
//! | [`final_check`] | `FinalCheck` | each suspicion |
//! | [`late_acks`] | `LateAcks` | `probe/prober` |
//! | [`paused_process`] | `PauseAllowance` | each suspicion |
//! | [`port_check`] | `PortChecks`, `ExitEvidence` | `probe/prober`, each member's row |
//! | [`private_accusations`] | `Credibility` | `probe/prober` |
//! | [`relay_choice`] | `Responders`, `KnownRelay` | `probe/prober`, each member's row |
//! | [`tcp_fallback`] | `TcpFallback` | each probe |

pub(super) mod batch;
pub(super) mod burst;
pub(super) mod final_check;
pub(super) mod late_acks;
pub(super) mod paused_process;
pub(super) mod port_check;
pub(super) mod private_accusations;
pub(super) mod relay_choice;
pub(super) mod tcp_fallback;

/// Up to this cluster size, suspicions aren't batched and don't trigger probe bursts. There aren't
/// many members to lose, so it's better to report each death as early as possible.
const SMALL_CLUSTER_MAX: usize = 7;
/// Minimum number of unresponsive members that counts as a mass failure.
const MASS_FAILURE_MIN: usize = 3;
