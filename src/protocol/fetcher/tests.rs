use super::*;
use crate::links::STALL_TIMEOUT;
use crate::requests::RequestEvent;
use crate::tests::{NOW, add_member, dials, make_slow, node, record};
use crate::wire::frame::{Frame, Reply};
use crate::{Membership, MembershipOutput};
use phalanx_gossip::member::Generation;

/// A fetch that is requested by its number.
#[derive(Debug)]
struct Item(u64);

impl Wanted for Item {
    const OWNER: RequestOwner = RequestOwner::Identities;
    const BATCH_LEN_MAX: usize = 3;
    const REQUESTS_MAX: usize = 4;
    const IS_SERVED_TO_JOINERS: bool = true;

    fn request(batch: &[(&MemberId, &Self)]) -> Request {
        Request::WantMembers(batch.iter().map(|(_, item)| item.0).collect())
    }
}

struct Fixture {
    node: Membership,
    fetcher: Fetcher<Item>,
    /// The connection and id of each unanswered request.
    in_flight: Vec<(LinkId, u64)>,
}

fn id(name: &str) -> MemberId {
    MemberId::new(name).unwrap()
}

impl Fixture {
    fn new(connected: &[&str], unconnected: &[&str]) -> Self {
        let mut node = node(None);
        for (n, name) in (0..).zip(connected.iter().chain(unconnected)) {
            add_member(&mut node, &record(name, 10 + n, 1));
        }
        for (n, name) in (0..).zip(connected) {
            let links = &mut node.context.links;
            links.open_member(NOW, LinkId::accepted(n), &id(name), Generation::new(1));
        }
        node.context.outbox.clear();
        Self {
            node,
            fetcher: Fetcher::default(),
            in_flight: Vec::new(),
        }
    }

    fn start(&mut self, owner: &str, item: u64, sender: &str) {
        let now = self.node.context.now;
        self.fetcher.start(now, &id(owner), Item(item));
        self.receive(owner, sender, Delivery::Gossip);
    }

    fn receive(&mut self, owner: &str, sender: &str, delivery: Delivery) {
        let deadline = self.node.context.offer_deadline();
        self.fetcher
            .add_sender(&id(owner), id(sender), delivery, deadline);
    }

    /// Sends the requests that are due, and describes each by its peer and items.
    fn send(&mut self, joins: &JoinLinks<'_>) -> Vec<String> {
        let context = &mut self.node.context;
        self.fetcher.send_requests(context, joins);
        let mut sent = Vec::new();
        for output in std::mem::take(&mut context.outbox) {
            match output {
                MembershipOutput::Send(
                    link,
                    Frame::Request {
                        id,
                        request: Request::WantMembers(items),
                    },
                ) => {
                    sent.push(format!("{} {items:?}", context.links.peer(link).unwrap().0));
                    self.in_flight.push((link, id));
                }
                MembershipOutput::Open { addr, .. } => {
                    let member = context.swim.newest_member_at(addr).unwrap();
                    sent.push(format!("dial {}", member.id()));
                }
                _ => {}
            }
        }
        sent
    }

    fn send_now(&mut self) -> Vec<String> {
        self.send(&JoinLinks::new())
    }

    fn send_after_delay(&mut self) -> Vec<String> {
        self.node.context.now = self.fetcher.next_timeout().expect("a fetch should wait");
        self.send_now()
    }

    /// Leaves the request in flight unanswered until it is reported as delayed.
    fn fall_silent(&mut self) {
        let context = &mut self.node.context;
        context.now += STALL_TIMEOUT;
        context.requests_mut().handle_timeout();
        let Some(RequestEvent::Delayed(request)) = context.requests.poll() else {
            panic!("the request should be delayed");
        };
        self.fetcher
            .handle_miss(context, request.id, &request.peer, MissCause::Delayed);
    }

