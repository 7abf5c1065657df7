//! Runs the examples in the API documentation on loopback.
//!
//! Each example is a function that takes what it needs, and its last hidden line passes it to one
//! of these runners. The futures are boxed to keep the doctests quick to compile.

use std::pin::Pin;
use std::process::{ExitCode, Termination};
use std::time::Duration;

use tokio::io::{copy, sink};
use tokio::runtime::Builder;
use tokio::time::timeout;

use crate::{HandlerError, IncomingStream, Node, NodeBuilder, Request};

/// Only an example that hangs should ever reach this.
const TIMEOUT: Duration = Duration::from_secs(60);

type LocalFuture<T> = Pin<Box<dyn Future<Output = T>>>;

/// Runs an example that takes a builder, configured as member 1.
pub fn with_builder<R: Termination>(example: impl AsyncFnOnce(NodeBuilder) -> R + 'static) {
    run(Box::pin(async { example(builder("1")).await.report() }));
}

/// Runs an example on member 1 of a two-node cluster. Member 2 has the role `api` and handles the
/// subjects that the examples call.
pub fn with_node<R: Termination>(example: impl AsyncFnOnce(Node) -> R + 'static) {
    run(Box::pin(async {
        let [node, _peer] = cluster().await;
        example(node).await.report()
    }));
}

/// Like [`with_node`], for examples that only finish when the node stops.
pub fn with_leaving_node<R: Termination>(example: impl AsyncFnOnce(Node) -> R + 'static) {
    with_node(async |node| {
        let leaving = node.clone();
        tokio::spawn(async move { leaving.leave(TIMEOUT).await });
        example(node).await
    });
}

fn run(example: LocalFuture<ExitCode>) {
    let runtime = Builder::new_current_thread().enable_all().build();
    let runtime = runtime.expect("failed to create a runtime");
    let exit = runtime.block_on(async { timeout(TIMEOUT, example).await });
    assert_eq!(exit, Ok(ExitCode::SUCCESS));
}

fn builder(id: &str) -> NodeBuilder {
    Node::builder().member_id(id).bind("127.0.0.1:0")
}

fn cluster() -> LocalFuture<[Node; 2]> {
    Box::pin(async {
        let peer = builder("2").metadata("role", "api").start_with(serve).await;
        let (peer, ()) = peer.expect("failed to start member 2");
        let node = builder("1").contact_point(peer.addr()).start().await;
        let nodes = [node.expect("failed to start member 1"), peer];
        for node in &nodes {
            let converged = node.wait_until(|live| live.len() == 2).await;
            converged.expect("the node stopped while joining");
        }
        nodes
    })
}

fn serve(node: &Node) {
    let messenger = node.messenger();
    let echo = async |request: Request| request.into_payload();
    for subject in ["echo", "invalidate", "lookup", "status"] {
        messenger.handle(subject, echo).forever();
    }
    let double = async |request: Request| {
        let number: u64 = str::from_utf8(request.payload())?.parse()?;
        Ok::<_, HandlerError>((number * 2).to_string())
    };
    messenger.handle("double", double).forever();
    let upload = async |incoming: IncomingStream| {
        copy(&mut incoming.accept(), &mut sink()).await?;
        Ok::<_, HandlerError>(())
    };
    messenger.handle_streams("upload", upload).forever();
}
