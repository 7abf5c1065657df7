//! Compares the speed of messages and streams with bare connections, quinn and tonic.
//!
//! Run it with `cargo bench --manifest-path benches/peers/Cargo.toml --bench speed --
//! NAME…`, adding `--short` for a quick smoke test.
//!
//! Phalanx is measured through the public API of two nodes. The baseline is either the same kind of
//! socket without Phalanx, or gRPC on top of it. Both run over loopback in the same process and
//! runtime, with the same certificates, cipher suite and read and write sizes, and they take turns
//! within each round.
//!
//! Each line of the summary divides Phalanx's result by the baseline's, and gives the median ratio
//! followed by the 10th and 90th percentiles:
//!
//! * `bulk` compares one stream's throughput with a bare connection's. The `of-plain` lines compare
//!   TLS with plaintext instead.
//! * `request-N` sends N-byte requests, one or 64 at a time. The baseline is bare TLS, or tonic on
//!   one connection in the `grpc` lines.
//! * `mixed` compares the 99th-percentile request latency with and without a concurrent stream.

mod bulk;
mod grpc;
mod mixed;
mod requests;

use peers::fixture::BenchFixture;
use peers::{BenchArgs, BoxError};

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let args = BenchArgs::new();
    let fixture = BenchFixture::new()?;
    let mut ratios = Vec::new();
    ratios.extend(bulk::measure(&args, &fixture).await?);
    ratios.extend(requests::measure(&args, &fixture).await?);
    ratios.extend(mixed::measure(&args, &fixture).await?);
    println!("\nours divided by the peer's, {} rounds:", args.rounds());
    for ratio in &ratios {
        println!("{ratio}");
    }
    Ok(())
}
