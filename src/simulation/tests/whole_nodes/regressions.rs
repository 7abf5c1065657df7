//! Runs that once exposed a bug.
//!
//! Each regression spells out its cluster and shrunk faults in full, so that changes to the
//! generator don't alter what it tests.

use std::collections::BTreeMap;
use std::time::Duration;

use super::addresses::AddressFaults;
use super::addresses::Kind::{
    ExtraAddress, LostAddress, MissingAnswer, StaleAnswer, WildcardAnswer,
};
use super::certificates::Stage;
use super::faults::Window;
use super::history::NEVER;
use super::initial_cut::InitialCut;
use super::lasting::LastingFaults;
use super::network_outage::NetworkOutage;
use super::revocation::{Breach, Revocation};
use super::rollout::Rollout;
use super::setup::Activity::{
    Broadcast, ContactPoints, DrainAndLeave, FastMetadata, Leave, Metadata, OneWayMessage, Renewal,
    Request, SlowRequests, Stream,
};
use super::setup::Security::{OwnCertificates, Plaintext, SharedCertificates};
use super::setup::{Bug, Setup};
use super::{Promise, keeps_promises, run, secs};
use crate::scenario::FaultMix;
use crate::{FaultEffect, LinkSet, NodeId, for_each_seed};
use phalanx_node::transport::Transport::{Quic, Tcp};
use phalanx_test_support::seeds;

const DEAF_SEED: u64 = 168;

struct Regression {
    /// Seeds the network, the nodes and the timing of their work.
    seed: u64,
    setup: Setup,
    /// A scenario timeline, left empty if the workload or address faults alone triggered the bug.
    faults: &'static str,
}

/// Returns the default setup, which each regression overrides as needed.
fn base() -> Setup {
    Setup {
        transport: Tcp,
        members: 3,
        voters: 3,
        security: Plaintext,
        has_identity_rule: true,
        restarts_with_new_key: false,
        has_udp: true,
        has_names: false,
        is_wan: false,
        operation_gap_max: Duration::from_millis(600),
        workload: Vec::new(),
        // These two are unused, since the faults are replayed.
        faults: FaultMix::default(),
        faults_at_once: 1,
        addresses: AddressFaults::default(),
        initial_cut: None,
        lasting: LastingFaults::default(),
        network_outage: None,
        with_initial_metadata: Vec::new(),
        revocation: None,
        rollout: None,
        tcp_cut: None,
        has_join_token: false,
        has_client_auth: false,
        has_two_releases: false,
        idle_connections: None,
        imitated_bug: None,
    }
}

const fn micros(start: u64, end: u64) -> Window {
    Duration::from_micros(start)..=Duration::from_micros(end)
}

/// Returns how long a rollout step takes to reach each of twelve hosts.
fn delays(micros: [u64; 12]) -> BTreeMap<NodeId, Duration> {
    NodeId::first(12)
        .zip(micros.map(Duration::from_micros))
        .collect()
}

