//! Tests for the join token, which both sides must prove they know without ever sending it.

use std::assert_matches;

use super::harness::{AdmissionNetwork, generation, options};
use super::*;
use crate::crypto::Token;

const TOKEN: &str = "correct-horse-battery-staple";

fn world(tls: bool, tokens: [Option<&str>; 2]) -> AdmissionNetwork {
    let options = tokens
        .iter()
        .enumerate()
        .map(|(n, token)| MembershipOptions {
            token: token.map(|token| Token::new(token).unwrap()),
            ..options(n, tls)
        });
    AdmissionNetwork::new(options.collect())
}

/// Returns the joiner's and the contact point's proofs.
fn proofs(world: &AdmissionNetwork) -> Vec<[u8; 32]> {
    let proof = |(_, frame): &(usize, Frame)| match frame {
        Frame::JoinRequest { token, .. } | Frame::JoinAccept { token, .. } => *token,
        _ => None,
    };
    world.frames.iter().filter_map(proof).collect()
}

#[test]
fn join_requires_matching_tokens() {
    let other = "incorrect-horse-battery-staple";
    let refused_by_contact = |code| (Some(code), true);
    let rows = [
        ([None, None], (None, false)),
        ([Some(TOKEN), Some(TOKEN)], (None, false)),
        (
            [Some(TOKEN), Some(other)],
            refused_by_contact(RefusalCode::TokenMismatch),
        ),
        (
            [Some(TOKEN), None],
            refused_by_contact(RefusalCode::TokenRequired),
        ),
        (
            [None, Some(TOKEN)],
            (Some(RefusalCode::TokenRequired), false),
        ),
    ];
    for tls in [false, true] {
        for (tokens, (code, by_contact)) in rows {
            let mut world = world(tls, tokens);
            world.join(1, 0);
            let case = format!("tls {tls}, {tokens:?}");
            assert_eq!(world.joined(1), code.is_none(), "{case}");
            assert_eq!(world.has_cached(0, 1), tls && code.is_none(), "{case}");
            let expected: Vec<_> = code.into_iter().map(|code| (code, None)).collect();
            let contact = usize::from(!by_contact);
            let joiner = usize::from(by_contact);
            assert_eq!(world.refusals_by(contact), expected, "{case}");
            assert_eq!(world.refusals_of(joiner), expected, "{case}");
            if let Some(code) = code {
                let outcome = &world.outcomes(1)[0];
                assert!(
                    matches!(outcome, JoinOutcome::Refused(it) if it.code == code && it.is_permanent()),
                    "{case}: {outcome:?}"
                );
                assert!(
                    world.committed(0).is_empty(),
                    "{case}: the joiner should not be admitted"
                );
            }
            (0..2).for_each(|n| world.assert_idle(n));
        }
    }
}

#[test]
fn join_token_is_never_sent() {
    for tls in [false, true] {
        let mut world = world(tls, [Some(TOKEN); 2]);
        world.join(1, 0);
        assert!(world.joined(1));
        for (_, frame) in &world.frames {
            let bytes = frame.encode().unwrap();
            let mut windows = bytes.windows(TOKEN.len());
            assert!(
                windows.all(|part| part != TOKEN.as_bytes()),
                "the token leaked in {frame:?}"
            );
        }
    }
}

#[test]
fn token_proof_is_unique_per_side_and_connection() {
    for tls in [false, true] {
        let mut world = world(tls, [Some(TOKEN); 2]);
        world.join(1, 0);
        world.join(1, 0);
        let mut proofs = proofs(&world);
        assert_eq!(
            proofs.len(),
            4,
            "both sides should send a proof in each join"
        );
        proofs.sort_unstable();
        proofs.dedup();
        assert_eq!(proofs.len(), 4);
    }
}

#[test]
fn replayed_token_proof_is_refused() {
    for tls in [false, true] {
        let mut recorded = world(tls, [Some(TOKEN); 2]);
        recorded.join(1, 0);
        let [joiners, contacts] = proofs(&recorded)[..] else {
            panic!("a join should produce exactly two proofs");
        };
        // A node without the token replays a recorded proof, first as the joiner and then as the
        // contact point.
        for (replayed, is_request) in [(joiners, true), (contacts, false)] {
            let tokens = [Some(TOKEN), None];
            let mut world = world(
                tls,
                if is_request {
                    tokens
                } else {
                    [None, Some(TOKEN)]
                },
            );
            // Use up a connection, so that the next one has a different nonce and exporter value
            // from the recording.
            world.dial_member(1, 0);
            world.interceptor = Some(Box::new(move |_, frame| {
                match frame {
                    Frame::JoinRequest { token, .. } if is_request => *token = Some(replayed),
                    Frame::JoinAccept { token, .. } if !is_request => *token = Some(replayed),
                    _ => {}
                }
                true
            }));
            world.join(1, 0);
            let refuser = usize::from(!is_request);
            assert_eq!(
                world.refusals_by(refuser).last(),
                Some(&(RefusalCode::TokenMismatch, None))
            );
        }
        // Reflect the joiner's own proof back at it.
        let mut world = world(tls, [None, Some(TOKEN)]);
        let mut seen = None;
        world.interceptor = Some(Box::new(move |_, frame| {
            match frame {
                Frame::JoinRequest { token, .. } => seen = *token,
                Frame::JoinAccept { token, .. } => *token = seen,
                _ => {}
            }
            true
        }));
        world.join(1, 0);
        assert_eq!(world.refusals_by(1), [(RefusalCode::TokenMismatch, None)]);
    }
}

#[test]
fn every_answer_must_prove_join_token() {
    type Provoke = fn(&mut AdmissionNetwork);
    let answers: [(&str, Provoke); 3] = [
        ("JoinAccept", |world| world.join(1, 0)),
        ("JoinRetry", |world| {
            world.add_generation(0, 1, generation(6), world.nodes[1].addr);
            world.join(1, 0);
        }),
        ("JoinRefused", |world| {
            world.nodes[1].addr.set_port(9);
            world.join(1, 0);
        }),
    ];
    for (answer, provoke) in answers {
        for tls in [false, true] {
            let mut with_token = world(tls, [Some(TOKEN); 2]);
            provoke(&mut with_token);
            assert!(with_token.sent(0).contains(&answer));
            assert_eq!(with_token.refusals_by(1), [], "{answer}");

            let mut without = world(tls, [None, Some(TOKEN)]);
            provoke(&mut without);
            assert_eq!(
                without.refusals_by(1),
                [(RefusalCode::TokenRequired, None)],
                "{answer}"
            );
            assert_eq!(
                without.nodes[1].membership.context.local.generation(),
                generation(1)
            );
        }
    }
}

#[test]
fn stranger_cannot_postpone_joins_for_long() {
    let mut world = world(true, [None, Some(TOKEN)]);
    world.stall_dial_back(1);
    world.join(1, 0);
    let busy = Frame::Refused {
        code: RefusalCode::Busy,
        after_ms: u32::MAX,
    };
    world.inject(1, LinkId::dialed(0), busy);
    assert_matches!(world.outcomes(1)[..], [JoinOutcome::Busy { after, .. }] if after == RETRY_DELAY_MAX);
}
