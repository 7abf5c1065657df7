//! Compares byte stream throughput with a bare connection.
//!
//! Both variants repeatedly write the same buffer and read into a buffer of equal size. The clock
//! stops when the reader confirms that it has received everything.

use peers::baseline::{self, AsyncDuplex};
use peers::fixture::{BenchFixture, TransportMode, check_transport, id};
use peers::ratio::{MeasurementUnit, RatioBenchmark, RatioGoal};
use peers::{BenchArgs, BoxError};
use phalanx::{HandlerGuard, IncomingStream, Node};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::Instant;

/// The size of each read and write, for both variants.
const BUFFER_LEN: usize = 64 * 1024;
/// How many bytes each round copies over TLS.
const TLS_LEN: usize = 128 << 20;

pub(crate) async fn measure(
    args: &BenchArgs,
    fixture: &BenchFixture,
) -> Result<Vec<RatioBenchmark>, BoxError> {
    let mut ratios = Vec::new();
    for (mode, peer, goal, len) in [
        (TransportMode::Plain, "bare TCP", 0.9, 256 << 20),
        (TransportMode::Tls, "bare TLS", 0.9, TLS_LEN),
        (TransportMode::Quic, "quinn", 0.9, 32 << 20),
    ] {
        let name = format!("bulk-{}", mode.name());
        if args.wants(&name) {
            let ratio = RatioBenchmark::new(
                name,
                peer,
                MeasurementUnit::BytesPerSecond,
                RatioGoal::AtLeast(goal),
            );
            ratios.push(compare_with_bare(args, fixture, mode, ratio, args.amount(len)).await?);
        }
    }
    let name = "bulk-tls-of-plain";
    if args.wants(name) {
        let ratio = RatioBenchmark::new(
            name,
            "our plain",
            MeasurementUnit::BytesPerSecond,
            RatioGoal::AtLeast(0.6),
        );
        ratios.push(compare_tls_with_plain(args, fixture, ratio, args.amount(TLS_LEN)).await?);
    }
    let name = "bulk-bare-tls-of-plain";
    if args.wants(name) {
        let ratio = RatioBenchmark::new(
            name,
            "bare TCP",
            MeasurementUnit::BytesPerSecond,
            RatioGoal::None,
        );
        ratios.push(compare_bare_tls_with_plain(args, fixture, ratio, args.amount(TLS_LEN)).await?);
    }
    Ok(ratios)
}

async fn compare_with_bare(
    args: &BenchArgs,
    fixture: &BenchFixture,
    mode: TransportMode,
    ratio: RatioBenchmark,
    len: usize,
) -> Result<RatioBenchmark, BoxError> {
    let ours = StreamBenchNodes::start(fixture, mode).await?;
    let mut bare = BaselineConnection::start(fixture, mode).await?;
    let round = async || Ok((ours.copy(len).await?, bare.copy(len).await?));
    ratio.measure(args, round).await
}

async fn compare_tls_with_plain(
    args: &BenchArgs,
    fixture: &BenchFixture,
    ratio: RatioBenchmark,
    len: usize,
) -> Result<RatioBenchmark, BoxError> {
    let tls = StreamBenchNodes::start(fixture, TransportMode::Tls).await?;
    let plain = StreamBenchNodes::start(fixture, TransportMode::Plain).await?;
    let round = async || Ok((tls.copy(len).await?, plain.copy(len).await?));
    ratio.measure(args, round).await
}

/// Measures how TLS compares with plain TCP on this machine, without Phalanx.
async fn compare_bare_tls_with_plain(
    args: &BenchArgs,
    fixture: &BenchFixture,
    ratio: RatioBenchmark,
    len: usize,
) -> Result<RatioBenchmark, BoxError> {
    let mut tls = BaselineConnection::start(fixture, TransportMode::Tls).await?;
    let mut plain = BaselineConnection::start(fixture, TransportMode::Plain).await?;
    let round = async || Ok((tls.copy(len).await?, plain.copy(len).await?));
    ratio.measure(args, round).await
}

