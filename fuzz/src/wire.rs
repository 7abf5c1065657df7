//! Fuzz targets for datagrams and frames.

use phalanx_common::RefusalCode;
use phalanx_gossip::member::{
    ClusterName, Generation, Incarnation, Lifecycle, MemberId, MemberRecord, Metadata,
    MetadataDigest, MetadataVersion, ProtocolRange, Role,
};
use phalanx_gossip::wire::datagram::{self, DatagramHeader, TAG_LEN};
use phalanx_gossip::wire::message::{GossipBody, GossipMessage, encode_message};
use phalanx_gossip::wire::sync::{DigestEntry, SyncPageEntry, WireAccusationKind};
use phalanx_gossip::wire::update::{
    AccusationKind, AccusationRef, RECORD_LEN_MAX, SIGNATURE_LEN, UpdateRef, decode_update,
    encode_accusation, encode_record, encode_signed_body, record_body,
};
use phalanx_protocol::wire::correlation_id::CorrelationId;
use phalanx_protocol::wire::frame::{
    FRAME_HEADER_LEN, Frame, FrameHeader, PeerCheck, PeerCheckFailure, Reply, Request,
};
use phalanx_protocol::wire::hello::{
    Hello, IdentityClaims, IdentityHash, JoinId, LinkPurpose, SignedIdentity,
};
use phalanx_protocol::wire::metadata::{
    MetadataDelta, MetadataDeltaRequest, MetadataKeyChange, metadata_digest,
};
use phalanx_protocol::wire::origin::ClusterOrigin;

/// Decodes a datagram, including its body and every update in it.
pub fn datagram(bytes: &[u8]) {
    let Ok(datagram) = datagram::parse(bytes) else {
        return;
    };
    let mut again = Vec::new();
    datagram::encode_header(&datagram.header, &mut again);
    again.extend(datagram.body);
    assert_eq!(again, datagram.covered);
    again.extend(datagram.tag.iter().flatten());
    assert_eq!(again, bytes);
    check_body(datagram.body);
}

fn check_body(bytes: &[u8]) {
    let Ok(body) = GossipBody::decode(bytes) else {
        return;
    };
    let mut message = Vec::new();
    encode_message(&body.message, &mut message);
    let again = GossipBody::decode(&message).expect("a re-encoded message should decode");
    assert_eq!(again.message, body.message);
    for update in body.updates().flatten() {
        check_update(&update);
    }
}

fn check_update(update: &UpdateRef<'_>) {
    match update {
        UpdateRef::Accusation(accusation) => {
            let bytes = encode_accusation(accusation);
            assert_eq!(decode_update(&bytes), Ok((update.clone(), bytes.len())));
        }
        UpdateRef::Record(record) => {
            assert!(record.encoded.len() <= RECORD_LEN_MAX);
            let bytes = encode_record(&record.to_record(), record.signature);
            let Ok((UpdateRef::Record(again), len)) = decode_update(&bytes) else {
                panic!("a re-encoded record should decode");
            };
            assert_eq!(len, bytes.len());
            assert_eq!(again.to_record(), record.to_record());
            assert_eq!(again.signature, record.signature);
        }
    }
}

/// Decodes a frame, including any contents that are normally decoded later.
///
/// The header's length field is fixed up first, since random input would rarely get it right.
pub fn frame(bytes: &[u8]) {
    let _ = CorrelationId::from_prefix(bytes);
    let Some((header, payload)) = bytes.split_first_chunk::<FRAME_HEADER_LEN>() else {
        return;
    };
    let mut header = *header;
    header[4..].copy_from_slice(
        &u32::try_from(payload.len())
            .unwrap_or(u32::MAX)
            .to_be_bytes(),
    );
    let Ok(header) = FrameHeader::decode(&header) else {
        return;
    };
    let Ok(frame) = Frame::decode(header, payload) else {
        return;
    };
    let encoded = frame.encode().expect("the frame should encode");
    assert!(
        encoded.len() <= bytes.len(),
        "re-encoding should not make a frame longer"
    );
    let (header, payload) = encoded
        .split_first_chunk()
        .expect("the frame should start with a header");
    let header = FrameHeader::decode(header).expect("the header should decode");
    assert_eq!(header.len, payload.len());
    assert_eq!(Frame::decode(header, payload).as_ref(), Ok(&frame));
    check_frame_contents(&frame);
}