fn regressions() -> Vec<Regression> {
    vec![
        // A wildcard DNS record displaced a working address.
        Regression {
            seed: 7,
            setup: Setup {
                transport: Quic,
                members: 5,
                voters: 3,
                security: OwnCertificates,
                has_names: true,
                workload: vec![Broadcast, Leave, Metadata, OneWayMessage, Request, Stream],
                addresses: AddressFaults {
                    public: vec![NodeId(1), NodeId(2), NodeId(4)],
                    faults: vec![
                        (micros(0, 54_102_486), NodeId(2), ExtraAddress),
                        (micros(0, 93_174_129), NodeId(4), LostAddress),
                        (micros(0, 95_469_122), NodeId(2), MissingAnswer),
                        (micros(7_454_485, 93_089_119), NodeId(4), WildcardAnswer),
                    ],
                },
                has_two_releases: true,
                ..base()
            },
            faults: "[]",
        },
        // A dual-homed host kept its public address after regaining the private one.
        Regression {
            seed: 19,
            setup: Setup {
                transport: Quic,
                members: 3,
                voters: 3,
                security: SharedCertificates(1),
                workload: vec![
                    ContactPoints,
                    DrainAndLeave,
                    Leave,
                    Metadata,
                    Request,
                    SlowRequests,
                    Stream,
                ],
                addresses: AddressFaults {
                    public: vec![NodeId(2)],
                    faults: vec![
                        (micros(0, 4_180_308), NodeId(2), ExtraAddress),
                        (micros(17_617_168, 78_089_468), NodeId(2), LostAddress),
                    ],
                },
                ..base()
            },
            faults: "[]",
        },
        // A leave dropped messages that were waiting for a dial.
        Regression {
            seed: 20,
            setup: Setup {
                transport: Quic,
                members: 4,
                voters: 4,
                security: OwnCertificates,
                operation_gap_max: secs(3),
                workload: vec![Broadcast, DrainAndLeave, Leave, Metadata, Request, Stream],
                ..base()
            },
            faults: "[{at: 1s 724ms, for: 2s 708ms, leave: n3}, {at: 8s 412ms, for: 1s, leave: n1}]",
        },
        // A leave dropped the last metadata change.
        Regression {
            seed: 40,
            setup: Setup {
                transport: Tcp,
                members: 4,
                voters: 4,
                security: OwnCertificates,
                has_udp: false,
                workload: vec![
                    ContactPoints,
                    DrainAndLeave,
                    Metadata,
                    OneWayMessage,
                    Renewal,
                    Request,
                    SlowRequests,
                ],
                ..base()
            },
            faults: "[]",
        },
        // One-way messages to a slow handler filled the connection's window.
        Regression {
            seed: 43,
            setup: Setup {
                transport: Tcp,
                members: 12,
                voters: 2,
                security: OwnCertificates,
                has_names: true,
                workload: vec![
                    Broadcast,
                    DrainAndLeave,
                    Metadata,
                    Renewal,
                    Request,
                    SlowRequests,
                ],
                addresses: AddressFaults {
                    public: vec![NodeId(0), NodeId(1), NodeId(4), NodeId(7), NodeId(10)],
                    faults: vec![
                        (micros(0, 79_143_151), NodeId(4), MissingAnswer),
                        (micros(19_671_480, 23_474_338), NodeId(5), StaleAnswer),
                    ],
                },
                has_two_releases: true,
                ..base()
            },
            faults: "[{at: 2s 869ms, for: 992ms, leave: n10}, {at: 7s 309ms, restart: {down: 0s, nodes: n10}}]",
        },
        // A deaf member stayed alive by changing its metadata.
        Regression {
            seed: DEAF_SEED,
            setup: Setup {
                transport: Quic,
                members: 5,
                voters: 5,
                security: SharedCertificates(1),
                is_wan: true,
                workload: vec![Broadcast, DrainAndLeave, Metadata, SlowRequests],
                ..base()
            },
            faults: "[{at: 5s 136ms, for: 23s 143ms, oneway: {to: n2}}]",
        },
        // A node that restarted behind a broken link declared the other site's members dead.
        Regression {
            seed: 238,
            setup: Setup {
                transport: Tcp,
                members: 12,
                voters: 7,
                security: SharedCertificates(1),
                has_udp: false,
                is_wan: true,
                operation_gap_max: secs(3),
                workload: vec![
                    ContactPoints,
                    DrainAndLeave,
                    OneWayMessage,
                    Renewal,
                    Request,
                    SlowRequests,
                    Stream,
                ],
                has_two_releases: true,
                ..base()
            },
            faults: "[{at: 2s, for: 28s, cut: {a: [n1, n2, n3, n4, n5], b: [n6, n7, n8, n9, n10]}}]",
        },
        // A metadata fetch waited for a member that could not be dialed.
        Regression {
            seed: 294,
            setup: Setup {
                transport: Quic,
                members: 6,
                voters: 6,
                security: SharedCertificates(1),
                has_udp: false,
                operation_gap_max: secs(3),
                workload: vec![
                    Broadcast,
                    ContactPoints,
                    FastMetadata,
                    Leave,
                    Renewal,
                    Request,
                    Stream,
                ],
                ..base()
            },
            faults: "[{at: 5s 704ms, for: 4s 688ms, oneway: {to: n4}}, \
                      {at: 8s 724ms, for: 12s 236ms, oneway: {to: n4}}, \
                      {at: 12s 304ms, for: 13s 746ms, oneway: {to: n3}}, \
                      {at: 17s 5ms, for: 6s 223ms, oneway: {from: n6, to: n2}}]",
        },
        // Quorum probes exhausted the dial limit for a new member.
        Regression {
            seed: 313,
            setup: Setup {
                transport: Quic,
                members: 5,
                voters: 5,
                security: OwnCertificates,
                has_names: true,
                is_wan: true,
                workload: vec![
                    Broadcast,
                    ContactPoints,
                    DrainAndLeave,
                    Leave,
                    Metadata,
                    OneWayMessage,
                    Renewal,
                    Request,
                ],
                addresses: AddressFaults {
                    public: vec![NodeId(0), NodeId(1), NodeId(2), NodeId(3), NodeId(4)],
                    faults: vec![
                        (micros(0, 94_539_767), NodeId(4), ExtraAddress),
                        (micros(0, 13_481_363), NodeId(3), LostAddress),
                        (micros(12_118_811, 16_863_292), NodeId(4), StaleAnswer),
                        (micros(16_576_527, 31_565_867), NodeId(0), WildcardAnswer),
                    ],
                },
                has_two_releases: true,
                ..base()
            },
            faults: "[{at: 7s 971ms, for: 22s 194ms, cut: {a: n4, b: n3}}]",
        },
        // An idle node stayed in live views while it was leaving and already refusing requests.
        Regression {
            seed: 406,
            setup: Setup {
                transport: Tcp,
                members: 6,
                voters: 6,
                security: SharedCertificates(1),
                has_names: true,
                operation_gap_max: secs(3),
                workload: vec![
                    Broadcast,
                    ContactPoints,
                    FastMetadata,
                    Leave,
                    Renewal,
                    Request,
                ],
                has_two_releases: true,
                ..base()
            },
            faults: "[{at: 8s 470ms, restart: {down: 0s, nodes: n6}}, \
                      {at: 14s 47ms, for: 3s 458ms, oneway: {from: n3}}, \
                      {at: 16s 410ms, for: 1s 723ms, cut: {a: [n2, n3, n5, n6], b: n4}}]",
        },
        // The simulator lost retransmissions to a fault that had already ended.
        Regression {
            seed: 1690,
            setup: Setup {
                transport: Tcp,
                members: 4,
                voters: 4,
                security: Plaintext,
                has_names: true,
                operation_gap_max: secs(3),
                workload: vec![
                    Broadcast,
                    ContactPoints,
                    DrainAndLeave,
                    FastMetadata,
                    OneWayMessage,
                    Request,
                ],
                has_two_releases: true,
                ..base()
            },
            faults: "[{at: 4s 213ms, for: 15s 541ms, link: {loss: 29%}}, \
                      {at: 9s 447ms, for: 17s 883ms, link: {loss: 31%}}, \
                      {at: 15s 433ms, for: 15s 177ms, link: {loss: 50%}}]",
        },
        // A request waited for a dial that had used up its hedges while the member was dead.
        Regression {
            seed: 2743,
            setup: Setup {
                transport: Quic,
                members: 3,
                voters: 2,
                security: SharedCertificates(1),
                has_names: true,
                workload: vec![Broadcast, Metadata, Renewal, Request, Stream],
                addresses: AddressFaults {
                    public: vec![NodeId(1), NodeId(2)],
                    faults: vec![
                        (micros(19_813_598, 23_641_832), NodeId(2), ExtraAddress),
                        (micros(0, 13_793_654), NodeId(2), StaleAnswer),
                        (micros(15_028_543, 18_168_223), NodeId(0), WildcardAnswer),
                    ],
                },
                has_two_releases: true,
                ..base()
            },
            faults: "[{at: 8s 568ms, cut: {a: n1, b: n2}, for: 13s 132ms}, \
                      {at: 13s 389ms, for: 10s 495ms, pause: n1}, \
                      {at: 17s 834ms, cut: {a: [n1, n2], b: n3}, for: 12s 986ms}]",
        },
        // A request didn't ping a connection that had been blackholed during a pause.
        Regression {
            seed: 3633,
            setup: Setup {
                transport: Tcp,
                members: 3,
                voters: 3,
                security: SharedCertificates(1),
                is_wan: true,
                operation_gap_max: secs(3),
                workload: vec![
                    Broadcast,
                    ContactPoints,
                    DrainAndLeave,
                    FastMetadata,
                    OneWayMessage,
                    Request,
                    Stream,
                ],
                has_two_releases: true,
                ..base()
            },
            faults: "[{at: 5s 947ms, blackhole: n3}, \
                      {at: 10s 774ms, for: 12s 323ms, pause: n2}, \
                      {at: 14s 645ms, for: 6s 586ms, pause: n3}, \
                      {at: 16s 157ms, for: 13s 661ms, pause: n1}, \
                      {at: 23s 69ms, for: 7s 88ms, pause: n3}, \
                      {at: 27s 366ms, blackhole: n2}]",
        },
        // A known limitation: a host loses its advertised address while a wildcard DNS record is in
        // effect.
        Regression {
            seed: 5035,
            setup: Setup {
                transport: Tcp,
                members: 3,
                voters: 1,
                security: Plaintext,
                has_names: true,
                workload: vec![Broadcast, Metadata, OneWayMessage, Request, Stream],
                addresses: AddressFaults {
                    public: vec![NodeId(1), NodeId(2)],
                    faults: vec![
                        (micros(0, 3_391_194), NodeId(0), ExtraAddress),
                        (micros(0, 3_100_285), NodeId(0), LostAddress),
                        (micros(7_472_588, 22_858_614), NodeId(1), MissingAnswer),
                        (micros(3_133_000, 72_652_515), NodeId(2), WildcardAnswer),
                    ],
                },
                has_two_releases: true,
                ..base()
            },
            faults: "[]",
        },
        // The same limitation, combined with a stale DNS answer.
        Regression {
            seed: 5425,
            setup: Setup {
                transport: Tcp,
                members: 6,
                voters: 5,
                security: SharedCertificates(1),
                has_names: true,
                is_wan: true,
                workload: vec![
                    Broadcast,
                    ContactPoints,
                    FastMetadata,
                    Leave,
                    OneWayMessage,
                    Renewal,
                    Request,
                    SlowRequests,
                ],
                addresses: AddressFaults {
                    public: vec![NodeId(4)],
                    faults: vec![
                        (micros(0, 17_755_507), NodeId(2), ExtraAddress),
                        (micros(0, 15_725_616), NodeId(2), LostAddress),
                        (micros(16_719_867, 31_427_660), NodeId(4), MissingAnswer),
                        (micros(8_860_284, 12_458_965), NodeId(2), StaleAnswer),
                        (micros(9_082_387, 64_871_432), NodeId(2), WildcardAnswer),
                    ],
                },
                ..base()
            },
            faults: "[]",
        },
        // A request waited out a dial's backoff even though a hedged dial had already reached the
        // member.
        Regression {
            seed: 5550,
            setup: Setup {
                transport: Quic,
                members: 12,
                voters: 7,
                security: OwnCertificates,
                has_names: true,
                workload: vec![Leave, OneWayMessage, Renewal, Request, SlowRequests, Stream],
                ..base()
            },
            faults: "[{at: 3s 393ms, for: 124ms, isolate: n1}, \
                      {at: 6s 184ms, for: 14s 274ms, link: {latency: 109ms..218ms}}, \
                      {at: 7s 23ms, for: 14s 251ms, oneway: {from: n7}}, \
                      {at: 24s 202ms, for: 3s 213ms, isolate: n12}, \
                      {at: 26s 644ms, cut: {a: n8, b: n3}, for: 1s 983ms}, \
                      {at: 26s 644ms, restart: {down: 0s, nodes: n8}}]",
        },
        // The checker blamed a leave for losing a request that was sent before its recipient
        // appeared in the view.
        Regression {
            seed: 6064,
            setup: Setup {
                transport: Quic,
                members: 3,
                voters: 3,
                security: SharedCertificates(1),
                workload: vec![
                    Broadcast,
                    ContactPoints,
                    DrainAndLeave,
                    Metadata,
                    Renewal,
                    Request,
                ],
                ..base()
            },
            faults: "[{at: 1s 118ms, for: 290ms, leave: n1}]",
        },
        // A request waited for a connection that was still stalled 6 s after heavy loss.
        Regression {
            seed: 6630,
            setup: Setup {
                transport: Tcp,
                members: 5,
                voters: 2,
                security: SharedCertificates(1),
                workload: vec![
                    Broadcast,
                    ContactPoints,
                    DrainAndLeave,
                    FastMetadata,
                    Metadata,
                    Request,
                    Stream,
                ],
                ..base()
            },
            faults: "[{at: 1s 930ms, for: 24s 351ms, link: {loss: 38%}}]",
        },
        // A metadata fetch didn't ping a connection that had been blackholed during a join.
        Regression {
            seed: 7378,
            setup: Setup {
                transport: Quic,
                members: 7,
                voters: 2,
                security: SharedCertificates(1),
                has_names: true,
                operation_gap_max: secs(3),
                workload: vec![
                    Broadcast,
                    DrainAndLeave,
                    Leave,
                    Metadata,
                    Renewal,
                    Request,
                    Stream,
                ],
                has_two_releases: true,
                ..base()
            },
            faults: "[{at: 2s 754ms, for: 12s 573ms, oneway: {to: n5}}, \
                      {at: 16s 743ms, for: 2s 945ms, pause: n1}, \
                      {at: 22s 198ms, for: 2s 204ms, link: {latency: 189ms..378ms}}, \
                      {at: 25s 666ms, for: 2s 327ms, link: {loss: 45%}}, \
                      {at: 30s 691ms, blackhole: n3}]",
        },
        // The checker didn't allow for a merge that is refused after a broker has moved.
        Regression {
            seed: 8281,
            setup: Setup {
                transport: Quic,
                members: 5,
                voters: 5,
                security: OwnCertificates,
                has_names: true,
                is_wan: true,
                operation_gap_max: secs(3),
                workload: vec![
                    ContactPoints,
                    Leave,
                    Metadata,
                    OneWayMessage,
                    Renewal,
                    Request,
                    SlowRequests,
                    Stream,
                ],
                addresses: AddressFaults {
                    public: vec![NodeId(0), NodeId(1), NodeId(2), NodeId(4)],
                    faults: vec![
                        (micros(15_907_211, 72_913_773), NodeId(3), MissingAnswer),
                        (micros(0, 69_231_325), NodeId(3), StaleAnswer),
                        (micros(0, 95_970_033), NodeId(3), WildcardAnswer),
                    ],
                },
                has_two_releases: true,
                ..base()
            },
            faults: "[{at: 4s 941ms, cut: {a: [n2, n4, n5], b: n1}, for: 20s 240ms}, \
                      {at: 6s 710ms, for: 19s 84ms, isolate: n5}]",
        },
        // The checker overlooked that a one-way cut drops datagrams too, and can supply the last
        // TCP-only probe after a firewall has opened.
        Regression {
            seed: 70211,
            setup: Setup {
                has_identity_rule: false,
                is_wan: true,
                workload: vec![
                    Broadcast,
                    ContactPoints,
                    DrainAndLeave,
                    FastMetadata,
                    Metadata,
                    Request,
                ],
                lasting: LastingFaults {
                    lost_host: None,
                    blocked_udp: Some((LinkSet::All, micros(0, 10_885_455))),
                },
                has_two_releases: true,
                ..base()
            },
            faults: "[{at: 4s 339ms, for: 10s 135ms, oneway: {from: n1}}, \
                      {at: 9s 195ms, for: 7s 248ms, oneway: {from: n3}}, \
                      {at: 13s 516ms, for: 1s 827ms, oneway: {from: n3}}, \
                      {at: 18s 710ms, for: 4s 429ms, oneway: {from: n1}}, \
                      {at: 20s 629ms, crash: n2, for: 6s 804ms}, \
                      {at: 26s 239ms, for: 3s 150ms, oneway: {from: n3}}, \
                      {at: 26s 889ms, crash: n3, for: 3s 649ms}, \
                      {at: 27s 891ms, for: 1s 530ms, oneway: {from: n3}}]",
        },
        // Pauses and cuts had raised the local health score so far that a lost host went unnoticed.
        Regression {
            seed: 70259,
            setup: Setup {
                transport: Quic,
                security: OwnCertificates,
                has_udp: false,
                workload: vec![
                    Broadcast,
                    ContactPoints,
                    DrainAndLeave,
                    FastMetadata,
                    Metadata,
                    Renewal,
                    Request,
                    Stream,
                ],
                lasting: LastingFaults {
                    lost_host: Some((NodeId(1), Duration::from_micros(16_768_845))),
                    blocked_udp: None,
                },
                ..base()
            },
            faults: "[{at: 3s 412ms, for: 3s 177ms, reject: {a: n2, b: n3}}, \
                      {at: 7s 23ms, for: 2s 844ms, pause: n2}, \
                      {at: 9s 636ms, cut: {a: n3, b: n2}, for: 1s 213ms}, \
                      {at: 13s 406ms, for: 4s 303ms, pause: n1}, \
                      {at: 13s 715ms, for: 1s 459ms, reject: {a: n2, b: n3}}, \
                      {at: 17s 556ms, for: 3s 359ms, reject: {a: n3, b: n1}}, \
                      {at: 20s 846ms, cut: {a: n2, b: n3}, for: 3s 465ms}, \
                      {at: 24s 731ms, for: 4s 26ms, pause: n1}, \
                      {at: 27s 842ms, cut: {a: n1, b: n3}, for: 1s 363ms}]",
        },
        // The same, after one-way cuts behind a UDP firewall.
        Regression {
            seed: 70841,
            setup: Setup {
                security: OwnCertificates,
                workload: vec![ContactPoints, Renewal, Request],
                lasting: LastingFaults {
                    lost_host: Some((NodeId(0), Duration::from_micros(11_993_393))),
                    blocked_udp: Some((LinkSet::Into(NodeId(1).into()), secs(0)..=NEVER)),
                },
                has_two_releases: true,
                ..base()
            },
            faults: "[{at: 5s 876ms, for: 10s 68ms, oneway: {from: n2, to: n3}}, \
                      {at: 6s 185ms, for: 8s 827ms, oneway: {from: n3, to: n2}}, \
                      {at: 15s 412ms, for: 6s 260ms, oneway: {from: n3, to: n1}}, \
                      {at: 20s 857ms, for: 7s 768ms, oneway: {from: n1, to: n3}}, \
                      {at: 25s 716ms, for: 4s 186ms, oneway: {from: n1, to: n2}}]",
        },
        // The same, for a member that restarted with a new key during heavy packet loss.
        Regression {
            seed: 71027,
            setup: Setup {
                transport: Quic,
                security: OwnCertificates,
                has_identity_rule: false,
                restarts_with_new_key: true,
                workload: vec![
                    Broadcast,
                    DrainAndLeave,
                    FastMetadata,
                    Metadata,
                    OneWayMessage,
                    Renewal,
                    Request,
                ],
                initial_cut: Some(InitialCut {
                    ends: [NodeId(1), NodeId(0)],
                    effect: FaultEffect::Cut,
                    until: Duration::from_millis(22_942),
                }),
                has_two_releases: true,
                ..base()
            },
            faults: "[{at: 1s 181ms, for: 4s 228ms, link: {loss: 34%}}, \
                      {at: 5s 986ms, blackhole: n3}, \
                      {at: 9s 300ms, for: 7s 434ms, isolate: n1}, \
                      {at: 14s 719ms, for: 11s 919ms, link: {loss: 47%}}, \
                      {at: 22s 64ms, blackhole: n3}, \
                      {at: 23s 261ms, cut: {a: n1, b: n3}, for: 4s 548ms}, \
                      {at: 23s 261ms, restart: {down: 0s, nodes: n1}}, \
                      {at: 30s 774ms, cut: {a: n2, b: n1}, for: 223ms}]",
        },
        // A wildcard DNS record disappeared while n6 was still testing the answer at startup, and
        // the checks mistook n6's links for clean.
        Regression {
            seed: 71053,
            setup: Setup {
                members: 9,
                voters: 7,
                security: SharedCertificates(1),
                has_names: true,
                workload: vec![Broadcast, Leave, Renewal, Request, SlowRequests, Stream],
                addresses: AddressFaults {
                    public: vec![NodeId(1), NodeId(4), NodeId(5), NodeId(7)],
                    faults: vec![
                        (micros(0, 4_326_476), NodeId(6), ExtraAddress),
                        (micros(14_407_782, 72_437_510), NodeId(8), MissingAnswer),
                        (micros(2_715_057, 5_369_373), NodeId(2), StaleAnswer),
                        (micros(6_678_106, 17_451_716), NodeId(3), WildcardAnswer),
                    ],
                },
                with_initial_metadata: [0, 2, 3, 4, 7].map(NodeId).into(),
                has_two_releases: true,
                ..base()
            },
            faults: "[{at: 1s 867ms, for: 1s 354ms, leave: n1}, \
                      {at: 4s 577ms, for: 1s 354ms, leave: n2}, \
                      {at: 7s 287ms, for: 1s 354ms, leave: n3}, \
                      {at: 9s 997ms, for: 1s 354ms, leave: n4}, \
                      {at: 12s 707ms, for: 1s 354ms, leave: n5}, \
                      {at: 15s 417ms, for: 1s 354ms, leave: n6}, \
                      {at: 18s 127ms, for: 1s 354ms, leave: n7}, \
                      {at: 9s 639ms, crash: n3, for: 21s 246ms}]",
        },
        // After its isolation, n1 told a restarted node about the lost n4, and the checks gave that
        // node no time to probe it.
        Regression {
            seed: 1535,
            setup: Setup {
                transport: Quic,
                members: 12,
                voters: 1,
                security: SharedCertificates(3),
                workload: vec![
                    ContactPoints,
                    DrainAndLeave,
                    Metadata,
                    OneWayMessage,
                    Renewal,
                    Request,
                ],
                lasting: LastingFaults {
                    lost_host: Some((NodeId(3), Duration::from_micros(2_537_378))),
                    blocked_udp: None,
                },
                network_outage: Some(NetworkOutage(micros(1_000_000, 4_985_425))),
                with_initial_metadata: [0, 1, 3, 4, 5, 6, 7, 8, 10].map(NodeId).into(),
                ..base()
            },
            faults: "[{at: 4s 421ms, for: 23s 400ms, isolate: n1}]",
        },
        // n5 restarted with a new key, and n6 took the new process's open port for a pause.
        Regression {
            seed: 20309,
            setup: Setup {
                members: 6,
                voters: 1,
                security: OwnCertificates,
                has_identity_rule: false,
                restarts_with_new_key: true,
                operation_gap_max: secs(3),
                workload: vec![
                    Broadcast,
                    Metadata,
                    OneWayMessage,
                    Renewal,
                    Request,
                    SlowRequests,
                    Stream,
                ],
                lasting: LastingFaults {
                    lost_host: None,
                    blocked_udp: Some((
                        LinkSet::OutOf(NodeId(0).into()),
                        Duration::from_micros(11_864_064)..=NEVER,
                    )),
                },
                network_outage: Some(NetworkOutage(micros(23_544_426, 26_053_867))),
                with_initial_metadata: vec![NodeId(1), NodeId(2)],
                has_join_token: true,
                has_two_releases: true,
                ..base()
            },
            faults: "[{at: 6s 127ms, crash: n1, for: 1s 784ms}, \
                      {at: 10s 636ms, for: 3s 650ms, oneway: {to: n3}}, \
                      {at: 11s 464ms, restart: {down: 0s, nodes: n2}}, \
                      {at: 15s 767ms, for: 3s 161ms, oneway: {to: n6}}, \
                      {at: 23s 236ms, restart: {down: 0s, nodes: n5}}, \
                      {at: 24s 517ms, for: 3s 23ms, isolate: n1}]",
        },
        // n2's first join was cut short, and it gave up on the missing identities during its second.
        Regression {
            seed: 21235,
            setup: Setup {
                transport: Quic,
                members: 7,
                voters: 1,
                security: OwnCertificates,
                has_identity_rule: false,
                restarts_with_new_key: true,
                has_udp: false,
                has_names: true,
                is_wan: true,
                operation_gap_max: secs(3),
                workload: vec![
                    Broadcast,
                    ContactPoints,
                    Metadata,
                    OneWayMessage,
                    Renewal,
                    Request,
                ],
                addresses: AddressFaults {
                    public: vec![NodeId(2), NodeId(3)],
                    faults: vec![(micros(0, 14_022_902), NodeId(1), StaleAnswer)],
                },
                with_initial_metadata: [1, 5, 6].map(NodeId).into(),
                has_join_token: true,
                has_two_releases: true,
                ..base()
            },
            faults: "[]",
        },
        // The checker expected members to verify a leave before they had the node's new certificate.
        Regression {
            seed: 71921,
            setup: Setup {
                members: 12,
                voters: 7,
                security: OwnCertificates,
                restarts_with_new_key: true,
                has_names: true,
                workload: vec![
                    Broadcast,
                    DrainAndLeave,
                    Metadata,
                    OneWayMessage,
                    Renewal,
                    Request,
                    Stream,
                ],
                lasting: LastingFaults {
                    lost_host: None,
                    blocked_udp: Some((LinkSet::All, Duration::ZERO..=NEVER)),
                },
                with_initial_metadata: [1, 6, 7, 10, 11].map(NodeId).into(),
                ..base()
            },
            faults: "[{at: 3s 45ms, restart: {down: 0s, nodes: n11}}, \
                      {at: 4s 969ms, for: 9s 970ms, oneway: {to: n12}}]",
        },
        // A renewal during a join was refused as a protocol violation.
        Regression {
            seed: 95271,
            setup: Setup {
                transport: Quic,
                security: SharedCertificates(2),
                workload: vec![
                    Broadcast,
                    ContactPoints,
                    DrainAndLeave,
                    Metadata,
                    OneWayMessage,
                    Renewal,
                    Request,
                    SlowRequests,
                    Stream,
                ],
                lasting: LastingFaults {
                    lost_host: Some((NodeId(1), Duration::from_micros(19_942_277))),
                    blocked_udp: None,
                },
                network_outage: Some(NetworkOutage(micros(13_082_453, 16_001_943))),
                with_initial_metadata: [0, 1, 2].map(NodeId).into(),
                has_join_token: true,
                ..base()
            },
            faults: "[{at: 5s 666ms, for: 16s 812ms, oneway: {to: n1}}]",
        },
        // n5 switched certificates while n7 was joining. The contact point sent n5's old record and
        // then discarded the identity needed to verify it, so n7 became ready without n5.
        Regression {
            seed: 82_212,
            setup: Setup {
                transport: Quic,
                members: 12,
                voters: 6,
                security: OwnCertificates,
                has_identity_rule: false,
                has_names: true,
                is_wan: true,
                workload: vec![
                    ContactPoints,
                    DrainAndLeave,
                    FastMetadata,
                    Leave,
                    Metadata,
                    OneWayMessage,
                    Renewal,
                    Request,
                    SlowRequests,
                    Stream,
                ],
                with_initial_metadata: [0, 2, 6, 7].map(NodeId).into(),
                rollout: Some(Rollout {
                    starts_at: Duration::from_micros(8_990_541),
                    steps: vec![
                        (
                            Stage::TrustsBoth,
                            delays([
                                974_315, 4_539_577, 876_624, 2_793_838, 128_350, 1_267_868,
                                3_467_923, 3_045_178, 0, 3_216_417, 2_802_128, 3_348_827,
                            ]),
                        ),
                        (
                            Stage::Reissued,
                            delays([
                                2_492_769, 3_478_629, 2_244_040, 2_096_003, 318_228, 3_298_837,
                                2_403_385, 928_548, 0, 1_411_602, 4_756_442, 4_699_393,
                            ]),
                        ),
                        (
                            Stage::NewOnly,
                            delays([
                                3_666_374, 219_096, 1_597_545, 3_182_241, 4_395_130, 35_526,
                                858_119, 21_137, 0, 1_431_551, 2_974_314, 3_995_250,
                            ]),
                        ),
                    ],
                }),
                has_two_releases: true,
                ..base()
            },
            faults: "[{at: 5s 922ms, for: 19s 888ms, isolate: n2}]",
        },
        // A roll call never asked a live member again once it had refused a dial.
        Regression {
            seed: 90046,
            setup: Setup {
                transport: Quic,
                members: 5,
                voters: 5,
                security: SharedCertificates(1),
                has_identity_rule: false,
                restarts_with_new_key: true,
                has_udp: false,
                workload: vec![Broadcast, DrainAndLeave, Metadata, OneWayMessage, Request],
                has_two_releases: true,
                ..base()
            },
            faults: "[{at: 1s 182ms, for: 18s 541ms, pause: n1}, \
                     {at: 3s 465ms, for: 23s 960ms, pause: n4}, \
                     {at: 4s 454ms, for: 23s 326ms, pause: n5}]",
        },
    ]
}

