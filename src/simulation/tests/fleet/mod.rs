//! The fleet swarm, which checks reachability against random histories of 2 to 100 workers.
//!
//! A history is a cold start followed by a few `episodes`, each of which leaves the fleet whole and
//! checks what it promises. Meanwhile, `workers` checks two promises at every step:
//!
//! * Workers whose views have matched for 30 s agree on whether they are connected.
//! * A worker that no fault has singled out never stops for 30 s.
//!
//! Half the fleets set `contactPointsComplete`, and some use TLS or no UDP. Without voters,
//! histories stay within what the rule can tell apart, and the fleet guide lists the rest. With voters,
//! the episodes in `voters` check that a side without most of them is never connected.

mod episodes;
mod minorities;
mod named;
mod voter_lists;
mod voters;
mod workers;

use std::time::Duration;

use crate::FaultEffect;
use crate::model::rng::SimRng;
use crate::tests::secs;
use episodes::{NOTICE_TIME, RECOVERY_TIME, WORKERS_MAX};
use phalanx_gossip::wire::standing::Standing;
use phalanx_protocol::Reachability::CutOff;
use phalanx_test_support::{quick_or_full, seeds};
use workers::{Fleet, Setup, Stop, Verdict};

fn random_setup(seed: u64) -> Setup {
    let mut rng = SimRng::new(seed, "setup");
    let len = match rng.below(20) {
        0..12 => rng.between(2, 12),
        12..18 => rng.between(13, 30),
        _ => rng.between(31, WORKERS_MAX as u64),
    } as usize;
    // Handshakes make larger fleets too slow to simulate by the hundred.
    let is_small = len <= 12;
    Setup {
        is_complete: rng.below(2) == 0,
        has_tls: is_small && rng.below(5) == 0,
        has_udp: !(is_small && rng.below(6) == 0),
        ..Setup::of(len)
    }
}

fn run_history(seed: u64) -> Verdict {
    let mut fleet = Fleet::new(seed, random_setup(seed));
    fleet.cold_start()?;
    for _ in 0..3 {
        fleet.run_random_episode()?;
    }
    Ok(())
}

fn run_history_with_voters(seed: u64) -> Verdict {
    let (setup, mut rng) = (random_setup(seed), SimRng::new(seed, "voters"));
    let voters = [3, 3, 3, 4, 5, 7][rng.below(6)];
    let setup = Setup {
        len: setup.len.max(voters + 1),
        voters,
        workers_have_list: rng.below(2) == 0,
        ..setup
    };
    let mut fleet = Fleet::new(seed, setup);
    fleet.cold_start()?;
    for _ in 0..2 {
        fleet.run_random_episode_with_voters()?;
    }
    Ok(())
}

