//! Tests how soon a node replaces a message connection that a firewall has dropped.

use tokio::time::sleep;

use super::leave::{Setup, cluster, id, millis};
use crate::for_each_seed;
use crate::tests::secs;

/// A busy connection sends no pings between the pauses, so its last two pongs could both be late.
#[test]
fn earlier_pauses_do_not_delay_reconnecting() {
    for_each_seed([1], async |network| {
        let [one, _two, _three] = cluster(&network, Setup::Tcp).await?;
        let (messenger, to) = (one.messenger(), id(3));
        messenger.request(&to, "echo", "").await?;
        for _ in 0..2 {
            sleep(secs(1)).await;
            network.pause(3);
            let resume = async {
                sleep(millis(2_500)).await;
                network.resume(3);
            };
            tokio::join!(biased; messenger.request(&to, "echo", ""), resume).0?;
        }
        sleep(secs(1)).await;
        network.blackhole(3);
        sleep(secs(7)).await;
        let reply = messenger.request_with_timeout(secs(2), &to, "echo", "");
        reply.await?;
        Ok(())
    });
}
