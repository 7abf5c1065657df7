//! Senders that are faster than their receivers.

use tokio::time::sleep;

use super::leave::{Setup, cluster, counter, id, log_lines};
use super::secs;
use crate::for_each_seed;
use phalanx_test_support::seeds;

#[test]
fn failed_broadcasts_are_counted_and_logged() {
    const WARNING: &str = "a broadcast failed";
    for_each_seed(seeds(1..=3), async |network| {
        let [one, two] = cluster(&network, Setup::Tcp).await?;
        let count = counter(&two, "news");
        let messenger = one.messenger();
        for _ in 0..1_100 {
            messenger.broadcast([id(2)], "news", "x");
        }
        let mut outcomes = messenger.broadcast([id(2)], "news", "x");
        let error = outcomes.next().await.ok_or("no outcome")?.1.unwrap_err();
        assert!(error.to_string().contains("send it again"), "{error}");
        sleep(secs(1)).await;
        let stats = messenger.stats().requests;
        let failed: Vec<_> = stats.failed().filter(|(_, count)| *count > 0).collect();
        assert_eq!((*count.lock(), failed), (1_024, vec![("Refused", 77)]));
        assert_eq!(log_lines(&network, WARNING), 1);

        for warnings in [2, 3] {
            messenger.broadcast([id(2), id(2)], "unheard", "x");
            sleep(secs(61)).await;
            assert_eq!(log_lines(&network, WARNING), warnings);
        }
        Ok(())
    });
}
