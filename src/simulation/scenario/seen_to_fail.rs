//! Tests that the expectations of every shipped scenario fail for a known cause, and that they come
//! true with the same seed without this cause.
//!
//! The cause is a fault between the cores and the network (see
//! [`interference`](crate::tests::interference)), or a change of the scenario's settings,
//! certificates or clocks. Invariants do not stop these runs, because they would fail before the
//! expectations.
//!
//! Slow scenarios are ignored here. `cargo test --release -p phalanx-simulation --features
//! scenarios --lib seen_to_fail -- --ignored` runs them.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::certificate::CertificateSpec;
use super::docs::scenarios;
use super::plan::Act;
use super::{Case, Cost, Loaded, SimRunner, Time, run};
use crate::tests::interference::{
    Interference, answer_for_the_dead, ask_for_no_metadata, ask_no_relay, claim_the_first_cluster,
    hide_accusations, keep_keys, keep_news, leave_silently, lose_acks, pass_noise_on,
    probe_by_datagram_only, redial_nobody, refuse_port_checks, report_no_death,
    report_the_left_dead, send_tenfold, silence_later_lives,
};
use crate::{ClockChange, Clocks};

/// The number of seeds with which a scenario may pass in spite of its fault before one fails.
const SEEDS: u64 = 20;

