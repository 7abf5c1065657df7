//! Unit tests for suspicion timeouts, final checks and batching.

use super::*;
use crate::swim::extensions::final_check::CheckLength;
use crate::swim::extensions::paused_process::PauseAllowance;
use crate::swim::state::suspicion::{SuspicionStep, SuspicionTimeout, Suspicions, ln, log10};

/// Returns the timeout for a cluster sized so that `k` confirmations count.
fn timeout_for(k: usize) -> SuspicionTimeout {
    SuspicionTimeout::new(&SwimConfig::lan(), if k < 2 { k + 2 } else { k + 3 })
}

fn not_paused() -> PauseAllowance {
    PauseAllowance::new(Timestamp::ZERO, &SwimConfig::lan(), false)
}

#[test]
fn suspicion_timeout_matches_lifeguard_formula() {
    // Expected values in ms, worked out by hand from 10 − 7 · ln(c + 1) / ln(k + 1) for a 10 s
    // ceiling and a 3 s floor.
    let table: [(usize, &[u64]); 4] = [
        // In a two-member cluster, there's nobody to confirm.
        (0, &[3_000]),
        (1, &[10_000, 3_000]),
        // ln 2 / ln 3 = 0.63093
        (2, &[10_000, 5_583, 3_000]),
        // ln 2 / ln 4 = 0.5, ln 3 / ln 4 = 0.79248
        (3, &[10_000, 6_500, 4_452, 3_000]),
    ];
    for (k, row) in table {
        for (c, expected) in row.iter().enumerate() {
            let got = timeout_for(k)
                .duration(u32::try_from(c).unwrap())
                .as_millis();
            assert_eq!(got, u128::from(*expected), "k = {k}, c = {c}");
        }
        assert_eq!(
            timeout_for(k).duration(CONFIRMATIONS_MAX),
            timeout_for(k).duration(u32::try_from(k).unwrap()),
            "k = {k}: confirmations beyond k should not shorten the timeout"
        );
    }
}

#[test]
fn minimum_suspicion_timeout_grows_with_cluster_size() {
    // Pairs of n and the expected floor in ms, which is 3 · max(1, log10 n) · 1 s, capped at 10 s.
    for (n, expected) in [
        (3, 3_000),
        (10, 3_000),
        (11, 3_124),
        (100, 6_000),
        (1_000, 9_000),
        (2_000, 9_903),
        (10_000, 10_000),
    ] {
        let got = SuspicionTimeout::new(&SwimConfig::lan(), n)
            .floor
            .as_millis();
        assert_eq!(got, expected, "n = {n}");
    }
}

#[test]
fn config_reproduces_lifeguard_paper_timeouts() {
    // Parameters from Lifeguard §V, with alpha = 5, beta = 6 and n = 128. The minimum timeout is 5
    // · log10 128 · 1 s, the maximum is six times that, and k is 3.
    let floor = Duration::from_millis(10_536);
    let config = SwimConfig {
        suspicion_floor: Some(floor),
        failure_timeout: floor * 6,
        ..SwimConfig::lan()
    };
    let timeout = SuspicionTimeout::new(&config, 128);
    let got: Vec<_> = (0..4).map(|c| timeout.duration(c).as_millis()).collect();
    // 63,216 − 52,680 · (0, 0.5, 0.79248, 1)
    assert_eq!(got, [63_216, 36_876, 21_468, 10_536]);
}

#[test]
fn confirmations_count_distinct_accusers_up_to_limit() {
    let mut suspicions = Suspicions::default();
    let member = MemberIndex(7);
    suspicions.start(
        Timestamp::ZERO,
        member,
        id("1"),
        timeout_for(2),
        not_paused(),
    );
    assert!(
        !suspicions.confirm(member, &id("1")),
        "the original accuser should not count as a confirmation"
    );
    assert!(suspicions.confirm(member, &id("2")));
    assert!(
        !suspicions.confirm(member, &id("2")),
        "a repeated confirmation should not count"
    );
    assert!(suspicions.confirm(member, &id("3")));
    assert!(
        !suspicions.confirm(member, &id("4")),
        "confirmations beyond the limit should not count"
    );
    assert_eq!(
        steps(&mut suspicions),
        pings_and_death([2_700, 2_800, 2_900, 3_000])
    );
}

