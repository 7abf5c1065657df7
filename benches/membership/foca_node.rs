//! The foca side of the comparison, using foca 2 with its postcard codec.
//!
//! Identities are padded to the size of our member records, so a datagram holds the same number of
//! updates on both sides. They don't allocate and are cheap to copy. The runtime does the bare
//! minimum, copying outgoing bytes into a reused buffer, and timers are driven manually.

use std::hint::black_box;
use std::net::SocketAddr;
use std::num::{NonZeroU32, NonZeroUsize};
use std::time::Duration;

use foca::{
    Codec, Config, Foca, Header, Identity, Incarnation, Member, Message, NoCustomBroadcast,
    Notification, PostcardCodec, Runtime, State, Timer,
};
use rand::SeedableRng;
use rand_pcg::Pcg64;
use serde::{Deserialize, Serialize};

use super::workload::{DATAGRAM_LEN_MAX, GossipWorkload, addr};

/// A foca identity that is the same size as one of our records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FocaIdentity {
    addr: SocketAddr,
    generation: u64,
    /// Stands in for our id, role, protocol versions and other fields.
    padding: [u8; 18],
}

impl FocaIdentity {
    fn new(number: usize) -> Self {
        Self {
            addr: addr(number),
            generation: 1_800_000_000_000,
            padding: [7; 18],
        }
    }
}

impl Identity for FocaIdentity {
    type Addr = SocketAddr;

    fn renew(&self) -> Option<Self> {
        None
    }

    fn addr(&self) -> SocketAddr {
        self.addr
    }

    fn win_addr_conflict(&self, adversary: &Self) -> bool {
        self.generation > adversary.generation
    }
}

/// A foca instance, numbered 0, that knows members 1 to n.
pub(crate) struct FocaNode {
    foca: Foca<FocaIdentity, PostcardCodec, Pcg64, NoCustomBroadcast>,
    runtime: FocaOutbox,
}

/// Counts outgoing datagrams, keeping only the most recent.
#[derive(Default)]
struct FocaOutbox {
    bytes: Vec<u8>,
    sent: usize,
}

impl Runtime<FocaIdentity> for &mut FocaOutbox {
    fn notify(&mut self, notification: Notification<'_, FocaIdentity>) {
        black_box(notification);
    }

    fn send_to(&mut self, to: FocaIdentity, data: &[u8]) {
        black_box(to);
        self.bytes.clear();
        self.bytes.extend_from_slice(data);
        self.sent += 1;
    }

    fn submit_after(&mut self, event: Timer<FocaIdentity>, after: Duration) {
        black_box((event, after));
    }
}

impl FocaNode {
    pub(crate) fn new(members: usize) -> Self {
        let size =
            NonZeroU32::new(u32::try_from(members).expect("the member count should fit in a u32"));
        let mut config = Config::new_lan(size.expect("the cluster should not be empty"));
        config.max_packet_size =
            NonZeroUsize::new(DATAGRAM_LEN_MAX).expect("the size limit should be nonzero");
        config.num_indirect_probes =
            NonZeroUsize::new(GossipWorkload::FAN_OUT).expect("the fan-out should be nonzero");
        let rng = Pcg64::seed_from_u64(1);
        let mut foca = Foca::new(FocaIdentity::new(0), config, rng, PostcardCodec);
        let mut runtime = FocaOutbox::default();
        let others = (1..=members).map(|number| Member::alive(FocaIdentity::new(number)));
        foca.apply_many(others, false, &mut runtime)
            .expect("foca should accept the members");
        Self { foca, runtime }
    }

    pub(crate) fn members(&self) -> usize {
        self.foca.num_members()
    }

    pub(crate) fn handle_datagram(&mut self, datagram: &[u8]) {
        self.foca
            .handle_data(datagram, &mut self.runtime)
            .expect("the datagram should be accepted");
    }

    /// Gossips to `num_indirect_probes` members. foca's periodic gossip works the same way but has
    /// its own fan-out setting.
    pub(crate) fn gossip(&mut self) {
        self.foca
            .gossip(&mut self.runtime)
            .expect("foca should encode its updates");
    }

    /// Gossips until there are no updates left to send.
    pub(crate) fn drain_backlog(&mut self) {
        while self.foca.updates_backlog() > 0 {
            self.gossip();
        }
    }

    /// Returns how many datagrams have been sent since the last call.
    pub(crate) fn take_sent(&mut self) -> usize {
        std::mem::take(&mut self.runtime.sent)
    }
}

/// Builds a gossip datagram from member 1 with an update for each of `subjects`.
pub(crate) fn gossip(subjects: &[usize], incarnation: u16) -> Vec<u8> {
    datagram(Message::Gossip, subjects, incarnation)
}

/// Builds a ping from member 1.
pub(crate) fn ping() -> Vec<u8> {
    datagram(Message::Ping(7), &[], 0)
}

fn datagram(
    message: Message<FocaIdentity>,
    subjects: &[usize],
    incarnation: Incarnation,
) -> Vec<u8> {
    let mut bytes = Vec::new();
    let header = Header {
        src: FocaIdentity::new(1),
        src_incarnation: 0,
        dst: FocaIdentity::new(0),
        message,
    };
    PostcardCodec
        .encode_header(&header, &mut bytes)
        .expect("the header should encode");
    let count = u16::try_from(subjects.len()).expect("the count should fit in a u16");
    bytes.extend(count.to_be_bytes());
    for number in subjects {
        let member = Member::new(FocaIdentity::new(*number), incarnation, State::Alive);
        PostcardCodec
            .encode_member(&member, &mut bytes)
            .expect("the member should encode");
    }
    bytes
}
