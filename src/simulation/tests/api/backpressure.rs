//! Tests what happens when a receiver's handlers fail or can't keep up with the sender.

use std::assert_matches;
use std::num::NonZeroUsize;

use bytes::Bytes;
use tokio::time::sleep;

use super::leave::{Setup, cluster, counter, id, log_lines, millis};
use crate::for_each_seed;
use crate::tests::secs;
use phalanx_messages::MessageError;
use phalanx_node::{HandlerError, MessagingConfig, Request};
use phalanx_test_support::seeds;

#[test]
fn failed_one_way_handlers_are_counted_and_logged() {
    for_each_seed(seeds([1]), async |network| {
        let [one, two] = cluster(&network, Setup::Tcp).await?;
        let _parse = two.messenger().handle("parse", async |request: Request| {
            if request.payload() == "slow" {
                sleep(millis(10)).await;
            }
            let _: u8 = str::from_utf8(request.payload())?.parse()?;
            Ok::<_, HandlerError>(())
        });
        let messenger = one.messenger();
        for (failures, warnings) in [(2, 1), (4, 2)] {
            for payload in ["1", "fast", "slow"] {
                messenger.send(&id(2), "parse", payload).await?;
            }
            // A failed request isn't counted or logged, since its caller sees the error.
            let reply = messenger.request(&id(2), "parse", "").await;
            assert_matches!(reply, Err(MessageError::HandlerFailed { .. }));
            sleep(secs(61)).await;
            assert_eq!(two.messenger().stats().one_way_failures, failures);
            assert_eq!(log_lines(&network, "invalid digit"), warnings);
        }
        Ok(())
    });
}

#[test]
fn failed_broadcasts_are_counted_and_logged() {
    const WARNING: &str = "failed to broadcast";
    for_each_seed(seeds(1..=3), async |network| {
        let [one, two] = cluster(&network, Setup::Tcp).await?;
        let count = counter(&two, "news");
        let messenger = one.messenger();
        for _ in 0..1_100 {
            messenger.broadcast([id(2)], "news", "x");
        }
        let mut outcomes = messenger.broadcast([id(2)], "news", "x");
        let error = outcomes.next().await.ok_or("no outcome")?.1.unwrap_err();
        assert!(
            error
                .remedy()
                .unwrap()
                .contains("retry once earlier messages"),
            "{error}"
        );
        sleep(secs(1)).await;
        let stats = messenger.stats().requests;
        let failed: Vec<_> = stats.failed().filter(|(_, count)| *count > 0).collect();
        assert_eq!((*count.lock(), failed), (1_024, vec![("Refused", 77)]));
        assert_eq!(log_lines(&network, WARNING), 1);
        let remedies = log_lines(&network, &error.remedy().unwrap());
        assert_eq!(remedies, 1, "the warning should include the remedy");

        for warnings in [2, 3] {
            messenger.broadcast([id(2), id(2)], "unheard", "x");
            sleep(secs(61)).await;
            assert_eq!(log_lines(&network, WARNING), warnings);
        }
        Ok(())
    });
}

/// The flood fills the handler's queue, the half of the window that one subject may use, and the
/// sender's backlog.
#[test]
fn slow_handler_delays_no_other_subject() {
    const LONGEST: usize = 4 << 20;
    for len in [LONGEST / 8, LONGEST] {
        for_each_seed(seeds(1..=3), async |network| {
            let mut options = MessagingConfig::default();
            options.handlers_max = NonZeroUsize::MIN;
            let one = network.node(1).start().await?;
            let two = network
                .node(2)
                .configure(|config| config.messaging = options)
                .start()
                .await?;
            one.wait_until(|live| live.len() == 2).await?;
            let count = counter(&two, "quick");
            let never = |_| std::future::pending::<()>();
            let _slow = two.messenger().handle("slow", never);
            let messenger = one.messenger();
            let payload = Bytes::from(vec![0; LONGEST]);
            for _ in 0..4 {
                for _ in 0..=4 * LONGEST / len {
                    messenger.broadcast([id(2)], "slow", payload.slice(..len));
                }
                sleep(millis(500)).await;
            }

            let to = id(2);
            messenger
                .request_with_timeout(secs(1), &to, "quick", payload)
                .await?;
            let outcomes = messenger.broadcast([&to], "quick", "x").join_all();
            assert_eq!(outcomes.await, [(id(2), Ok(()))]);
            assert_eq!(*count.lock(), 2);
            let drained = one.drain(secs(1)).await;
            assert!(drained.unconfirmed.is_empty(), "{drained:?}");
            Ok(())
        });
    }
}
