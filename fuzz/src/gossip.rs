//! Datagrams and frames.

use phalanx_gossip::member::{
    Generation, Incarnation, Lineage, MemberId, MemberRecord, Metadata, MetadataStamp, MetadataTag,
    Participation, ProtocolRange, Role,
};
use phalanx_gossip::wire::correlation::CorrelationId;
use phalanx_gossip::wire::datagram::{self, DatagramGroup, DatagramHeader, KeyId, TAG_LEN};
use phalanx_gossip::wire::frame::{
    DigestEntry, FRAME_HEADER_LEN, Fault, Finding, Frame, FrameHeader, PageEntry, WireKeyring,
    WireVerdict,
};
use phalanx_gossip::wire::hello::{
    Hello, Introduction, IntroductionFields, IntroductionHash, JoinId, Purpose,
};
use phalanx_gossip::wire::message::{GossipBody, GossipMessage, encode_message};
use phalanx_gossip::wire::metadata::SealedMetadata;
use phalanx_gossip::wire::refusal::Code;
use phalanx_gossip::wire::update::{
    AccusationKind, AccusationRef, SIGNATURE_LEN, UpdateRef, decode_update, encode_accusation,
    encode_record,
};

/// Reads a datagram, its body and all updates in it.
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
    body(datagram.body);
}

fn body(bytes: &[u8]) {
    let Ok(body) = GossipBody::decode(bytes) else {
        return;
    };
    let mut message = Vec::new();
    encode_message(&body.message, &mut message);
    let again = GossipBody::decode(&message).expect("a message that was just encoded");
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
            let bytes = encode_record(&record.to_record(), record.signature);
            let Ok((UpdateRef::Record(again), len)) = decode_update(&bytes) else {
                panic!("a record that was just encoded");
            };
            assert_eq!(len, bytes.len());
            assert_eq!(again.to_record(), record.to_record());
            assert_eq!(again.signature, record.signature);
        }
    }
}

/// Reads a frame, and everything inside it that is decoded later. The length in the header is
/// corrected, because random bytes rarely have the right one.
pub fn frame(bytes: &[u8]) {
    let _ = CorrelationId::of_beginning(bytes);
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
    let encoded = frame.encode().expect("the frame fits");
    assert!(
        encoded.len() <= bytes.len(),
        "nothing is shorter than our own encoding"
    );
    let (header, payload) = encoded.split_first_chunk().expect("an encoded frame");
    let header = FrameHeader::decode(header).expect("an encoded header");
    assert_eq!(header.len, payload.len());
    assert_eq!(Frame::decode(header, payload).as_ref(), Ok(&frame));
    contents(&frame);
}

fn contents(frame: &Frame) {
    match frame {
        Frame::Body(bytes) => body(bytes),
        Frame::Hello { hello, .. } => {
            if let Ok(hello) = Hello::decode(hello) {
                let _ = hello.correlation();
                assert_eq!(Hello::decode(&hello.encode()), Ok(hello));
            }
        }
        Frame::Introduction(introduction) => introduced(introduction),
        Frame::Introductions { entries, .. } => entries.iter().for_each(introduced),
        Frame::JoinRequest { record, .. } | Frame::Rehearse { record, .. } => record_of(record),
        Frame::Metadata { entries, .. } => {
            for sealed in entries {
                if let Ok(metadata) = sealed.open() {
                    assert_eq!(SealedMetadata::new([0; 32], &metadata).open(), Ok(metadata));
                }
            }
        }
        Frame::Page { entries, .. } => entries.iter().for_each(|entry| record_of(&entry.record)),
        _ => {}
    }
}

fn introduced(introduction: &Introduction) {
    let _ = introduction.hash();
    if let Ok(fields) = IntroductionFields::decode(&introduction.fields) {
        assert_eq!(IntroductionFields::decode(&fields.encode()), Ok(fields));
    }
}

fn record_of(bytes: &[u8]) {
    if let Ok((update, _)) = decode_update(bytes) {
        check_update(&update);
    }
}

/// Returns a plain and a tagged datagram with updates of each kind.
#[must_use]
pub fn datagram_seeds() -> Vec<Vec<u8>> {
    let groups = [
        DatagramGroup::Plain(42),
        DatagramGroup::Tagged {
            key: KeyId(1),
            newest: KeyId(2),
        },
    ];
    let seeds = groups.map(|group| {
        let header = DatagramHeader {
            group,
            sender: "1",
            generation: Generation::new(1_700_000_000_000),
            recipient: "gateway",
            sequence: 9,
        };
        let mut bytes = Vec::new();
        datagram::encode_header(&header, &mut bytes);
        bytes.extend(some_body());
        if let DatagramGroup::Tagged { .. } = group {
            bytes.extend([7; TAG_LEN]);
        }
        bytes
    });
    seeds.into()
}

