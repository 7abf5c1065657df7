//! Tests renewing intermediate CAs, and CA rotations that stall or meet a slow or busy node.

use std::fs;
use std::ops::Range;
use std::time::Duration;

use phalanx::diagnosis::ProblemCode;
use phalanx::testing::wait_converged;
use phalanx::{HandlerError, Node, Request};
use phalanx_node::AdminHandle;
use phalanx_test_support::{TestCa, TestCertificate};
use phalanx_trust::ClientAuth;
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, KeyPair, date_time_ymd};
use tokio::time::sleep;

use super::faulty_runtime::{Fault, FaultyRuntime};
use super::revocation::key_hash;
use crate::support::{NodeFixture, node_tests, until, with_timeout};

node_tests!(Simulated, [tls]: slow_host_drops_old_ca_promptly,
    revoked_certificate_is_replaced_despite_objections,
    last_node_can_end_overlap_late,
    untrusted_chain_waits_for_members,
    expired_ca_in_presented_chain_is_unhealthy,
    expired_root_counts_between_different_intermediates,
    expired_root_counts_once_a_member_refuses_it,
    expired_root_is_harmless_below_a_listed_ca,
    staged_intermediate_takes_over,
    late_staged_intermediate_ends_the_outage,
    frequent_reloads_do_not_keep_old_ca,
    invalid_files_do_not_keep_old_ca,
    changing_files_do_not_keep_old_ca_or_delay_revocation,
    rare_polls_do_not_keep_old_ca,
    rejected_edits_do_not_stop_polling,
);
node_tests!(Simulated, [tls, quic]: removed_ca_still_serves_mutual_tls,
    renewed_intermediate_replaces_expiring_one,
    renewed_intermediate_replaces_expired_one,
);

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
    assert_requests_arrive(&dialer, &updated).await;
    assert_requests_arrive(&updated, &listener).await;
}

async fn revoked_certificate_is_replaced_despite_objections(mut fixture: NodeFixture) {
    let (one, _two) = fixture.pair().await;
    let [chain, _] = fixture.files("1");
    let list = chain.with_extension("revoked");
    fs::write(&list, key_hash(&fs::read_to_string(chain).unwrap())).unwrap();
    replace_ca(&mut fixture, &[&one]).await;
    let next = AdminHandle::new(&one).snapshot().certificates.unwrap().next;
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
        let status = AdminHandle::new(&two).snapshot().certificates.unwrap();
        !status.previous_anchors.is_empty()
    };
    assert!(trusts_old_ca());
    until(|| !trusts_old_ca()).await;
}

const SHORT_LIFETIME: Duration = Duration::from_secs(8);

/// Returns the parameters and key of the CA called `name`, valid for a period that counts from now.
fn ca_params(
    fixture: &NodeFixture,
    name: &str,
    valid: Range<Duration>,
) -> (CertificateParams, KeyPair) {
    let now = Duration::from_secs(fixture.runtime("2").wall_clock().as_secs());
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, name);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.not_before = date_time_ymd(1970, 1, 1) + now + valid.start;
    params.not_after = date_time_ymd(1970, 1, 1) + now + valid.end;
    let key = TestCertificate::self_signed(name.as_bytes()).key;
    (params, KeyPair::from_pem(&key).unwrap())
}

/// Returns a short-lived certificate for `root.intermediate(name)`, followed by the root.
fn expiring_intermediate(fixture: &NodeFixture, root: &TestCa, name: &str) -> String {
    let (params, key) = ca_params(fixture, name, Duration::ZERO..SHORT_LIFETIME);
    root.sign(&params, &key).chain
}

/// Two members below different intermediates. Member 2's intermediate expires in a few seconds.
struct ExpiringIntermediate {
    one: Node,
    two: Node,
    /// Member 2's chain file with the renewed intermediate.
    renewed: String,
}