#[test]
#[ignore = "many seeds"]
fn seeds_that_found_bugs_keep_their_promises() {
    for_each_seed(regressions().iter().map(|it| it.seed), async |network| {
        // `PHALANX_SEEDS` may select seeds that aren't regressions.
        let seed = network.transcript().seed();
        let Some(regression) = regressions().into_iter().find(|it| it.seed == seed) else {
            return Ok(());
        };
        let report = run(network, regression.setup, Some(regression.faults)).await?;
        // Random seeds rarely exercise this promise, so make sure this one does.
        let checked = &report.verdicts.checked;
        assert!(seed != DEAF_SEED || checked.contains_key(&Promise::DeafMemberIsRemoved));
        keeps_promises(&report)
    });
}

/// n5 is lost while n1 is briefly paused, and the others restart. With no tombstones left, they
/// accept n1's record of n5 when it resumes, and must then remove n5 themselves.
#[test]
fn restarted_nodes_remove_lost_member_from_outdated_view() {
    for_each_seed([1], async |network| {
        let setup = Setup {
            members: 5,
            lasting: LastingFaults {
                lost_host: Some((NodeId(4), secs(6))),
                blocked_udp: None,
            },
            ..base()
        };
        let faults = "[{at: 5s, for: 9s, pause: n1}, {at: 7s, for: 500ms, crash: n2}, \
                       {at: 7s, for: 500ms, crash: n3}, {at: 7s, for: 500ms, crash: n4}]";
        let report = run(network.clone(), setup, Some(faults)).await?;
        let transcript = network.transcript();
        let is_revived = transcript.changes().any(|change| {
            (change.subject, change.from) == (NodeId(4), None)
                && transcript.elapsed(change.at) >= secs(14)
        });
        assert!(is_revived, "a restarted node should hear of n5 from n1");
        keeps_promises(&report)
    });
}