fn check_frame_contents(frame: &Frame) {
    match frame {
        Frame::Body(bytes) => check_body(bytes),
        Frame::Hello { hello, .. } => {
            let protocols = Hello::decode_protocols(hello);
            if let Ok(hello) = Hello::decode(hello) {
                assert_eq!(protocols, Ok(hello.protocols));
                let _ = CorrelationId::from_hello(&hello);
                assert_eq!(Hello::decode(&hello.encode()), Ok(hello));
            }
        }
        Frame::Identity(identity) => check_identity(identity),
        Frame::JoinRequest { record, .. } => check_record(record),
        Frame::Reply { reply, .. } => match reply {
            Reply::Identities(entries) => entries.iter().for_each(check_identity),
            Reply::Members(entries) => entries.iter().for_each(|entry| check_record(&entry.record)),
            Reply::Metadata(deltas) => deltas.iter().for_each(check_delta),
            _ => {}
        },
        Frame::Page { entries, .. } => entries.iter().for_each(|entry| check_record(&entry.record)),
        _ => {}
    }
}

fn check_delta(delta: &MetadataDelta) {
    check_record(&delta.record);
    let changes = delta.changes.iter();
    let mut metadata = Metadata::default();
    if metadata
        .update(changes.map(|change| (&change.key, change.value.clone())))
        .is_ok()
    {
        let _ = metadata_digest(delta.salt, &metadata);
    } else {
        assert_eq!(
            metadata,
            Metadata::default(),
            "a rejected delta should change nothing"
        );
    }
}

fn check_identity(identity: &SignedIdentity) {
    let _ = identity.hash();
    if let Ok(claims) = IdentityClaims::decode(&identity.claims) {
        assert_eq!(IdentityClaims::decode(&claims.encode()), Ok(claims));
    }
}

fn check_record(bytes: &[u8]) {
    if let Ok((update, _)) = decode_update(bytes) {
        check_update(&update);
    }
}

/// Returns seed datagrams, with and without a MAC, containing every kind of update.
#[must_use]
pub fn datagram_seeds() -> Vec<Vec<u8>> {
    [false, true]
        .map(|is_tagged| {
            let header = DatagramHeader {
                cluster: 42,
                is_tagged,
                sender: "1",
                generation: Generation::new(1_700_000_000_000),
                recipient: "gateway",
                sequence: 9,
            };
            let mut bytes = Vec::new();
            datagram::encode_header(&header, &mut bytes);
            bytes.extend(sample_body());
            if is_tagged {
                bytes.extend([7; TAG_LEN]);
            }
            bytes
        })
        .into()
}