/// Returns one frame of most kinds.
#[must_use]
pub fn frame_seeds() -> Vec<Vec<u8>> {
    let join = JoinId([5; 16]);
    let id = MemberId::new("1").expect("an id");
    let hello = Hello {
        protocols: ProtocolRange::CURRENT,
        cluster: "zeebe-cluster".to_owned(),
        cluster_id: Some("blue".to_owned()),
        tls: true,
        id: id.clone(),
        generation: Generation::new(1_700_000_000_000),
        introduction: Some(IntroductionHash([4; 32])),
        key_ids: vec![5, 6],
        nonce: [7; 32],
        echo: Some([8; 32]),
        purpose: Purpose::DialBack(join),
        lineage: None,
    };
    let fields = IntroductionFields {
        cluster: "zeebe-cluster".to_owned(),
        cluster_id: None,
        id: id.clone(),
        generation: Generation::new(3),
        serial: 4,
        gossip_key: [5; 32],
        agreement_key: [4; 32],
        advertised: "[::1]:26502".to_owned(),
        leaf: [6; 32],
        quic: Some(26_503),
    };
    let introduction = Introduction {
        fields: fields.encode(),
        chain: vec![vec![0x30, 0], vec![0x30, 0]],
        scheme: 0x0403,
        signature: vec![1; 8],
    };
    let mut metadata = Metadata::default();
    metadata.insert("zone", "a").expect("short metadata");
    let encoded = encode_record(&record(), &[9; SIGNATURE_LEN]);
    let page = PageEntry {
        record: encoded.clone(),
        verdict: Some(WireVerdict::Suspect),
    };
    let digest = DigestEntry {
        id: 1,
        generation: 2,
        incarnation: 3,
    };
    let frames = [
        Frame::Body(some_body()),
        Frame::Digest {
            entries: vec![digest; 2],
            last: true,
        },
        Frame::Examined {
            request: 1,
            fault: Some(Fault::new(Code::CertificateExpired, "expired".to_owned())),
            findings: vec![Finding {
                id: id.to_string(),
                fault: None,
            }],
        },
        Frame::Hello {
            hello: hello.encode(),
            proof: vec![1; SIGNATURE_LEN],
        },
        Frame::Introduction(introduction.clone()),
        Frame::Introductions {
            entries: vec![introduction],
            last: false,
        },
        Frame::JoinAccept {
            join,
            ring: WireKeyring::default(),
            token: Some([1; 32]),
            lineage: Lineage([5; 16]),
        },
        Frame::JoinRequest {
            join,
            record: encoded,
            token: None,
        },
        Frame::JudgeChain {
            request: 1,
            chain: vec![vec![0x30, 0]],
        },
        Frame::Metadata {
            entries: vec![SealedMetadata::new([1; 32], &metadata)],
            last: true,
        },
        Frame::Page {
            entries: vec![page],
            last: true,
        },
        Frame::Refused {
            code: Code::Busy,
            after_ms: 100,
        },
        Frame::Sync {
            key_ids: vec![1, 2],
            view: 3,
            lineage: Lineage([5; 16]),
        },
    ];
    frames
        .iter()
        .map(|frame| frame.encode().expect("the frame fits"))
        .collect()
}

fn record() -> MemberRecord {
    MemberRecord {
        id: MemberId::new("gateway-1").expect("an id"),
        generation: Generation::new(1_700_000_000_000),
        incarnation: Incarnation::new(3),
        participation: Participation::Active,
        addr: ([10, 0, 0, 7], 26_502).into(),
        udp: true,
        role: Role::Gateway,
        protocols: ProtocolRange::CURRENT,
        metadata: MetadataStamp {
            version: 9,
            commitment: Some(MetadataTag([7; 16])),
        },
        introduction: None,
    }
}

fn some_body() -> Vec<u8> {
    let mut bytes = Vec::new();
    encode_message(
        &GossipMessage::PingReq {
            probe: 3,
            target: "2",
        },
        &mut bytes,
    );
    bytes.extend(encode_record(&record(), &[9; SIGNATURE_LEN]));
    for verdict in [
        AccusationKind::Suspect,
        AccusationKind::Dead,
        AccusationKind::Forgotten,
    ] {
        bytes.extend(encode_accusation(&AccusationRef {
            id: "1",
            generation: Generation::new(8),
            incarnation: Incarnation::new(300),
            verdict,
            accuser: "2",
        }));
    }
    bytes
}