/// Returns a cluster in which n1, n2 and n3 revoke n4 at the given times.
fn revoking(arrivals: [Duration; 3]) -> Setup {
    Setup {
        members: 4,
        security: OwnCertificates,
        workload: vec![Request],
        revocation: Some(Revocation {
            member: NodeId(3),
            arrivals: NodeId::first(3).zip(arrivals).collect(),
        }),
        has_join_token: true,
        ..base()
    }
}

/// n3 restarts and receives the views of n1 and n2, which suspect n4 but haven't revoked it yet.
#[test]
fn starting_node_rejects_revoked_suspect() {
    for_each_seed([1], async |network| {
        let faults = "[{at: 5s, for: 12s, isolate: n4}, {at: 4s, for: 4500ms, crash: n3}]";
        let report = run(
            network,
            revoking([secs(25), secs(25), secs(6)]),
            Some(faults),
        )
        .await?;
        assert_eq!(report.verdicts.checked[&Promise::RevokedMemberStaysOut], 3);
        keeps_promises(&report)
    });
}

/// n1 gets the new CA's files first, and switches while it is isolated.
#[test]
#[ignore = "takes seconds without --release"]
fn isolated_canary_loses_its_majority() {
    for_each_seed([1], async |network| {
        let delays = NodeId::first(3).zip([0, 50, 50].map(secs)).collect();
        let setup = Setup {
            security: OwnCertificates,
            rollout: Some(Rollout {
                starts_at: secs(2),
                steps: vec![(Stage::NewOnly, delays)],
            }),
            ..base()
        };
        keeps_promises(&run(network, setup, Some("[{at: 3s, for: 25s, isolate: n1}]")).await?)
    });
}