impl ExpiringIntermediate {
    async fn start(fixture: &NodeFixture) -> Self {
        let root = TestCa::new("root");
        let [east, west] = ["east", "west"].map(|name| root.intermediate(name));
        let expiring = expiring_intermediate(fixture, &root, "west");
        let (first, second) = (east.issue("node-1"), west.issue("node-2"));
        install(fixture, "1", &first, &(east.pem() + &root.pem()));
        install(fixture, "2", &second, &expiring);
        let (one, two) = start_installed(fixture).await;
        assert_requests_arrive(&one, &two).await;
        let renewed = second.chain + &root.pem();
        Self { one, two, renewed }
    }

    async fn renew(&self, fixture: &NodeFixture) {
        fs::write(&fixture.files("2")[0], &self.renewed).unwrap();
        let outcome = with_timeout(self.two.reload_tls()).await.unwrap();
        assert!(outcome.is_renewed);
        let expiry = |node| AdminHandle::new(node).snapshot().certificates.unwrap();
        until(|| expiry(&self.one).soonest.unwrap().not_after == expiry(&self.two).not_after).await;
    }

    fn is_expired(&self) -> bool {
        AdminHandle::new(&self.two).is_certificate_expired()
    }
}

fn install(fixture: &NodeFixture, name: &str, certificate: &TestCertificate, cas: &str) {
    let [chain, key] = fixture.files(name);
    fs::write(key, &certificate.key).unwrap();
    fs::write(chain, certificate.leaf.clone() + cas).unwrap();
}

/// Starts members 1 and 2 with the files that they already have.
async fn start_installed(fixture: &NodeFixture) -> (Node, Node) {
    let one = fixture.builder("1").start().await.unwrap();
    let two = fixture.builder("2").contact_point(one.addr());
    let two = two.start().await.unwrap();
    wait_converged(&[&one, &two]).await;
    (one, two)
}

async fn assert_requests_arrive(one: &Node, two: &Node) {
    for (from, to) in [(one, two), (two, one)] {
        let echo = |request: Request| async { Ok::<_, HandlerError>(request.into_payload()) };
        let _echo = to.messenger().handle("echo", echo);
        let reply = with_timeout(from.messenger().request(to.id(), "echo", "hello")).await;
        assert_eq!(reply.unwrap(), "hello");
    }
}

async fn renewed_intermediate_replaces_expiring_one(fixture: NodeFixture) {
    let pair = ExpiringIntermediate::start(&fixture).await;
    let generation = pair.two.local().generation();
    pair.renew(&fixture).await;
    sleep(SHORT_LIFETIME * 2).await;
    assert_requests_arrive(&pair.one, &pair.two).await;
    assert_eq!(pair.two.local().generation(), generation);
    assert_eq!(pair.one.diagnosis().problems, []);
    assert!(!pair.is_expired());
    assert!(!pair.two.reload_tls().await.unwrap().is_renewed);
}

async fn renewed_intermediate_replaces_expired_one(fixture: NodeFixture) {
    let pair = ExpiringIntermediate::start(&fixture).await;
    until(|| pair.is_expired()).await;
    pair.renew(&fixture).await;
    assert!(!pair.is_expired());
    assert_requests_arrive(&pair.one, &pair.two).await;
}

/// Starts a pair whose second member also lists a renewal that becomes valid after `delay`.
async fn stage_intermediate(fixture: &NodeFixture, delay: Duration) -> (Node, Node) {
    let root = TestCa::new("root");
    let [east, west] = ["east", "west"].map(|name| root.intermediate(name));
    let (params, key) = ca_params(fixture, "west", delay..Duration::from_hours(10_000));
    let cas = root.sign(&params, &key).leaf + &expiring_intermediate(fixture, &root, "west");
    install(
        fixture,
        "1",
        &east.issue("node-1"),
        &(east.pem() + &root.pem()),
    );
    install(fixture, "2", &west.issue("node-2"), &cas);
    start_installed(fixture).await
}

async fn staged_intermediate_takes_over(fixture: NodeFixture) {
    let (one, two) = stage_intermediate(&fixture, SHORT_LIFETIME / 2).await;
    for _ in 0..4 {
        for node in [&one, &two] {
            assert_eq!(node.diagnosis().problems, []);
        }
        assert_requests_arrive(&one, &two).await;
        sleep(SHORT_LIFETIME / 2).await;
    }
}