/// The cause of the failure.
#[derive(Clone, Copy, Debug)]
enum Fault {
    /// Faults between the cores and the network.
    Between(&'static [Interference]),
    /// A change of the scenario's nodes or steps.
    Case(fn(&mut Case)),
}

/// The fault that each scenario must notice.
const TABLE: &[(Fault, &[&str])] = {
    use Fault::{Between, Case};
    use Interference::{Input, Output};
    &[
        (
            Between(&[Input(lose_acks)]),
            &["links/tcp-blocked-udp-open", "slowness/pause-everybody"],
        ),
        (
            Between(&[Output(answer_for_the_dead)]),
            &[
                "admission/address-taken-over",
                "basics/crash-10-of-100",
                "basics/host-vanishes",
                "basics/single-crash",
                "links/proxy-restarts",
                "links/wan-two-zones",
                "partitions/crash-during-partition",
                "outages/killed-rejected-and-unplugged",
                "outages/most-killed-at-once",
                "outages/two-members-one-killed",
            ],
        ),
        (
            Between(&[Output(ask_for_no_metadata)]),
            &["basics/metadata-spreads"],
        ),
        (
            Between(&[Output(ask_no_relay), Output(probe_by_datagram_only)]),
            &["links/mtu-hole"],
        ),
        (
            Between(&[Output(ask_no_relay)]),
            &["links/one-way-pair-with-helpers"],
        ),
        (
            Between(&[Output(claim_the_first_cluster)]),
            &[
                "admission/address-of-another-cluster",
                "partitions/restart-cut-off",
            ],
        ),
        (
            Between(&[Output(hide_accusations)]),
            &[
                "chaos/chaos-50",
                "clocks/suspended-machine",
                "links/burst-loss",
                "links/egress-loss-80pct",
                "links/firewall-rejects",
                "links/firewall-rewritten",
                "links/jam",
                "links/one-bad-link",
                "links/one-way-in-loss",
                "links/uniform-loss-10pct",
                "partitions/bridge-node",
                "partitions/flapping-partition",
                "partitions/moving-partition",
                "slowness/cpu-starved",
                "slowness/half-of-the-nodes-slow",
                "slowness/lifeguard-interval",
                "slowness/lifeguard-threshold",
                "slowness/pause-one-long",
                "slowness/pause-quarter",
                "slowness/pause-while-in-doubt",
            ],
        ),
        (
            Between(&[Output(keep_keys)]),
            &["rotation/gossip-key", "rotation/gossip-keys-of-two-halves"],
        ),
        (
            Between(&[Output(keep_news)]),
            &[
                "basics/bootstrap-100",
                "basics/bootstrap-1000-mass-join",
                "basics/bootstrap-3",
                "basics/joins-one-by-one",
                "partitions/majorities-ring",
            ],
        ),
        (
            Between(&[Output(leave_silently)]),
            &["basics/gateways-among-brokers", "basics/graceful-leave"],
        ),
        (
            Between(&[Output(pass_noise_on)]),
            &["hostility/noise-from-outside"],
        ),
        (
            Between(&[Output(probe_by_datagram_only)]),
            &["links/udp-blocked-tcp-open"],
        ),
        (
            Between(&[Output(redial_nobody)]),
            &[
                "basics/contact-point-starts-last",
                "basics/whole-cluster-restart",
                "partitions/born-apart",
                "partitions/contact-points-cut-off",
                "partitions/everyone-alone",
                "partitions/isolate-one-long",
                "partitions/join-during-partition",
                "partitions/partition-beyond-tombstone",
                "partitions/partition-minority",
                "partitions/partition-thirds",
                "partitions/switch-restarts-twice",
                "outages/parted-stopped-and-vanished",
            ],
        ),
        (
            Between(&[Output(refuse_port_checks)]),
            &["links/connections-reset"],
        ),
        (
            Between(&[Output(report_no_death)]),
            &["links/no-datagrams-at-all", "partitions/partition-halves"],
        ),
        (
            Between(&[Output(report_the_left_dead)]),
            &["partitions/leave-during-partition"],
        ),
        (
            Between(&[Output(send_tenfold)]),
            &["basics/steady-state", "links/bandwidth-starved"],
        ),
        (
            Between(&[Output(silence_later_lives)]),
            &[
                "admission/moves-to-another-address",
                "basics/crash-restart-before-suspicion",
                "basics/restart-after-long-life",
                "basics/rolling-restart",
                "chaos/chaos-small",
                "chaos/churn-30pct-per-minute",
                "clocks/restart-with-clock-behind",
                "links/reorder-duplicate-storm",
                "partitions/restart-during-partition",
            ],
        ),
        (
            Case(believe_every_authority),
            &[
                "admission/one-sided-trust",
                "admission/unknown-authority",
                "rotation/certificate-first-by-restart",
            ],
        ),
        (
            Case(believe_own_authority_only),
            &[
                "admission/two-authorities",
                "rotation/trust-first-by-restarts",
            ],
        ),
        (Case(believe_wall_clocks), &["clocks/wall-clock-jump"]),
        (
            Case(certificates_begin_with_the_run),
            &[
                "clocks/cold-boot-without-battery",
                "clocks/joiner-three-days-behind",
            ],
        ),
        (
            Case(certificates_last),
            &[
                "admission/certificate-expires-mid-run",
                "admission/certificate-of-tomorrow",
                "admission/expired-certificate",
                "clocks/contact-two-minutes-behind",
            ],
        ),
        (
            Case(drop_settings),
            &[
                "admission/two-clusters-side-by-side",
                "admission/wrong-cluster-id",
                "admission/wrong-cluster-name",
                "outages/who-has-the-majority",
            ],
        ),
        (
            Case(drop_tls),
            &[
                "admission/plaintext-cluster-refuses-tls",
                "admission/tls-cluster-refuses-plaintext",
                "hostility/replayed-datagrams",
                "hostility/tampered-datagrams",
                "partitions/half-restarted",
                "partitions/restart-cut-off-tls",
            ],
        ),
        (Case(keep_settings), &["basics/restart-with-other-settings"]),
        (
            Case(load_certificates_at_start_only),
            &[
                "rotation/authority-in-place",
                "rotation/certificates-renewed-in-time",
                "rotation/old-authority-dropped-too-early",
                "rotation/one-secret-for-all",
                "rotation/restart-in-the-midst",
            ],
        ),
        (
            Case(trust_the_files_alone),
            &[
                "rotation/certificate-before-trust",
                "rotation/one-by-one-in-any-order",
                "rotation/renewed-in-a-minority",
            ],
        ),
    ]
};

// Changes of nodes or steps.

/// Makes every node trust the CAs of all other nodes.
fn believe_every_authority(case: &mut Case) {
    let mut authorities = BTreeSet::new();
    change_certificates(case, |spec| {
        authorities.insert(spec.authority.clone());
    });
    change_certificates(case, |spec| {
        let others = authorities.iter().filter(|name| **name != spec.authority);
        spec.trusts = others.cloned().collect();
    });
}

fn believe_own_authority_only(case: &mut Case) {
    change_certificates(case, |spec| spec.trusts.clear());
}

/// Makes a change of a wall clock also change the time of a running process.
fn believe_wall_clocks(case: &mut Case) {
    for step in &mut case.plan.steps {
        if let Act::Clock(_, clocks, change) = &mut step.act {
            *clocks = Clocks::Both;
            if let ClockChange::Back(_) = change {
                // The time of a process never goes back, so it stands still instead.
                *change = ClockChange::Freeze;
            }
        }
    }
}

/// Makes all certificates valid from the start of the run.
fn certificates_begin_with_the_run(case: &mut Case) {
    change_certificates(case, |spec| spec.from = Some(Time(Duration::ZERO)));
}

/// Gives all certificates the usual dates.
fn certificates_last(case: &mut Case) {
    let usual = CertificateSpec::default();
    change_certificates(case, |spec| {
        (spec.from, spec.valid) = (usual.from, usual.valid)
    });
}

/// Gives all nodes the default settings.
fn drop_settings(case: &mut Case) {
    case.cast
        .members_mut()
        .for_each(|member| member.config.clear());
}

fn drop_tls(case: &mut Case) {
    case.cast
        .members_mut()
        .for_each(|member| member.tls = false);
}

/// Starts nodes again with the settings that they had before.
fn keep_settings(case: &mut Case) {
    let is_kept = |act: &Act| !matches!(act, Act::Configure(..));
    case.plan.steps.retain(|step| is_kept(&step.act));
}

/// Ends the trust in former certificates as soon as files change.
fn trust_the_files_alone(case: &mut Case) {
    change_certificates(case, |spec| spec.overlap = Time(Duration::ZERO));
}

fn load_certificates_at_start_only(case: &mut Case) {
    for step in &mut case.plan.steps {
        if let Act::Certify(_, _, in_place) = &mut step.act {
            *in_place = false;
        }
    }
}

fn change_certificates(case: &mut Case, mut change: impl FnMut(&mut CertificateSpec)) {
    let members = case.cast.members_mut();
    members.for_each(|member| change(&mut member.certificate));
    for step in &mut case.plan.steps {
        if let Act::Certify(_, spec, _) = &mut step.act {
            change(spec);
        }
    }
}

fn rows() -> impl Iterator<Item = (&'static str, Fault)> {
    let rows = TABLE.iter();
    rows.flat_map(|(fault, files)| files.iter().map(|file| (*file, *fault)))
}

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../simulations")
}

