//! Compares request throughput with gRPC, and request latency with a bare exchange of frames.

use bytes::{BufMut, Bytes, BytesMut};
use peers::baseline::{self, AsyncDuplex};
use peers::fixture::{BenchFixture, TransportMode, check_transport, id};
use peers::ratio::{MeasurementUnit, RatioBenchmark, RatioGoal, percentile};
use peers::{BenchArgs, BoxError};
use phalanx::{HandlerError, HandlerGuard, Messenger, Node, Request};
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::grpc::EchoClient;

/// The number of requests per round.
const COUNT: usize = 16_000;
/// The number of concurrent requests in the throughput benchmarks.
const CONCURRENCY: usize = 64;

pub(crate) async fn measure(
    args: &BenchArgs,
    fixture: &BenchFixture,
) -> Result<Vec<RatioBenchmark>, BoxError> {
    let mut ratios = Vec::new();
    for len in [128, 4 * 1024] {
        let [alone, alone_grpc, many] = [
            format!("request-{len}-alone"),
            format!("request-{len}-alone-grpc"),
            format!("request-{len}-by-{CONCURRENCY}-grpc"),
        ];
        if args.wants(&alone) {
            let ratio = RatioBenchmark::new(
                alone,
                "frames",
                MeasurementUnit::Seconds,
                RatioGoal::AtMost(1.25),
            );
            ratios.push(compare_with_frames(args, fixture, ratio, len).await?);
        }
        if args.wants(&alone_grpc) {
            let ratio = RatioBenchmark::new(
                alone_grpc,
                "tonic",
                MeasurementUnit::Seconds,
                RatioGoal::None,
            );
            ratios.push(compare_with_grpc(args, fixture, ratio, len, 1).await?);
        }
        if args.wants(&many) {
            let ratio = RatioBenchmark::new(
                many,
                "tonic",
                MeasurementUnit::PerSecond,
                RatioGoal::AtLeast(2.0),
            );
            ratios.push(compare_with_grpc(args, fixture, ratio, len, CONCURRENCY).await?);
        }
    }
    Ok(ratios)
}

/// Compares the median latency of requests sent one at a time.
async fn compare_with_frames(
    args: &BenchArgs,
    fixture: &BenchFixture,
    ratio: RatioBenchmark,
    len: usize,
) -> Result<RatioBenchmark, BoxError> {
    let ours = RequestBenchNodes::start(fixture, TransportMode::Tls).await?;
    let mut frames = Some(FramedConnection::start(fixture).await?);
    let count = args.amount(COUNT / 4);
    let round = async || {
        let our_time = median(ours.sequential_latencies(count, len).await?);
        let mut peer = frames.take().ok_or("the connection was lost")?;
        let requests = tokio::spawn(async move {
            let times = peer.latencies(count, len).await?;
            Ok::<_, BoxError>((times, peer))
        });
        let (times, peer) = requests.await??;
        frames = Some(peer);
        Ok((our_time, median(times)))
    };
    ratio.measure(args, round).await
}

async fn compare_with_grpc(
    args: &BenchArgs,
    fixture: &BenchFixture,
    ratio: RatioBenchmark,
    len: usize,
    concurrency: usize,
) -> Result<RatioBenchmark, BoxError> {
    let ours = RequestBenchNodes::start(fixture, TransportMode::Tls).await?;
    let grpc = EchoClient::connect(fixture).await?;
    let round = async || {
        if concurrency == 1 {
            let count = args.amount(COUNT / 4);
            let ours = median(ours.sequential_latencies(count, len).await?);
            return Ok((
                ours,
                median(grpc_latencies(grpc.clone(), count, len).await?),
            ));
        }
        let count = args.amount(COUNT) / concurrency;
        let ours = rate(concurrency, count, || ours.request_loop(count, len)).await?;
        let theirs = rate(concurrency, count, || {
            grpc_request_loop(grpc.clone(), count, len)
        })
        .await?;
        Ok((ours, theirs))
    };
    ratio.measure(args, round).await
}

/// Returns the requests per second achieved when `tasks` tasks each send `count` sequential
/// requests.
async fn rate<F>(tasks: usize, count: usize, new_task: impl Fn() -> F) -> Result<f64, BoxError>
where
    F: Future<Output = Result<(), BoxError>> + Send + 'static,
{
    let start = Instant::now();
    let mut requests = JoinSet::new();
    for _ in 0..tasks {
        requests.spawn(new_task());
    }
    while let Some(result) = requests.join_next().await {
        result??;
    }
    Ok((tasks * count) as f64 / start.elapsed().as_secs_f64())
}

/// A pair of nodes, the second of which echoes every request.
pub(crate) struct RequestBenchNodes {
    pub(crate) nodes: Vec<Node>,
    _echo: HandlerGuard,
}

