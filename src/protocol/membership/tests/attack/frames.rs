//! The attack with each kind of frame and datagram. The matches here have no default arm, so a new
//! kind does not compile until it has an attack.

use std::time::Duration;

use rand::RngExt;

use super::boundary_values::BoundaryValues;
use super::cluster::{ATTACKER, AttackCluster, JOINER, VICTIM};
use crate::admission::UNAUTHENTICATED_LEN_MAX;
use crate::membership::connections::{DIGEST_ENTRIES_MAX, PendingPeerRequest, paginate};
use crate::membership::{PENDING_RECORDS_MAX, UNVALIDATED_PER_KEY_MAX};
use phalanx_gossip::member::{
    ClusterOrigin, IdentityDigest, Incarnation, METADATA_ENTRIES_MAX, METADATA_KEY_LEN_MAX,
    METADATA_LEN_MAX, MemberRecord, MetadataDigest, MetadataVersion,
};
use phalanx_gossip::swim::RELAYS_MAX;
use phalanx_gossip::wire::datagram::{self, TAG_LEN};
use phalanx_gossip::wire::frame::{
    DigestEntry, FRAME_HEADER_LEN, FRAME_LEN_MAX, FRAME_MAGIC, FRAME_VERSION, Frame, FrameHeader,
    PEER_CHECKS_MAX, PeerCheck, SyncPageEntry, WANTED_IDENTITIES_MAX, WANTED_MEMBERS_MAX,
    WANTED_METADATA_MAX,
};
use phalanx_gossip::wire::hello::{
    CLUSTER_NAME_LEN_MAX, Hello, IdentityClaims, KEY_IDS_MAX, LinkPurpose, SignedIdentity,
};
use phalanx_gossip::wire::message::{GossipMessage, MessageKind, ProbeOrigin, encode_message};
use phalanx_gossip::wire::metadata::{
    DELTA_CHANGES_MAX, MetadataDelta, MetadataDeltaRequest, MetadataKeyChange, SaltedMetadata,
};
use phalanx_gossip::wire::update::decode_record;

/// The maximum number of id hashes that fit into a frame.
pub(super) const HASHES_MAX: usize = (FRAME_LEN_MAX - 3) / 9;

/// Returns one frame of each kind that the decoder knows.
pub(super) fn examples() -> Vec<Frame> {
    let example = |kind| {
        let [m0, m1] = FRAME_MAGIC;
        let header: [u8; FRAME_HEADER_LEN] = [m0, m1, FRAME_VERSION, kind, 0, 0, 0, 0];
        let header = FrameHeader::decode(&header).unwrap();
        // Zeros are valid for all fields except chains, which have at least one certificate.
        let frame = (0..64)
            .map(|len| vec![0; len])
            .chain([vec![0, 1, 0], vec![0, 1, 0, 0, 0]])
            .find_map(|payload| Frame::decode(header, &payload).ok());
        let is_unknown = |error| format!("{error}").contains("frame kind");
        assert!(frame.is_some() || Frame::decode(header, &[]).is_err_and(is_unknown));
        frame
    };
    (0..=u8::MAX).filter_map(example).collect()
}

