//! The embedding guide's variations on the `main` function in `examples/service.rs`.

use std::error::Error;

use phalanx::{Node, NodeBuilder};

#[path = "../../../../examples/service.rs"]
#[expect(dead_code, reason = "the recipes replace the example's `main`")]
mod service;

use service::run;

pub(super) type Outcome = Result<(), Box<dyn Error + Send + Sync>>;

pub(super) fn separate_runtime(
    builder: NodeBuilder,
    serve: impl AsyncFnOnce(&Node) -> Outcome,
) -> Outcome {
    let app = tokio::runtime::Runtime::new()?; // Must be dropped last.
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()?;
    let node = runtime.block_on(builder.start())?;
    app.block_on(run(&node, serve(&node)))
}

pub(super) fn synchronous(builder: NodeBuilder, serve: fn(&Node) -> Outcome) -> Outcome {
    let runtime = tokio::runtime::Runtime::new()?;
    let node = runtime.block_on(builder.start())?;
    let handle = node.clone();
    let work = runtime.spawn_blocking(move || serve(&handle));
    let result = runtime.block_on(run(&node, async { work.await? }));
    runtime.shutdown_background(); // Abandon `serve`, even mid-write.
    result
}
