//! Tests how the membership settings depend on each other.

use super::*;

const PREFIX: &str = "ZEEBE_BROKER_CLUSTER_MEMBERSHIP_";

/// Adds [`PREFIX`] to each name in a space-separated list.
fn variables(settings: &str) -> String {
    format!(" {settings}").replace(' ', &format!(" {PREFIX}"))
}

fn diagnostics(settings: &str) -> String {
    diagnostics_for(&variables(settings)).replace(PREFIX, "")
}

#[test]
fn unset_floor_follows_failure_timeout() {
    for (settings, seconds) in [
        ("", 3),
        ("FAILURETIMEOUT=60s", 18),
        ("FAILURETIMEOUT=60s SUSPICIONFLOOR=4s", 4),
        ("FAILURETIMEOUT=2s", 2),
        ("SUSPICIONFLOOR=10s", 10),
        ("PROBEINTERVAL=2s", 6),
    ] {
        let loaded = load_with(Role::Broker, &variables(settings)).unwrap();
        let floor = loaded.node.membership.effective_suspicion_floor();
        assert_eq!(floor, Duration::from_secs(seconds), "{settings}");
        assert_eq!(warning_lines(&loaded), "", "{settings}");
    }
}

#[test]
fn floor_above_failure_timeout_is_rejected() {
    for role in SECTIONS {
        let group = format!("zeebe.{role}.cluster.membership");
        let error = load_values(role, &format!("{group}.suspicionFloor: 30s"), &[]).unwrap_err();
        let expected =
            format!("suspicionFloor: must not exceed {group}.failureTimeout (10s), got 30s");
        assert!(error.contains(&expected), "{error}");
    }
}

#[test]
fn invalid_timeout_is_not_blamed_on_floor() {
    let errors = diagnostics("FAILURETIMEOUT=long SUSPICIONFLOOR=30s");
    assert!(
        errors.contains("FAILURETIMEOUT") && !errors.contains("SUSPICIONFLOOR"),
        "{errors}"
    );
}

#[test]
fn overridden_timing_warns_with_both_names() {
    for (settings, expected) in [
        (
            "PROBEINTERVAL=200ms",
            "PROBEINTERVAL: 200ms is too short for PROBETIMEOUT and will be raised to 300ms",
        ),
        (
            "SUSPICIONFLOOR=1s",
            "SUSPICIONFLOOR: 1s is too short for PROBEINTERVAL and will be raised to 3s",
        ),
        (
            "SUSPICIONFLOOR=4s PROBETIMEOUT=1s",
            "SUSPICIONFLOOR: 4s is too short for PROBETIMEOUT and will be raised to 9s",
        ),
        (
            "FAILURETIMEOUT=2s PROBETIMEOUT=1s",
            "FAILURETIMEOUT: 2s is too short for PROBETIMEOUT, since one probe takes 3s",
        ),
        (
            "FAILURETIMEOUT=2s PROBEINTERVAL=5s",
            "FAILURETIMEOUT: 2s is too short for PROBEINTERVAL, since one probe takes 5s",
        ),
    ] {
        let warnings = diagnostics(settings);
        assert!(warnings.contains(expected), "{warnings}");
    }
}
