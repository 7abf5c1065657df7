//! Strangers without a certificate open as many connections as they can. Nevertheless, members can
//! join and leave.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpSocket;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::cluster::{Authority, until};
use crate::transport::Security;
use crate::transport::door;
use crate::transport::tcp::SocketOptions;
use crate::{Node, Operator};
use phalanx_gossip::member::MemberState;
use phalanx_gossip::wire::frame::FRAME_MAGIC;
use phalanx_trust::Trust;

/// The number of addresses of strangers, and of the connections that each address holds.
const SOURCES: u8 = 64;
const EACH: usize = 8;
/// No handshake times out during a test, so a member can join only if it displaces another peer.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(3_600);

/// The first bytes of strangers.
const SILENCE: &[u8] = &[];
/// A TLS record with half a ClientHello.
const HALF_HELLO: &[u8] = &[0x16, 3, 1, 2, 0, 1, 0, 1, 0xfc, 3, 3, 7, 7, 7, 7];

/// Keeps connections to `target` open, and opens each again after it is closed.
fn occupy(target: SocketAddr, words: &'static [u8]) -> JoinSet<()> {
    let mut strangers = JoinSet::new();
    for source in (1..=SOURCES).flat_map(|source| [source; EACH]) {
        strangers.spawn(async move {
            loop {
                let socket = TcpSocket::new_v4().unwrap();
                socket
                    .bind((Ipv4Addr::new(127, 9, 0, source), 0).into())
                    .unwrap();
                if let Ok(mut stream) = socket.connect(target).await {
                    let _ = stream.write_all(words).await;
                    let _ = stream.read_to_end(&mut Vec::new()).await;
                }
            }
        });
    }
    strangers
}

async fn start(trust: Option<&Trust>, id: &str, contact: Option<SocketAddr>) -> Node {
    let mut builder = Node::builder().member_id(id).bind("127.0.0.1:0");
    if let Some(contact) = contact {
        builder = builder.contact_point(contact);
    }
    if let Some(trust) = trust {
        builder = builder.trust(trust.clone());
    }
    let mut config = builder.config().unwrap();
    config.handshake_timeout = HANDSHAKE_TIMEOUT;
    Node::start(config).await.unwrap()
}

/// Waits until a node sees this number of live members.
async fn until_it_sees(node: &Node, count: usize) {
    let live = || {
        let members = node.members();
        let is_live = |member: &&phalanx_gossip::swim::Member| member.state() == MemberState::Alive;
        members.iter().filter(is_live).count()
    };
    until("it sees all", || live() == count, || live().to_string()).await;
}

async fn a_newcomer_and_a_returning_member_get_in(is_tls: bool, words: &'static [u8]) {
    let authority = Authority::new("company");
    let trusts: Vec<_> = ["0", "1", "2"].map(|id| authority.trust(id)).into();
    let trust = |number: usize| is_tls.then(|| &trusts[number]);
    let contact = start(trust(0), "0", None).await;
    let addr = contact.local().record().addr;
    let member = start(trust(1), "1", Some(addr)).await;
    until_it_sees(&contact, 2).await;
    let strangers = occupy(addr, words);
    // After this time, the strangers have all the connections that they can get.
    sleep(Duration::from_millis(500)).await;
    let newcomer = start(trust(2), "2", Some(addr)).await;
    until_it_sees(&newcomer, 3).await;
    member.abort().await;
    let returned = start(trust(1), "1", Some(addr)).await;
    until_it_sees(&returned, 3).await;
    drop(strangers);
    for node in [contact, newcomer, returned] {
        node.abort().await;
    }
}

#[ignore = "it takes seconds"]
#[tokio::test(flavor = "multi_thread")]
async fn silent_strangers_keep_nobody_out() {
    a_newcomer_and_a_returning_member_get_in(true, SILENCE).await;
}

#[ignore = "it takes seconds"]
#[tokio::test(flavor = "multi_thread")]
async fn half_a_tls_hello_keeps_nobody_out() {
    a_newcomer_and_a_returning_member_get_in(true, HALF_HELLO).await;
}

#[ignore = "it takes seconds"]
#[tokio::test(flavor = "multi_thread")]
async fn half_a_plaintext_hello_keeps_nobody_out() {
    a_newcomer_and_a_returning_member_get_in(false, &FRAME_MAGIC).await;
}

/// Members on one machine have the same address. Each may dial all others at the same time, because
/// `phalanx doctor` asks for that.
#[ignore = "it takes seconds"]
#[tokio::test(flavor = "multi_thread")]
async fn many_connections_from_one_address_are_all_answered() {
    let authority = Authority::new("company");
    let node = start(Some(&authority.trust("0")), "0", None).await;
    let target = node.local().record().addr;
    let security = Security::Tls(authority.trust("1"));
    let mut dials = JoinSet::new();
    for _ in 0..60 {
        let security = security.clone();
        dials.spawn(async move {
            let options = SocketOptions::default();
            // No connection is closed before all are open.
            door::dial(target.into(), &options, &security, Duration::from_secs(60)).await
        });
    }
    let dialled = dials.join_all().await;
    let failed: Vec<_> = dialled.iter().filter_map(|it| it.as_ref().err()).collect();
    assert!(failed.is_empty(), "{failed:?}");
    node.abort().await;
}

/// The 3,540 handshakes need an optimised build and a quiet machine.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a release build: .ci/run long"]
async fn sixty_members_on_one_address_find_no_fault_with_each_other() {
    const COUNT: usize = 60;
    let authority = Authority::new("company");
    let first = start(Some(&authority.trust("0")), "0", None).await;
    let contact = Some(first.local().record().addr);
    let mut nodes = vec![first];
    for number in 1..COUNT {
        let id = number.to_string();
        nodes.push(start(Some(&authority.trust(&id)), &id, contact).await);
    }
    for node in &nodes {
        until_it_sees(node, COUNT).await;
    }
    let began = Instant::now();
    let examined = Operator::new(&nodes[0]).examine().await.unwrap();
    println!("{} pairs in {:?}", examined.len(), began.elapsed());
    let faults: Vec<_> = examined
        .iter()
        .filter(|pair| pair.fault.is_some())
        .collect();
    assert!(
        faults.is_empty(),
        "{} faults, such as {:?}",
        faults.len(),
        faults[0]
    );
    for node in nodes {
        node.abort().await;
    }
}
