//! Tests CA rotations that stall, or that run on a slow host.

use std::fs;
use std::time::Duration;

use phalanx::testing::wait_converged;
use phalanx::{HandlerError, Node, Request};
use phalanx_node::AdminHandle;
use phalanx_trust::ClientAuth;

use super::faulty_runtime::{Fault, FaultyRuntime};
use super::revocation::key_hash;
use crate::support::{NodeFixture, node_tests, until, with_timeout};

node_tests!(Simulated, [tls]: slow_host_drops_old_ca_promptly,
    revoked_certificate_is_replaced_despite_objections,
    last_node_can_end_overlap_late,
);
node_tests!(Simulated, [tls, quic]: removed_ca_still_serves_mutual_tls);

/// Gives each node a certificate from a new CA.
async fn replace_ca(fixture: &mut NodeFixture, nodes: &[&Node]) {
    fixture.replace_ca();
    for node in nodes {
        fixture.issue(node.id().as_str());
        with_timeout(node.reload_tls()).await.unwrap();
    }
}

/// The message connections are only opened after the CA has been removed.
async fn removed_ca_still_serves_mutual_tls(mut fixture: NodeFixture) {
    let builder = |name| {
        fixture.issue(name);
        let builder = fixture.builder(name);
        builder.configure(|config| config.tls.client_auth = ClientAuth::Required)
    };
    let updated = builder("1").start().await.unwrap();
    let join = |name| builder(name).contact_point(updated.addr()).start();
    let (dialer, listener) = (join("2").await.unwrap(), join("3").await.unwrap());
    wait_converged(&[&updated, &dialer, &listener]).await;

    replace_ca(&mut fixture, &[&updated]).await;
    for (from, to) in [(&dialer, &updated), (&updated, &listener)] {
        let echo = |request: Request| async { Ok::<_, HandlerError>(request.into_payload()) };
        let _echo = to.messenger().handle("echo", echo);
        let messenger = from.messenger();
        let reply = with_timeout(messenger.request(to.id(), "echo", "hello")).await;
        assert_eq!(reply.unwrap(), "hello");
    }
}

async fn revoked_certificate_is_replaced_despite_objections(mut fixture: NodeFixture) {
    let (one, _two) = fixture.pair().await;
    let [chain, _] = fixture.files("1");
    let list = chain.with_extension("revoked");
    fs::write(&list, key_hash(&fs::read_to_string(chain).unwrap())).unwrap();
    replace_ca(&mut fixture, &[&one]).await;
    let next = AdminHandle::new(&one).certificate_status().unwrap().next;
    assert_eq!(next.map(|next| next.distrusted_by.len()), Some(1));

    let reload = one.reload_tls_with(|tls| tls.revoked_certificates = Some(list));
    assert!(with_timeout(reload).await.unwrap().is_renewed);
}

/// By the time the operator reaches member 2, the intruder is the only member that it can see.
async fn last_node_can_end_overlap_late(mut fixture: NodeFixture) {
    let [one, two, intruder] = fixture.trio().await;
    replace_ca(&mut fixture, &[&one, &two]).await;
    let sees = |node: &Node, other: &Node| node.live().get(other.id().as_str()).is_some();
    one.reload_tls_without_overlap().await.unwrap();
    until(|| !sees(&two, &one)).await;

    two.reload_tls_without_overlap().await.unwrap();
    until(|| sees(&one, &two) && sees(&two, &one)).await;
    assert!(!sees(&one, &intruder) && !sees(&two, &intruder));
}

async fn slow_host_drops_old_ca_promptly(mut fixture: NodeFixture) {
    let one = fixture.start("1", None).await;
    fixture.issue("2");
    let runtime = FaultyRuntime::new(fixture.runtime("2"));
    runtime.inject(Fault::SlowWork(Duration::from_secs(1)));
    let two = fixture.builder("2").runtime(runtime);
    let two = two.contact_point(one.addr()).start().await.unwrap();
    wait_converged(&[&one, &two]).await;

    replace_ca(&mut fixture, &[&two, &one]).await;
    let trusts_old_ca = || {
        let status = AdminHandle::new(&two).certificate_status().unwrap();
        !status.previous_anchors.is_empty()
    };
    assert!(trusts_old_ca());
    until(|| !trusts_old_ca()).await;
}
