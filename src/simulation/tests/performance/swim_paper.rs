//! Checks that our state machine reproduces the results in the SWIM paper.

use std::time::Duration;

use super::swim_experiments as swim;

const MILLISECOND: Duration = Duration::from_millis(1);

#[ignore = "takes seconds without --release"]
#[test]
fn message_load_is_independent_of_cluster_size() {
    for members in [8, 56] {
        let load = swim::load(members, 50);
        assert!(
            (load - 2.0).abs() <= 0.04,
            "{members} members: expected a load of about 2, got {load}"
        );
    }
}

#[ignore = "it takes a minute of processor time"]
#[test]
fn detection_times_match_swim_paper() {
    let mut periods = Vec::new();
    let mut slow = Vec::new();
    for (members, seeds, expected) in [(19, 4, 9), (20, 4, 12), (54, 1, 15)] {
        assert_eq!(swim::suspicion_periods(members), expected);
        for crash in (1..=seeds).flat_map(|seed| swim::crashes(members, seed)) {
            // The suspicion timeout stays the same even as the group shrinks.
            assert_eq!(
                crash.suspicion,
                swim::PERIOD * expected,
                "{members} members"
            );
            if crash.half > 3 * swim::PERIOD || crash.all > 6 * swim::PERIOD {
                slow.push(crash);
            }
            periods.push(f64::from(crash.period));
        }
    }
    // Gossip picks its targets at random, so allow for a few slow outliers.
    println!("figure slow disseminations: {slow:?}");
    assert!(slow.len() <= periods.len() / 50);
    assert!(
        slow.iter()
            .all(|it| it.half <= 4 * swim::PERIOD && it.all <= 8 * swim::PERIOD)
    );
    let mean = periods.iter().sum::<f64>() / periods.len() as f64;
    println!(
        "figure first failed probe after a crash, periods: {mean:.2} over {} crashes",
        periods.len()
    );
    // Each sample has a standard deviation of 0.96. With about 150 samples, this tolerance is three
    // standard errors.
    assert!(
        (mean - 1.582).abs() <= 0.24,
        "expected about 1.582 periods, got {mean}"
    );
}

#[ignore = "it takes a minute of processor time"]
#[test]
fn probe_failure_rate_matches_swim_formula() {
    for relays in [1, 3] {
        let failed = swim::false_detections(10, relays, 1_000);
        let expected = swim::expected_false_detections(10, relays);
        println!(
            "figure failed probes of live members, 10 % loss, {relays} relays: {failed:.4}, formula {expected:.4}"
        );
        assert!((failed / expected - 1.0).abs() <= 0.2);
    }
}

/// The paper loses 10% of datagrams. At that rate, our final check prevents false deaths even
/// without a suspicion timeout, so it takes heavier loss to show what the timeout adds.
#[test]
fn suspicion_keeps_members_alive_under_packet_loss() {
    let with = swim::group_under_loss(30, swim::PERIOD * swim::suspicion_periods(17), 1);
    let without = swim::group_under_loss(30, MILLISECOND, 1);
    println!("figure 17 at 30 % loss after 175 s: {with:?} with suspicion, {without:?} without");
    assert!(with.members >= 10, "{with:?}");
    assert!(
        2 * with.false_deaths < without.false_deaths,
        "suspicion should prevent most false deaths: {with:?}, {without:?}"
    );
}