/// Returns seed frames covering most frame kinds.
#[must_use]
pub fn frame_seeds() -> Vec<Vec<u8>> {
    let join = JoinId([5; 16]);
    let id = MemberId::new("1").expect("the id should be valid");
    let hello = Hello {
        protocols: ProtocolRange::CURRENT,
        cluster: ClusterName::new("zeebe-cluster".to_owned(), Some("blue".to_owned())),
        tls: true,
        id: id.clone(),
        generation: Generation::new(1_700_000_000_000),
        identity: Some(IdentityHash([4; 32])),
        nonce: [7; 32],
        echo: Some([8; 32]),
        purpose: LinkPurpose::DialBack(join),
        origin: None,
    };
    let claims = IdentityClaims {
        cluster: "zeebe-cluster".into(),
        id: id.clone(),
        generation: Generation::new(3),
        serial: 4,
        gossip_key: [5; 32],
        agreement_key: [4; 32],
        advertised: "[::1]:26502".to_owned(),
        leaf: [6; 32],
        quic: Some(26_503),
    };
    let identity = SignedIdentity {
        claims: with_unknown_field(claims.encode()),
        chain: vec![vec![0x30, 0], vec![0x30, 0]],
        scheme: 0x0403,
        signature: vec![1; 8],
    };
    let encoded = encode_record(&record(), &[9; SIGNATURE_LEN]);
    let page = SyncPageEntry {
        record: encoded.clone(),
        accusation: Some(WireAccusationKind::Suspect),
    };
    let digest = DigestEntry {
        id: 1,
        generation: 2,
        incarnation: 3,
    };
    let wanted = MetadataDeltaRequest {
        id: id.to_string(),
        generation: 2,
        incarnation_min: Incarnation::new(3),
        base: 4,
    };
    let delta = MetadataDelta {
        record: encoded.clone(),
        salt: [1; 32],
        base: 0,
        changes: vec![MetadataKeyChange {
            key: "zone".to_owned(),
            version: 0,
            value: Some(b"a".to_vec()),
        }],
    };
    let request = |request| Frame::Request { id: 1, request };
    let reply = |reply| Frame::Reply {
        id: 1,
        last: true,
        reply,
    };
    let frames = [
        Frame::Body(sample_body()),
        reply(Reply::Digest(vec![digest; 2])),
        reply(Reply::PeerChecks {
            failure: Some(PeerCheckFailure::new(
                RefusalCode::CertificateExpired,
                "expired".to_owned(),
            )),
            checks: vec![PeerCheck {
                id: id.to_string(),
                failure: None,
            }],
        }),
        Frame::Hello {
            hello: with_unknown_field(hello.encode()),
            proof: vec![1; SIGNATURE_LEN],
        },
        Frame::Identity(identity.clone()),
        reply(Reply::Identities(vec![identity])),
        Frame::JoinAccept {
            join,
            token: Some([1; 32]),
            origin: ClusterOrigin([5; 16]),
        },
        Frame::JoinRequest {
            join,
            record: encoded,
            token: None,
        },
        request(Request::VerifyChain(vec![vec![0x30, 0]])),
        request(Request::WantMetadata(vec![wanted])),
        reply(Reply::Metadata(vec![delta])),
        reply(Reply::Members(vec![page.clone()])),
        Frame::Page {
            entries: vec![page],
            last: true,
        },
        Frame::Refused {
            code: RefusalCode::Busy,
            after_ms: 100,
        },
        request(Request::Sync {
            view: 3,
            origin: ClusterOrigin([5; 16]),
        }),
        request(Request::Barrier {
            generation: 2,
            metadata: 3,
            is_draining: true,
        }),
        reply(Reply::BarrierStatus {
            is_confirmed: true,
            has_messages: false,
            members: vec![(4, 2)],
        }),
        request(Request::Unknown),
        reply(Reply::Unsupported),
        Frame::Unknown { kind: 0xff, len: 3 },
    ];
    frames
        .iter()
        .map(|frame| frame.encode().expect("the frame should encode"))
        .flat_map(|bytes| [with_unknown_field(bytes.clone()), bytes])
        .collect()
}

/// Appends an unknown field, as a future version might.
fn with_unknown_field(mut bytes: Vec<u8>) -> Vec<u8> {
    bytes.extend([0xff; 3]);
    bytes
}

fn record() -> MemberRecord {
    MemberRecord {
        id: MemberId::new("gateway-1").expect("the id should be valid"),
        generation: Generation::new(1_700_000_000_000),
        incarnation: Incarnation::new(3),
        lifecycle: Lifecycle::Active,
        addr: ([10, 0, 0, 7], 26_502).into(),
        udp: true,
        role: Role::Gateway,
        protocols: ProtocolRange::CURRENT,
        metadata: MetadataVersion {
            version: 9,
            digest: Some(MetadataDigest([7; 16])),
        },
        identity: None,
        accepts_announcements: true,
        voters: None,
    }
}

fn sample_body() -> Vec<u8> {
    let mut bytes = Vec::new();
    encode_message(
        &GossipMessage::PingReq {
            probe: 3,
            target: "2",
            suspected: None,
        },
        &mut bytes,
    );
    bytes.extend(encode_record(&record(), &[9; SIGNATURE_LEN]));
    // An update with the reserved kind.
    bytes.extend([250, 2, 7, 7]);
    let longer = with_unknown_field(record_body(&record()));
    bytes.extend(encode_signed_body(&longer, &[]));
    for kind in [
        AccusationKind::Suspect,
        AccusationKind::Dead,
        AccusationKind::Forgotten,
    ] {
        bytes.extend(encode_accusation(&AccusationRef {
            id: "1",
            generation: Generation::new(8),
            incarnation: Incarnation::new(300),
            kind,
            accuser: "2",
        }));
    }
    bytes
}
