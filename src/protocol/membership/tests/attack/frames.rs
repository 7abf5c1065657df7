//! The attack with each kind of frame and datagram. The matches here have no default arm, so a new
//! kind does not compile until it has an attack.

use std::time::Duration;

use rand::RngExt;

use super::cluster::{ATTACKER, Cluster, JOINER, VICTIM};
use super::values::Values;
use crate::admission::UNPROVEN_LEN_MAX;
use crate::membership::connections::{DIGEST_ENTRIES_MAX, Job, paged};
use crate::membership::{PARKED_MAX, UNREACHED_MAX};
use phalanx_gossip::member::{
    Incarnation, IntroductionTag, Lineage, MemberRecord, MetadataStamp, MetadataTag,
};
use phalanx_gossip::swim::RELAYS_MAX;
use phalanx_gossip::wire::datagram::{self, TAG_LEN};
use phalanx_gossip::wire::frame::{
    DigestEntry, FINDINGS_MAX, FRAME_HEADER_LEN, FRAME_LEN_MAX, FRAME_MAGIC, FRAME_VERSION,
    Finding, Frame, FrameHeader, PageEntry, WANTED_INTRODUCTIONS_MAX, WANTED_MEMBERS_MAX,
    WANTED_METADATA_MAX,
};
use phalanx_gossip::wire::hello::{
    CLUSTER_NAME_LEN_MAX, Hello, Introduction, IntroductionFields, KEY_IDS_MAX, Purpose,
};
use phalanx_gossip::wire::message::{Asked, GossipMessage, MessageKind, encode_message};
use phalanx_gossip::wire::metadata::SealedMetadata;
use phalanx_gossip::wire::update::decode_record;

/// The most id hashes that fit into a frame.
pub(super) const HASHES_MAX: usize = (FRAME_LEN_MAX - 3) / 9;

/// Returns one frame of each kind that the decoder knows.
pub(super) fn examples() -> Vec<Frame> {
    let example = |kind| {
        let [m0, m1] = FRAME_MAGIC;
        let header: [u8; FRAME_HEADER_LEN] = [m0, m1, FRAME_VERSION, kind, 0, 0, 0, 0];
        let header = FrameHeader::decode(&header).unwrap();
        // Zeros are valid for all fields except chains, which have at least one certificate.
        let zeros = (0..64).map(|len| vec![0; len]);
        let mut payloads = zeros.chain([vec![0, 1, 0], vec![0, 1, 0, 0, 0]]);
        let frame = payloads.find_map(|payload| Frame::decode(header, &payload).ok());
        let is_unknown = |error| format!("{error}").contains("frame kind");
        assert!(frame.is_some() || Frame::decode(header, &[]).is_err_and(is_unknown));
        frame
    };
    (0..=u8::MAX).filter_map(example).collect()
}

/// Brings an honest node into the state in which it accepts this kind of frame, and sends it.
pub(super) fn attack_with_frame(cluster: &mut Cluster, example: &Frame, mut values: Values) {
    let now = cluster.now;
    match example {
        Frame::Body(_)
        | Frame::Bye
        | Frame::Examine { .. }
        | Frame::JudgeChain { .. }
        | Frame::Probe { .. }
        | Frame::Refused { .. }
        | Frame::Sync { .. }
        | Frame::Want(_)
        | Frame::WantIntroductions(_)
        | Frame::WantMetadata(_) => cluster.send(forge(example.clone(), &mut values)),
        Frame::Digest { .. } | Frame::Keys(_) | Frame::Same => {
            replace(cluster, &["Digest", "Same"], example, values);
            cluster.ask_attacker(Job::PushPull);
        }
        Frame::Examined { .. } => {
            replace(cluster, &["Examined"], example, values);
            let _ = cluster.nodes[VICTIM].examine(now, None);
        }
        Frame::Hello { .. }
        | Frame::Introduction(_)
        | Frame::JoinDone { .. }
        | Frame::JoinRequest { .. }
        | Frame::Ready
        | Frame::WantIntroduction => {
            replace(cluster, &[example.name()], example, values);
            cluster.restart(ATTACKER, VICTIM);
        }
        Frame::Introductions { .. } => offer_introduction(cluster, values),
        Frame::JoinAccept { .. } | Frame::JoinRefused { .. } | Frame::JoinRetry { .. } => {
            replace(cluster, &["JoinAccept"], example, values);
            cluster.restart(JOINER, ATTACKER);
        }
        Frame::Metadata { .. } => {
            let sealed = values.metadata();
            offer_metadata(cluster, sealed, values);
        }
        Frame::Page { .. } => {
            cluster.send(forge(example.clone(), &mut values));
            cluster.member_link();
            replace(cluster, &["Page"], example, values);
            cluster.restart(JOINER, ATTACKER);
        }
        Frame::ProbeAck { .. } => {
            let probe = values.number(0);
            replace(cluster, &["ProbeAck"], example, values);
            cluster.ask_attacker(Job::Probe(probe));
        }
        Frame::Rehearse { .. } => {
            replace(cluster, &["JoinRequest"], example, values);
            cluster.restart(ATTACKER, VICTIM);
        }
        Frame::Rehearsed { .. } => {
            replace(cluster, &["Rehearsed"], example, values);
            cluster.start(JOINER);
            let addr = cluster.addr(ATTACKER);
            cluster.nodes[JOINER].rehearse(now, vec![addr]);
        }
    }
    cluster.pass(Duration::from_millis(200));
    cluster.replace = None;
}

