//! Tests for how a suspect's open port affects its suspicion.

use super::*;
use PortState::{HungUp, NoResponse, Open, PresumedOpen, Refused};

/// Returns how many milliseconds a fully confirmed suspicion lasts. `port` gives the result of a
/// port check at a given time, and `fallback` is the outcome of every TCP probe of the suspect.
fn suspicion_millis(
    udp: bool,
    fallback: FallbackProbeOutcome,
    port: impl Fn(u64) -> PortState,
) -> u64 {
    let suspect = MemberRecord {
        udp,
        ..record("a", 1, 0)
    };
    let config = SwimConfig {
        awareness_max: 0,
        ..SwimConfig::lan()
    };
    let mut swim = swim_with_members(config, &[suspect]);
    let index = swim.view.members.find("a").unwrap();
    swim.updates(START).accuse(index, true);
    let is_dead_after = |millis: &u64| {
        let now = START + Duration::from_millis(*millis);
        swim.handle_timeout(now);
        for action in drain(&mut swim) {
            match action {
                SwimAction::CheckPort { check, .. } => swim.handle_port(now, check, port(*millis)),
                SwimAction::FallbackProbe { probe, .. } => {
                    swim.handle_fallback(now, probe, fallback);
                }
                _ => {}
            }
        }
        state(&swim, "a") == Some(MemberState::Dead)
    };
    (0..20_000).step_by(10).find(is_dead_after).unwrap()
}

#[test]
fn only_open_port_extends_suspicion() {
    for (port, expected) in [
        (Open, 9_300),
        (PresumedOpen, 3_000),
        (Refused, 3_000),
        (NoResponse, 3_000),
    ] {
        let millis = suspicion_millis(true, FallbackProbeOutcome::Failed, |_| port);
        assert_eq!(millis, expected, "{port:?}");
    }
}

#[test]
fn pause_survives_one_lost_port_check() {
    for answered_at in [2_800, 2_900] {
        let port = |millis| {
            if millis == answered_at {
                Open
            } else {
                NoResponse
            }
        };
        let millis = suspicion_millis(true, FallbackProbeOutcome::Failed, port);
        assert_eq!(millis, 9_300, "answered at {answered_at} ms");
    }
}

#[test]
fn open_port_is_ignored_without_udp() {
    let millis = suspicion_millis(false, FallbackProbeOutcome::Failed, |_| Open);
    assert_eq!(millis, 3_000);
}

#[test]
fn rejected_handshake_rules_out_pause() {
    let millis = suspicion_millis(true, FallbackProbeOutcome::Rejected, |_| Open);
    assert_eq!(millis, 3_000);
}

#[test]
fn hang_up_rules_out_pause() {
    let port = |millis| if millis < 5_000 { Open } else { HungUp };
    let millis = suspicion_millis(true, FallbackProbeOutcome::Failed, port);
    assert!((5_300..=6_400).contains(&millis), "{millis} ms");
}

/// A paused process's port stops responding once its listen backlog is full.
#[test]
fn refused_port_ends_extension() {
    for (later, expected) in [(Refused, 5_300..=6_400), (NoResponse, 9_300..=9_300)] {
        let port = |millis| if millis < 5_000 { Open } else { later };
        let millis = suspicion_millis(true, FallbackProbeOutcome::Failed, port);
        assert!(expected.contains(&millis), "{later:?}: {millis} ms");
    }
}