/// Returns the scenarios of a directory with this cost that pass in spite of their faults, or fail
/// without them.
fn surprises(directory: &str, cost: Cost) -> Vec<String> {
    let prefix = format!("{directory}/");
    let rows = rows().filter(|(file, _)| file.starts_with(&prefix));
    rows.filter_map(|(file, fault)| {
        let loaded = Loaded::load(&root().join(format!("{file}.yaml"))).unwrap();
        let is_asked = loaded.scenario.cost == cost;
        is_asked.then(|| surprise(&loaded, fault)).flatten()
    })
    .collect()
}

fn surprise(loaded: &Loaded, fault: Fault) -> Option<String> {
    let name = &loaded.scenario.name;
    let broken = (1..=SEEDS).find_map(|seed| {
        let mut case = loaded.case(seed);
        let interference = match fault {
            Fault::Between(interference) => interference,
            Fault::Case(change) => {
                change(&mut case);
                &[]
            }
        };
        let runner = SimRunner::new(&case).interfered(interference);
        run(&case, &mut runner.heedless()).failure
    });
    let Some(broken) = broken else {
        return Some(format!("{name} passes in spite of its fault"));
    };
    if !broken.rule.starts_with("expect.") {
        return Some(format!("{name} does not expect otherwise: {broken}"));
    }
    println!("{name}: {broken}");
    let case = loaded.case(broken.seed);
    let whole = run(&case, &mut SimRunner::new(&case)).failure;
    whole.map(|failure| format!("{name} fails without a fault: {failure}"))
}

macro_rules! directories {
    ($($(#[$attribute:meta])* $test:ident: $directory:literal, $cost:ident;)+) => { $(
        #[test]
        $(#[$attribute])*
        fn $test() {
            assert_eq!(surprises($directory, Cost::$cost), Vec::<String>::new());
        }
    )+ };
}

directories! {
    scenarios_of_admission_fail: "admission", Quick;
    scenarios_of_basics_fail: "basics", Quick;
    scenarios_of_chaos_fail: "chaos", Quick;
    scenarios_of_clocks_fail: "clocks", Quick;
    scenarios_of_hostility_fail: "hostility", Quick;
    scenarios_of_links_fail: "links", Quick;
    scenarios_of_partitions_fail: "partitions", Quick;
    scenarios_of_outages_fail: "outages", Quick;
    scenarios_of_rotation_fail: "rotation", Quick;
    scenarios_of_slowness_fail: "slowness", Quick;
    #[ignore = "takes minutes without --release"]
    large_scenarios_of_basics_fail: "basics", Large;
    #[ignore = "takes minutes without --release"]
    large_scenarios_of_chaos_fail: "chaos", Large;
    #[ignore = "takes minutes without --release"]
    large_scenarios_of_partitions_fail: "partitions", Large;
    #[ignore = "takes minutes without --release"]
    large_scenarios_of_slowness_fail: "slowness", Large;
}

#[test]
fn every_scenario_has_a_row() {
    let mut files: Vec<_> = rows()
        .map(|(file, _)| root().join(format!("{file}.yaml")))
        .collect();
    files.sort();
    assert_eq!(files, scenarios());
}