/// The old intermediate expires a while before its renewal becomes valid.
async fn late_staged_intermediate_ends_the_outage(fixture: NodeFixture) {
    let (one, two) = stage_intermediate(&fixture, SHORT_LIFETIME * 3).await;
    sleep(SHORT_LIFETIME * 2).await;
    assert_reports_own_expiry(&two);
    sleep(SHORT_LIFETIME * 2).await;
    assert!(two.is_ready());
    assert_requests_arrive(&one, &two).await;
    assert_eq!(one.diagnosis().problems, []);
}

#[track_caller]
fn assert_reports_own_expiry(node: &Node) {
    assert!(AdminHandle::new(node).is_certificate_expired() && !node.is_ready());
    let problems = node.diagnosis().problems;
    assert_eq!(problems[0].code, ProblemCode::CertificateExpired);
}

/// Starts two members with the given issuing CAs, and waits until the CAs `above` have expired.
async fn outlive(fixture: &NodeFixture, issuers: [&TestCa; 2], above: &str) -> (Node, Node) {
    for (name, ca) in ["1", "2"].into_iter().zip(issuers) {
        install(fixture, name, &ca.issue(name), &(ca.pem() + above));
    }
    let pair = start_installed(fixture).await;
    sleep(SHORT_LIFETIME + Duration::from_secs(1)).await;
    pair
}

/// Returns a short-lived certificate for `TestCa::new("root")`.
fn expiring_root(fixture: &NodeFixture) -> String {
    let (params, key) = ca_params(fixture, "root", Duration::ZERO..SHORT_LIFETIME);
    params.self_signed(&key).unwrap().pem()
}

async fn expired_ca_in_presented_chain_is_unhealthy(fixture: NodeFixture) {
    let root = TestCa::new("root");
    let [east, west] = ["east", "west"].map(|name| root.intermediate("policy").intermediate(name));
    let policy = expiring_intermediate(&fixture, &root, "policy");
    let (one, two) = outlive(&fixture, [&east, &west], &policy).await;
    assert_reports_own_expiry(&one);
    assert_reports_own_expiry(&two);
}

async fn expired_root_counts_between_different_intermediates(fixture: NodeFixture) {
    let [east, west] = ["east", "west"].map(|name| TestCa::new("root").intermediate(name));
    let (one, two) = outlive(&fixture, [&east, &west], &expiring_root(&fixture)).await;
    assert_reports_own_expiry(&one);
    assert_reports_own_expiry(&two);
}

/// Only member 2 depends on the root that expires.
async fn expired_root_counts_once_a_member_refuses_it(fixture: NodeFixture) {
    let (other, west) = (
        TestCa::new("other"),
        TestCa::new("root").intermediate("west"),
    );
    let roots = other.pem() + &expiring_root(&fixture);
    let (one, two) = outlive(&fixture, [&other, &west], &roots).await;
    until(|| AdminHandle::new(&two).is_certificate_expired()).await;
    assert!(one.is_ready());
}

async fn expired_root_is_harmless_below_a_listed_ca(fixture: NodeFixture) {
    let issuing = TestCa::new("root").intermediate("issuing");
    let (one, two) = outlive(&fixture, [&issuing; 2], &expiring_root(&fixture)).await;
    assert_requests_arrive(&one, &two).await;
    assert!(one.is_ready() && two.is_ready());
}

/// Member 2 keeps its certificate, but its intermediate moves to a root that member 1 lacks.
async fn untrusted_chain_waits_for_members(fixture: NodeFixture) {
    let [old, new] = ["old", "new"].map(TestCa::new);
    let (first, second) = (old.issue("node-1"), old.intermediate("int").issue("node-2"));
    let below = |root: &TestCa| root.intermediate("int").pem() + &old.pem() + &new.pem();
    install(&fixture, "1", &first, &old.pem());
    install(&fixture, "2", &second, &below(&old));
    let (one, two) = start_installed(&fixture).await;

    install(&fixture, "2", &second, &below(&new));
    let outcome = with_timeout(two.reload_tls()).await.unwrap();
    assert!(!outcome.is_renewed);
    assert_eq!(outcome.waiting_for, [one.id().clone()]);
    sleep(Duration::from_secs(25)).await;
    assert_requests_arrive(&one, &two).await;

    install(&fixture, "1", &first, &(old.pem() + &new.pem()));
    let status = || AdminHandle::new(&two).snapshot().certificates.unwrap();
    until(|| status().next.is_none()).await;
    install(&fixture, "1", &new.issue("node-1"), &new.pem());
    let outcome = with_timeout(one.reload_tls_without_overlap()).await;
    assert_eq!(outcome.unwrap().distrusted, [].into());
}

