//! Tests the live view, and the calls that wait for a change to reach every member.
//!
//! One test looks for races between threads and therefore runs in real time.

use std::time::Duration;

use phalanx::members::Metadata;
use phalanx::options::SwimConfig;
use phalanx::{Event, LiveView, MemberChange, Node, NodeStopped, StopReason, StreamItem};
use phalanx_test_support::quick_or_full;
use tokio::task::yield_now;

use crate::support::{NodeFixture, node_tests};

node_tests!(Simulated, [plaintext]:
    live_view_reflects_each_event,
    view_receiver_wakes_on_change_and_stop,
    member_changes_alternate_between_up_and_down,
    join_refusal_reason_reaches_every_waiting_caller,
    view_wait_predicate_can_call_node_without_deadlock,
    all_members_have_metadata_once_propagation_wait_returns,
    restarted_member_never_shows_stale_metadata,
    waiting_for_metadata_propagation_first_awaits_join,
    waiting_for_metadata_propagation_fails_outside_cluster,
);
node_tests!(Simulated, [plaintext, tls]: own_stop_takes_no_other_member_down);
node_tests!(SimulatedOrThreads, [plaintext]:
    draining_member_is_excluded_even_by_concurrent_joiners,
);
node_tests!(Threads, [plaintext]: live_view_never_goes_backwards);

/// Longer than any test should take.
const TEST_TIMEOUT: Duration = Duration::from_secs(30);

fn sees_live(node: &Node, other: &Node) -> bool {
    node.live().get(other.id()).is_some()
}

async fn live_view_reflects_each_event(fixture: NodeFixture) {
    let nodes = fixture.cluster(1..=2).await;
    let mut events = nodes[0].events();
    let contact = nodes[1].addr();
    let three = fixture
        .builder("3")
        .metadata("role", "api")
        .contact_point(contact)
        .start()
        .await
        .unwrap();
    let mut names = Vec::new();
    while names.last() != Some(&"MemberLeft") {
        let Some(StreamItem::Event(event)) = events.next().await else {
            continue;
        };
        let is_live = sees_live(&nodes[0], &three);
        match event {
            Event::MetadataChanged { .. } => {
                assert!(
                    is_live,
                    "the member should be live once its metadata arrives"
                );
                let role = nodes[0].live().with("role", "api").len();
                assert_eq!(role, 1);
                three.leave(TEST_TIMEOUT).await;
            }
            Event::MemberLeft(_) => assert!(!is_live),
            _ => {}
        }
        names.push(event.name());
    }
    assert!(names.contains(&"MetadataChanged"), "{names:?}");
}

async fn view_receiver_wakes_on_change_and_stop(fixture: NodeFixture) {
    let nodes = fixture.cluster(1..=2).await;
    let mut views = nodes[0].watch();
    views.changed().await.unwrap();
    assert_eq!(views.borrow_and_update().len(), 2);
    // Changing a member's metadata wakes the receiver, even though the set of members stays the
    // same.
    nodes[1].set_metadata("role", "api").await.unwrap();
    nodes[0]
        .wait_until(|view| view.with("role", "api").len() == 1)
        .await
        .unwrap();
    views.changed().await.unwrap();
    assert_eq!(views.borrow_and_update().len(), 2);
    let waiting = tokio::spawn({
        let node = nodes[0].clone();
        async move { node.wait_until(|view| view.len() < 2).await }
    });
    yield_now().await;
    let ended = nodes[0].abort().await;
    assert_eq!(ended, StopReason::Aborted);
    assert_eq!(
        waiting.await.unwrap(),
        Err(NodeStopped(StopReason::Aborted))
    );
    assert_eq!(nodes[0].wait_until(|_| true).await, Err(NodeStopped(ended)));
    views.changed().await.unwrap();
    assert_eq!(views.borrow_and_update(), nodes[0].live());
    assert!(!sees_live(&nodes[0], &nodes[0]));
    let nothing_follows = views.changed().await;
    assert_eq!(nothing_follows, Err(NodeStopped(StopReason::Aborted)));
}