/// A pair of nodes, the second of which drains incoming streams.
pub(crate) struct StreamBenchNodes {
    nodes: Vec<Node>,
    _reader: HandlerGuard,
}

impl StreamBenchNodes {
    async fn start(fixture: &BenchFixture, mode: TransportMode) -> Result<Self, BoxError> {
        let ours = Self::between(fixture.nodes(mode, 2).await?);
        ours.copy(BUFFER_LEN).await?;
        check_transport(&ours.nodes[0], mode)?;
        Ok(ours)
    }

    pub(crate) fn between(nodes: Vec<Node>) -> Self {
        let reads = async |stream: IncomingStream| {
            let mut stream = stream.accept();
            if read_all(&mut stream, usize::MAX).await.is_ok() {
                let _ = stream.write_all(&[1]).await;
                let _ = stream.shutdown().await;
            }
        };
        let reads = nodes[1].messenger().handle_streams("bulk", reads);
        Self {
            nodes,
            _reader: reads,
        }
    }

    /// Writes `len` bytes to a new stream and returns the throughput in bytes per second.
    pub(crate) async fn copy(&self, len: usize) -> Result<f64, BoxError> {
        let messenger = self.nodes[0].messenger().clone();
        let copying = async move {
            let mut stream = messenger.open_stream(&id(2), "bulk").await?;
            let start = Instant::now();
            write_all(&mut stream, len).await?;
            stream.shutdown().await?;
            stream.read_exact(&mut [0]).await?;
            Ok(len as f64 / start.elapsed().as_secs_f64())
        };
        tokio::spawn(copying).await?
    }
}

/// A bare connection that copies from the dialer to the listener.
struct BaselineConnection {
    dialer: Option<Box<dyn AsyncDuplex>>,
    listener: Option<Box<dyn AsyncDuplex>>,
}

impl BaselineConnection {
    async fn start(fixture: &BenchFixture, mode: TransportMode) -> Result<Self, BoxError> {
        let (dialer, listener) = baseline::connect(fixture, mode).await?;
        Ok(Self {
            dialer: Some(dialer),
            listener: Some(listener),
        })
    }

    async fn copy(&mut self, len: usize) -> Result<f64, BoxError> {
        let lost = "the connection was lost in another round";
        let mut writer = self.dialer.take().ok_or(lost)?;
        let mut reader = self.listener.take().ok_or(lost)?;
        let writing = tokio::spawn(async move {
            let start = Instant::now();
            write_all(&mut writer, len).await?;
            writer.flush().await?;
            writer.read_exact(&mut [0]).await?;
            let rate = len as f64 / start.elapsed().as_secs_f64();
            Ok::<_, BoxError>((rate, writer))
        });
        let reading = tokio::spawn(async move {
            read_all(&mut reader, len).await?;
            reader.write_all(&[1]).await?;
            reader.flush().await?;
            Ok::<_, BoxError>(reader)
        });
        let (rate, writer) = writing.await??;
        self.dialer = Some(writer);
        self.listener = Some(reading.await??);
        Ok(rate)
    }
}

async fn write_all(to: &mut (impl AsyncWriteExt + Unpin), len: usize) -> Result<(), BoxError> {
    let buffer = vec![7; BUFFER_LEN];
    let mut left = len;
    while left > 0 {
        let count = left.min(buffer.len());
        to.write_all(&buffer[..count]).await?;
        left -= count;
    }
    Ok(())
}

/// Reads `len` bytes, stopping early if the stream ends.
async fn read_all(from: &mut (impl AsyncReadExt + Unpin), len: usize) -> Result<(), BoxError> {
    let mut buffer = vec![0; BUFFER_LEN];
    let mut left = len;
    while left > 0 {
        match from.read(&mut buffer).await? {
            0 => break,
            count => left -= count,
        }
    }
    Ok(())
}
