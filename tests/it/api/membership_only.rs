//! Runs a member that was built without the `messaging` feature in a TLS cluster of full nodes.

use phalanx::{MemberId, MemberState, MessageError, RefusalCode};
use phalanx_test_support::isolated_command;

use crate::support::{ChildProcess, NodeFixture, TIMEOUT, cargo, until};

#[ignore = "it builds the library again without messaging"]
#[tokio::test(flavor = "multi_thread")]
async fn membership_only_build_works_beside_full_nodes() {
    // Build only that package, so that no other package can enable the feature.
    let program = cargo::executable(&["--package", "membership_only", "--examples"]);
    let nodes = NodeFixture::tls();
    let contact = nodes.start("contact", None).await;
    nodes.issue("voter");
    let voter = nodes.builder("voter").contact_point(contact.addr());
    let voter = voter.voters(["lean", "voter"]).metadata("role", "store");
    let voter = voter.start().await.unwrap();

    nodes.issue("lean");
    let mut command = isolated_command(program);
    command.arg(contact.addr().to_string());
    command.args(nodes.files("lean"));
    let logs = tempfile::tempdir().unwrap();
    let mut lean = ChildProcess::spawn("lean", &mut command, logs.path());
    let output = |lean: &ChildProcess| String::from_utf8(lean.stdout()).unwrap();
    let id = MemberId::new("lean").unwrap();

    until(|| output(&lean).contains("up voter Some(\"store\")")).await;
    until(|| contact.live().with("role", "observer").len() == 1).await;
    until(|| output(&lean).contains("quorum Majority")).await;

    let mut events = contact.events();
    let refused = contact.messenger().request(&id, "echo", "hello").await;
    assert_eq!(
        refused,
        Err(MessageError::refused(RefusalCode::MessagingDisabled))
    );
    assert!(contact.live().get(&id).is_some());

    let before = output(&lean).len();
    voter.abort().await;
    until(|| output(&lean)[before..].contains("down voter")).await;
    until(|| output(&lean)[before..].contains("quorum Minority")).await;

    lean.signal("INT");
    assert!(lean.wait(TIMEOUT).success());
    assert!(
        output(&lean).contains("it left the cluster\n"),
        "{}",
        output(&lean)
    );
    until(|| contact.member(&id).map(|member| member.state()) == Some(MemberState::Left)).await;

    // Mixing both kinds of build is normal, so the refusal must not be reported as an incident.
    contact.abort().await;
    while let Some(item) = events.next().await {
        assert!(
            !format!("{item:?}").contains("MessagingDisabled"),
            "{item:?}"
        );
    }
}