    /// Answers every request with an empty reply.
    fn miss(&mut self) {
        let context = &mut self.node.context;
        for (link, id) in self.in_flight.drain(..) {
            context.links_mut().record_ack(link);
            let reply = Reply::Members(Vec::new());
            let request = context.requests_mut().receive(link, id, &reply, true);
            let request = request.unwrap().unwrap();
            self.fetcher
                .handle_miss(context, request.id, &request.peer, MissCause::NotInReply);
        }
    }
}

/// Other members may have the record but still be waiting for the content themselves.
#[test]
fn each_sender_is_asked_for_what_it_sent() {
    let mut fixture = Fixture::new(&["a", "b"], &[]);
    for (owner, item, sender) in [("x", 1, "a"), ("y", 2, "b"), ("z", 3, "a")] {
        fixture.start(owner, item, sender);
    }
    assert_eq!(fixture.send_now(), ["a [1, 3]", "b [2]"]);
}

#[test]
fn senders_own_fetch_goes_first() {
    let mut fixture = Fixture::new(&["z"], &[]);
    for (item, owner) in (0..).zip(["a", "b", "c", "z"]) {
        fixture.start(owner, item, "z");
    }
    assert_eq!(fixture.send_now(), ["z [3, 0, 1]"]);
    assert!(fixture.send_now().is_empty(), "z is busy");
    fixture.miss();
    assert_eq!(fixture.send_now(), ["z [2]"]);
}

#[test]
fn unconnected_sender_is_dialed_only_after_polling() {
    let mut fixture = Fixture::new(&["a"], &["far"]);
    fixture.start("x", 1, "far");
    assert!(fixture.send_now().is_empty());
    for _ in 0..POLLS_MAX {
        assert_eq!(fixture.send_after_delay(), ["a [1]"]);
        fixture.miss();
    }
    assert_eq!(fixture.send_after_delay(), ["dial far"]);
    assert!(fixture.node.context.now < NOW + Duration::from_secs(3));
}

#[test]
fn connected_sender_ends_the_wait() {
    let mut fixture = Fixture::new(&["a", "b"], &["far"]);
    fixture.start("x", 1, "far");
    assert!(fixture.send_now().is_empty());
    fixture.receive("x", "b", Delivery::Gossip);
    assert_eq!(fixture.send_now(), ["b [1]"]);
}

#[test]
fn announced_content_waits_for_an_offer() {
    for offerer in ["a", "owner"] {
        let mut fixture = Fixture::new(&["a", "owner"], &[]);
        fixture.fetcher.start(NOW, &id("owner"), Item(1));
        fixture.receive("owner", "owner", Delivery::Announcement);
        assert!(fixture.send_now().is_empty());
        fixture.receive("owner", offerer, Delivery::Offer);
        assert_eq!(fixture.send_now(), [format!("{offerer} [1]")]);
    }
}

#[test]
fn announcer_is_not_dialed_for_lack_of_an_offer() {
    let mut fixture = Fixture::new(&["a"], &["far"]);
    fixture.fetcher.start(NOW, &id("far"), Item(1));
    fixture.receive("far", "far", Delivery::Announcement);
    for _ in 0..POLLS_MAX {
        assert_eq!(fixture.send_after_delay(), ["a [1]"]);
        fixture.miss();
    }
}

#[test]
fn silent_connection_makes_node_dial_the_sender() {
    let mut fixture = Fixture::new(&["a"], &["far"]);
    fixture.start("x", 1, "far");
    assert!(fixture.send_now().is_empty());
    assert_eq!(fixture.send_after_delay(), ["a [1]"]);
    fixture.fall_silent();
    assert!(fixture.send_now().contains(&"dial far".to_owned()));
}

#[test]
fn sender_cannot_take_every_turn() {
    let mut fixture = Fixture::new(&["a", "b"], &[]);
    fixture.start("x", 1, "a");
    let mut sent = fixture.send_now();
    for _ in 1..POLLS_MAX {
        fixture.miss();
        fixture.receive("x", "a", Delivery::Gossip);
        assert!(fixture.send_now().is_empty());
        sent.extend(fixture.send_after_delay());
    }
    assert!(sent.contains(&"b [1]".to_owned()), "{sent:?}");
}

