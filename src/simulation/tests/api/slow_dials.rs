//! Tests how long a node waits for a slow handshake before it dials the member again.

use tokio::time::{Instant, sleep};

use super::leave::{Setup, cluster, id, millis};
use crate::tests::secs;
use crate::{FaultEffect, FaultRule, IpProtocol, Latency, for_each_seed};

#[test]
fn completed_tls_handshake_postpones_hedged_message_dial() {
    for_each_seed([1], async |network| {
        let [one, _two] = cluster(&network, Setup::Tcp).await?;
        sleep(secs(5)).await;
        let effect = FaultEffect::Delay(Latency::constant(millis(400)));
        let delay = network.add_rule(FaultRule::everywhere(Some(IpProtocol::Tcp), effect));
        // The TCP handshake completes after 0.8 s, and the TLS handshake after 1.6 s.
        let blackhole = async {
            sleep(millis(1_700)).await;
            network.remove_rule(delay);
            network.blackhole(2);
        };
        let (messenger, to, began) = (one.messenger(), id(2), Instant::now());
        let request = messenger.request(&to, "echo", "");
        tokio::join!(biased; request, blackhole).0?;
        let elapsed = began.elapsed();
        assert!(
            (millis(5_600)..secs(6)).contains(&elapsed),
            "the second dial should start 4 s after the TLS handshake, got a reply after {elapsed:?}"
        );
        Ok(())
    });
}