/// n7 resumes from its pause and accepts one certificate just as a reload brings the next.
#[test]
#[ignore = "takes seconds without --release"]
fn reload_during_certificate_switch_keeps_member_trusted() {
    for_each_seed([30_155], async |network| {
        let steps = vec![
            (
                Stage::TrustsBoth,
                delays([
                    482_440, 258_532, 352_030, 59_554, 0, 354_869, 516_096, 876_989, 184_166,
                    580_704, 737_861, 95_575,
                ]),
            ),
            (
                Stage::Reissued,
                delays([
                    570_155, 647_639, 283_361, 554_020, 0, 3_678, 342_422, 425_154, 708_688,
                    403_244, 286_334, 889_411,
                ]),
            ),
            (
                Stage::NewOnly,
                delays([
                    143_584, 789_155, 210_273, 478_886, 0, 458_981, 66_959, 236_980, 314_114,
                    312_903, 954_400, 677_282,
                ]),
            ),
        ];
        let setup = Setup {
            members: 12,
            voters: 1,
            security: SharedCertificates(1),
            has_identity_rule: false,
            has_udp: false,
            workload: vec![
                Broadcast,
                ContactPoints,
                DrainAndLeave,
                FastMetadata,
                Leave,
                Renewal,
                Request,
                Stream,
            ],
            with_initial_metadata: [0, 3, 6, 7, 8, 11].map(NodeId).into(),
            rollout: Some(Rollout {
                starts_at: Duration::from_micros(5_991_358),
                steps,
            }),
            has_join_token: true,
            ..base()
        };
        let faults = "[{at: 1s 355ms, for: 19s 918ms, pause: n6}, \
            {at: 6s 371ms, for: 17s 546ms, pause: n2}, \
            {at: 11s 207ms, for: 18s 950ms, pause: n7}]";
        keeps_promises(&run(network, setup, Some(faults)).await?)
    });
}