#[test]
fn reply_lost_after_ack_delays_the_fetch() {
    let mut fixture = Fixture::new(&["a"], &[]);
    fixture.start("x", 1, "a");
    fixture.send_now();
    let context = &mut fixture.node.context;
    context.links_mut().record_ack(LinkId::accepted(0));
    assert_eq!(context.requests.next_timeout(), Some(NOW + STALL_TIMEOUT));
    context.now = NOW + STALL_TIMEOUT;
    context.requests_mut().handle_timeout();
    assert!(context.requests.is_delayed(Item::OWNER, &id("a")));
}

#[test]
fn owner_is_dialed_for_its_own_record() {
    let mut fixture = Fixture::new(&["a"], &["far"]);
    fixture.start("far", 1, "far");
    assert_eq!(fixture.send_now(), ["dial far"]);
}

#[test]
fn node_without_connections_dials_one_sender() {
    let senders = ["a", "b", "c", "d"];
    let mut fixture = Fixture::new(&[], &senders);
    let mut sent = Vec::new();
    for (item, sender) in (0..).zip(senders) {
        fixture.start(&item.to_string(), item, sender);
        sent.extend(fixture.send_now());
        sent.extend(fixture.send_after_delay());
    }
    assert_eq!(sent, ["dial a"]);
}

#[test]
fn slow_node_dials_for_one_fetch_at_a_time() {
    let mut fixture = Fixture::new(&[], &[]);
    make_slow(&mut fixture.node);
    fixture.start("b", 1, "b");
    fixture.start("c", 2, "c");
    let context = &mut fixture.node.context;
    fixture.fetcher.send_requests(context, &JoinLinks::new());
    assert_eq!(dials(&mut fixture.node).len(), 1);
}

/// Neither contact point is in the joiner's view yet, so only the joins can reach them.
#[test]
fn joiner_asks_its_contact_points() {
    let mut fixture = Fixture::new(&[], &[]);
    let (contacts, links) = ([id("a"), id("b")], [0, 1].map(LinkId::dialed));
    let mut joins: JoinLinks<'_> = contacts.iter().zip(links).collect();
    for (contact, link) in &joins {
        fixture.node.context.links.open_join(*link, contact);
    }
    fixture.start("x", 1, "a");
    assert_eq!(fixture.send(&joins), ["a [1]"]);
    fixture.miss();
    joins.remove(&contacts[0]);
    fixture.node.context.now = fixture.fetcher.next_timeout().unwrap();
    assert_eq!(fixture.send(&joins), ["b [1]"]);
}

#[test]
fn joiner_turns_from_a_silent_contact_point() {
    for (contacts, expected) in [(&["a", "b"][..], &["b [1, 2]"][..]), (&["a"], &[])] {
        let mut fixture = Fixture::new(&[], &["member"]);
        let contacts: Vec<_> = contacts.iter().copied().map(id).collect();
        let joins: JoinLinks<'_> = contacts.iter().zip((0..).map(LinkId::dialed)).collect();
        for (contact, link) in &joins {
            fixture.node.context.links.open_join(*link, contact);
        }
        fixture.start("x", 1, "a");
        assert_eq!(fixture.send(&joins), ["a [1]"]);
        fixture.start("y", 2, "a");

        fixture.fall_silent();
        fixture.node.context.now = fixture.fetcher.next_timeout().unwrap();
        assert_eq!(fixture.send(&joins), expected);
    }
}

/// A member can invent any number of senders.
#[test]
fn departed_senders_are_replaced_by_one_member() {
    let mut fixture = Fixture::new(&["a"], &[]);
    for item in 0..4_000 {
        fixture.start(&format!("{item:04}"), item, &format!("departed-{item}"));
    }
    assert!(fixture.send_now().is_empty());
    assert_eq!(fixture.send_after_delay(), ["a [0, 1, 2]"]);
}
