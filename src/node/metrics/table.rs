//! [`METRICS`]: the table of all metrics, with their meaning and the way to read them.

use super::{Emit, MetricDefinition, MetricKind, MetricsSnapshot};
use crate::MessagingStats;
use phalanx_gossip::member::{MemberState, Role};
use phalanx_gossip::wire::message::MessageKind;
use phalanx_protocol::membership::{DatagramStats, QuorumStatus, TrafficStats};

/// Every metric of a node, in the order of its page in the documentation.
pub const METRICS: &[MetricDefinition<MetricsSnapshot>] = &[
    MetricDefinition {
        name: "phalanx_build_info",
        labels: &["version"],
        help: "1, with the version of the program.",
        read: MetricKind::Gauge(|_, emit| emit(&[env!("CARGO_PKG_VERSION")], 1.0)),
    },
    MetricDefinition {
        name: "phalanx_ready",
        labels: &[],
        help: "1 when the node has joined its cluster, or found that it is alone.",
        read: MetricKind::Gauge(|snapshot, emit| emit(&[], f64::from(u8::from(snapshot.is_ready)))),
    },
    MetricDefinition {
        name: "phalanx_members",
        labels: &["state"],
        help: "Members in the view of this node, including itself.",
        read: MetricKind::Gauge(members),
    },
    MetricDefinition {
        name: "phalanx_live_members",
        labels: &["role"],
        help: "Alive and suspect members, including this node.",
        read: MetricKind::Gauge(live_members),
    },
    MetricDefinition {
        name: "phalanx_cluster_info",
        labels: &["origin"],
        help: "1, with the origin of the cluster, if this node has met another member. Nodes with different values are in different clusters.",
        read: MetricKind::Gauge(|snapshot, emit| {
            if let Some(origin) = snapshot.origin {
                emit(&[&origin.to_string()], 1.0);
            }
        }),
    },
    MetricDefinition {
        name: "phalanx_quorum",
        labels: &[],
        help: "1 if the node has quorum, 0 if it has not, and -1 if that is unknown.",
        read: MetricKind::Gauge(|snapshot, emit| {
            let status = snapshot
                .quorum
                .map_or(QuorumStatus::Unknown, |count| count.status);
            let value = match status {
                QuorumStatus::Majority => 1.0,
                QuorumStatus::Minority => 0.0,
                _ => -1.0,
            };
            emit(&[], value);
        }),
    },
    MetricDefinition {
        name: "phalanx_voters_responding",
        labels: &[],
        help: "Voters that respond to this node, including itself if it is one.",
        read: MetricKind::Gauge(|snapshot, emit| {
            emit(
                &[],
                snapshot.quorum.map_or(0.0, |count| count.responding as f64),
            );
        }),
    },
    MetricDefinition {
        name: "phalanx_members_flapping",
        labels: &[],
        help: "Flapping members. `phalanx_members` also counts them, by their current state.",
        read: MetricKind::Gauge(|snapshot, emit| {
            let flapping = snapshot
                .members
                .iter()
                .filter(|member| member.is_flapping());
            emit(&[], flapping.count() as f64);
        }),
    },
    MetricDefinition {
        name: "phalanx_members_untrusted",
        labels: &[],
        help: "Members that others see, but whose certificates this node does not trust.",
        read: MetricKind::Gauge(|snapshot, emit| emit(&[], snapshot.untrusted as f64)),
    },
    MetricDefinition {
        name: "phalanx_pairs_without_udp",
        labels: &["reason"],
        help: "Live members that exchange no datagrams with this node, because they are lost on the way or one of the two has no socket.",
        read: MetricKind::Gauge(pairs_without_udp),
    },
    MetricDefinition {
        name: "phalanx_probes_total",
        labels: &[],
        help: "Probes started.",
        read: MetricKind::Counter(|snapshot, emit| {
            emit(&[], snapshot.stats.membership.swim.probes_started as f64)
        }),
    },
    MetricDefinition {
        name: "phalanx_probe_failures_total",
        labels: &[],
        help: "Probes without any ack, not even through other members or over TCP.",
        read: MetricKind::Counter(|snapshot, emit| {
            emit(&[], snapshot.stats.membership.swim.probes_failed as f64)
        }),
    },
    MetricDefinition {
        name: "phalanx_probe_round_trip_seconds",
        labels: &[],
        help: "Round trips of pings.",
        read: MetricKind::Histogram(|snapshot| snapshot.stats.membership.swim.round_trips),
    },
    MetricDefinition {
        name: "phalanx_suspicions_total",
        labels: &[],
        help: "Suspicions after probes of this node.",
        read: MetricKind::Counter(|snapshot, emit| {
            emit(&[], snapshot.stats.membership.swim.suspicions_raised as f64)
        }),
    },
    MetricDefinition {
        name: "phalanx_false_alarms_total",
        labels: &[],
        help: "Suspicions after probes of this node that were refuted.",
        read: MetricKind::Counter(|snapshot, emit| {
            emit(&[], snapshot.stats.membership.swim.false_alarms as f64)
        }),
    },
    MetricDefinition {
        name: "phalanx_refutations_total",
        labels: &[],
        help: "Suspicions about itself that this node has refuted.",
        read: MetricKind::Counter(|snapshot, emit| {
            emit(&[], snapshot.stats.membership.swim.refutations as f64)
        }),
    },
    MetricDefinition {
        name: "phalanx_local_health_score",
        labels: &[],
        help: "Slowness of this node itself, which extends its probes. 0 is healthy.",
        read: MetricKind::Gauge(|snapshot, emit| {
            emit(&[], f64::from(snapshot.stats.membership.awareness))
        }),
    },
    MetricDefinition {
        name: "phalanx_late_wakes_total",
        labels: &[],
        help: "Times that the process was paused for more than a quarter of the probe interval.",
        read: MetricKind::Counter(|snapshot, emit| emit(&[], snapshot.stats.late_wakes as f64)),
    },
    MetricDefinition {
        name: "phalanx_datagrams_sent_total",
        labels: &["kind"],
        help: "Datagrams sent, by their first message.",
        read: MetricKind::Counter(|snapshot, emit| {
            traffic(&snapshot.datagrams().sent_by_kind, emit, |one| {
                one.datagrams
            })
        }),
    },
    MetricDefinition {
        name: "phalanx_datagrams_sent_bytes_total",
        labels: &["kind"],
        help: "Payloads of these datagrams, in bytes.",
        read: MetricKind::Counter(|snapshot, emit| {
            traffic(&snapshot.datagrams().sent_by_kind, emit, |one| one.bytes)
        }),
    },
    MetricDefinition {
        name: "phalanx_datagrams_received_total",
        labels: &["kind"],
        help: "Datagrams received and accepted, by their first message.",
        read: MetricKind::Counter(|snapshot, emit| {
            traffic(&snapshot.datagrams().received_by_kind, emit, |one| {
                one.datagrams
            })
        }),
    },
    MetricDefinition {
        name: "phalanx_datagrams_received_bytes_total",
        labels: &["kind"],
        help: "Payloads of these datagrams, in bytes.",
        read: MetricKind::Counter(|snapshot, emit| {
            traffic(&snapshot.datagrams().received_by_kind, emit, |one| {
                one.bytes
            })
        }),
    },
    MetricDefinition {
        name: "phalanx_datagrams_dropped_total",
        labels: &["reason"],
        help: "Datagrams received and dropped.",
        read: MetricKind::Counter(datagrams_dropped),
    },
    MetricDefinition {
        name: "phalanx_datagram_errors_total",
        labels: &[],
        help: "Errors of the datagram socket.",
        read: MetricKind::Counter(|snapshot, emit| {
            emit(&[], snapshot.stats.datagram_errors as f64)
        }),
    },
    MetricDefinition {
        name: "phalanx_updates_received_total",
        labels: &["new"],
        help: "Updates received by gossip, by whether they were new.",
        read: MetricKind::Counter(updates),
    },
    MetricDefinition {
        name: "phalanx_syncs_total",
        labels: &["outcome"],
        help: "Syncs that have ended.",
        read: MetricKind::Counter(|snapshot, emit| {
            let syncs = snapshot.stats.membership.syncs;
            emit(&["completed"], syncs.completed as f64);
            emit(&["failed"], syncs.failed as f64);
        }),
    },
    MetricDefinition {
        name: "phalanx_connections",
        labels: &[],
        help: "Authenticated connections to other members.",
        read: MetricKind::Gauge(|snapshot, emit| emit(&[], snapshot.stats.membership.links as f64)),
    },
    MetricDefinition {
        name: "phalanx_connection_overflows_total",
        labels: &[],
        help: "Connections closed, because the other end did not read.",
        read: MetricKind::Counter(|snapshot, emit| emit(&[], snapshot.stats.overflows as f64)),
    },
    MetricDefinition {
        name: "phalanx_quic_fallbacks_total",
        labels: &[],
        help: "Message connections that use TCP although this node has QUIC.",
        read: MetricKind::Counter(|snapshot, emit| emit(&[], snapshot.stats.quic_fallbacks as f64)),
    },
    MetricDefinition {
        name: "phalanx_handshakes_total",
        labels: &["side", "outcome", "code", "key_exchange"],
        help: "Handshakes of new connections. `key_exchange` is none for plaintext.",
        read: MetricKind::Counter(handshakes),
    },
    MetricDefinition {
        name: "phalanx_refusals_total",
        labels: &["code"],
        help: "Refusals by this node or by others.",
        read: MetricKind::Counter(|snapshot, emit| {
            for refusal in &snapshot.refusals {
                emit(&[refusal.code.as_str()], refusal.count as f64);
            }
        }),
    },
    MetricDefinition {
        name: "phalanx_records_checked_total",
        labels: &["result"],
        help: "Signatures of new records that were checked. TLS only.",
        read: MetricKind::Counter(records),
    },
    MetricDefinition {
        name: "phalanx_certificate_expiry_seconds",
        labels: &["certificate"],
        help: "Expiry in seconds since 1970 of this node's certificate, and of the first one among live members. TLS only.",
        read: MetricKind::Gauge(certificate_expiry),
    },
    MetricDefinition {
        name: "phalanx_certificate_waiting",
        labels: &[],
        help: "1 while a new certificate waits until the other members trust it. TLS only.",
        read: MetricKind::Gauge(|snapshot, emit| {
            if let Some(status) = &snapshot.certificates {
                emit(&[], f64::from(u8::from(status.next.is_some())));
            }
        }),
    },
    MetricDefinition {
        name: "phalanx_trust_previous_anchors",
        labels: &[],
        help: "Certificates that are still trusted, but no longer in the node's files. TLS only.",
        read: MetricKind::Gauge(|snapshot, emit| {
            if let Some(status) = &snapshot.certificates {
                emit(&[], status.previous_anchors.len() as f64);
            }
        }),
    },
    MetricDefinition {
        name: "phalanx_messaging_connections",
        labels: &[],
        help: "Connections to other members for messages and byte streams.",
        read: MetricKind::Gauge(|snapshot, emit| {
            emit(&[], snapshot.messaging().connections as f64)
        }),
    },
    MetricDefinition {
        name: "phalanx_messaging_in_flight",
        labels: &["what"],
        help: "Open calls and byte streams of both ends, and callers that wait for a connection.",
        read: MetricKind::Gauge(|snapshot, emit| {
            let messaging = snapshot.messaging();
            emit(&["calls"], messaging.calls as f64);
            emit(&["streams"], messaging.streams as f64);
            emit(&["waiting"], messaging.waiting as f64);
        }),
    },
    MetricDefinition {
        name: "phalanx_messaging_call_seconds",
        labels: &[],
        help: "Duration of successful calls of this node.",
        read: MetricKind::Histogram(|snapshot| snapshot.messaging().requests.succeeded),
    },
    MetricDefinition {
        name: "phalanx_messaging_call_failures_total",
        labels: &["error"],
        help: "Failed calls of this node.",
        read: MetricKind::Counter(|snapshot, emit| {
            for (error, count) in snapshot.messaging().requests.failed() {
                emit(&[error], count as f64);
            }
        }),
    },
    MetricDefinition {
        name: "phalanx_messaging_received_bytes_total",
        labels: &[],
        help: "Bytes received on these connections.",
        read: MetricKind::Counter(|snapshot, emit| emit(&[], snapshot.messaging().bytes_in as f64)),
    },
    MetricDefinition {
        name: "phalanx_messaging_sent_bytes_total",
        labels: &[],
        help: "Bytes sent on these connections.",
        read: MetricKind::Counter(|snapshot, emit| {
            emit(&[], snapshot.messaging().bytes_out as f64)
        }),
    },
    MetricDefinition {
        name: "phalanx_queue_depth",
        labels: &["queue"],
        help: "Waiting updates for gossip, records without a signed identity, and commands for the node.",
        read: MetricKind::Gauge(|snapshot, emit| {
            emit(
                &["updates"],
                snapshot.stats.membership.updates_queued as f64,
            );
            emit(
                &["records"],
                snapshot.stats.membership.records.waiting as f64,
            );
            emit(&["commands"], snapshot.stats.commands_queued as f64);
        }),
    },
];

