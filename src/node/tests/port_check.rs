//! Port checks against a proxy that outlives its node.

use std::time::Duration;

use super::cluster::{TEST_TIMEOUT, builder, wait_until};
use super::recording_proxy::CapturingProxy;
use phalanx_gossip::member::MemberState;

#[tokio::test]
async fn killed_member_behind_proxy_is_removed() {
    let observer = builder("observer").configure(|config| {
        config.membership.probe_interval = Duration::from_millis(500);
        config.membership.probe_timeout = Duration::from_millis(100);
        config.membership.awareness_max = 0;
        config.membership.suspicion_floor = Some(Duration::from_secs(2));
        // A member that is mistaken for paused will outlast the test.
        config.membership.failure_timeout = 10 * TEST_TIMEOUT;
    });
    let observer = observer.start().await.unwrap();
    let proxy = CapturingProxy::open().await;
    let victim = builder("victim")
        .bind(proxy.node_addr.to_string())
        .advertise(proxy.addr.to_string())
        .contact_point(observer.local().addr());
    let victim = victim.start().await.unwrap();
    let state = || observer.member("victim").map(|member| member.state());
    let is_alive = || state() == Some(MemberState::Alive);
    let describe = || format!("{:?}", state());
    wait_until("the victim joins", is_alive, describe).await;

    // The port looks open at first, so the observer disregards the closed connections.
    *proxy.hang_up_delay.lock().unwrap() = TEST_TIMEOUT;
    victim.abort().await;
    wait_until("the victim is suspected", || !is_alive(), describe).await;

    // Only a check that holds its connection open will see this.
    *proxy.hang_up_delay.lock().unwrap() = Duration::from_millis(100);
    let is_dead = || state() == Some(MemberState::Dead);
    wait_until("the victim is removed", is_dead, describe).await;
    observer.abort().await;
}