/// Replaces the CA, and then calls `disturb` twice a second until `two` has dropped the old CA.
async fn assert_drops_old_ca(
    fixture: &mut NodeFixture,
    (one, two): &(Node, Node),
    mut disturb: impl AsyncFnMut(&NodeFixture),
) {
    replace_ca(fixture, &[two, one]).await;
    let trusts_old_ca = || {
        let status = AdminHandle::new(two).snapshot().certificates.unwrap();
        let mut previous = status.previous_anchors.iter();
        previous.any(|it| it.subject == "CN=ours")
    };
    assert!(trusts_old_ca());
    with_timeout(async {
        while trusts_old_ca() {
            disturb(fixture).await;
            sleep(Duration::from_millis(500)).await;
        }
    })
    .await;
}

async fn frequent_reloads_do_not_keep_old_ca(mut fixture: NodeFixture) {
    let pair = fixture.pair().await;
    let reload = async |_: &NodeFixture| drop(pair.1.reload_tls().await.unwrap());
    assert_drops_old_ca(&mut fixture, &pair, reload).await;
}

async fn invalid_files_do_not_keep_old_ca(mut fixture: NodeFixture) {
    let pair = fixture.pair().await;
    let damage = async |fixture: &NodeFixture| fs::write(&fixture.files("2")[1], "").unwrap();
    assert_drops_old_ca(&mut fixture, &pair, damage).await;
}

async fn changing_files_do_not_keep_old_ca_or_delay_revocation(mut fixture: NodeFixture) {
    let pair = fixture.pair().await;
    let list = fixture.files("2")[0].with_extension("revoked");
    fs::write(&list, "# none").unwrap();
    let path = Some(list.clone());
    let reload = (pair.1).reload_tls_with(|tls| tls.revoked_certificates = path);
    reload.await.unwrap();
    let mut edits = 0;
    let mut edit = async |fixture: &NodeFixture| {
        edits += 1;
        fs::write(&fixture.files("2")[1], edits.to_string()).unwrap();
    };
    assert_drops_old_ca(&mut fixture, &pair, &mut edit).await;

    let chain = fs::read_to_string(&fixture.files("1")[0]).unwrap();
    fs::write(list, key_hash(&chain)).unwrap();
    with_timeout(async {
        while pair.1.live().len() > 1 {
            edit(&fixture).await;
            sleep(Duration::from_millis(500)).await;
        }
    })
    .await;
}

async fn rare_polls_do_not_keep_old_ca(mut fixture: NodeFixture) {
    let one = fixture.start("1", None).await;
    fixture.issue("2");
    let two = fixture.builder("2").contact_point(one.addr());
    let two = two.configure(|config| config.reload_interval = Duration::from_hours(24));
    let two = two.start().await.unwrap();
    wait_converged(&[&one, &two]).await;
    assert_drops_old_ca(&mut fixture, &(one, two), async |_| {}).await;
}

async fn rejected_edits_do_not_stop_polling(fixture: NodeFixture) {
    let one = fixture.start("1", None).await;
    let presented = || {
        AdminHandle::new(&one)
            .snapshot()
            .certificates
            .unwrap()
            .subject
    };
    let renewed = TestCa::new("ours").intermediate("renewed");
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, "next");
    install(&fixture, "1", &renewed.issue_with(&params), &renewed.pem());
    with_timeout(async {
        while presented() != "CN=next" {
            let reload = one.reload_tls_with(|tls| tls.trusted_certificates = Some("".into()));
            reload.await.unwrap_err();
            sleep(Duration::from_millis(500)).await;
        }
    })
    .await;
}