impl MetricsSnapshot {
    const fn messaging(&self) -> &MessagingStats {
        &self.stats.messaging
    }

    const fn datagrams(&self) -> &DatagramStats {
        &self.stats.membership.datagrams
    }
}

fn members(snapshot: &MetricsSnapshot, emit: &mut Emit<'_>) {
    use MemberState::{Alive, Dead, Left, Suspect};
    for state in [Alive, Suspect, Dead, Left] {
        let matching = snapshot
            .members
            .iter()
            .filter(|member| member.state() == state);
        emit(&[state.as_str()], matching.count() as f64);
    }
}

fn live_members(snapshot: &MetricsSnapshot, emit: &mut Emit<'_>) {
    for role in [Role::Broker, Role::Gateway] {
        let live = snapshot
            .members
            .iter()
            .filter(|it| it.state().is_live() && it.record().role == role);
        emit(&[role.as_str()], live.count() as f64);
    }
}

fn pairs_without_udp(snapshot: &MetricsSnapshot, emit: &mut Emit<'_>) {
    let Some((local, others)) = snapshot.members.split_first() else {
        return;
    };
    let live = || others.iter().filter(|member| member.state().is_live());
    let lost = live().filter(|member| member.is_udp_unreachable()).count();
    let has_none = live()
        .filter(|member| !(local.record().udp && member.record().udp))
        .count();
    emit(&["lost"], lost as f64);
    emit(&["no_socket"], has_none as f64);
}