/// Brings an honest node into the state in which it accepts this kind of frame, and sends it.
pub(super) fn attack_with_frame(
    cluster: &mut AttackCluster,
    example: &Frame,
    mut values: BoundaryValues,
) {
    let now = cluster.now;
    match example {
        Frame::Body(_)
        | Frame::Bye
        | Frame::CheckPeers { .. }
        | Frame::VerifyChain { .. }
        | Frame::Probe { .. }
        | Frame::Refused { .. }
        | Frame::Sync { .. }
        | Frame::Voters(_)
        | Frame::Want(_)
        | Frame::WantIdentities(_)
        | Frame::WantMetadata(_)
        | Frame::WantMetadataDelta(_) => cluster.send(forge(example.clone(), &mut values)),
        Frame::Digest { .. } | Frame::Keys(_) | Frame::Same => {
            replace(cluster, &["Digest", "Same"], example, values);
            cluster.start_job(PendingPeerRequest::Sync);
        }
        Frame::PeerCheckReport { .. } => {
            replace(cluster, &["PeerCheckReport"], example, values);
            let _ = cluster.nodes[VICTIM].check_connectivity(now, None);
        }
        Frame::Hello { .. }
        | Frame::Identity(_)
        | Frame::JoinDone { .. }
        | Frame::JoinRequest { .. }
        | Frame::Ready
        | Frame::WantIdentity => {
            replace(cluster, &[example.name()], example, values);
            cluster.restart(ATTACKER, VICTIM);
        }
        Frame::Identities { .. } => offer_identity(cluster, values),
        Frame::JoinAccept { .. } | Frame::JoinRefused { .. } | Frame::JoinRetry { .. } => {
            replace(cluster, &["JoinAccept"], example, values);
            cluster.restart(JOINER, ATTACKER);
        }
        Frame::Metadata { .. } => {
            let sealed = values.metadata();
            offer_metadata(cluster, sealed, values);
        }
        Frame::MetadataDelta { .. } => {
            // The victim asks for a delta only if it has a base.
            change_metadata(cluster, ATTACKER);
            replace(cluster, &["MetadataDelta"], example, values);
            change_metadata(cluster, ATTACKER);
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
            cluster.start_job(PendingPeerRequest::Probe(probe));
        }
        Frame::DryRunJoin { .. } => {
            replace(cluster, &["JoinRequest"], example, values);
            cluster.restart(ATTACKER, VICTIM);
        }
        Frame::DryRunResult { .. } => {
            replace(cluster, &["DryRunResult"], example, values);
            cluster.start(JOINER);
            let addr = cluster.addr(ATTACKER);
            cluster.nodes[JOINER].dry_run(now, vec![addr]);
        }
    }
    cluster.advance(Duration::from_millis(200));
    cluster.replace = None;
}

