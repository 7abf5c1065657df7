//! Tests the various ways to write a handler, requests to multiple members, and what happens to
//! running handlers on removal or leave.

use std::assert_matches;
use std::error::Error;
use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::Context as _;
use bytes::Bytes;
use phalanx::{
    DeliveryStatus, HandlerError, LiveMember, MessageError, Messenger, Node, RefusalCode, Request,
    StopReason,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::fixture::{NodeFixture, id};
use crate::support::node_tests;

node_tests!(Simulated, [plaintext]:
    message_handlers_accept_various_argument_and_return_types,
    stream_handler_error_reaches_stream_opener,
    request_all_runs_concurrently_and_keeps_order,
    leave_waits_for_requests_and_streams,
    leave_cancels_requests_after_timeout,
    graceful_handler_removal_waits_for_running_handlers,
);

/// The timeout for each step in a test.
pub(super) const TEST_TIMEOUT: Duration = Duration::from_secs(20);

/// Sends a request to the node's own handler and returns the reply or the error message.
async fn request_self(node: &Node, subject: &str, payload: &str) -> String {
    let to = node.id().clone();
    let messenger = node.messenger();
    let reply = messenger.request(&to, subject, payload.to_owned());
    match timeout(TEST_TIMEOUT, reply).await.unwrap() {
        Ok(reply) => String::from_utf8(reply.to_vec()).unwrap(),
        Err(error) => error.to_string(),
    }
}

fn boxed(text: &str) -> Result<i64, Box<dyn Error + Send + Sync>> {
    Ok(text.parse::<i64>()?)
}

fn with_context(text: &str) -> anyhow::Result<i64> {
    let number = text.parse::<i64>().context("no number")?;
    anyhow::ensure!(number != 13, "13 brings bad luck");
    Ok(number)
}

async fn function(request: Request) -> Result<String, HandlerError> {
    let text = str::from_utf8(request.payload())?;
    Ok((boxed(text)? + with_context(text)?).to_string())
}

async fn foreign(request: Request) -> anyhow::Result<String> {
    Ok(with_context(str::from_utf8(request.payload())?)?.to_string())
}

/// A typical application service whose methods act as handlers.
struct MultiplierService {
    factor: i64,
}

impl MultiplierService {
    async fn shared(self: Arc<Self>, request: Request) -> Result<String, HandlerError> {
        self.borrowed(request).await
    }

    async fn borrowed(&self, request: Request) -> Result<String, HandlerError> {
        let number = with_context(str::from_utf8(request.payload())?)?;
        Ok((number * self.factor).to_string())
    }
}

/// None of these handlers should require the application to define extra types.
async fn message_handlers_accept_various_argument_and_return_types(fixture: NodeFixture) {
    let node = fixture.start("1", None).await;
    let messenger = node.messenger();
    let hits = Arc::new(AtomicUsize::new(0));
    let log = Arc::new(Mutex::new(Vec::new()));
    let service = Arc::new(MultiplierService { factor: 3 });
    let _handlers = [
        messenger.handle("closure", async |request| {
            let text = str::from_utf8(request.payload())?;
            let sum = text.parse::<i64>()? + boxed(text)? + with_context(text)?;
            Ok(format!("{sum}"))
        }),
        messenger.handle("block", |request: Request| async move {
            let text = String::from_utf8(request.into_payload().into())?;
            tokio::time::sleep(Duration::ZERO).await;
            Ok(text)
        }),
        messenger.handle("typed", async |_| -> Result<&str, HandlerError> {
            Err("not today")?
        }),
        messenger.handle("turbofish", async |_| Ok::<_, HandlerError>("old")),
        messenger.handle("early", async |request: Request| {
            if request.payload().is_empty() {
                return Err(HandlerError::new("nothing"));
            }
            Ok(request.into_payload())
        }),
        messenger.handle("text", async |_| "text"),
        messenger.handle("bytes", async |_| b"bytes"),
        messenger.handle("function", function),
        messenger.handle("foreign", async |request| Ok(foreign(request).await?)),
        messenger.handle_with("hits", Arc::clone(&hits), async |hits, _| {
            hits.fetch_add(1, Ordering::Relaxed).to_string()
        }),
        messenger.handle_with(
            "both",
            (hits, Arc::clone(&log)),
            async |(hits, log), request| {
                let text = String::from_utf8(request.payload().to_vec())?;
                log.lock().unwrap().push(text);
                tokio::task::yield_now().await;
                Ok(format!("{} hits", hits.load(Ordering::Relaxed)))
            },
        ),
        messenger.handle_with("unit", Arc::clone(&log), async |log, _| {
            log.lock().unwrap().push("unit".to_owned());
        }),
        messenger.handle_with("shared", Arc::clone(&service), MultiplierService::shared),
        messenger.handle_with("borrowed", service, async |service, request| {
            service.borrowed(request).await
        }),
    ];
    for (subject, payload, reply) in [
        ("closure", "2", "6"),
        (
            "closure",
            "x",
            "the handler failed: invalid digit found in string",
        ),
        ("block", "moved", "moved"),
        ("typed", "", "the handler failed: not today"),
        ("turbofish", "", "old"),
        ("early", "", "the handler failed: nothing"),
        ("early", "some", "some"),
        ("text", "", "text"),
        ("bytes", "", "bytes"),
        ("function", "2", "4"),
        ("function", "13", "the handler failed: 13 brings bad luck"),
        ("foreign", "5", "5"),
        (
            "foreign",
            "x",
            "the handler failed: no number: invalid digit found in string",
        ),
        ("hits", "", "0"),
        ("hits", "", "1"),
        ("both", "line", "2 hits"),
        ("unit", "", ""),
        ("shared", "5", "15"),
        ("borrowed", "6", "18"),
    ] {
        assert_eq!(
            request_self(&node, subject, payload).await,
            reply,
            "{subject}"
        );
    }
    assert_eq!(*log.lock().unwrap(), ["line", "unit"]);
}

#[test]
fn handler_error_prints_each_cause_once() {
    let io = io::Error::new(io::ErrorKind::NotFound, "no such file");
    let deep = anyhow::Error::new(io)
        .context("cannot read the key")
        .context("cannot start");
    let text = "cannot start: cannot read the key: no such file";
    assert_eq!(HandlerError::from(deep).to_string(), text);

    #[derive(Debug, thiserror::Error)]
    #[error("cannot parse: {0}")]
    struct WrappedParseError(#[from] std::num::ParseIntError);
    let repeats = WrappedParseError("x".parse::<i64>().unwrap_err());
    let text = "cannot parse: invalid digit found in string";
    assert_eq!(HandlerError::from(repeats).to_string(), text);
    assert_eq!(HandlerError::from("plain"), HandlerError::new("plain"));
}

async fn stream_handler_error_reaches_stream_opener(fixture: NodeFixture) {
    let node = fixture.start("1", None).await;
    let messenger = node.messenger();
    let allowed = Arc::new(AtomicUsize::new(1));
    let _echo = messenger.handle_streams_with("echo", allowed, async |allowed, stream| {
        if allowed.swap(0, Ordering::Relaxed) == 0 {
            Err(with_context("x").unwrap_err())?;
        }
        let (mut reader, mut writer) = tokio::io::split(stream.accept());
        tokio::io::copy(&mut reader, &mut writer).await?;
        writer.shutdown().await?;
        Ok(())
    });
    let _silent = messenger.handle_streams("silent", async |_| {});
    let to = id("1");
    let mut stream = messenger.open_stream(&to, "echo").await.unwrap();
    stream.write_all(b"hello").await.unwrap();
    stream.shutdown().await.unwrap();
    let mut text = String::new();
    stream.read_to_string(&mut text).await.unwrap();
    assert_eq!(text, "hello");
    for (subject, text) in [
        ("echo", "no number: invalid digit found in string"),
        ("silent", "the handler sent no reply"),
    ] {
        let refused = timeout(TEST_TIMEOUT, messenger.open_stream(&to, subject)).await;
        let message = text.to_owned();
        let expected = MessageError::handler_failed(message);
        assert_eq!(refused.unwrap().err(), Some(expected));
    }
}

async fn request_all_runs_concurrently_and_keeps_order(fixture: NodeFixture) {
    let nodes = fixture.cluster(0..3).await;
    // No handler replies until all of them have received the request.
    let barrier = Arc::new(tokio::sync::Barrier::new(4));
    let _names = [0, 1, 2].map(|index| {
        let state = (Arc::clone(&barrier), index);
        let messenger = nodes[index].messenger();
        messenger.handle_with("name", state, async |(barrier, index), request| {
            barrier.wait().await;
            let text = str::from_utf8(request.payload())?;
            Ok(format!("{text} {index}"))
        })
    });
    let messenger = nodes[0].messenger();
    let to = ["2", "absent", "0", "1", "2"].map(id);
    // Spawning checks that the future is `Send`.
    let requests = tokio::spawn({
        let messenger = messenger.clone();
        let to = to.clone();
        async move { messenger.request_all(&to, "name", "I am").await }
    });
    let replies = timeout(TEST_TIMEOUT, requests).await.unwrap().unwrap();
    let ids: Vec<_> = replies.iter().map(|(id, _)| id.clone()).collect();
    assert_eq!(ids, to);
    let replies = replies.into_iter().map(|(_, reply)| reply);
    let replied = |text: &'static str| Ok(Bytes::from(text));
    let expected = [
        replied("I am 2"),
        Err(MessageError::NotAMember),
        replied("I am 0"),
        replied("I am 1"),
        replied("I am 2"),
    ];
    assert!(replies.eq(expected));

    let none = messenger.request_all([""; 0].map(id), "name", "").await;
    assert!(none.is_empty());
    // Passing an iterator must not stop the future from being `Send`.
    let node = nodes[0].clone();
    let requests = tokio::spawn(async move {
        let live = node.live();
        let owners = live.owners("key", 2).into_iter().map(LiveMember::id);
        let owners = node.messenger().request_all(owners, "unheard", "").await;
        assert_eq!(owners.len(), 2);
        node.messenger().request_all(&*live, "unheard", "").await
    });
    let unhandled = timeout(TEST_TIMEOUT, requests).await.unwrap().unwrap();
    let no_handler = |(_, reply)| reply == Err(MessageError::NoHandler);
    assert_eq!(unhandled.len(), 3);
    assert!(unhandled.into_iter().all(no_handler));
}

/// A job that blocks until the gate opens and then calls another member.
#[derive(Clone)]
struct GatedJob {
    begun: Arc<Semaphore>,
    gate: Arc<Semaphore>,
    messenger: Messenger,
}

impl GatedJob {
    fn new(node: &Node) -> Self {
        Self {
            begun: Arc::new(Semaphore::new(0)),
            gate: Arc::new(Semaphore::new(0)),
            messenger: node.messenger().clone(),
        }
    }

    async fn run(self) -> Result<Bytes, HandlerError> {
        self.begun.add_permits(1);
        drop(self.gate.acquire().await?);
        Ok(self.messenger.request(&id("1"), "store", "").await?)
    }
}

async fn leave_waits_for_requests_and_streams(fixture: NodeFixture) {
    let nodes = fixture.cluster(0..2).await;
    let [leaving, other] = &nodes[..] else {
        unreachable!();
    };
    let work = GatedJob::new(leaving);
    let stored = Arc::new(AtomicUsize::new(0));
    let stores = other.messenger();
    let _store = stores.handle_with("store", Arc::clone(&stored), async |stored, _| {
        stored.fetch_add(1, Ordering::SeqCst);
        "stored"
    });
    let messenger = leaving.messenger();
    let _job = messenger.handle_with("job", work.clone(), async |work, _| work.run().await);
    let _feed = messenger.handle_streams_with("feed", work.clone(), async |work, stream| {
        let mut stream = stream.accept();
        stream.write_all(&work.run().await?).await?;
        Ok(stream.shutdown().await?)
    });
    let slow = GatedJob::new(other);
    let _slow = stores.handle_with("slow", slow.clone(), async |slow, _| slow.run().await);

    let _quick = messenger.handle("quick", async |_| {});
    let mut feed = stores.open_stream(&id("0"), "feed").await.unwrap();
    stores.send(&id("0"), "job", "").await.unwrap();
    let calls = [
        (stores, "0", "job"),
        (messenger, "0", "job"),
        (messenger, "1", "slow"),
    ];
    let calls = calls.map(|(from, to, subject)| {
        let from = from.clone();
        let to = id(to);
        tokio::spawn(async move { from.request(&to, subject, "").await })
    });
    let all_begun = async {
        let _ = work.begun.acquire_many(4).await;
        let _ = slow.begun.acquire().await;
    };
    timeout(TEST_TIMEOUT, all_begun).await.unwrap();

    let node = leaving.clone();
    let left = tokio::spawn(async move { node.leave(TEST_TIMEOUT).await });
    // The other members stop routing work to the node, and soon afterwards it starts refusing work
    // too.
    let drained = other.wait_until(|live| live.get(&id("0")).is_none());
    timeout(TEST_TIMEOUT, drained).await.unwrap().unwrap();
    let code = RefusalCode::Leaving;
    let refused = async {
        while stores.request(&id("0"), "quick", "").await != Err(MessageError::refused(code)) {}
    };
    timeout(TEST_TIMEOUT, refused).await.unwrap();
    assert!(!left.is_finished());

    work.gate.add_permits(4);
    slow.gate.add_permits(1);
    for call in calls {
        assert_eq!(call.await.unwrap().unwrap(), "stored");
    }
    let mut text = String::new();
    feed.read_to_string(&mut text).await.unwrap();
    assert_eq!(text, "stored");
    let left = timeout(TEST_TIMEOUT / 2, left).await.unwrap();
    let reason = left.unwrap();
    assert_matches!(
        reason,
        StopReason::Left {
            acknowledged: 1,
            ..
        }
    );
    assert_eq!(stored.load(Ordering::SeqCst), 5);
}

async fn leave_cancels_requests_after_timeout(fixture: NodeFixture) {
    let nodes = fixture.cluster(0..2).await;
    let work = GatedJob::new(&nodes[0]);
    let messenger = nodes[0].messenger();
    let _job = messenger.handle_with("job", work.clone(), async |work, _| work.run().await);
    let caller = nodes[1].messenger().clone();
    let call = tokio::spawn(async move { caller.request(&id("0"), "job", "").await });
    let _ = work.begun.acquire().await;
    let left = nodes[0].leave(Duration::from_millis(200));
    let left = timeout(TEST_TIMEOUT / 2, left).await.unwrap();
    // The node only waits briefly for the leave to be acknowledged, so a simulation checks that
    // part instead.
    assert!(matches!(left, StopReason::LeaveTimedOut { .. }), "{left}");
    let error = call.await.unwrap().unwrap_err();
    assert_eq!(error.delivery(), DeliveryStatus::Unknown);
}

async fn graceful_handler_removal_waits_for_running_handlers(fixture: NodeFixture) {
    let nodes = fixture.cluster(0..2).await;
    let _store = nodes[1].messenger().handle("store", async |_| "stored");
    let messenger = nodes[0].messenger();
    let caller = nodes[1].messenger();
    let jobs = GatedJob::new(&nodes[0]);
    let feeds = GatedJob::new(&nodes[0]);
    let job = messenger.handle_with("job", jobs.clone(), async |work, _| work.run().await);
    let feed = messenger.handle_streams_with("feed", feeds.clone(), async |work, stream| {
        let _stream = stream.accept();
        work.run().await
    });
    caller.send(&id("0"), "job", "").await.unwrap();
    let _feed = caller.open_stream(&id("0"), "feed").await.unwrap();
    for (guard, work) in [(job, jobs), (feed, feeds)] {
        let _ = timeout(TEST_TIMEOUT, work.begun.acquire()).await.unwrap();
        let mut finishing = Box::pin(guard.finish());
        let soon = Duration::from_millis(10);
        assert!(
            timeout(soon, &mut finishing).await.is_err(),
            "`finish` should wait for the running handler"
        );
        work.gate.add_permits(1);
        timeout(TEST_TIMEOUT, finishing).await.unwrap();
    }
    for gone in [
        caller.send(&id("0"), "job", "").await,
        caller.open_stream(&id("0"), "feed").await.map(drop),
    ] {
        assert_eq!(gone, Err(MessageError::NoHandler));
    }
}