/// Plaintext nodes never read the list, so they behave as if revocation did nothing.
#[test]
fn ineffective_revocation_breaks_its_promise() {
    for_each_seed([1], async |network| {
        let setup = Setup {
            security: Plaintext,
            ..revoking([Duration::ZERO; 3])
        };
        let report = run(network, setup, Some("[]")).await?;
        let text = &report.verdicts.broken[&Promise::RevokedMemberStaysOut];
        for breach in [Breach::Connection, Breach::JoinEvent, Breach::LiveRecord] {
            assert!(
                text.contains(&format!("{breach:?}")),
                "{breach:?} should be reported: {text}"
            );
        }
        Ok(())
    });
}

/// Overlapping pauses just under the failure timeout, which random durations rarely come close to.
const LONGEST_PAUSES: &str = "[{at: 5s, for: 9990ms, pause: n2}, {at: 9s, for: 9990ms, pause: n3}]";

#[test]
fn random_clusters_survive_longest_pauses() {
    for_each_seed(seeds(1..=40), async |network| {
        let drawn = Setup::draw(network.transcript().seed());
        let setup = Setup {
            transport: drawn.transport,
            members: drawn.members,
            security: drawn.security,
            is_wan: drawn.is_wan,
            workload: vec![Metadata, Request],
            ..base()
        };
        let report = run(network, setup, Some(LONGEST_PAUSES)).await?;
        assert_eq!(report.verdicts.checked[&Promise::PausedMemberStaysAlive], 2);
        keeps_promises(&report)
    });
}

