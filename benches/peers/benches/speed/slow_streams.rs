//! Measures the latency of small requests that share a connection with many slowly read streams.

use std::time::Duration;

use bytes::Bytes;
use peers::fixture::{BenchFixture, TransportMode, id};
use peers::ratio::{MeasurementUnit, RatioBenchmark, RatioGoal, percentile};
use peers::{BenchArgs, BoxError};
use phalanx::{ByteStream, IncomingStream};
use tokio::io::AsyncReadExt;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::requests::RequestBenchNodes;

const STREAMS: usize = 32;
/// The number of requests per round.
const COUNT: usize = 4_000;
const LEN: usize = 128;
/// How many bytes each reader consumes per [`READ_INTERVAL`], which works out to 64 KiB/s.
const READ_LEN: usize = 1024;
const READ_INTERVAL: Duration = Duration::from_micros(1_000_000 / 64);
/// How many bytes each reader first consumes at full speed, to grow its window.
const WARM_UP_LEN: usize = 2 << 20;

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
        let name = format!("slow-streams-{}", mode.name());
        if !args.wants(&name) {
            continue;
        }
        let idle = RequestBenchNodes::start(fixture, mode).await?;
        let loaded = RequestBenchNodes::start(fixture, mode).await?;
        let mut streams = start_streams(&loaded, args.amount(WARM_UP_LEN)).await?;
        let median = async |pair: &RequestBenchNodes| {
            let times = pair.sequential_latencies(args.amount(COUNT), LEN).await?;
            Ok::<_, BoxError>(percentile(times.into_iter(), 50))
        };
        let ratio = RatioBenchmark::new(
            name,
            "without streams",
            MeasurementUnit::Seconds,
            RatioGoal::AtMost(4.0),
        );
        let round = async || Ok((median(&loaded).await?, median(&idle).await?));
        ratios.push(ratio.measure(args, round).await?);
        if streams.try_join_next().is_some() {
            return Err("a slow stream ended early".into());
        }
    }
    Ok(ratios)
}

/// Opens streams whose writers always outpace their readers. Dropping the returned set closes them.
async fn start_streams(
    pair: &RequestBenchNodes,
    warm_up_len: usize,
) -> Result<JoinSet<()>, BoxError> {
    let (sender, mut accepted) = mpsc::unbounded_channel();
    let accept = move |stream: IncomingStream| {
        let _ = sender.send(stream.accept());
        async {}
    };
    let _accept = pair.nodes[1].messenger().handle_streams("slow", accept);
    let messenger = pair.nodes[0].messenger();
    let mut tasks = JoinSet::new();
    for _ in 0..STREAMS {
        tasks.spawn(write(messenger.open_stream(&id(2), "slow").await?));
        let mut stream = accepted.recv().await.ok_or("the handler is gone")?;
        stream.read_exact(&mut vec![0; warm_up_len]).await?;
        tasks.spawn(read_slowly(stream));
    }
    Ok(tasks)
}

async fn write(mut stream: ByteStream) {
    let chunk = Bytes::from(vec![7; 64 << 10]);
    while stream.write_bytes(chunk.clone()).await.is_ok() {}
}

async fn read_slowly(mut stream: ByteStream) {
    let mut buffer = [0; READ_LEN];
    while stream.read_exact(&mut buffer).await.is_ok() {
        sleep(READ_INTERVAL).await;
    }
}