/// Runs the remaining steps on schedule, returning each with its time in ms.
fn steps(suspicions: &mut Suspicions) -> Vec<(u64, SuspicionStep)> {
    let mut steps = Vec::new();
    while let Some(at) = suspicions.next_timeout() {
        assert_eq!(step(suspicions, at - Duration::from_micros(1)), None);
        while let Some(step) = step(suspicions, at) {
            if let SuspicionStep::DeclareDead(member) = step {
                suspicions.cancel(member);
            }
            steps.push((at.as_millis(), step));
        }
    }
    steps
}

fn step(suspicions: &mut Suspicions, now: Timestamp) -> Option<SuspicionStep> {
    suspicions.start_final_checks(now);
    suspicions.step(now)
}

/// Creates fully confirmed suspicions in a cluster of `n`, from pairs of member index and start
/// time in ms.
fn confirmed(n: usize, starts: impl IntoIterator<Item = (u32, u64)>) -> Suspicions {
    let mut suspicions = Suspicions::default();
    let timeout = SuspicionTimeout::new(&SwimConfig::lan(), n);
    for (row, start) in starts {
        let member = MemberIndex(row);
        suspicions.start(
            Timestamp::from_millis(start),
            member,
            id("a"),
            timeout,
            not_paused(),
        );
        for accuser in ["b", "c", "d"] {
            suspicions.confirm(member, &id(accuser));
        }
    }
    suspicions
}

/// Runs the remaining steps and returns the time of each death in ms.
fn deaths(mut suspicions: Suspicions) -> Vec<u64> {
    let steps = steps(&mut suspicions).into_iter();
    let deaths = steps.filter(|(_, step)| matches!(step, SuspicionStep::DeclareDead(_)));
    deaths.map(|(at, _)| at).collect()
}

#[test]
fn suspicions_within_window_end_together() {
    let suspicions = confirmed(10, [(1, 0), (2, 1_000), (3, 2_500), (4, 3_500)]);
    assert_eq!(deaths(suspicions), [5_500, 5_500, 5_500, 6_500]);
}

#[test]
fn death_batching_respects_maximum_suspicion_timeout() {
    // The floor is 7.4 s and the ceiling is 10 s.
    let suspicions = confirmed(300, [(0, 0), (1, 0), (2, 2_000), (3, 2_900)]);
    assert_eq!(deaths(suspicions), [9_431, 9_431, 9_431, 10_331]);
    // The floor is 9 s, so the limit is 11.25 s.
    let suspicions = confirmed(1_000, [(0, 0), (1, 0), (2, 2_200), (3, 2_300)]);
    let tenths = deaths(suspicions).into_iter().map(|at| (at + 50) / 100);
    assert_eq!(tenths.collect::<Vec<_>>(), [112, 112, 112, 113]);
}

#[test]
fn small_cluster_does_not_batch_deaths() {
    let suspicions = confirmed(7, [(1, 0), (2, 1_000), (3, 2_000)]);
    assert_eq!(deaths(suspicions), [3_000, 4_000, 5_000]);
}

#[test]
fn death_batch_does_not_wait_for_refuted_suspicion() {
    let mut suspicions = confirmed(10, [(0, 0), (1, 0), (2, 1_000), (3, 2_500)]);
    assert_eq!(step(&mut suspicions, Timestamp::from_millis(2_700)), None);
    suspicions.cancel(MemberIndex(3));
    assert_eq!(step(&mut suspicions, Timestamp::from_millis(3_000)), None);
    assert_eq!(deaths(suspicions), [4_000, 4_000, 4_000]);
}

#[test]
fn proven_process_exit_does_not_wait_for_batch() {
    let mut suspicions = confirmed(10, [(1, 1_000), (2, 2_000), (3, 2_000)]);
    suspicions.set_proven(MemberIndex(1));
    assert_eq!(deaths(suspicions), [1_300, 5_000, 5_000]);
}

