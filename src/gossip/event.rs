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
    /// A node of another cluster responds at the address of a member. This node no longer looks for
    /// the member there.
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
    /// No contact point responds. The node is alone in its cluster for now, and keeps trying.
    Alone,
    /// A member's certificate has expired. The member gets no connection until it has a new one.
    CertificateExpired(MemberRecord),
    /// This node's cluster and another one have merged, because a contact point connects them.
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
    /// This node has left the cluster.
    #[non_exhaustive]
    LeaveFinished => leave_finished {
        /// The number of members that acknowledged the leave.
        acknowledged: usize,
    },
    /// A member did not refute a suspicion in time, or a later generation has replaced it.
    #[non_exhaustive]
    MemberDied => member_died {
        /// Its last record.
        record: MemberRecord,
        /// This node, because each member declares deaths itself. It is the member itself if a
        /// later generation replaced it.
        by: MemberId,
    },
    /// The tombstone of a member was removed, because its time was over or an operator removed it.
    MemberForgotten(MemberId),
    /// A member joined, or this node learned of it for the first time. If it has metadata, it is in
    /// the live view only after `MetadataChanged`.
    MemberJoined(MemberRecord),
    /// A member left the cluster.
    MemberLeft(MemberRecord),
    /// A suspected member responded. It is alive.
    MemberRefuted(MemberRecord),
    /// A member missed a probe. It is declared dead unless it refutes the suspicion in time.
    #[non_exhaustive]
    MemberSuspected => member_suspected {
        /// Its record.
        record: MemberRecord,
        /// The member whose probe it missed.
        by: MemberId,
    },
    /// The record of a member changed, for example because it drains or has a new certificate. New
    /// metadata causes only `MetadataChanged`. A quick restart causes `MemberDied` and
    /// `MemberJoined`.
    MemberUpdated(MemberRecord),
    /// This node has new metadata of a member. Of several quick changes, only the last one is
    /// certain to be reported.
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
    /// This node is ready, because it has joined its cluster or found that it is alone.
    Ready,
    /// This node refused a connection, or the other end did. A node reports ten with the same code
    /// in a minute; `/refusals` counts all.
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
    /// This node ends, because its cluster refused it or a later generation has replaced it.
    #[non_exhaustive]
    Stopped => stopped {
        /// Why the node cannot be a member.
        code: RefusalCode,
        /// The address of the node that refused last.
        addr: Option<SocketAddr>,
        /// The id of that connection in the logs of both ends, if it is known.
        correlation: Option<CorrelationId>,
    },
    /// Either this node or a contact point has TLS, but not both. They are in separate clusters
    /// until all nodes have the same setting.
    #[non_exhaustive]
    TlsModeMismatch => tls_mode_mismatch {
        /// The address of the contact point.
        addr: SocketAddr,
        /// True if this node has TLS.
        has_tls: bool,
    },
    /// A member responds over UDP again.
    UdpReachable(MemberId),
    /// A member responds over TCP but not over UDP.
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
                    "another cluster has the address of a member; this node no longer connects to it",
                    format!("another cluster has {addr}, the address of member {member}"),
                )
                .with_member(member)
            },
            // One of the nodes that start together is the first. The node warns if this lasts.
            Self::Alone => texts(
                Info,
                "no contact point responds; this node is alone and keeps trying",
                "this node reaches no contact point",
            ),
            Self::CertificateExpired(record) => texts(
                Warning,
                "a member's certificate has expired; refusing its connections until it is renewed",
                format!("member {} has an expired certificate; it gets no connection", record.id),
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
                        "two clusters merged, {} and {}",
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
                    "a contact point refused the join of this node",
                    match dialed_back {
                        Some(at) => format!("contact point {addr} does not reach this node at {at}"),
                        None => format!("contact point {addr} refused the join of this node"),
                    },
                )
            },
            Self::LeaveFinished { acknowledged } => EventDetails {
                acknowledged: Some(*acknowledged),
                ..texts(Info, "left the cluster", "this node has left")
            },
            Self::MemberDied { record, by } => EventDetails {
                by: Some(by),
                ..texts(Warning, "member died", format!("member {} is dead, says member {by}", record.id))
                    .with_record(record)
            },
            Self::MemberForgotten(id) => {
                texts(Info, "member forgotten", format!("member {id} is forgotten")).with_member(id)
            }
            Self::MemberJoined(record) => {
                texts(Info, "member joined", format!("member {} joined", record.id)).with_record(record)
            }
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
                    "a member's metadata has changed",
                    format!("member {id} changed its metadata to version {version}"),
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
                        "a peer is refused",
                        format!("{remote} was refused"),
                    ),
                    (false, true) => texts(
                        Warning,
                        "a peer refuses this node",
                        format!("{remote} refused this node"),
                    ),
                    (false, false) => texts(
                        Info,
                        "a peer refuses this node for now",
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
                ..texts(Error, "this node ends, because its cluster refused it", "this node stops permanently")
            },
            Self::TlsModeMismatch { addr, has_tls } => EventDetails {
                addr: Some(*addr),
                ..if *has_tls {
texts(
                        Warning,
                        "contact points have no TLS; the nodes with TLS are in a separate cluster until all have it",
                        format!("contact point {addr} speaks plaintext, and this node has TLS: they are in two clusters until it has TLS too"),
                    )
} else {
texts(
                        Warning,
                        "contact points have TLS; the nodes without it are in a separate cluster until all have the same setting",
                        format!("contact point {addr} has TLS, and this node speaks plaintext: they are in two clusters until it does so too"),
                    )
}
            },
            Self::UdpReachable(id) => texts(
                Info,
                "a member responds over UDP again",
                format!("member {id} responds over UDP again"),
            )
            .with_member(id),
            Self::UdpUnreachable(id) => texts(
                Warning,
                "a member responds over TCP but not over UDP; check for a firewall",
                format!("member {id} responds over TCP but not over UDP"),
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