async fn member_changes_alternate_between_up_and_down(fixture: NodeFixture) {
    let nodes = fixture.cluster(1..=2).await;
    let mut changes = nodes[0].member_changes();
    let mut expect = async |expected: &[&str]| {
        for expected in expected {
            let change = match changes.next().await {
                Some(MemberChange::Up(member)) => format!("up {}", member.id()),
                Some(MemberChange::Updated { current, .. }) => format!("updated {}", current.id()),
                Some(MemberChange::Down(member)) => format!("down {}", member.id()),
                None => "end".to_owned(),
            };
            assert_eq!(change, *expected);
        }
    };
    expect(&["up 1", "up 2"]).await;

    // The reader sleeps through a metadata update and a restart.
    nodes[0].set_metadata("role", "api").await.unwrap();
    nodes[1].leave(TEST_TIMEOUT).await;
    let restarted = fixture.start("2", Some(&nodes[0])).await;
    restarted.ready().await.unwrap();
    nodes[0].wait_until(|live| live.len() == 2).await.unwrap();
    expect(&["updated 1", "down 2", "up 2"]).await;

    restarted.abort().await;
    expect(&["down 2"]).await;
    nodes[0].leave(TEST_TIMEOUT).await;
    expect(&["down 1", "end", "end"]).await;
}

async fn own_stop_takes_no_other_member_down(fixture: NodeFixture) {
    let mut nodes = fixture.cluster(1..=4).await;
    for is_graceful in [true, false] {
        let node = nodes.pop().unwrap();
        let (mut changes, mut events) = (node.member_changes(), node.events());
        let read_changes = async {
            let mut down = Vec::new();
            while let Some(change) = changes.next().await {
                if let MemberChange::Down(member) = change {
                    down.push(member.id().clone());
                }
            }
            down
        };
        let stop = async {
            if is_graceful {
                node.leave(TEST_TIMEOUT).await
            } else {
                node.abort().await
            }
        };
        let (down, _) = tokio::join!(biased; read_changes, stop);
        assert_eq!(down, [node.id().clone()]);

        for view in [node.live(), node.watch().borrow()] {
            let ids = view.iter().map(|member| member.id());
            assert!(ids.eq(nodes.iter().map(Node::id)), "{view:?}");
        }
        for peer in &nodes {
            assert!(node.member(peer.id()).unwrap().state().is_live());
        }
        while let Some(item) = events.next().await {
            if let StreamItem::Event(Event::MemberDied { member, .. } | Event::MemberLeft(member)) =
                item
            {
                assert!(nodes.iter().all(|peer| peer.id() != member.id()));
            }
        }
    }
}

/// Starts a second node with an id that's already in use, so that it gets refused.
async fn join_refusal_reason_reaches_every_waiting_caller(fixture: NodeFixture) {
    let nodes = fixture.cluster(1..=2).await;
    let refused = fixture
        .builder("2")
        .contact_point(nodes[0].addr())
        .start()
        .await
        .unwrap();
    let messenger = refused.messenger();
    let own = refused.id().clone();
    let _never = messenger.handle("never", async |_| std::future::pending::<()>().await);
    let _silent = messenger.handle_streams("silent", async |stream| {
        let _stream = stream.accept();
        std::future::pending::<()>().await;
    });
    let mut stream = messenger.open_stream(&own, "silent").await.unwrap();
    let waiting = messenger.request(&own, "never", "");
    let (waiting, read) = tokio::join!(waiting, stream.read_bytes());

    let mut views = refused.watch();
    let error = loop {
        if let Err(error) = views.changed().await {
            break error;
        }
    };
    let contact = nodes[0].addr().to_string();
    for (text, debug) in [
        texts(error),
        texts(refused.ready().await.unwrap_err()),
        texts(refused.wait_until(|_| true).await.unwrap_err()),
        texts(waiting.unwrap_err()),
        texts(messenger.request(&own, "never", "").await.unwrap_err()),
    ] {
        for part in ["MemberIdInUse", &contact, "a unique nodeId or memberId"] {
            assert!(text.contains(part), "expected {part:?} in: {text}");
            assert!(debug.contains(part), "expected {part:?} in: {debug}");
        }
    }
    let (text, debug) = texts(read.unwrap_err());
    assert!(text.contains("MemberIdInUse") && debug.contains("give each node"));
}

