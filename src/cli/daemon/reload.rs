//! Tells the sender of a SIGHUP whether the reload succeeded, which a signal alone can't do.
//!
//! The sender listens on an abstract Unix socket named after the node's process id. The node
//! connects before it reads any file, so that the result is never that of an earlier reload, and
//! then sends the error, or `null`, as JSON. Since the node only ever dials out, this needs no
//! port, file or credentials. Anyone can use an abstract name, so each end checks the other.

use std::io;

use rustix::process::{Pid, Signal, geteuid, getpid, kill_process};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};

use phalanx_common::{Remedy, WithRemedy};

fn socket_name(node: Pid) -> String {
    format!("\0phalanx-reload-{}", node.as_raw_nonzero())
}

/// Sends SIGHUP to a node and waits for it to reload, returning its error if the reload failed.
pub(crate) async fn request(node: Pid) -> io::Result<Option<String>> {
    let listener = UnixListener::bind(socket_name(node));
    // Signal regardless, so that whoever has taken the name can't hold up a revocation.
    kill_process(node, Signal::HUP)?;
    let listener = listener?;
    loop {
        let (mut stream, _) = listener.accept().await?;
        if stream.peer_cred()?.pid() == Some(node.as_raw_nonzero().get()) {
            let mut reply = Vec::new();
            stream.read_to_end(&mut reply).await?;
            return Ok(serde_json::from_slice(&reply)?);
        }
    }
}

/// Runs `reload`, and passes its result to the process waiting in [`request`], if there is one.
pub(crate) async fn answer<T, E: Remedy>(
    reload: impl Future<Output = Result<T, E>>,
) -> Result<T, E> {
    let may_signal = |uid| uid == 0 || uid == geteuid().as_raw();
    let requester = (UnixStream::connect(socket_name(getpid())).await.ok())
        .filter(|stream| stream.peer_cred().is_ok_and(|peer| may_signal(peer.uid())));
    let result = reload.await;
    if let Some(mut requester) = requester {
        let error = result.as_ref().err().map(|it| WithRemedy(it).to_string());
        let reply = serde_json::json!(error).to_string();
        // A requester that has been stopped mustn't block later reloads.
        tokio::spawn(async move { requester.write_all(reply.as_bytes()).await });
    }
    result
}
