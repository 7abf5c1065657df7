//! [`Event`] has everything that a node reports to its program, and the texts for humans.
//!
//! This file is the only place that lists the events. The log, the management port, the command
//! line, `docs/reference/events.md` and the simulator's transcripts take names, texts and fields
//! from here. A new event needs a variant and an arm in [`Event::details`]. The documentation of
//! the variant is its meaning.

use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

use serde::{Serialize, Serializer};

use crate::member::{ClusterOrigin, Generation, Incarnation, MemberId, MemberRecord};
use crate::wire::correlation_id::CorrelationId;
use crate::wire::refusal::RefusalCode;

/// Defines [`Event`]. Struct variants are written `Name => constructor { … }` and must be marked
/// `#[non_exhaustive]`, so other packages need the hidden constructor to create them.
macro_rules! events {
    ($(
        $(#[doc = $doc:literal])+
        $(#[non_exhaustive $($open:tt)?])?
        $name:ident
        $( ( $payload:ty ) )?
        $( => $new:ident { $( $(#[doc = $about:literal])+ $(#[doc($hidden:ident)])? $field:ident: $of:ty, )+ } )?,
    )+) => {
        /// A change that a node reports.
        ///
        /// A member's events follow the pattern `MemberJoined (MemberSuspected MemberRefuted)*
        /// MemberSuspected? (MemberLeft | MemberDied) MemberJoined …`. `MemberUpdated` and the two
        /// UDP events may appear at any point while the member is live. Every death and every
        /// return is reported, so applying the events in order tells you which members are live.
        ///
        /// # Examples
        ///
        /// ```no_run
        /// # use phalanx_gossip::event as phalanx;
        /// # async fn example(event: phalanx::Event) -> Result<(), Box<dyn std::error::Error>> {
        /// match &event {
        ///     phalanx::Event::MemberJoined(record) => println!("welcome, {}", record.id),
        ///     other => println!("{other}"),
        /// }
        /// # Ok(())
        /// # }
        /// ```
        #[derive(Clone, Debug, PartialEq, Eq)]
        #[non_exhaustive]
        pub enum Event {
            $(
                $(#[doc = $doc])+
                $(#[non_exhaustive $($open)?])?
                $name
                $( ( $payload ) )?
                $( { $( $(#[doc = $about])+ $(#[doc($hidden)])? $field: $of, )+ } )?,
            )+
        }

        impl Event {
            $($(
                #[doc(hidden)]
                #[must_use]
                pub const fn $new($( $field: $of ),+) -> Self {
                    Self::$name { $( $field ),+ }
                }
            )?)+

            /// The name and the meaning of every event, by name.
            #[doc(hidden)]
            pub const ALL: &'static [(&'static str, &'static str)] =
                &[$( (stringify!($name), concat!($($doc),+).trim_ascii_start()), )+];

            /// The name of the event.
            #[must_use]
            pub const fn name(&self) -> &'static str {
                match self { $( Self::$name { .. } => stringify!($name), )+ }
            }
        }
    };
}

events! {
    /// A node from another cluster answers at a member's address, so this node stops dialing it.
    #[non_exhaustive]
    AddressTaken => address_taken {
        /// The address at which the other node has responded.
        addr: SocketAddr,
        /// The member that had it.
        member: MemberId,
        /// The cluster that has it now, if its name is the same.
        #[doc(hidden)]
        by: Option<ClusterOrigin>,
    },
    /// No contact point is responding. The node runs alone and keeps trying.
    Alone,
    /// A member's certificate expired. Its connections are refused until it is renewed.
    CertificateExpired(MemberRecord),
    /// This cluster merged with another because a contact point connected them.
    #[non_exhaustive]
    ClustersMerged => clusters_merged {
        /// The older cluster, whose identity stays.
        #[doc(hidden)]
        older: ClusterOrigin,
        /// The other one.
        #[doc(hidden)]
        newer: ClusterOrigin,
        /// The address of the contact point, if this node was an end of that connection.
        contact: Option<SocketAddr>,
    },
    /// A contact point refused this node.
    #[non_exhaustive]
    JoinRefused => join_refused {
        /// The address of the contact point.
        addr: SocketAddr,
        /// Why the contact point refuses the join.
        code: RefusalCode,
        /// The reason why the contact point could not connect back, if `code` says so.
        cause: Option<RefusalCode>,
        /// The time until this node tries again, if it only has to wait.
        after: Option<Duration>,
        /// The address of this node that the contact point cannot reach, if that is the reason.
        dialed_back: Option<SocketAddr>,
        /// The id of the connection in the logs of both ends, if it is known.
        correlation: Option<CorrelationId>,
    },
    /// This node left the cluster.
    #[non_exhaustive]
    LeaveFinished => leave_finished {
        /// The number of members that acknowledged the leave.
        acknowledged: usize,
    },
    /// A member failed to refute a suspicion in time, or was replaced by a newer generation.
    #[non_exhaustive]
    MemberDied => member_died {
        /// Its last record.
        record: MemberRecord,
        /// This node, because each member declares deaths itself. It is the member itself if a
        /// later generation replaced it.
        by: MemberId,
    },
    /// A member's tombstone expired or was removed by an operator.
    MemberForgotten(MemberId),
    /// A member joined or was first discovered. If it has metadata, it enters the live view only
    /// after `MetadataChanged`.
    MemberJoined(MemberRecord),
    /// A member left the cluster.
    MemberLeft(MemberRecord),
    /// A suspected member proved that it is alive.
    MemberRefuted(MemberRecord),
    /// A member missed a probe and will be declared dead unless it refutes the suspicion.
    #[non_exhaustive]
    MemberSuspected => member_suspected {
        /// Its record.
        record: MemberRecord,
        /// The member whose probe it missed.
        by: MemberId,
    },
    /// A member's record changed, for example by draining or renewing its certificate. Metadata
    /// changes only cause `MetadataChanged`, and quick restarts cause `MemberDied` and
    /// `MemberJoined`.
    MemberUpdated(MemberRecord),
    /// A member's metadata changed. Rapid changes may be coalesced, but the last is always
    /// reported.
    #[non_exhaustive]
    MetadataChanged => metadata_changed {
        /// The member whose metadata has changed.
        id: MemberId,
        /// The new version, or 0 if a new generation of the member has no metadata.
        version: u64,
        /// The keys that were added, changed or removed since the previous event, in order. After a
        /// restart of the member, these are all its previous and present keys.
        keys: Vec<String>,
    },
    /// This node joined its cluster or found itself alone.
    Ready,
    /// This node or a peer refused a connection. Limited to ten events per code per minute, though
    /// `/refusals` counts them all.
    #[non_exhaustive]
    Refused => refused {
        /// The address of the other end.
        peer: SocketAddr,
        /// The member id that the other end gave, if it gave one.
        id: Option<MemberId>,
        /// Why the connection was refused.
        code: RefusalCode,
        /// True if this node refused.
        by_us: bool,
        /// The id of the connection in the logs of both ends, if it is known.
        correlation: Option<CorrelationId>,
    },
    /// This node is stopping because the cluster refused it or a newer generation replaced it.
    #[non_exhaustive]
    Stopped => stopped {
        /// Why the node cannot be a member.
        code: RefusalCode,
        /// The address of the node that refused last.
        addr: Option<SocketAddr>,
        /// The id of that connection in the logs of both ends, if it is known.
        correlation: Option<CorrelationId>,
    },
    /// This node and a contact point disagree on TLS, and will stay in separate clusters until all
    /// nodes agree.
    #[non_exhaustive]
    TlsModeMismatch => tls_mode_mismatch {
        /// The address of the contact point.
        addr: SocketAddr,
        /// True if this node has TLS.
        has_tls: bool,
    },
    /// A member is reachable over UDP again.
    UdpReachable(MemberId),
    /// A member is reachable over TCP but not UDP.
    UdpUnreachable(MemberId),
}

/// The importance of an event.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Severity {
    /// The node cannot go on.
    Error,
    /// An operator should look at it.
    Warning,
    /// It is worth knowing.
    #[default]
    Info,
    /// Only a developer needs it.
    Debug,
}

/// An event as texts and fields.
#[derive(Clone, Debug, Default, Serialize)]
#[non_exhaustive]
pub struct EventDetails<'a> {
    /// The importance of the event.
    pub severity: Severity,
    /// The message for a log. It has no values, so that a search finds all events of this kind.
    pub message: &'static str,
    /// The event as a sentence with values. It leaves out the code of a refusal.
    pub text: String,
    /// The member in question.
    pub member: Option<&'a MemberId>,
    /// The member that suspects it, or that declared it dead.
    pub by: Option<&'a MemberId>,
    /// The address of the member, or of the node that refused this one.
    pub addr: Option<SocketAddr>,
    /// The address of the other end of a refused connection.
    pub peer: Option<SocketAddr>,
    /// The generation of the member.
    pub generation: Option<Generation>,
    /// The incarnation of the member.
    pub incarnation: Option<Incarnation>,
    /// The version of the member's metadata.
    pub version: Option<u64>,
    /// The keys of the member's metadata that have changed.
    pub keys: Option<&'a [String]>,
    /// The reason for a refusal, or for the end of the node.
    pub code: Option<RefusalCode>,
    /// The reason why a contact point could not connect back.
    pub cause: Option<RefusalCode>,
    /// The time until this node tries to join again.
    #[serde(with = "humantime_serde")]
    pub after: Option<Duration>,
    /// True if this node refused the connection.
    pub by_us: Option<bool>,
    /// The id of the connection in the logs of both ends.
    pub correlation: Option<CorrelationId>,
    /// The number of members that acknowledged the leave.
    pub acknowledged: Option<usize>,
    /// The cluster that another one has become a part of, or that has the address of a member.
    pub cluster: Option<ClusterOrigin>,
    /// The cluster that has become a part of another one.
    pub merged: Option<ClusterOrigin>,
}

impl Event {
    /// Returns the event as texts and fields.
    #[doc(hidden)]
    #[must_use]
    pub fn details(&self) -> EventDetails<'_> {
        use Severity::{Debug, Error, Info, Warning};
        match self {
            Self::AddressTaken { addr, member, by } => EventDetails {
                addr: Some(*addr),
                cluster: *by,
                ..texts(
                    Warning,
                    "a member's address now belongs to another cluster; no longer dialing it",
                    format!("member {member}'s address {addr} now belongs to another cluster"),
                )
                .with_member(member)
            },
            // One of the nodes that start together is the first. The node warns if this lasts.
            Self::Alone => texts(
                Info,
                "no contact point is responding; running alone and retrying",
                "this node cannot reach any contact point",
            ),
            Self::CertificateExpired(record) => texts(
                Warning,
                "a member's certificate has expired; refusing its connections until it is renewed",
                format!(
                    "member {} has an expired certificate; refusing its connections",
                    record.id
                ),
            )
            .with_record(record),
            Self::ClustersMerged {
                older,
                newer,
                contact,
            } => EventDetails {
                addr: *contact,
                cluster: Some(*older),
                merged: Some(*newer),
                ..texts(
                    Warning,
                    "two clusters merged",
                    format!(
                        "two clusters merged: one {}, the other {}",
                        older.describe(),
                        newer.describe()
                    ),
                )
            },
            Self::JoinRefused {
                addr,
                code,
                cause,
                after,
                dialed_back,
                correlation,
            } => EventDetails {
                addr: Some(*addr),
                code: Some(*code),
                cause: *cause,
                after: *after,
                correlation: *correlation,
                ..texts(
                    Warning,
                    "a contact point refused to let this node join",
                    match dialed_back {
                        Some(at) => format!("contact point {addr} cannot reach this node at {at}"),
                        None => format!("contact point {addr} refused to let this node join"),
                    },
                )
            },
            Self::LeaveFinished { acknowledged } => EventDetails {
                acknowledged: Some(*acknowledged),
                ..texts(Info, "left the cluster", "this node left the cluster")
            },
            Self::MemberDied { record, by } => EventDetails {
                by: Some(by),
                ..texts(
                    Warning,
                    "member died",
                    format!("member {} was declared dead by member {by}", record.id),
                )
                .with_record(record)
            },
            Self::MemberForgotten(id) => texts(
                Info,
                "member forgotten",
                format!("member {id} was forgotten"),
            )
            .with_member(id),
            Self::MemberJoined(record) => texts(
                Info,
                "member joined",
                format!("member {} joined", record.id),
            )
            .with_record(record),
            Self::MemberLeft(record) => {
                texts(Info, "member left", format!("member {} left", record.id)).with_record(record)
            }
            Self::MemberRefuted(record) => texts(
                Info,
                "member refuted the suspicion",
                format!("member {} refuted the suspicion", record.id),
            )
            .with_record(record),
            Self::MemberSuspected { record, by } => EventDetails {
                by: Some(by),
                ..texts(
                    Warning,
                    "member suspected",
                    format!("member {} is suspected by member {by}", record.id),
                )
                .with_record(record)
            },
            Self::MemberUpdated(record) => texts(
                Info,
                "member updated",
                format!("member {} announced a change, such as a drain", record.id),
            )
            .with_record(record),
            Self::MetadataChanged { id, version, keys } => EventDetails {
                version: Some(*version),
                keys: Some(keys),
                ..texts(
                    Debug,
                    "member metadata changed",
                    format!("member {id} updated its metadata to version {version}"),
                )
                .with_member(id)
            },
            Self::Ready => texts(Info, "ready", "this node is ready"),
            Self::Refused {
                peer,
                id,
                code,
                by_us,
                correlation,
            } => {
                let remote = match id {
                    Some(id) => format!("member {id} at {peer}"),
                    None => peer.to_string(),
                };
                let base = match (by_us, code.is_permanent()) {
                    (true, _) => texts(
                        if is_noise(*code) { Debug } else { Warning },
                        "refused a peer",
                        format!("{remote} was refused"),
                    ),
                    (false, true) => texts(
                        Warning,
                        "a peer refused this node",
                        format!("{remote} refused this node"),
                    ),
                    (false, false) => texts(
                        Info,
                        "a peer temporarily refused this node",
                        format!("{remote} refused this node"),
                    ),
                };
                EventDetails {
                    peer: Some(*peer),
                    member: id.as_ref(),
                    code: Some(*code),
                    by_us: Some(*by_us),
                    correlation: *correlation,
                    ..base
                }
            }
            Self::Stopped {
                code,
                addr,
                correlation,
            } => EventDetails {
                addr: *addr,
                code: Some(*code),
                correlation: *correlation,
                ..texts(
                    Error,
                    "stopping: the cluster refused this node",
                    "this node stopped permanently",
                )
            },
            Self::TlsModeMismatch { addr, has_tls } => EventDetails {
                addr: Some(*addr),
                ..if *has_tls {
                    texts(
                        Warning,
                        "contact points have TLS disabled; TLS nodes will form a separate cluster \
                         until it is enabled everywhere",
                        format!(
                            "contact point {addr} has TLS disabled but this node has it \
                            enabled, so they will stay in separate clusters until the settings \
                            match"
                        ),
                    )
                } else {
                    texts(
                        Warning,
                        "contact points have TLS enabled; plaintext nodes will form a separate \
                         cluster until all nodes use the same setting",
                        format!(
                            "contact point {addr} has TLS enabled but this node has it \
                            disabled, so they will stay in separate clusters until the settings \
                            match"
                        ),
                    )
                }
            },
            Self::UdpReachable(id) => texts(
                Info,
                "member is reachable over UDP again",
                format!("member {id} is reachable over UDP again"),
            )
            .with_member(id),
            Self::UdpUnreachable(id) => texts(
                Warning,
                "member is reachable over TCP but not UDP; check for a firewall",
                format!("member {id} is reachable over TCP but not UDP"),
            )
            .with_member(id),
        }
    }
}

/// Describes the event in one sentence.
impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let details = self.details();
        match details.code {
            Some(code) => write!(f, "{}: {code}", details.text),
            None => f.write_str(&details.text),
        }
    }
}

impl Serialize for Event {
    /// Writes [`Event::name`] as `kind`, followed by the same set of fields for every event. Fields
    /// that don't apply are null.
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        #[derive(Serialize)]
        struct SerializedEvent<'a> {
            kind: &'static str,
            #[serde(flatten)]
            details: EventDetails<'a>,
        }
        let fields = SerializedEvent {
            kind: self.name(),
            details: self.details(),
        };
        fields.serialize(serializer)
    }
}

/// Returns the texts of an event, without any field.
fn texts(
    severity: Severity,
    message: &'static str,
    text: impl Into<String>,
) -> EventDetails<'static> {
    EventDetails {
        severity,
        message,
        text: text.into(),
        ..EventDetails::default()
    }
}

impl<'a> EventDetails<'a> {
    fn with_member(self, id: &'a MemberId) -> Self {
        Self {
            member: Some(id),
            ..self
        }
    }

    fn with_record(self, record: &'a MemberRecord) -> Self {
        Self {
            addr: Some(record.addr),
            generation: Some(record.generation),
            incarnation: Some(record.incarnation),
            ..self.with_member(&record.id)
        }
    }
}

/// Returns whether any node can cause this refusal at any time, so that it has little meaning for
/// an operator.
const fn is_noise(code: RefusalCode) -> bool {
    use RefusalCode::{
        Busy, HandshakeFailed, HandshakeTimeout, NotPending, ProtocolViolation, Unreachable,
    };
    matches!(
        code,
        Busy | HandshakeFailed | HandshakeTimeout | NotPending | ProtocolViolation | Unreachable
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn event_list_is_sorted_with_unique_descriptions() {
        assert!(Event::ALL.is_sorted());
        for (at, (name, meaning)) in Event::ALL.iter().enumerate() {
            assert!(
                meaning.ends_with('.') && !meaning.contains("  "),
                "{name}: {meaning}"
            );
            let mut others = Event::ALL[at + 1..].iter();
            assert!(
                others.all(|(_, other)| other != meaning),
                "{name}: {meaning}"
            );
        }
    }

    #[test]
    fn refusal_event_severity_depends_on_refusal_code() {
        let refused = |code, by_us| Event::Refused {
            peer: SocketAddr::from(([127, 0, 0, 1], 1)),
            id: None,
            code,
            by_us,
            correlation: None,
        };
        for (code, by_us, expected) in [
            (RefusalCode::HandshakeFailed, true, Severity::Debug),
            (RefusalCode::UnknownIssuer, true, Severity::Warning),
            (RefusalCode::UnknownIssuer, false, Severity::Warning),
            (RefusalCode::Busy, false, Severity::Info),
        ] {
            let event = refused(code, by_us);
            assert_eq!(event.details().severity, expected, "{code} {by_us}");
        }
    }
}
