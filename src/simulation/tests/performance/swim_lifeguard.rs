//! Tests that published results hold for our state machine. These are short versions of
//! `cargo bench --bench papers`. `docs/explanation/measured-results.md` has the results of the long
//! versions.

#[path = "../../../../benches/papers/lifeguard.rs"]
#[expect(dead_code, reason = "the long form uses all of it")]
mod lifeguard;
#[path = "../../../../benches/papers/swim.rs"]
mod swim;

use std::time::Duration;

use lifeguard::{
    AnomalyPattern, IntervalExperimentCounts, LifeguardFeatures, LifeguardSetup, interval,
    threshold,
};

const MILLISECOND: Duration = Duration::from_millis(1);

fn setup(features: LifeguardFeatures) -> LifeguardSetup {
    LifeguardSetup {
        features,
        service_time: MILLISECOND / 10,
        eager_gossip: false,
    }
}

#[ignore = "it takes a minute of processor time"]
#[test]
fn lifeguard_cuts_false_positives_by_95_percent() {
    let pattern = AnomalyPattern {
        anomalous: 16,
        blocked: 2_048 * MILLISECOND,
        normal: 4 * MILLISECOND,
    };
    let [swim, lifeguard] = [LifeguardFeatures::SWIM, LifeguardFeatures::LIFEGUARD]
        .map(|features| interval(setup(features), pattern, 1));
    println!("figure Lifeguard, C 16, D 2,048 ms, I 4 ms: {swim:?} without, {lifeguard:?} with");
    let IntervalExperimentCounts {
        false_positives,
        messages,
        ..
    } = swim;
    assert!(false_positives > 100, "nothing to spare: {swim:?}");
    assert!(lifeguard.false_positives * 20 <= false_positives);
    assert!(lifeguard.messages * 100 <= messages * 115);
}

#[ignore = "it takes a minute of processor time"]
#[test]
fn lifeguard_detection_is_within_one_batch_of_swim() {
    // With Lifeguard, the suspicions of 16 members wait for each other for up to this many seconds.
    const BATCH_WINDOW: f64 = 3.0;
    let [swim, lifeguard] =
        [LifeguardFeatures::SWIM, LifeguardFeatures::LIFEGUARD].map(|features| {
            let mut first = threshold(setup(features), 16, 60_000 * MILLISECOND, 1).first;
            first.sort_unstable();
            assert_eq!(first.len(), 16);
            first[8].as_secs_f64()
        });
    println!(
        "figure first detection of 16 of 128, median: {swim:.2} s without Lifeguard, {lifeguard:.2} s with"
    );
    assert!((0.95 * swim..=1.05 * swim + BATCH_WINDOW).contains(&lifeguard));
}

#[test]
fn message_load_is_independent_of_cluster_size() {
    for members in [8, 56] {
        let load = swim::load(members, 50);
        assert!((load - 2.0).abs() <= 0.04, "{members} members: {load}");
    }
}

#[ignore = "it takes a minute of processor time"]
#[test]
fn detection_times_match_swim_paper() {
    let mut periods = Vec::new();
    for (members, seeds, expected) in [(19, 4, 9), (20, 4, 12), (54, 1, 15)] {
        assert_eq!(swim::suspicion_periods(members), expected);
        for crash in (1..=seeds).flat_map(|seed| swim::crashes(members, seed)) {
            // The group gets smaller, but the setting stays the same.
            assert_eq!(
                crash.suspicion,
                swim::PERIOD * expected,
                "{members} members"
            );
            assert!(crash.half <= 3 * swim::PERIOD && crash.all <= 6 * swim::PERIOD);
            periods.push(f64::from(crash.period));
        }
    }
    let mean = periods.iter().sum::<f64>() / periods.len() as f64;
    println!(
        "figure first failed probe after a crash, periods: {mean:.2} over {} crashes",
        periods.len()
    );
    // The standard deviation of one value is 0.96. The limit is three standard errors for about 150
    // values.
    assert!((mean - 1.582).abs() <= 0.24, "{mean}");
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

#[test]
fn suspicion_keeps_members_alive_under_packet_loss() {
    let with = swim::group_under_loss(swim::PERIOD * swim::suspicion_periods(17), 1);
    let without = swim::group_under_loss(MILLISECOND, 1);
    println!(
        "figure 17 at 10 % loss after 175 s: {with} members with suspicion, {without} without"
    );
    assert!(with >= 10 && with >= without);
}