#[track_caller]
fn assert_histories_pass(run_history: fn(u64) -> Verdict) {
    let run = |seed| Some(format!("seed {seed}: {}", run_history(seed).err()?));
    let failures: Vec<_> = seeds(1..=200).filter_map(run).collect();
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn fleets_keep_their_promises() {
    assert_histories_pass(run_history);
}

#[test]
fn fleets_keep_their_promises_with_voters() {
    assert_histories_pass(run_history_with_voters);
}

#[track_caller]
fn started(seed: u64, setup: Setup) -> Fleet {
    let mut fleet = Fleet::new(seed, setup);
    fleet.cold_start().unwrap();
    fleet
}

/// Runs one episode on a stable fleet.
#[track_caller]
fn check(setup: Setup, episode: impl Fn(&mut Fleet) -> Verdict) {
    for seed in seeds(1..=5) {
        let verdict = episode(&mut started(seed, setup));
        assert_eq!(verdict, Ok(()), "seed {seed}");
    }
}

#[test]
fn returning_worker_does_not_bring_back_leavers() {
    for seed in [1, 2, 3, 4] {
        let verdict = started(seed, Setup::of(20)).return_after_turnover();
        assert_eq!(verdict, Ok(()), "seed {seed}");
    }
}

#[test]
fn changing_metadata_does_not_delay_excusing() {
    check(Setup::of(40), Fleet::scale_in_while_publishing);
}

/// Returns how long after losing a third of the hosts every survivor has excused them.
fn time_to_excuse(len: usize) -> Duration {
    let mut fleet = started(1, Setup::of(len));
    fleet.stop_workers(len / 3, Stop::Vanish);
    let is_done = |fleet: &Fleet| {
        fleet.workers.iter().all(|node| {
            let swim = fleet.network.membership(*node).unwrap().swim();
            swim.view().live_len() == fleet.workers.len() && swim.standing() == Standing::Settled
        })
    };
    let mut elapsed = Duration::ZERO;
    while !is_done(&fleet) && elapsed <= secs(60) {
        fleet.run_for(secs(1)).unwrap();
        elapsed += secs(1);
    }
    elapsed
}

#[test]
#[ignore = "slow without --release"]
fn time_to_excuse_does_not_grow_with_fleet() {
    for len in quick_or_full(vec![15, 100], vec![15, 30, 100, 300, 1_000]) {
        let time = time_to_excuse(len);
        println!("{len} workers: {time:?}");
        assert!(time <= secs(25), "{len} workers");
    }
}

#[test]
fn workers_started_during_absence_are_expected() -> Verdict {
    let mut fleet = started(1, Setup::of(5));
    let absent = fleet.draw(2);
    let contacts = fleet.workers.clone();
    let joiners: Vec<_> = (0..10).map(|_| fleet.add_worker(&contacts)).collect();
    fleet.away.clone_from(&absent);
    fleet.workers.extend(&joiners);
    let cut = fleet.cut(FaultEffect::Cut);
    for node in joiners {
        fleet.network.start(node);
    }
    fleet.run_for(secs(40))?;
    fleet.network.remove_rule(cut);
    fleet.rejoin_within(RECOVERY_TIME)?;
    fleet.run_for(secs(2))?;

    // This side has most of the workers that the absent ones knew before.
    fleet.away = [&absent, &contacts[..2]].concat();
    fleet.workers.retain(|node| !fleet.away.contains(node));
    fleet.cut(FaultEffect::Cut);
    fleet.expect_within(NOTICE_TIME, &fleet.away.clone(), CutOff)?;
    fleet.expect_minority_stopped(secs(30))
}

#[test]
fn earlier_kills_do_not_hide_rejecting_firewall() {
    check(Setup::of(64), Fleet::reject_after_kills);
}

#[test]
fn workers_that_distrust_the_rest_are_cut_off() {
    let setup = Setup {
        has_tls: true,
        ..Setup::of(5)
    };
    check(setup, Fleet::distrust_the_rest);
}

#[test]
fn brief_heal_does_not_delay_notice_without_udp() {
    let setup = Setup {
        has_udp: false,
        ..Setup::of(12)
    };
    check(setup, Fleet::flap_once);
}

#[test]
#[ignore = "slow without --release"]
fn mute_workers_notice_among_hundred() {
    check(Setup::of(100), Fleet::mute);
}

#[test]
fn minority_stays_cut_off_after_tombstones_expire() {
    check(Setup::of(7), Fleet::outlast_tombstones);
}

#[test]
#[ignore = "slow without --release"]
fn minority_stays_cut_off_through_churn() {
    let mut fleet = started(1, Setup::of(7));
    fleet.away = fleet.draw(2);
    assert_eq!(fleet.run_jobs_in_minority(1_100, secs(2)), Ok(()));
}

/// An isolated worker got almost enough answers during a brief heal, and its view then shrank.
#[test]
#[ignore = "slow without --release"]
fn old_answers_do_not_end_roll_call() {
    assert_eq!(run_history(201_292), Ok(()));
}

/// A worker acked a ping just after distrusting half the fleet, and still claimed to be settled.
#[test]
fn fresh_deaths_are_not_reported_as_excused() {
    assert_eq!(run_history(207_543), Ok(()));
}

/// A lone survivor needed all four replacements to answer, and waited for them to probe it.
#[test]
fn survivor_pings_its_replacements() {
    assert_eq!(run_history(210_222), Ok(()));
}

/// One worker kept counting an untrusted member that the rest had buried, so its view never matched.
#[test]
fn dead_untrusted_member_does_not_prevent_excusing() {
    assert_eq!(run_history(211_776), Ok(()));
}