fn texts(error: impl std::error::Error) -> (String, String) {
    (error.to_string(), format!("{error:?}"))
}

/// The predicate is allowed to call back into the node.
async fn view_wait_predicate_can_call_node_without_deadlock(fixture: NodeFixture) {
    let nodes = fixture.cluster(1..=3).await;
    let found = nodes[0].wait_until(|view| {
        let members = nodes[0].members();
        std::thread::sleep(Duration::from_millis(5));
        members.len() == nodes[0].live().len() && view.len() == 3
    });
    assert_eq!(found.await.unwrap().len(), 3);
}

async fn draining_member_is_excluded_even_by_concurrent_joiners(fixture: NodeFixture) {
    let mut nodes = fixture.cluster(1..=4).await;
    for round in 0..5 {
        let joiners: Vec<_> = (100 + 10 * round..)
            .zip(&nodes)
            .map(|(id, contact)| {
                fixture
                    .builder(&id.to_string())
                    .contact_point(contact.addr())
            })
            .collect();
        let draining = nodes.remove(1);
        let joining = tokio::spawn(async move {
            let mut joined = Vec::new();
            for joiner in joiners {
                joined.push(joiner.start().await.unwrap());
                yield_now().await;
            }
            joined
        });
        let drained = draining.drain(TEST_TIMEOUT).await;
        let excludes_draining = |node: &Node| !sees_live(node, &draining);
        assert!(drained.unconfirmed.is_empty(), "{drained:?}");
        assert!(drained.acknowledged >= nodes.len());
        assert!(nodes.iter().all(excludes_draining) && excludes_draining(&draining));
        // Later joiners learn about the drain as they join.
        let joined = joining.await.unwrap();
        for node in &joined {
            node.ready().await.unwrap();
            assert!(
                excludes_draining(node),
                "round {round}: the joiner should exclude the draining member"
            );
        }
        // The draining node is still a member.
        assert!(
            nodes[0]
                .members()
                .iter()
                .any(|member| member.id() == draining.id())
        );
        draining.leave(TEST_TIMEOUT).await;
        nodes.extend(joined);
        for node in nodes.split_off(4) {
            node.leave(TEST_TIMEOUT).await;
        }
    }
}

async fn all_members_have_metadata_once_propagation_wait_returns(fixture: NodeFixture) {
    let nodes = fixture.cluster(1..=4).await;
    for value in 0..10 {
        let result = nodes[1].set_metadata("value", value.to_string()).await;
        let version = result.unwrap();
        nodes[1]
            .wait_metadata_propagated(version, TEST_TIMEOUT)
            .await
            .unwrap();
        for node in &nodes {
            let metadata = node.metadata(nodes[1].id()).unwrap();
            assert_eq!(metadata.version, version);
            assert_eq!(node.live().with("value", &value.to_string()).len(), 1);
        }
    }
    let never = nodes[1]
        .wait_metadata_propagated(99, Duration::from_millis(50))
        .await;
    assert_eq!(never.unwrap_err().unconfirmed.len(), 3);
}

/// Each restart publishes different metadata under the same version number.
async fn restarted_member_never_shows_stale_metadata(fixture: NodeFixture) {
    let nodes = fixture.cluster(1..=2).await;
    let contact = nodes[0].addr();
    let mut views = nodes[1].watch();
    for role in ["api", "store", "api", "store"] {
        let three = fixture
            .builder("3")
            .metadata("role", role)
            .contact_point(contact)
            .start()
            .await
            .unwrap();
        three.ready().await.unwrap();
        three
            .wait_metadata_propagated(1, TEST_TIMEOUT)
            .await
            .unwrap();
        let id = three.id().clone();
        let generation = three.local().generation();
        for node in &nodes {
            let view = node.live();
            let seen = view.get(&id).unwrap();
            assert_eq!(
                (seen.get("role"), seen.generation()),
                (Some(role), generation)
            );
        }
        let view = views.borrow_and_update().clone();
        let seen = view.get(&id).map(|seen| seen.get("role"));
        assert!(seen.is_none_or(|seen| seen == Some(role)));
        three.abort().await;
    }
    let empty = Metadata::default();
    assert_eq!(
        *nodes[0].live().get(nodes[1].id()).unwrap().metadata(),
        empty
    );
}