/// Replaces the attacker's next frame with one of these names by forged frames like `example`.
fn replace(cluster: &mut Cluster, names: &[&'static str], example: &Frame, mut values: Values) {
    let names = names.to_vec();
    let example = example.clone();
    cluster.replace = Some(Box::new(move |original| {
        if !names.contains(&original.name()) {
            return None;
        }
        // The receiver accepts a frame only with the ids of the running exchange.
        let mut frame = example.clone();
        match (&mut frame, original.clone()) {
            (
                Frame::JoinRefused { join, .. } | Frame::JoinRetry { join, .. },
                Frame::JoinAccept { join: id, .. },
            ) => *join = id,
            (
                _,
                Frame::JoinRequest {
                    join,
                    record,
                    token,
                },
            ) if example.name() == "Rehearse" => {
                frame = Frame::Rehearse {
                    join,
                    record,
                    token,
                };
            }
            (_, original) if original.name() == example.name() => frame = original,
            _ => {}
        }
        Some(forge(frame, &mut values))
    }));
}

/// Returns frames of the same kind, with extreme values.
pub(super) fn forge(mut frame: Frame, values: &mut Values) -> Vec<Frame> {
    match &mut frame {
        Frame::Body(bytes) => {
            let kind = values.pick(&MessageKind::ALL);
            let len = values.count(&[1_400, 16 * 1_024]);
            *bytes = body(kind, len, values);
        }
        Frame::Bye | Frame::Ready | Frame::Same | Frame::WantIntroduction => {
            return vec![frame; values.count(&[2])];
        }
        Frame::Digest { .. } => return digest(values),
        Frame::Examine { request } => {
            *request = values.number(*request);
            return vec![frame; values.count(&[4])];
        }
        Frame::Examined {
            fault, findings, ..
        } => {
            *fault = values.optional(Values::fault);
            let count = values.count(&[FINDINGS_MAX]);
            let finding = |_| Finding {
                id: values.id().to_string(),
                fault: values.optional(Values::fault),
            };
            *findings = (0..count).map(finding).collect();
        }
        Frame::Hello { hello, proof } => {
            if let Ok(decoded) = Hello::decode(hello) {
                *hello = change_hello(decoded, values).encode();
            }
            if values.flip() {
                proof.resize(values.count(&[64, UNPROVEN_LEN_MAX]), 0);
            }
        }
        Frame::Introduction(introduction) => change_introduction(introduction, values),
        Frame::Introductions { entries, last } => {
            entries.extend(entries.first().cloned().filter(|_| values.flip()));
            *last = values.flip();
        }
        Frame::Metadata { entries, last } => {
            entries.extend(entries.first().cloned().filter(|_| values.flip()));
            *last = values.flip();
        }
        Frame::JoinAccept { ring, lineage, .. } => {
            if values.flip() {
                *ring = values.ring();
            }
            *lineage = values.lineage(*lineage);
        }
        Frame::JoinDone { ring, .. } | Frame::Keys(ring) => *ring = values.ring(),
        Frame::JoinRefused {
            code,
            cause,
            address,
            ..
        } => {
            *code = values.code();
            *cause = values.optional(Values::code);
            *address = values.optional(Values::addr);
        }
        Frame::JoinRequest { record, token, .. } | Frame::Rehearse { record, token, .. } => {
            let decoded = decode_record(record).map(|it| it.to_record());
            if let Ok(decoded) = decoded
                && values.flip()
            {
                let changed = values.change(decoded);
                *record = values.sign(&changed);
            } else {
                *token = values.optional(|_| [255; 32]);
            }
        }
        Frame::JoinRetry { generation, .. } => {
            *generation = values.number(values.attacker.generation.get());
        }
        Frame::JudgeChain { request, chain } => {
            *request = values.number(*request);
            *chain = values.chain();
        }
        Frame::Page { .. } => return page(values),
        Frame::Probe { probe, view } | Frame::ProbeAck { probe, view } => {
            *probe = values.number(*probe);
            *view = values.number(*view);
        }
        Frame::Refused { code, after_ms } => {
            *code = values.code();
            *after_ms = values.small_number(0);
        }
        Frame::Rehearsed {
            clock,
            code,
            cause,
            address,
            ..
        } => {
            *clock = values.number(*clock);
            *code = values.optional(Values::code);
            *cause = values.optional(Values::code);
            *address = values.optional(Values::addr);
        }
        Frame::Sync {
            key_ids,
            view,
            lineage,
        } => {
            let count = values.count(&[KEY_IDS_MAX, HASHES_MAX - 4]);
            *key_ids = (0..count).map(|_| values.number(0)).collect();
            *view = values.number(*view);
            *lineage = values.lineage(*lineage);
        }
        Frame::Want(ids) => {
            let count = values.count(&[WANTED_MEMBERS_MAX, HASHES_MAX]);
            *ids = values.list(count, Values::id_hash, |it| it.rng.random());
        }
        Frame::WantIntroductions(tags) => {
            let unknown = |it: &mut Values| IntroductionTag(it.rng.random());
            let known = |it: &mut Values| it.member().introduction.unwrap_or_else(|| unknown(it));
            *tags = values.list(values.count(&[WANTED_INTRODUCTIONS_MAX]), known, unknown);
        }
        Frame::WantMetadata(tags) => {
            let known = |it: &mut Values| it.members[0].0.metadata.commitment.unwrap();
            let count = values.count(&[WANTED_METADATA_MAX]);
            *tags = values.list(count, known, |it| MetadataTag(it.rng.random()));
        }
    }
    vec![frame]
}

fn digest(values: &mut Values) -> Vec<Frame> {
    let known = |it: &mut Values| DigestEntry {
        id: it.id_hash(),
        generation: it.number(it.attacker.generation.get()),
        incarnation: it.small_number(0),
    };
    let unknown = |it: &mut Values| DigestEntry {
        id: it.rng.random(),
        generation: u64::MAX,
        incarnation: u32::MAX,
    };
    let count = values.count(&[WANTED_MEMBERS_MAX, HASHES_MAX, DIGEST_ENTRIES_MAX]);
    digest_frames(values.list(count, known, unknown))
}

pub(super) fn digest_frames(entries: Vec<DigestEntry>) -> Vec<Frame> {
    paged(
        entries,
        |_| 23,
        |entries, last| Frame::Digest { entries, last },
    )
}

fn page(values: &mut Values) -> Vec<Frame> {
    let count = values.count(&[UNREACHED_MAX, PARKED_MAX]);
    let mut entries: Vec<_> = (0..8).map(|_| values.page_entry()).collect();
    entries = entries.into_iter().cycle().take(count).collect();
    // Each new member costs all nodes several probes, so the flood of them has its own test.
    for entry in entries.iter_mut().take(values.size(&[UNREACHED_MAX])) {
        entry.record = values.invented_record();
    }
    let last = values.flip();
    vec![Frame::Page { entries, last }]
}

fn change_hello(mut hello: Hello, values: &mut Values) -> Hello {
    match values.rng.random_range(0..8) {
        0 => hello.cluster = Values::text(values.size(&[CLUSTER_NAME_LEN_MAX])),
        1 => hello.cluster_id = Some(Values::text(values.size(&[CLUSTER_NAME_LEN_MAX]))),
        2 => hello.generation = values.generation(hello.generation),
        3 => hello.id = values.id(),
        4 => hello.key_ids = vec![u64::MAX; values.size(&[KEY_IDS_MAX])],
        5 => hello.lineage = Some(values.lineage(Lineage([1; 16]))),
        6 => hello.purpose = values.pick(&[Purpose::Member, Purpose::Messages]),
        _ => {}
    }
    hello
}

fn change_introduction(introduction: &mut Introduction, values: &mut Values) {
    match values.rng.random_range(0..4) {
        0 => introduction.chain.extend(values.chain()),
        1 => introduction.scheme = values.pick(&[0, u16::MAX]),
        2 => introduction.signature = vec![0; values.size(&[64, UNPROVEN_LEN_MAX])],
        _ => {}
    }
}

/// Announces a record with the hash of this metadata, and answers the victim's request for it.
pub(super) fn offer_metadata(cluster: &mut Cluster, sealed: SealedMetadata, mut values: Values) {
    let record = MemberRecord {
        incarnation: values
            .attacker
            .incarnation
            .next()
            .unwrap_or(Incarnation::MAX),
        metadata: MetadataStamp {
            version: values.number(1),
            commitment: Some(sealed.tag()),
        },
        ..values.attacker.clone()
    };
    let answer = Frame::Metadata {
        entries: vec![sealed],
        last: true,
    };
    offer(cluster, &record, answer, values);
}

/// Announces a member with a signed introduction, and answers the victim's request for that.
fn offer_introduction(cluster: &mut Cluster, mut values: Values) {
    let Some(own) = cluster.nodes[ATTACKER].parts.local.introduction() else {
        return;
    };
    let mut fields = IntroductionFields::decode(&own.fields).unwrap();
    if values.flip() {
        fields.id = values.new_id();
    }
    fields.generation = values.generation(fields.generation);
    fields.serial = values.small_number(fields.serial);
    fields.quic = values.pick(&[None, Some(1), Some(u16::MAX)]);
    fields.agreement_key = values.pick(&[fields.agreement_key, [0; 32], [255; 32]]);
    if values.flip() {
        fields.advertised = Values::text(values.count(&[255, UNPROVEN_LEN_MAX - 1_024]));
    }
    let mut introduction = cluster.sign(fields.encode());
    if values.flip() {
        change_introduction(&mut introduction, &mut values);
    }
    let record = MemberRecord {
        id: fields.id,
        generation: fields.generation,
        incarnation: values
            .attacker
            .incarnation
            .next()
            .unwrap_or(Incarnation::MAX),
        introduction: Some(introduction.hash().tag()),
        ..values.attacker.clone()
    };
    let answer = Frame::Introductions {
        entries: vec![introduction],
        last: true,
    };
    offer(cluster, &record, answer, values);
}

fn offer(cluster: &mut Cluster, record: &MemberRecord, answer: Frame, mut values: Values) {
    let entries = vec![PageEntry {
        record: values.sign(record),
        verdict: None,
    }];
    cluster.replace = Some(Box::new(move |original| {
        (original.name() == answer.name()).then(|| forge(answer.clone(), &mut values))
    }));
    cluster.send(vec![Frame::Page {
        entries,
        last: true,
    }]);
}

/// Returns a message, followed by updates until the body has at least `len` bytes.
fn body(kind: MessageKind, len: usize, values: &mut Values) -> Vec<u8> {
    let id = values.id();
    let near = values.rng.random_range(0..1_000);
    let probe = values.number(near);
    let view = values.number(0);
    let generation = values.generation(values.members[0].0.generation);
    let message = match kind {
        MessageKind::Ack => GossipMessage::Ack {
            probe,
            generation,
            view,
            proof: values.optional(|it| it.rng.random()),
        },
        MessageKind::Gossip => GossipMessage::Gossip,
        MessageKind::Nack => GossipMessage::Nack { probe, generation },
        MessageKind::Ping => GossipMessage::Ping {
            probe,
            view,
            asked: values.optional(|_| Asked {
                by: id.as_str(),
                probe,
            }),
        },
        MessageKind::PingReq => GossipMessage::PingReq {
            probe,
            target: id.as_str(),
        },
    };
    let mut body = Vec::new();
    encode_message(&message, &mut body);
    while body.len() < len {
        body.extend(values.update());
    }
    body
}

/// Sends many short datagrams with this kind of message, and then one with updates.
pub(super) fn attack_with_datagrams(cluster: &mut Cluster, kind: MessageKind, mut values: Values) {
    let short = std::iter::repeat_n(0, values.count(&[RELAYS_MAX / 4, RELAYS_MAX]));
    let victim = cluster.id(VICTIM);
    for len in short.chain([values.size(&[576, 1_400])]) {
        let body = body(kind, len, &mut values);
        let (context, parts) = cluster.nodes[ATTACKER].split();
        let introductions = &mut parts.introductions;
        let local = &parts.local;
        let datagrams = &mut parts.datagrams;
        let sealed = datagrams.seal(&context, local, introductions, &parts.keys, &victim, body);
        let Some(mut payload) = sealed else {
            return;
        };
        if len > 0 && values.flip() {
            let parsed = datagram::parse(&payload).unwrap();
            let mut header = parsed.header;
            header.sequence = values.number(header.sequence);
            let mut changed = Vec::new();
            datagram::encode_header(&header, &mut changed);
            changed.extend(parsed.body);
            if let Some((_, secret)) = introductions.secret(local, victim.as_str()) {
                let tag: [u8; TAG_LEN] = parts.keys.keyring().tag(secret, &changed);
                changed.extend(tag);
            }
            payload = changed;
        }
        cluster.transmit(payload);
    }
}