#[test]
fn short_check_needs_many_confirmed_suspicions() {
    let short_checks = |mut suspicions| {
        let steps = steps(&mut suspicions).into_iter();
        let is_short = |step| {
            matches!(
                step,
                SuspicionStep::Ping {
                    ping: 0,
                    length: CheckLength::Short,
                    ..
                }
            )
        };
        steps.filter(|(_, step)| is_short(*step)).count()
    };
    let at_once = |rows: std::ops::Range<u32>| confirmed(100, rows.map(|row| (row, 4_000)));
    assert_eq!(short_checks(at_once(0..8)), 0);
    assert_eq!(short_checks(at_once(0..9)), 9);

    let mut suspicions = at_once(0..9);
    let timeout = SuspicionTimeout::new(&SwimConfig::lan(), 100);
    suspicions.start(
        Timestamp::ZERO,
        MemberIndex(9),
        id("a"),
        timeout,
        not_paused(),
    );
    assert_eq!(
        short_checks(suspicions),
        9,
        "the unconfirmed suspicion should not get a short check"
    );
}

/// Returns the expected final check for member 7, given the times of its three pings and its death
/// in ms.
fn pings_and_death(at: [u64; 4]) -> Vec<(u64, SuspicionStep)> {
    let suspect = MemberIndex(7);
    let ping = |ping| SuspicionStep::Ping {
        suspect,
        ping,
        length: CheckLength::Full,
    };
    let steps = [
        ping(0),
        ping(1),
        ping(2),
        SuspicionStep::DeclareDead(suspect),
    ];
    at.into_iter().zip(steps).collect()
}

#[test]
fn suspect_is_pinged_three_times_before_death() {
    let mut suspicions = Suspicions::default();
    suspicions.start(
        Timestamp::ZERO,
        MemberIndex(7),
        id("1"),
        timeout_for(2),
        not_paused(),
    );
    assert_eq!(
        steps(&mut suspicions),
        pings_and_death([9_700, 9_800, 9_900, 10_000])
    );
}

#[test]
fn proven_process_exit_skips_suspicion_timeout() {
    let member = MemberIndex(7);
    let mut suspicions = Suspicions::default();
    suspicions.start(
        Timestamp::from_secs(1),
        member,
        id("1"),
        timeout_for(2),
        not_paused(),
    );
    assert!(suspicions.set_proven(member));
    assert!(
        !suspicions.set_proven(member),
        "a second proof should change nothing"
    );
    let expected = pings_and_death([1_000, 1_100, 1_200, 1_300]);
    assert_eq!(steps(&mut suspicions), expected);

    // Proof that arrives during the final check doesn't change its schedule.
    suspicions.start(
        Timestamp::ZERO,
        member,
        id("1"),
        timeout_for(2),
        not_paused(),
    );
    step(&mut suspicions, Timestamp::from_millis(9_700)).unwrap();
    suspicions.set_proven(member);
    let steps: Vec<_> = steps(&mut suspicions)
        .into_iter()
        .map(|(at, _)| at)
        .collect();
    assert_eq!(steps, [9_800, 9_900, 10_000]);
}

#[test]
fn postponing_suspicions_shifts_every_deadline() {
    let mut suspicions = Suspicions::default();
    for (member, secs) in [(1, 0), (2, 1)] {
        suspicions.start(
            Timestamp::from_secs(secs),
            MemberIndex(member),
            id("9"),
            timeout_for(1),
            not_paused(),
        );
    }
    suspicions.postpone(Duration::from_secs(30));
    let check = Duration::from_millis(300);
    let first = Timestamp::from_secs(40) - check;
    assert_eq!(suspicions.next_timeout(), Some(first));
    step(&mut suspicions, first).unwrap();
    suspicions.postpone(Duration::from_secs(1));
    let next = suspicions.next_timeout();
    assert_eq!(next, Some(first + Duration::from_millis(1_100)));
    suspicions.cancel(MemberIndex(1));
    assert_eq!(
        suspicions.next_timeout(),
        Some(Timestamp::from_secs(42) - check)
    );
}

#[test]
fn portable_logarithm_matches_standard_library() {
    for x in [1u64, 2, 3, 4, 10, 19, 20, 53, 54, 1_000, 65_537, 1 << 40] {
        let expected = (x as f64).ln();
        assert!(
            (ln(x) - expected).abs() < 1e-13 * expected.max(1.0),
            "ln({x}) should be close to {expected}"
        );
    }
    assert!((log10(1_000) - 3.0).abs() < 1e-13);
    assert_eq!(ln(0), 0.0);
}
