//! Lifeguard's table:
//! `cargo bench --bench papers -- lifeguard [--full] [--at-once] [SERVICE TIME IN µs]`.

use std::time::Duration;

use super::lifeguard::{
    AnomalyPattern, DetectionTimes, IntervalExperimentCounts, LifeguardFeatures, LifeguardSetup,
    interval, threshold,
};
use super::parallel;

/// The cells of the interval experiment that are run.
struct ParameterGrid {
    anomalous: &'static [usize],
    blocked_ms: &'static [u64],
    normal_ms: &'static [u64],
}

/// The paper's grid.
const FULL: ParameterGrid = ParameterGrid {
    anomalous: &[1, 4, 8, 12, 16, 20, 24, 28, 32],
    blocked_ms: &[128, 512, 2_048, 8_192, 16_384, 32_768],
    normal_ms: &[1, 4, 16, 64, 256, 1_024, 4_096, 16_384],
};
/// A few values across the whole range, for every number of anomalous members. These are 72 of 432
/// cells.
const SUBSET: ParameterGrid = ParameterGrid {
    anomalous: FULL.anomalous,
    blocked_ms: &[2_048, 16_384],
    normal_ms: &[1, 16, 256, 4_096],
};
/// The numbers of anomalous members in the threshold experiments, and the time for which they
/// block.
const THRESHOLD: ([usize; 3], Duration) = ([4, 16, 32], Duration::from_secs(60));

/// The paper's results, by row of its tables IV to VI. The first three values are false positives,
/// false positives at healthy members and messages, each in percent of SWIM's. The last two are the
/// medians of first and of full detection, in seconds.
const PAPER: [[f64; 5]; 5] = [
    [100.0, 100.0, 100.0, 12.44, 12.90],
    [67.72, 32.88, 98.46, 12.42, 12.90],
    [3.00, 6.71, 111.31, 12.42, 12.89],
    [94.08, 44.57, 100.07, 12.45, 12.92],
    [1.53, 1.89, 110.59, 12.45, 12.91],
];

/// The results of one row.
struct LifeguardTableRow {
    features: LifeguardFeatures,
    sum: IntervalExperimentCounts,
    detections: DetectionTimes,
}

pub(crate) fn run(full: bool, eager_gossip: bool, service_micros: u64) {
    let grid = if full { FULL } else { SUBSET };
    println!(
        "{} interval experiments a row, {service_micros} µs a message, eager gossip: {eager_gossip}",
        grid.cells().len()
    );
    println!(
        "| | FP | FP- | FP % (paper) | FP- % (paper) | messages % (paper) | first detection, s: median, p99 (paper's median) | full |"
    );
    println!("|---|---|---|---|---|---|---|---|");
    let mut rows: Vec<LifeguardTableRow> = Vec::new();
    for (features, paper) in LifeguardFeatures::ALL.into_iter().zip(PAPER) {
        let setup = LifeguardSetup {
            features,
            service_time: Duration::from_micros(service_micros),
            eager_gossip,
        };
        rows.push(measure(setup, &grid));
        print(&rows[0].sum, &rows[rows.len() - 1], paper);
    }
}

fn measure(setup: LifeguardSetup, grid: &ParameterGrid) -> LifeguardTableRow {
    let cells = grid.cells();
    let counts = parallel::map(&cells, |(seed, cell)| interval(setup, *cell, *seed));
    let (anomalous, blocked) = THRESHOLD;
    let detections = parallel::map(&anomalous, |anomalous| {
        threshold(setup, *anomalous, blocked, *anomalous as u64)
    });
    LifeguardTableRow {
        features: setup.features,
        sum: counts.into_iter().sum(),
        detections: detections.into_iter().sum(),
    }
}

fn print(
    swim: &IntervalExperimentCounts,
    row: &LifeguardTableRow,
    [fp, at_healthy, messages, first, full]: [f64; 5],
) {
    let percent = |of: usize, all: usize| match all {
        0 => "-".to_owned(),
        _ => format!("{:.2}", 100.0 * of as f64 / all as f64),
    };
    println!(
        "| {} | {} | {} | {} ({fp}) | {} ({at_healthy}) | {:.2} ({messages}) | {} ({first}) | {} ({full}) |",
        row.features.name,
        row.sum.false_positives,
        row.sum.at_healthy,
        percent(row.sum.false_positives, swim.false_positives),
        percent(row.sum.at_healthy, swim.at_healthy),
        100.0 * row.sum.messages as f64 / swim.messages as f64,
        quantiles(&row.detections.first),
        quantiles(&row.detections.full),
    );
}

fn quantiles(times: &[Duration]) -> String {
    format!("{:.2}, {:.2}", quantile(times, 50), quantile(times, 99))
}

/// Returns a percentile in seconds.
fn quantile(times: &[Duration], percent: usize) -> f64 {
    let mut times = times.to_vec();
    times.sort_unstable();
    let time = times.get((times.len().max(1) - 1) * percent / 100);
    time.map_or(0.0, Duration::as_secs_f64)
}

impl ParameterGrid {
    /// Returns every cell. Each has its own seed.
    fn cells(&self) -> Vec<(u64, AnomalyPattern)> {
        let mut cells = Vec::new();
        for anomalous in self.anomalous {
            for blocked_ms in self.blocked_ms {
                for normal_ms in self.normal_ms {
                    let cell = AnomalyPattern {
                        anomalous: *anomalous,
                        blocked: Duration::from_millis(*blocked_ms),
                        normal: Duration::from_millis(*normal_ms),
                    };
                    cells.push((cells.len() as u64, cell));
                }
            }
        }
        cells
    }
}
