//! Prints our results alongside the SWIM paper's. Run it with `cargo bench --bench papers -- swim`.

use std::time::Duration;

use super::parallel;
use super::swim::{
    CrashDetectionResult, PERIOD, crashes, expected_false_detections, false_detections,
    group_under_loss, load, suspicion_periods,
};

/// The group sizes used in the paper.
const SIZES: [u32; 7] = [8, 16, 24, 32, 40, 48, 56];

pub(crate) fn run() {
    println!(
        "| members | messages sent a member and period | first failed probe, periods | dissemination to half, to all, periods | suspicion, periods |"
    );
    println!("|---|---|---|---|---|");
    let mut all = Vec::new();
    for members in SIZES {
        let load = load(members, 200);
        let seeds: Vec<u64> = (1..=u64::from(2_800 / (members * 3))).collect();
        let crashes = parallel::map(&seeds, |seed| crashes(members, *seed)).concat();
        let [half, whole] = [
            |crash: &CrashDetectionResult| crash.half,
            |crash: &CrashDetectionResult| crash.all,
        ]
        .map(|of| median(crashes.iter().map(of).collect()));
        let (least, most) = crashes
            .iter()
            .map(|crash| periods(crash.suspicion))
            .fold((f64::MAX, 0.0_f64), |(least, most), one| {
                (least.min(one), most.max(one))
            });
        println!(
            "| {members} | {load:.3} | {:.2} of {} | {half:.1}, {whole:.1} | {least:.2} to {most:.2}; paper {} |",
            mean(&crashes),
            crashes.len(),
            suspicion_periods(members)
        );
        all.extend(crashes);
    }
    println!(
        "mean period of the first failed probe over {} crashes: {:.3}, paper e / (e - 1) = 1.582",
        all.len(),
        mean(&all)
    );
    println!("| loss | relays | failed probes | paper |");
    println!("|---|---|---|---|");
    let rows: Vec<_> = [1, 3]
        .into_iter()
        .flat_map(|relays| [1, 5, 10].map(|loss| (loss, relays)))
        .collect();
    let failed = parallel::map(&rows, |(loss, relays)| {
        false_detections(*loss, *relays, 4_000)
    });
    for ((loss, relays), failed) in rows.into_iter().zip(failed) {
        let expected = expected_false_detections(loss, relays);
        println!(
            "| {loss} % | {relays} | {:.5} % | {:.5} % |",
            100.0 * failed,
            100.0 * expected
        );
    }
    let (with, without) = (PERIOD * suspicion_periods(17), Duration::from_millis(1));
    for (loss, name, suspicion) in [
        (10, "with", with),
        (10, "without", without),
        (30, "with", with),
        (30, "without", without),
    ] {
        let seeds: Vec<u64> = (1..=9).collect();
        let results = parallel::map(&seeds, |seed| group_under_loss(loss, suspicion, *seed));
        let mut sizes: Vec<_> = results.iter().map(|result| result.members).collect();
        sizes.sort_unstable();
        let deaths: usize = results.iter().map(|result| result.false_deaths).sum();
        println!(
            "17 join at {loss} % loss, {name} suspicion: members after 175 s {sizes:?}, {deaths} false deaths in all"
        );
    }
}

pub(crate) fn mean(crashes: &[CrashDetectionResult]) -> f64 {
    let sum: u32 = crashes.iter().map(|crash| crash.period).sum();
    f64::from(sum) / crashes.len() as f64
}

fn median(mut times: Vec<Duration>) -> f64 {
    times.sort_unstable();
    times
        .get(times.len() / 2)
        .map_or(0.0, |time| periods(*time))
}

fn periods(time: Duration) -> f64 {
    time.as_secs_f64() / PERIOD.as_secs_f64()
}
