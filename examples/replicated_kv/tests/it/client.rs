//! Test clients that record every call and its response.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use rand::RngExt;
use rand_pcg::Pcg64;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};

use crate::linearizability::{CallTime, ClientCall, KvOperation};

/// Longer than the node's own request timeout.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);
/// How many keys the clients contend for.
const SHARED_KEYS: usize = 3;

/// A client that connects to one node at a time.
pub(crate) struct KvClient {
    ports: Vec<u16>,
    connection: Option<BufReader<TcpStream>>,
}

/// Error returned when a request gets no response.
#[derive(Clone, Copy, Debug)]
pub(crate) enum RequestError {
    /// Connecting failed, so the node never saw the request.
    NotSent,
    /// The node may have received the request.
    MaybeSent,
}

impl KvClient {
    pub(crate) fn new(ports: Vec<u16>) -> Self {
        Self {
            ports,
            connection: None,
        }
    }

    pub(crate) async fn request(&mut self, line: &str) -> Result<String, RequestError> {
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => {
                self.ports.rotate_left(1);
                let connecting = TcpStream::connect(("127.0.0.1", self.ports[0])).await;
                BufReader::new(connecting.map_err(|_| RequestError::NotSent)?)
            }
        };
        let mut response = String::new();
        let round_trip = async {
            connection.write_all(format!("{line}\n").as_bytes()).await?;
            connection.read_line(&mut response).await
        };
        match timeout(REQUEST_TIMEOUT, round_trip).await {
            Ok(Ok(len)) if len > 0 => self.connection = Some(connection),
            _ => return Err(RequestError::MaybeSent),
        }
        Ok(response.trim_end().to_owned())
    }

    /// Reads a key, retrying until the read succeeds. Panics if that takes too long.
    pub(crate) async fn read(&mut self, key: &str) -> Option<String> {
        let deadline = Instant::now() + 4 * REQUEST_TIMEOUT;
        loop {
            let response = self.request(&format!("get {key}")).await;
            match response.as_deref() {
                Ok("none") => return None,
                Ok(response) if response.starts_with("value ") => {
                    return Some(response[6..].to_owned());
                }
                response => assert!(
                    Instant::now() < deadline,
                    "timed out reading {key}: {response:?}"
                ),
            }
            self.connection = None;
            sleep(Duration::from_millis(20)).await;
        }
    }
}

/// The combined history of all clients' calls.
#[derive(Default)]
pub(crate) struct CallHistory {
    calls: Mutex<Vec<ClientCall>>,
    completed: AtomicUsize,
    pub(crate) is_done: AtomicBool,
}

impl CallHistory {
    pub(crate) fn add(&self, call: ClientCall) {
        if call.ended.is_some() {
            self.completed.fetch_add(1, Ordering::Relaxed);
        }
        self.calls.lock().unwrap().push(call);
    }

    /// Returns how many calls have a known outcome.
    pub(crate) fn completed(&self) -> usize {
        self.completed.load(Ordering::Relaxed)
    }

    pub(crate) fn calls(&self) -> Vec<ClientCall> {
        self.calls.lock().unwrap().clone()
    }
}

/// Issues random reads and writes until the test ends.
///
/// Every written value is unique, so each read can be traced to a write. Besides the shared keys,
/// the client writes private keys, once each, which are later checked for lost writes.
pub(crate) async fn run_client(
    id: u64,
    seed: u64,
    ports: Vec<u16>,
    start: Instant,
    log: Arc<CallHistory>,
) {
    let mut rng = Pcg64::new(seed.into(), id.into());
    let mut client = KvClient::new(ports);
    for count in 0_u64.. {
        if log.is_done.load(Ordering::Relaxed) {
            return;
        }
        let key = match rng.random_range(0..SHARED_KEYS + 1) {
            SHARED_KEYS => format!("own-{id}-{count}"),
            shared => format!("shared-{shared}"),
        };
        let operation = if rng.random_bool(0.5) || key.starts_with("own") {
            KvOperation::Write(format!("{id}-{count}"))
        } else {
            KvOperation::Read(None)
        };
        let begun = elapsed_nanos(start);
        let response = match &operation {
            KvOperation::Write(value) => client.request(&format!("put {key} {value}")).await,
            KvOperation::Read(_) => client.request(&format!("get {key}")).await,
        };
        let ended = elapsed_nanos(start);
        let (operation, ended) = match response
            .as_deref()
            .map(|line| line.split_once(' ').unwrap_or((line, "")))
        {
            Ok(("ok", "")) => (operation, Some(ended)),
            Ok(("none", "")) => (KvOperation::Read(None), Some(ended)),
            Ok(("value", value)) => (KvOperation::Read(Some(value.to_owned())), Some(ended)),
            Ok(("unknown", _)) | Err(RequestError::MaybeSent) => (operation, None),
            Ok(("refused", _)) | Err(RequestError::NotSent) => {
                client.connection = None;
                sleep(Duration::from_millis(20)).await;
                continue;
            }
            Ok(other) => panic!("unexpected response: {other:?}"),
        };
        log.add(ClientCall {
            key,
            operation,
            begun,
            ended,
        });
    }
}

pub(crate) fn elapsed_nanos(start: Instant) -> CallTime {
    start.elapsed().as_nanos().try_into().unwrap()
}