async fn live_view_never_goes_backwards(mut fixture: NodeFixture) {
    // This test never waits for a suspicion to expire, so make sure that none does on a slow
    // machine.
    fixture.membership = SwimConfig::lan();
    fixture.membership.failure_timeout = TEST_TIMEOUT;
    fixture.membership.probe_interval = Duration::from_millis(300);
    fixture.membership.suspicion_floor = Some(TEST_TIMEOUT);
    let nodes = fixture.cluster(1..=2).await;
    let one = nodes[0].clone();
    let two = nodes[1].id().clone();
    let views = one.watch();
    let mut events = one.events();
    let versions = quick_or_full(10, 30);
    let changes = tokio::spawn(async move {
        for value in 0..versions {
            let set = nodes[1].set_metadata("value", value.to_string()).await;
            let version = set.unwrap();
            let own = nodes[1].live();
            assert_eq!(own.with("value", &value.to_string()).len(), 1);
            nodes[1]
                .wait_metadata_propagated(version, TEST_TIMEOUT)
                .await
                .unwrap();
        }
        // Keep the nodes alive. Dropping them would make them leave while the reader is still
        // checking events against the view.
        nodes
    });
    let value = |view: &LiveView| -> u64 {
        let value = view.get(&two).and_then(|member| member.get("value"));
        value.map_or(0, |value| 1 + value.parse::<u64>().unwrap())
    };
    let mut event_version = 0;
    while event_version < versions {
        let Some(StreamItem::Event(Event::MetadataChanged { version, .. })) = events.next().await
        else {
            continue;
        };
        event_version = version;
        assert!(
            value(&views.borrow()) >= event_version,
            "an existing receiver should not lag behind the event"
        );
        assert!(
            value(&one.watch().borrow()) >= event_version,
            "a new receiver should not lag behind the event"
        );
        let live = value(&one.live());
        assert!(live >= event_version);
        let found = one.wait_until(|_| true).await.unwrap();
        assert!(value(&found) >= live);
    }
    changes.await.unwrap();
}

async fn waiting_for_metadata_propagation_first_awaits_join(fixture: NodeFixture) {
    let nodes = fixture.cluster(1..=2).await;
    let contact = nodes[0].addr();
    let three = fixture
        .builder("3")
        .contact_point(contact)
        .start()
        .await
        .unwrap();
    three
        .wait_metadata_propagated(0, TEST_TIMEOUT)
        .await
        .unwrap();
    assert!(nodes.iter().all(|node| sees_live(node, &three)));
    let four = fixture
        .builder("4")
        .contact_point(contact)
        .start()
        .await
        .unwrap();
    let drained = four.drain(TEST_TIMEOUT).await;
    assert_eq!((drained.acknowledged, drained.unconfirmed.len()), (3, 0));
    assert!(!nodes.iter().any(|node| sees_live(node, &four)));
}

async fn waiting_for_metadata_propagation_fails_outside_cluster(fixture: NodeFixture) {
    // This contact point accepts connections but never answers.
    let silent = fixture
        .runtime("silent")
        .listen(fixture.any_port("silent"))
        .unwrap();
    let contact = silent.local_addr().unwrap();
    let node = fixture
        .builder("1")
        .contact_point(contact)
        .start()
        .await
        .unwrap();
    let own = [node.id().clone()];
    let short = Duration::from_millis(20);
    assert_eq!(
        node.wait_metadata_propagated(0, short)
            .await
            .unwrap_err()
            .unconfirmed,
        own
    );
    assert_eq!(node.drain(short).await.unconfirmed, own);
    node.abort().await;
    assert_eq!(
        node.wait_metadata_propagated(0, TEST_TIMEOUT)
            .await
            .unwrap_err()
            .unconfirmed,
        own
    );
    assert_eq!(node.drain(TEST_TIMEOUT).await.unconfirmed, own);
}
