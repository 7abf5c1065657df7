//! The seeds that have found a bug, each with the shrunk faults that the bug needed.

use super::{Promise, keeps_promises, run};
use crate::for_each_seed;

const DEAF_SEED: u64 = 168;

/// An empty list means that the workload or the faults of addresses were enough.
const SEEDS: &[(u64, &str)] = &[
    // A wildcard DNS record replaced an address that worked.
    (7, "[]"),
    // A host with two networks kept its public address after the private one had returned.
    (19, "[]"),
    // A leave dropped messages that waited for a dial.
    (
        20,
        "[{at: 1s 724ms, for: 2s 708ms, leave: n3}, {at: 8s 412ms, for: 1s, leave: n1}]",
    ),
    // A leave dropped the last change of metadata.
    (40, "[]"),
    // One-way messages to a slow handler took the whole window of a connection.
    (
        43,
        "[{at: 2s 869ms, for: 992ms, leave: n10}, {at: 7s 309ms, restart: {down: 0s, nodes: n10}}]",
    ),
    // A deaf member stayed alive by changing its metadata.
    (
        DEAF_SEED,
        "[{at: 5s 136ms, for: 23s 143ms, oneway: {to: n2}}]",
    ),
    // A node that restarted behind a broken link declared the members of the other site dead.
    (
        238,
        "[{at: 2s, for: 28s, cut: {a: [n1, n2, n3, n4, n5], b: [n6, n7, n8, n9, n10]}}]",
    ),
    // A fetch of metadata waited for a member that could not be dialed.
    (
        294,
        "[{at: 5s 704ms, for: 4s 688ms, oneway: {to: n4}}, \
          {at: 8s 724ms, for: 12s 236ms, oneway: {to: n4}}, \
          {at: 12s 304ms, for: 13s 746ms, oneway: {to: n3}}, \
          {at: 17s 5ms, for: 6s 223ms, oneway: {from: n6, to: n2}}]",
    ),
    // Quorum probes used up the limit for dials to a new member.
    (313, "[{at: 7s 971ms, for: 22s 194ms, cut: {a: n4, b: n3}}]"),
    // An idle node stayed in the live views while it left and refused requests.
    (
        406,
        "[{at: 8s 470ms, restart: {down: 0s, nodes: n6}}, \
          {at: 14s 47ms, for: 3s 458ms, oneway: {from: n3}}, \
          {at: 16s 410ms, for: 1s 723ms, cut: {a: [n2, n3, n5, n6], b: n4}}]",
    ),
    // The simulator lost retransmissions to a fault that had already ended.
    (
        1690,
        "[{at: 4s 213ms, for: 15s 541ms, link: {loss: 29%}}, \
          {at: 9s 447ms, for: 17s 883ms, link: {loss: 31%}}, \
          {at: 15s 433ms, for: 15s 177ms, link: {loss: 50%}}]",
    ),
    // A request waited for a dial that had used up its hedges while the member was dead.
    (
        2743,
        "[{at: 8s 568ms, cut: {a: n1, b: n2}, for: 13s 132ms}, \
          {at: 13s 389ms, for: 10s 495ms, pause: n1}, \
          {at: 17s 834ms, cut: {a: [n1, n2], b: n3}, for: 12s 986ms}]",
    ),
    // A request had no ping, and its connection had been forgotten during a pause.
    (
        3633,
        "[{at: 5s 947ms, blackhole: n3}, \
          {at: 10s 774ms, for: 12s 323ms, pause: n2}, \
          {at: 14s 645ms, for: 6s 586ms, pause: n3}, \
          {at: 16s 157ms, for: 13s 661ms, pause: n1}, \
          {at: 23s 69ms, for: 7s 88ms, pause: n3}, \
          {at: 27s 366ms, blackhole: n2}]",
    ),
    // A limit: a host lost the address that its node advertised, under a wildcard DNS record.
    (5035, "[]"),
    (5425, "[]"),
    // A request waited for a dial that backed off, although a hedged one had reached the member.
    (
        5550,
        "[{at: 3s 393ms, for: 124ms, isolate: n1}, \
          {at: 6s 184ms, for: 14s 274ms, link: {latency: 109ms..218ms}}, \
          {at: 7s 23ms, for: 14s 251ms, oneway: {from: n7}}, \
          {at: 24s 202ms, for: 3s 213ms, isolate: n12}, \
          {at: 26s 644ms, cut: {a: n8, b: n3}, for: 1s 983ms}, \
          {at: 26s 644ms, restart: {down: 0s, nodes: n8}}]",
    ),
    // A check blamed a leave for a request that preceded the view of its recipient.
    (6064, "[{at: 1s 118ms, for: 290ms, leave: n1}]"),
    // A request waited for a connection that was still stalled 6 s after heavy loss.
    (6630, "[{at: 1s 930ms, for: 24s 351ms, link: {loss: 38%}}]"),
    // A fetch of metadata had no ping, and its connection had been forgotten during a join.
    (
        7378,
        "[{at: 2s 754ms, for: 12s 573ms, oneway: {to: n5}}, \
          {at: 16s 743ms, for: 2s 945ms, pause: n1}, \
          {at: 22s 198ms, for: 2s 204ms, link: {latency: 189ms..378ms}}, \
          {at: 25s 666ms, for: 2s 327ms, link: {loss: 45%}}, \
          {at: 30s 691ms, blackhole: n3}]",
    ),
    // A request waited for a dial to the address of an earlier generation.
    (
        8281,
        "[{at: 4s 941ms, cut: {a: [n2, n4, n5], b: n1}, for: 20s 240ms}, \
          {at: 6s 710ms, for: 19s 84ms, isolate: n5}]",
    ),
];

#[test]
#[ignore = "many seeds"]
fn seeds_that_found_bugs_keep_their_promises() {
    for_each_seed(SEEDS.iter().map(|(seed, _)| *seed), async |network| {
        // `PHALANX_SEEDS` can name other seeds.
        let chosen = network.transcript().seed();
        let Some((seed, faults)) = SEEDS.iter().find(|(seed, _)| *seed == chosen) else {
            return Ok(());
        };
        let report = run(network, *seed, Some(faults)).await?;
        // Random seeds rarely check this promise.
        let checked = &report.verdicts.checked;
        assert!(*seed != DEAF_SEED || checked.contains_key(&Promise::DeafMemberIsRemoved));
        keeps_promises(&report)
    });
}
