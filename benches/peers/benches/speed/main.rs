//! The speed of messages and streams, compared with bare connections, quinn and tonic:
//! `cargo bench --manifest-path benches/peers/Cargo.toml --bench speed -- NAME…`. `--short` only
//! checks that the benchmarks work.
//!
//! Our side is two nodes and their public API. The other side is the same sockets without Phalanx,
//! or gRPC over them. Both sides run in one process and one runtime, over loopback, with the same
//! certificates, cipher suite and lengths of reads and writes. They take turns in each round.
//! `docs/explanation/measured-results.md` describes each line of the output.

mod bulk;
mod grpc;
mod mixed;
mod requests;
mod slow_streams;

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
    ratios.extend(slow_streams::measure(&args, &fixture).await?);
    println!("\nours divided by the peer's, {} rounds:", args.rounds());
    for ratio in &ratios {
        println!("{ratio}");
    }
    Ok(())
}