#[test]
fn tcp_cut_is_reported_for_every_node() {
    for_each_seed(seeds(1..=20), async |network| {
        let setup = Setup {
            tcp_cut: Some(LinkSet::All),
            ..base()
        };
        let report = run(network, setup, Some("[]")).await?;
        assert_eq!(
            report.verdicts.checked[&Promise::FailingReplicationIsReported],
            3
        );
        keeps_promises(&report)
    });
}

#[test]
fn wrong_replication_warnings_break_their_promises() {
    for (bug, tcp_cut, promise) in [
        (
            Bug::SilentReplicationFailure,
            Some(LinkSet::All),
            Promise::FailingReplicationIsReported,
        ),
        (
            Bug::FalseReplicationWarning,
            None,
            Promise::ReplicationWarningIsTrue,
        ),
    ] {
        for_each_seed([1], async |network| {
            let setup = Setup {
                tcp_cut: tcp_cut.clone(),
                imitated_bug: Some(bug),
                ..base()
            };
            let broken = run(network, setup, Some("[]")).await?.verdicts.broken;
            assert!(broken.keys().eq([&promise]), "{broken:?}");
            Ok(())
        });
    }
}

#[test]
fn late_removal_breaks_its_promises() {
    // With these pauses, the last repair is always recent, so only the weaker limit applies.
    let pauses = ", {at: 10s, for: 500ms, pause: n4}, {at: 25s, for: 500ms, pause: n4}";
    for (fault, promise) in [
        ("isolate: n5", Promise::SilentMemberIsRemoved),
        ("oneway: {to: n5}", Promise::DeafMemberIsRemoved),
    ] {
        for faults in [
            format!("[{{at: 5s, for: 16s, {fault}}}]"),
            format!("[{{at: 5s, for: 31s, {fault}}}{pauses}]"),
        ] {
            for imitated_bug in [None, Some(Bug::LongSuspicion)] {
                for_each_seed([1], async |network| {
                    let setup = Setup {
                        members: 5,
                        imitated_bug,
                        ..base()
                    };
                    let mut broken = run(network, setup, Some(&faults)).await?.verdicts.broken;
                    // The longer timeout also slows down the isolated node's roll call.
                    let is_slow = imitated_bug.is_some() && fault.starts_with("isolate");
                    let slow_notice = broken.remove(&Promise::IsolationIsNoticed);
                    assert_eq!(slow_notice.is_some(), is_slow, "{faults}");
                    let expected = imitated_bug.map(|_| &promise);
                    assert!(broken.keys().eq(expected), "{faults}: {broken:?}");
                    Ok(())
                });
            }
        }
    }
}