fn traffic(
    traffic: &[TrafficStats; MessageKind::ALL.len()],
    emit: &mut Emit<'_>,
    of: fn(&TrafficStats) -> u64,
) {
    for (kind, one) in MessageKind::ALL.iter().zip(traffic) {
        emit(&[kind.as_str()], of(one) as f64);
    }
}

fn datagrams_dropped(snapshot: &MetricsSnapshot, emit: &mut Emit<'_>) {
    let stats = snapshot.datagrams();
    for (reason, count) in [
        ("bad_tag", stats.bad_tag),
        ("malformed", stats.malformed),
        ("other_cluster", stats.other_cluster),
        ("other_mode", stats.other_mode),
        ("other_recipient", stats.other_recipient),
        ("replayed", stats.replayed),
        ("unknown_key", stats.unknown_key),
        ("unknown_sender", stats.unknown_sender),
    ] {
        emit(&[reason], count as f64);
    }
}

fn updates(snapshot: &MetricsSnapshot, emit: &mut Emit<'_>) {
    let stats = &snapshot.stats.membership.swim;
    let known = stats.updates_received.saturating_sub(stats.updates_new);
    emit(&["true"], stats.updates_new as f64);
    emit(&["false"], known as f64);
}

fn handshakes(snapshot: &MetricsSnapshot, emit: &mut Emit<'_>) {
    for handshake in &snapshot.handshakes {
        let side = if handshake.is_dialed {
            "dialer"
        } else {
            "listener"
        };
        let outcome = if handshake.code.is_none() {
            "secured"
        } else {
            "failed"
        };
        let code = handshake.code.map_or("", |code| code.as_str());
        let key_exchange = handshake.key_exchange.unwrap_or_default();
        emit(&[side, outcome, code, key_exchange], handshake.count as f64);
    }
}

fn records(snapshot: &MetricsSnapshot, emit: &mut Emit<'_>) {
    if snapshot.certificates.is_none() {
        return;
    }
    let records = &snapshot.stats.membership.records;
    for (result, count) in [
        ("sybil_limited", records.sybil_limited),
        ("forged", records.forged),
        ("other_key", records.other_key),
        ("parked", records.deferred),
        ("verified", records.verified),
    ] {
        emit(&[result], count as f64);
    }
}

fn certificate_expiry(snapshot: &MetricsSnapshot, emit: &mut Emit<'_>) {
    let Some(status) = &snapshot.certificates else {
        return;
    };
    let soonest = status
        .soonest
        .as_ref()
        .map(|soonest| soonest.not_after)
        .map_or(status.not_after, |other| other.min(status.not_after));
    emit(&["own"], status.not_after.as_secs() as f64);
    emit(&["soonest"], soonest.as_secs() as f64);
}