/// Replaces the attacker's next frame with one of these names by forged frames like `example`.
fn replace(
    cluster: &mut AttackCluster,
    names: &[&'static str],
    example: &Frame,
    mut values: BoundaryValues,
) {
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
            ) if example.name() == "DryRunJoin" => {
                frame = Frame::DryRunJoin {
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
pub(super) fn forge(mut frame: Frame, values: &mut BoundaryValues) -> Vec<Frame> {
    match &mut frame {
        Frame::Body(bytes) => {
            let kind = values.pick(&MessageKind::ALL);
            let len = values.count(&[1_400, 16 * 1_024]);
            *bytes = body(kind, len, values);
        }
        Frame::Bye | Frame::Ready | Frame::Same | Frame::WantIdentity => {
            return vec![frame; values.count(&[2])];
        }
        Frame::Digest { .. } => return digest(values),
        Frame::CheckPeers { request } => {
            *request = values.number(*request);
            return vec![frame; values.count(&[4])];
        }
        Frame::PeerCheckReport {
            failure, checks, ..
        } => {
            *failure = values.optional(BoundaryValues::fault);
            let count = values.count(&[PEER_CHECKS_MAX]);
            let check = |_| PeerCheck {
                id: values.id().to_string(),
                failure: values.optional(BoundaryValues::fault),
            };
            *checks = (0..count).map(check).collect();
        }
        Frame::Hello { hello, proof } => {
            if let Ok(decoded) = Hello::decode(hello) {
                *hello = change_hello(decoded, values).encode();
            }
            if values.flip() {
                proof.resize(values.count(&[64, UNAUTHENTICATED_LEN_MAX]), 0);
            }
        }
        Frame::Identity(signed_identity) => change_identity(signed_identity, values),
        Frame::Identities { entries, last } => {
            entries.extend(entries.first().cloned().filter(|_| values.flip()));
            *last = values.flip();
        }
        Frame::Metadata { entries, last } => {
            entries.extend(entries.first().cloned().filter(|_| values.flip()));
            *last = values.flip();
        }
        Frame::JoinAccept { ring, origin, .. } => {
            if values.flip() {
                *ring = values.ring();
            }
            *origin = values.origin(*origin);
        }
        Frame::JoinDone { ring, .. } | Frame::Keys(ring) => *ring = values.ring(),
        Frame::JoinRefused {
            code,
            cause,
            address,
            ..
        } => {
            *code = values.code();
            *cause = values.optional(BoundaryValues::code);
            *address = values.optional(BoundaryValues::addr);
        }
        Frame::JoinRequest { record, token, .. } | Frame::DryRunJoin { record, token, .. } => {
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
        Frame::VerifyChain { request, chain } => {
            *request = values.number(*request);
            *chain = values.chain();
        }
        Frame::Page { .. } => return page(values),
        Frame::Voters(ids) => {
            let count = values.count(&[crate::membership::VOTERS_MAX]);
            *ids = (0..count).map(|_| values.id()).collect();
        }
        Frame::Probe { probe, view } | Frame::ProbeAck { probe, view } => {
            *probe = values.number(*probe);
            *view = values.number(*view);
        }
        Frame::Refused { code, after_ms } => {
            *code = values.code();
            *after_ms = values.small_number(0);
        }
        Frame::DryRunResult {
            clock,
            code,
            cause,
            address,
            ..
        } => {
            *clock = values.number(*clock);
            *code = values.optional(BoundaryValues::code);
            *cause = values.optional(BoundaryValues::code);
            *address = values.optional(BoundaryValues::addr);
        }
        Frame::Sync {
            key_ids,
            view,
            origin,
        } => {
            let count = values.count(&[KEY_IDS_MAX, HASHES_MAX - 4]);
            *key_ids = (0..count).map(|_| values.number(0)).collect();
            *view = values.number(*view);
            *origin = values.origin(*origin);
        }
        Frame::Want(ids) => {
            let count = values.count(&[WANTED_MEMBERS_MAX, HASHES_MAX]);
            *ids = values.list(count, BoundaryValues::id_hash, |it| it.rng.random());
        }
        Frame::WantIdentities(digests) => {
            let unknown = |it: &mut BoundaryValues| IdentityDigest(it.rng.random());
            let known =
                |it: &mut BoundaryValues| it.member().identity.unwrap_or_else(|| unknown(it));
            *digests = values.list(values.count(&[WANTED_IDENTITIES_MAX]), known, unknown);
        }
        Frame::WantMetadata(digests) => {
            let known = |it: &mut BoundaryValues| it.members[0].0.metadata.digest.unwrap();
            let count = values.count(&[WANTED_METADATA_MAX]);
            *digests = values.list(count, known, |it| MetadataDigest(it.rng.random()));
        }
        Frame::WantMetadataDelta(requests) => {
            let known = |it: &mut BoundaryValues| {
                let member = it.member();
                MetadataDeltaRequest {
                    id: member.id.to_string(),
                    generation: member.generation.get(),
                    incarnation_min: Incarnation::new(it.small_number(0)),
                    base: it.number(member.metadata.version),
                }
            };
            let unknown = |it: &mut BoundaryValues| MetadataDeltaRequest {
                id: it.id().to_string(),
                ..known(it)
            };
            *requests = values.list(values.count(&[WANTED_METADATA_MAX]), known, unknown);
        }
        Frame::MetadataDelta { deltas, last } => {
            deltas
                .iter_mut()
                .for_each(|delta| forge_delta(delta, values));
            deltas.extend(deltas.first().cloned().filter(|_| values.flip()));
            *last = values.flip();
        }
    }
    vec![frame]
}

fn digest(values: &mut BoundaryValues) -> Vec<Frame> {
    let known = |it: &mut BoundaryValues| DigestEntry {
        id: it.id_hash(),
        generation: it.number(it.attacker.generation.get()),
        incarnation: it.small_number(0),
    };
    let unknown = |it: &mut BoundaryValues| DigestEntry {
        id: it.rng.random(),
        generation: u64::MAX,
        incarnation: u32::MAX,
    };
    let count = values.count(&[WANTED_MEMBERS_MAX, HASHES_MAX, DIGEST_ENTRIES_MAX]);
    digest_frames(values.list(count, known, unknown))
}

pub(super) fn digest_frames(entries: Vec<DigestEntry>) -> Vec<Frame> {
    paginate(
        entries,
        |_| 23,
        |entries, last| Frame::Digest { entries, last },
    )
}

fn page(values: &mut BoundaryValues) -> Vec<Frame> {
    let count = values.count(&[UNVALIDATED_PER_KEY_MAX, PENDING_RECORDS_MAX]);
    let mut entries: Vec<_> = (0..8).map(|_| values.page_entry()).collect();
    entries = entries.into_iter().cycle().take(count).collect();
    // Each new member costs all nodes several probes, so the flood of them has its own test.
    for entry in entries
        .iter_mut()
        .take(values.size(&[UNVALIDATED_PER_KEY_MAX]))
    {
        entry.record = values.sybil_record();
    }
    let last = values.flip();
    vec![Frame::Page { entries, last }]
}

fn change_hello(mut hello: Hello, values: &mut BoundaryValues) -> Hello {
    match values.rng.random_range(0..8) {
        0 => hello.cluster = BoundaryValues::text(values.size(&[CLUSTER_NAME_LEN_MAX])),
        1 => hello.cluster_id = Some(BoundaryValues::text(values.size(&[CLUSTER_NAME_LEN_MAX]))),
        2 => hello.generation = values.generation(hello.generation),
        3 => hello.id = values.id(),
        4 => hello.key_ids = vec![u64::MAX; values.size(&[KEY_IDS_MAX])],
        5 => hello.origin = Some(values.origin(ClusterOrigin([1; 16]))),
        6 => hello.purpose = values.pick(&[LinkPurpose::Member, LinkPurpose::Messages]),
        _ => {}
    }
    hello
}

fn change_identity(signed_identity: &mut SignedIdentity, values: &mut BoundaryValues) {
    match values.rng.random_range(0..4) {
        0 => signed_identity.chain.extend(values.chain()),
        1 => signed_identity.scheme = values.pick(&[0, u16::MAX]),
        2 => signed_identity.signature = vec![0; values.size(&[64, UNAUTHENTICATED_LEN_MAX])],
        _ => {}
    }
}

/// Lets a node change a value, and gives the others time to fetch it.
pub(super) fn change_metadata(cluster: &mut AttackCluster, node: usize) {
    let value = cluster.now.as_micros().to_be_bytes().to_vec();
    // The attack may have stopped the attacker's node.
    let _ = cluster.nodes[node].set_metadata(cluster.now, "time", Some(value));
    cluster.advance(Duration::from_millis(600));
}

/// Changes the record or the base of a delta, or adds changes. Removals of unknown keys do not
/// change the result, so the victim accepts and logs them.
fn forge_delta(delta: &mut MetadataDelta, values: &mut BoundaryValues) {
    match values.rng.random_range(0..6) {
        0 => delta.record = values.record(),
        1 => delta.base = values.number(delta.base),
        _ => {}
    }
    let count = values.count(&[METADATA_ENTRIES_MAX, DELTA_CHANGES_MAX]);
    let width = values.pick(&[3, METADATA_KEY_LEN_MAX, METADATA_KEY_LEN_MAX + 1]);
    let len = values.size(&[METADATA_LEN_MAX]) / count.max(1);
    let value = values.flip().then(|| vec![0; len]);
    for n in delta.changes.len()..count {
        delta.changes.push(MetadataKeyChange {
            key: format!("{n:0width$}"),
            version: values.number(delta.base),
            value: value.clone(),
        });
    }
}

/// Announces a record with the hash of this metadata, and answers the victim's request for it.
pub(super) fn offer_metadata(
    cluster: &mut AttackCluster,
    sealed: SaltedMetadata,
    mut values: BoundaryValues,
) {
    let record = MemberRecord {
        incarnation: values
            .attacker
            .incarnation
            .next()
            .unwrap_or(Incarnation::MAX),
        metadata: MetadataVersion {
            version: values.number(1),
            digest: Some(sealed.digest()),
        },
        ..values.attacker.clone()
    };
    let reply = Frame::Metadata {
        entries: vec![sealed],
        last: true,
    };
    offer(cluster, &record, reply, values);
}

/// Announces a member with a signed identity, and answers the victim's request for that.
fn offer_identity(cluster: &mut AttackCluster, mut values: BoundaryValues) {
    let Some(own) = cluster.nodes[ATTACKER].parts.local.signed_identity() else {
        return;
    };
    let mut claims = IdentityClaims::decode(&own.claims).unwrap();
    if values.flip() {
        claims.id = values.new_id();
    }
    claims.generation = values.generation(claims.generation);
    claims.serial = values.small_number(claims.serial);
    claims.quic = values.pick(&[None, Some(1), Some(u16::MAX)]);
    claims.agreement_key = values.pick(&[claims.agreement_key, [0; 32], [255; 32]]);
    if values.flip() {
        claims.advertised =
            BoundaryValues::text(values.count(&[255, UNAUTHENTICATED_LEN_MAX - 1_024]));
    }
    let mut signed_identity = cluster.sign(claims.encode());
    if values.flip() {
        change_identity(&mut signed_identity, &mut values);
    }
    let record = MemberRecord {
        id: claims.id,
        generation: claims.generation,
        incarnation: values
            .attacker
            .incarnation
            .next()
            .unwrap_or(Incarnation::MAX),
        identity: Some(signed_identity.hash().digest()),
        ..values.attacker.clone()
    };
    let reply = Frame::Identities {
        entries: vec![signed_identity],
        last: true,
    };
    offer(cluster, &record, reply, values);
}

fn offer(
    cluster: &mut AttackCluster,
    record: &MemberRecord,
    reply: Frame,
    mut values: BoundaryValues,
) {
    let entries = vec![SyncPageEntry {
        record: values.sign(record),
        accusation: None,
    }];
    cluster.replace = Some(Box::new(move |original| {
        (original.name() == reply.name()).then(|| forge(reply.clone(), &mut values))
    }));
    cluster.send(vec![Frame::Page {
        entries,
        last: true,
    }]);
}

/// Returns a message, followed by updates until the body has at least `len` bytes.
fn body(kind: MessageKind, len: usize, values: &mut BoundaryValues) -> Vec<u8> {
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
            mac: values.optional(|it| it.rng.random()),
        },
        MessageKind::Gossip => GossipMessage::Gossip,
        MessageKind::Nack => GossipMessage::Nack { probe, generation },
        MessageKind::Ping => GossipMessage::Ping {
            probe,
            view,
            origin: values.optional(|_| ProbeOrigin {
                requester: id.as_str(),
                probe,
            }),
        },
        MessageKind::PingReq => GossipMessage::PingReq {
            probe,
            target: id.as_str(),
            suspected: None,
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
pub(super) fn attack_with_datagrams(
    cluster: &mut AttackCluster,
    kind: MessageKind,
    mut values: BoundaryValues,
) {
    let short = std::iter::repeat_n(0, values.count(&[RELAYS_MAX / 4, RELAYS_MAX]));
    let victim = cluster.id(VICTIM);
    for len in short.chain([values.size(&[576, 1_400])]) {
        let body = body(kind, len, &mut values);
        let (context, parts) = cluster.nodes[ATTACKER].split();
        let identities = &mut parts.identities;
        let local = &parts.local;
        let datagrams = &mut parts.datagrams;
        let sealed = datagrams.seal(&context, local, identities, &parts.keys, &victim, body);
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
            if let Some((_, secret)) = identities.pair_secret(local, victim.as_str()) {
                let tag: [u8; TAG_LEN] = parts.keys.keyring().tag(secret, &changed);
                changed.extend(tag);
            }
            payload = changed;
        }
        cluster.transmit(payload);
    }
}