#[test]
fn fatal_pause_breaks_its_promise() {
    for_each_seed([1], async |network| {
        let setup = Setup {
            imitated_bug: Some(Bug::ShortFailureTimeout),
            ..base()
        };
        let broken = run(network, setup, Some(LONGEST_PAUSES))
            .await?
            .verdicts
            .broken;
        assert!(
            broken.keys().eq([&Promise::PausedMemberStaysAlive]),
            "{broken:?}"
        );
        Ok(())
    });
}

/// n5 leaves and rejoins a cluster, first as it should and then imitating a bug.
#[test]
fn imitated_view_bugs_break_their_promises() {
    for (imitated_bug, broken) in [
        (None, None),
        (
            Some(Bug::EmptyViewAfterStop),
            Some(Promise::OwnStopRemovesNoPeer),
        ),
        (
            Some(Bug::ReadyAtFirstPeer),
            Some(Promise::ReadyNodeSeesMembers),
        ),
    ] {
        for_each_seed([1], async |network| {
            let setup = Setup {
                members: 5,
                security: OwnCertificates,
                with_initial_metadata: vec![NodeId(1), NodeId(3)],
                imitated_bug,
                ..base()
            };
            let faults = "[{at: 10s, for: 3s, leave: n5}]";
            let verdicts = run(network, setup, Some(faults)).await?.verdicts;
            for promise in [Promise::OwnStopRemovesNoPeer, Promise::ReadyNodeSeesMembers] {
                assert!(verdicts.checked[&promise] >= 4, "{promise:?}");
            }
            assert!(verdicts.broken.keys().eq(&broken), "{:?}", verdicts.broken);
            Ok(())
        });
    }
}

/// Requests still reach n3 when it leaves, but its replies are lost.
#[test]
fn hiding_lost_replies_breaks_the_promise() {
    for imitated_bug in [None, Some(Bug::LeaveAlwaysSucceeds)] {
        for_each_seed([1], async |network| {
            let setup = Setup {
                operation_gap_max: Duration::from_millis(50),
                workload: vec![Request],
                imitated_bug,
                ..base()
            };
            let faults = "[{at: 9s 500ms, for: 12s, oneway: {from: n3}}, \
                          {at: 10s, for: 12s, leave: n3}]";
            let broken = run(network, setup, Some(faults)).await?.verdicts.broken;
            let is_broken = broken.contains_key(&Promise::LeftMeansDelivered);
            assert_eq!(is_broken, imitated_bug.is_some(), "{broken:?}");
            assert!(is_broken || broken.is_empty(), "{broken:?}");
            Ok(())
        });
    }
}
