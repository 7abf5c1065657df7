//! Measures the latency of small requests that share a connection with a bulk stream.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use peers::fixture::{BenchFixture, TransportMode};
use peers::ratio::{MeasurementUnit, RatioBenchmark, RatioGoal, percentile};
use peers::{BenchArgs, BoxError};

use crate::{bulk, requests};

/// The number of requests per round.
const COUNT: usize = 1_000;
const LEN: usize = 128;
/// The size of each copy. Copying repeats until the requests have finished.
const COPIED_LEN: usize = 64 << 20;

pub(crate) async fn measure(
    args: &BenchArgs,
    fixture: &BenchFixture,
) -> Result<Vec<RatioBenchmark>, BoxError> {
    let mut ratios = Vec::new();
    for mode in [
        TransportMode::Plain,
        TransportMode::Tls,
        TransportMode::Quic,
    ] {
        let name = format!("mixed-{}", mode.name());
        if args.wants(&name) {
            let ratio = RatioBenchmark::new(
                name,
                "p99 without bulk",
                MeasurementUnit::Seconds,
                RatioGoal::None,
            );
            ratios.push(compare_with_idle(args, fixture, mode, ratio).await?);
        }
    }
    Ok(ratios)
}

async fn compare_with_idle(
    args: &BenchArgs,
    fixture: &BenchFixture,
    mode: TransportMode,
    ratio: RatioBenchmark,
) -> Result<RatioBenchmark, BoxError> {
    let requester = requests::RequestBenchNodes::start(fixture, mode).await?;
    let copier = bulk::StreamBenchNodes::between(requester.nodes.clone());
    let copier = Arc::new(copier);
    let mut all = Vec::new();
    let round = async || {
        let with = latencies_during_bulk(&requester, &copier).await?;
        let without = percentile(
            requester
                .sequential_latencies(COUNT, LEN)
                .await?
                .into_iter(),
            99,
        );
        all.extend_from_slice(&with);
        Ok((percentile(with.into_iter(), 99), without))
    };
    let ratio = ratio.measure(args, round).await?;
    let [p50, p95, p99] =
        [50, 95, 99].map(|percent| percentile(all.iter().copied(), percent) * 1e3);
    println!("requests beside the stream: median {p50:.2} ms, 95 % {p95:.2} ms, 99 % {p99:.2} ms");
    Ok(ratio)
}

/// Measures request latencies while a stream is continuously copying.
async fn latencies_during_bulk(
    requester: &requests::RequestBenchNodes,
    copier: &Arc<bulk::StreamBenchNodes>,
) -> Result<Vec<f64>, BoxError> {
    let is_done = Arc::new(AtomicBool::new(false));
    let copying = {
        let copier = Arc::clone(copier);
        let is_done = Arc::clone(&is_done);
        tokio::spawn(async move {
            while !is_done.load(Ordering::Relaxed) {
                copier.copy(COPIED_LEN).await?;
            }
            Ok::<_, BoxError>(())
        })
    };
    let times = requester.sequential_latencies(COUNT, LEN).await?;
    is_done.store(true, Ordering::Relaxed);
    copying.await??;
    Ok(times)
}