impl RequestBenchNodes {
    pub(crate) async fn start(
        fixture: &BenchFixture,
        mode: TransportMode,
    ) -> Result<Self, BoxError> {
        let ours = Self::between(fixture.nodes(mode, 2).await?);
        ours.sequential_latencies(1, 1).await?;
        check_transport(&ours.nodes[0], mode)?;
        Ok(ours)
    }

    pub(crate) fn between(nodes: Vec<Node>) -> Self {
        let echo = async |request: Request| Ok::<_, HandlerError>(request.into_payload());
        let echo = nodes[1].messenger().handle("echo", echo);
        Self { nodes, _echo: echo }
    }

    /// Sends `count` requests one at a time and returns their latencies in seconds.
    pub(crate) async fn sequential_latencies(
        &self,
        count: usize,
        len: usize,
    ) -> Result<Vec<f64>, BoxError> {
        let messenger = self.nodes[0].messenger().clone();
        let requests = async move {
            let payload = payload(len);
            let mut times = Vec::with_capacity(count);
            for _ in 0..count {
                let start = Instant::now();
                request_echo(&messenger, &payload).await?;
                times.push(start.elapsed().as_secs_f64());
            }
            Ok(times)
        };
        tokio::spawn(requests).await?
    }

    fn request_loop(
        &self,
        count: usize,
        len: usize,
    ) -> impl Future<Output = Result<(), BoxError>> + Send + 'static {
        let messenger = self.nodes[0].messenger().clone();
        async move {
            let payload = payload(len);
            for _ in 0..count {
                request_echo(&messenger, &payload).await?;
            }
            Ok(())
        }
    }
}

async fn request_echo(messenger: &Messenger, payload: &Bytes) -> Result<(), BoxError> {
    let reply = messenger.request(&id(2), "echo", payload.clone()).await?;
    if reply.len() == payload.len() {
        Ok(())
    } else {
        Err("unexpected reply".into())
    }
}

async fn grpc_latencies(
    mut grpc: EchoClient,
    count: usize,
    len: usize,
) -> Result<Vec<f64>, BoxError> {
    let requests = async move {
        let payload = payload(len);
        let mut times = Vec::with_capacity(count);
        for _ in 0..count {
            let start = Instant::now();
            grpc.request(payload.clone()).await?;
            times.push(start.elapsed().as_secs_f64());
        }
        Ok(times)
    };
    tokio::spawn(requests).await?
}

async fn grpc_request_loop(mut grpc: EchoClient, count: usize, len: usize) -> Result<(), BoxError> {
    let payload = payload(len);
    for _ in 0..count {
        grpc.request(payload.clone()).await?;
    }
    Ok(())
}

/// A bare TLS connection carrying frames with a four-byte length prefix, which a task on the other
/// side echoes back.
struct FramedConnection {
    stream: BufReader<Box<dyn AsyncDuplex>>,
    frame: BytesMut,
    reply: Vec<u8>,
}

impl FramedConnection {
    async fn start(fixture: &BenchFixture) -> Result<Self, BoxError> {
        let (dialer, listener) = baseline::connect(fixture, TransportMode::Tls).await?;
        let mut listening = Self::on(listener);
        tokio::spawn(async move {
            while listening.read().await.is_ok() {
                let reply = std::mem::take(&mut listening.reply);
                listening.write(&reply).await?;
                listening.reply = reply;
            }
            Ok::<_, BoxError>(())
        });
        Ok(Self::on(dialer))
    }

    fn on(stream: Box<dyn AsyncDuplex>) -> Self {
        Self {
            stream: BufReader::new(stream),
            frame: BytesMut::new(),
            reply: Vec::new(),
        }
    }

    async fn latencies(&mut self, count: usize, len: usize) -> Result<Vec<f64>, BoxError> {
        let payload = payload(len);
        let mut times = Vec::with_capacity(count);
        for _ in 0..count {
            let start = Instant::now();
            self.write(&payload).await?;
            self.read().await?;
            times.push(start.elapsed().as_secs_f64());
        }
        Ok(times)
    }

    async fn write(&mut self, payload: &[u8]) -> Result<(), BoxError> {
        self.frame.clear();
        self.frame.put_u32(u32::try_from(payload.len())?);
        self.frame.put_slice(payload);
        self.stream.write_all(&self.frame).await?;
        self.stream.flush().await?;
        Ok(())
    }

    async fn read(&mut self) -> Result<(), BoxError> {
        let len = self.stream.read_u32().await?;
        self.reply.resize(usize::try_from(len)?, 0);
        self.stream.read_exact(&mut self.reply).await?;
        Ok(())
    }
}

fn payload(len: usize) -> Bytes {
    vec![7; len].into()
}

fn median(times: Vec<f64>) -> f64 {
    percentile(times.into_iter(), 50)
}
