//! Runs `examples/replicated_store.rs` under faults, and checks every read against the writes that
//! had been acknowledged when it began.

#[path = "../../../examples/replicated_store.rs"]
#[expect(dead_code, reason = "the tests replace the example's `main`")]
mod example;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use std::{fs, io};

use phalanx::simulation::{Chaos, Testbed, for_each_seed};
use phalanx::{Node, NodeBuilder, Placement};
use phalanx_test_support::seeds;
use tokio::time::sleep;

use example::{Client, Disk, Entry, Failure, LogFile, MEMBERS, Replica};

const KEYS: u64 = 12;
const OPERATION_INTERVAL: Duration = Duration::from_secs(1);
const SYNC_TIME: Duration = Duration::from_millis(5);
/// Far below any timeout.
const PROMPT: Duration = Duration::from_millis(300);
/// How long a new process may fail its operations because it's still joining.
const JOIN_TIME: Duration = Duration::from_secs(3);

/// Replaces two members, so that some keys lose a majority of their replicas at once.
const NEW_MEMBERS: [(&str, &str); 6] = [
    ("east-1", "east"),
    ("east-3", "east"),
    ("north-1", "north"),
    ("north-2", "north"),
    ("west-1", "west"),
    ("west-3", "west"),
];

const fn secs(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

/// A disk that outlives its process. An entry is lost if the process dies while syncing it.
#[derive(Clone)]
struct SimDisk {
    entries: Arc<Mutex<BTreeSet<Entry>>>,
    sync_time: Duration,
}

impl SimDisk {
    fn new(sync_time: Duration) -> Self {
        let entries = Arc::default();
        Self { entries, sync_time }
    }

    fn entries(&self) -> BTreeSet<Entry> {
        self.entries.lock().unwrap().clone()
    }
}

impl Disk for SimDisk {
    async fn append(&self, entry: &Entry) -> io::Result<()> {
        sleep(self.sync_time).await;
        self.entries.lock().unwrap().insert(entry.clone());
        Ok(())
    }
}

/// How a member chooses replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Setting {
    /// From `MEMBERS`.
    Old,
    /// From both `MEMBERS` and `NEW_MEMBERS`.
    Both,
    /// From both lists, and the member copies its entries.
    Copy,
    /// From `NEW_MEMBERS`.
    New,
    /// As `LiveView::owners` does.
    Live,
    /// As `LiveView::owners` does, taking one member per zone.
    LivePerZone,
}

impl Setting {
    fn client(self, node: &Node) -> Client {
        let live = node.live();
        let is_live = |(id, _): &(&str, _)| live.get(id).is_some();
        let placement = match self {
            Self::Old | Self::Both | Self::Copy => Placement::one_per_zone(MEMBERS),
            Self::New => Placement::one_per_zone(NEW_MEMBERS),
            Self::Live => Placement::new(&*live),
            Self::LivePerZone => Placement::one_per_zone(MEMBERS.into_iter().filter(is_live)),
        };
        let is_changing = matches!(self, Self::Both | Self::Copy);
        Client {
            node: node.clone(),
            placement: placement.unwrap(),
            next: is_changing.then(|| Placement::one_per_zone(NEW_MEMBERS).unwrap()),
        }
    }
}

#[derive(Clone, Debug)]
struct Operation {
    member: String,
    process_started: Duration,
    began: Duration,
    took: Duration,
    error: Option<String>,
}

struct Member {
    disk: SimDisk,
    setting: Setting,
    /// The setting that the member has finished switching to.
    applied: Setting,
}

#[derive(Default)]
struct State {
    members: BTreeMap<String, Member>,
    writes: u64,
    acknowledged: BTreeSet<Entry>,
    operations: Vec<Operation>,
    /// A description of each read that lacked an acknowledged value.
    short_reads: Vec<String>,
}

/// A cluster in which every member keeps reading and writing random keys.
#[derive(Clone)]
struct Workload {
    network: Testbed,
    state: Arc<Mutex<State>>,
}

impl Workload {
    fn new(network: &Testbed, members: &[(&str, &str)], setting: Setting) -> (Self, Chaos) {
        let mut state = State::default();
        for (id, _) in members {
            let member = Member {
                disk: SimDisk::new(SYNC_TIME),
                setting,
                applied: setting,
            };
            state.members.insert((*id).to_owned(), member);
        }
        let workload = Self {
            network: network.clone(),
            state: Arc::new(Mutex::new(state)),
        };
        let (ids, zones): (Vec<_>, Vec<_>) = members.iter().copied().unzip();
        let chaos = network.chaos(members.len() as u32).ids(ids).zones(zones);
        (workload, chaos)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    async fn run(&self, chaos: Chaos) {
        let program = |id: String, builder: NodeBuilder| {
            let workload = self.clone();
            async move {
                let disk = workload.state().members[&id].disk.clone();
                let (node, replica) = Replica::start(builder, disk.clone(), disk.entries()).await?;
                tokio::spawn(workload.work(id, node, replica));
                Ok(())
            }
        };
        chaos.run(program).await.unwrap();
    }

    /// Starts without waiting for the join, so that some operations see an incomplete view.
    async fn work(self, id: String, node: Node, replica: Arc<Replica<SimDisk>>) {
        let process_started = self.network.elapsed();
        let setting = self.state().members[&id].setting;
        if matches!(setting, Setting::Live | Setting::LivePerZone) {
            // Any loss with live owners should come from the faults, not from an unfinished join.
            sleep(JOIN_TIME).await;
        }
        loop {
            self.apply_setting(&id, &node, &replica).await;
            for is_read in [true, false] {
                let client = self.state().members[&id].setting.client(&node);
                let key = format!("key {}", self.network.random(KEYS));
                let began = self.network.elapsed();
                let result = if is_read {
                    self.read(&client, key).await
                } else {
                    self.write(&client, key).await
                };
                let operation = Operation {
                    member: id.clone(),
                    process_started,
                    began,
                    took: self.network.elapsed().saturating_sub(began),
                    error: result.err().map(|error| error.to_string()),
                };
                self.state().operations.push(operation);
            }
            sleep(OPERATION_INTERVAL).await;
        }
    }

    /// Confirms the member's setting. No operation that uses an earlier one is in flight.
    async fn apply_setting(&self, id: &str, node: &Node, replica: &Replica<SimDisk>) {
        let (setting, applied) = {
            let member = &self.state().members[id];
            (member.setting, member.applied)
        };
        // The book allows one zone to skip the copy.
        let must_copy = setting == Setting::Copy && applied != setting && !id.starts_with("west");
        if !must_copy || replica.copy_entries(&setting.client(node)).await.is_ok() {
            self.state().members.get_mut(id).unwrap().applied = setting;
        }
    }

    async fn write(&self, client: &Client, key: String) -> Result<(), Failure> {
        let value = {
            let mut state = self.state();
            state.writes += 1;
            state.writes.to_string()
        };
        client.write(&key, &value).await?;
        self.state().acknowledged.insert((key, value));
        Ok(())
    }

    async fn read(&self, client: &Client, key: String) -> Result<(), Failure> {
        let expected: BTreeSet<_> = {
            let state = self.state();
            let entries = state.acknowledged.iter().filter(|entry| entry.0 == key);
            entries.map(|(_, value)| value.clone()).collect()
        };
        let values = client.read(&key).await?;
        let missing: Vec<_> = expected.difference(&values).collect();
        if !missing.is_empty() {
            let (id, at) = (client.node.id(), self.network.elapsed());
            let text = format!("{id} read {key} without {missing:?} after {at:?}");
            self.state().short_reads.push(text);
        }
        Ok(())
    }

    /// Changes one member's setting at a time, and returns once all of them have applied it.
    async fn roll_out(&self, setting: Setting) {
        let ids: Vec<_> = self.state().members.keys().cloned().collect();
        for id in &ids {
            self.state().members.get_mut(id).unwrap().setting = setting;
            sleep(OPERATION_INTERVAL).await;
        }
        let is_done = || {
            self.state()
                .members
                .values()
                .all(|it| it.applied == setting)
        };
        while !is_done() {
            sleep(OPERATION_INTERVAL / 10).await;
        }
    }

    /// Kills a member for good, and discards its disk.
    fn destroy(&self, id: &str) {
        self.network.crash(id);
        self.state().members.remove(id);
    }

    /// Returns the operations that began within `window`, in processes that had had time to join.
    fn operations(&self, window: Range<u64>) -> Vec<Operation> {
        let mut operations = self.state().operations.clone();
        operations.retain(|it| {
            window.contains(&it.began.as_secs()) && it.began > it.process_started + JOIN_TIME
        });
        assert!(!operations.is_empty(), "nothing happened in {window:?} s");
        operations
    }

    /// Checks the reads, and that no future read can miss an acknowledged write either.
    fn assert_nothing_lost(&self, members: [(&str, &str); 6]) {
        let state = self.state();
        assert_eq!(state.short_reads, [""; 0]);
        assert!(state.acknowledged.len() > 20, "too few writes succeeded");
        let placement = Placement::one_per_zone(members).unwrap();
        for entry in &state.acknowledged {
            let mut replicas = placement.owners(&entry.0, 3);
            replicas.retain(|id| {
                let disk = &state.members[id.as_str()].disk;
                disk.entries.lock().unwrap().contains(entry)
            });
            assert!(replicas.len() >= 2, "{entry:?} is only on {replicas:?}");
        }
    }

    fn assert_reads_were_short(&self) {
        let count = self.state().short_reads.len();
        assert!(count > 0, "some read should lack an acknowledged value");
    }
}

fn assert_prompt_success(operation: &Operation) {
    let is_fine = operation.error.is_none() && operation.took < PROMPT;
    assert!(is_fine, "{operation:?}");
}

async fn run_random_faults(network: &Testbed, setting: Setting) -> Workload {
    let (workload, chaos) = Workload::new(network, &MEMBERS, setting);
    let chaos = chaos.duration(secs(60)).mean_gap(secs(2)).max_at_once(3);
    workload.run(chaos).await;
    workload
}

async fn replay(network: &Testbed, setting: Setting, seconds: u64, faults: &str) -> Workload {
    let (workload, chaos) = Workload::new(network, &MEMBERS, setting);
    workload
        .run(chaos.duration(secs(seconds)).replay(faults))
        .await;
    workload
}

/// Restarts every member in turn, stopping it with the given fault.
async fn run_rolling_restart(network: &Testbed, setting: Setting, fault: &str) -> Workload {
    let restart = |number| format!("- {{at: {}s, for: 3s, {fault}: n{number}}}\n", number * 5);
    let faults: String = (1..=6).map(restart).collect();
    replay(network, setting, 40, &faults).await
}

/// Rolls out each of `steps` in turn, while the old and the new members are all running.
async fn change_members(
    network: &Testbed,
    steps: &[Setting],
    faults: impl FnOnce(Chaos) -> Chaos,
) -> Workload {
    let members = BTreeSet::from_iter([MEMBERS, NEW_MEMBERS].concat());
    let (workload, chaos) = Workload::new(network, &Vec::from_iter(members), Setting::Old);
    let change = async {
        sleep(secs(5)).await;
        for step in steps {
            workload.roll_out(*step).await;
        }
        sleep(secs(5)).await;
    };
    tokio::join!(biased; workload.run(faults(chaos)), change);
    workload
}

#[test]
fn chaos_loses_no_acknowledged_write() {
    for_each_seed(seeds(61..=70), async |network| {
        let workload = run_random_faults(&network, Setting::Old).await;
        workload.assert_nothing_lost(MEMBERS);
        Ok(())
    });
}

#[test]
fn chaos_finds_loss_with_live_owners() {
    for setting in [Setting::Live, Setting::LivePerZone] {
        for_each_seed([61], async |network| {
            let workload = run_random_faults(&network, setting).await;
            workload.assert_reads_were_short();
            Ok(())
        });
    }
}

#[test]
fn rolling_restart_fails_no_operation() {
    for fault in ["leave", "crash"] {
        for_each_seed(seeds(71..=73), async |network| {
            let workload = run_rolling_restart(&network, Setting::Old, fault).await;
            workload.assert_nothing_lost(MEMBERS);
            let operations = workload.operations(0..40);
            operations.iter().for_each(assert_prompt_success);
            Ok(())
        });
    }
}

#[test]
fn rolling_restart_loses_writes_with_live_owners() {
    for_each_seed([71], async |network| {
        let workload = run_rolling_restart(&network, Setting::LivePerZone, "leave").await;
        workload.assert_reads_were_short();
        Ok(())
    });
}

/// North-1 and west-1 restart during the outage, so their new processes never hear of east.
#[test]
fn losing_one_zone_fails_no_operation() {
    for fault in ["crash: zone:east", "partition: [zone:east, rest]"] {
        let faults = format!(
            "- {{at: 5s, for: 35s, {fault}}}
             - {{at: 8s, for: 1s, crash: n3}}
             - {{at: 12s, for: 1s, leave: n5}}"
        );
        for_each_seed(seeds(74..=76), async |network| {
            let workload = replay(&network, Setting::Old, 50, &faults).await;
            workload.assert_nothing_lost(MEMBERS);
            let operations = workload.operations(20..39).into_iter();
            let (lost, rest): (Vec<_>, Vec<_>) =
                operations.partition(|it| it.member.starts_with("east"));
            assert!(lost.iter().all(|it| it.error.is_some()), "{lost:?}");
            rest.iter().for_each(assert_prompt_success);
            assert!(rest.iter().any(|it| it.process_started > secs(5)));
            Ok(())
        });
    }
}

#[test]
fn losing_two_zones_fails_every_operation() {
    // Isolated nodes can take longer than this fault to drop their peers.
    for (fault, is_detected) in [("crash", true), ("isolate", false)] {
        let faults = format!("- {{at: 8s, for: 40s, {fault}: [zone:east, zone:north]}}");
        for_each_seed(seeds(77..=79), async |network| {
            let workload = replay(&network, Setting::Old, 65, &faults).await;
            workload.assert_nothing_lost(MEMBERS);
            for operation in workload.operations(9..44) {
                assert!(operation.error.is_some(), "{operation:?}");
            }
            // Once the loss has been detected, nothing waits for the missing replicas.
            for operation in workload.operations(25..47) {
                assert!(!is_detected || operation.took < PROMPT, "{operation:?}");
            }
            let recovered = workload.operations(63..65);
            recovered.iter().for_each(assert_prompt_success);
            Ok(())
        });
    }
}

#[test]
fn write_reaches_slow_replica_after_returning() {
    for_each_seed([80], async |network| {
        let placement = Placement::one_per_zone(MEMBERS)?;
        let slow_id = placement.owners("apple", 3)[2].clone();
        let slow = SimDisk::new(secs(1));
        let mut nodes = Vec::new();
        for (id, _) in MEMBERS {
            let disk = if id == slow_id {
                slow.clone()
            } else {
                SimDisk::new(SYNC_TIME)
            };
            let (node, _) = Replica::start(network.node(id), disk, BTreeSet::new()).await?;
            nodes.push(node);
        }
        nodes[0].wait_until(|live| live.len() == 6).await?;

        Setting::Old.client(&nodes[0]).write("apple", "red").await?;
        assert_eq!(slow.entries(), BTreeSet::new());
        sleep(secs(2)).await;
        assert_eq!(slow.entries(), [entry("red")].into());
        Ok(())
    });
}

#[test]
fn documented_change_of_members_loses_nothing() {
    let steps = [Setting::Both, Setting::Copy, Setting::New];
    for_each_seed(seeds(81..=90), async |network| {
        let workload = change_members(&network, &steps, |it| it.duration(secs(60))).await;
        workload.assert_nothing_lost(NEW_MEMBERS);
        Ok(())
    });
}

/// West-2 loses its disk before the change, and east-2 is stopped after it.
#[test]
fn member_with_lost_disk_can_be_replaced() {
    for_each_seed(seeds(91..=93), async |network| {
        let members = Vec::from_iter(BTreeSet::from_iter([MEMBERS, NEW_MEMBERS].concat()));
        let (workload, chaos) = Workload::new(&network, &members, Setting::Old);
        workload.run(chaos.duration(secs(8)).replay("[]")).await;
        workload.destroy("west-2");
        for step in [Setting::Both, Setting::Copy, Setting::New] {
            workload.roll_out(step).await;
        }
        workload.destroy("east-2");
        sleep(secs(5)).await;
        workload.assert_nothing_lost(NEW_MEMBERS);
        let operations = workload.operations(0..u64::MAX);
        operations.iter().for_each(assert_prompt_success);
        Ok(())
    });
}

/// No fault is needed. The second order starts copying while some members still write to the old
/// replicas alone.
#[test]
fn skipping_step_in_change_of_members_loses_writes() {
    for steps in [[Setting::Both, Setting::New], [Setting::Copy, Setting::New]] {
        for_each_seed([81], async |network| {
            let without_faults = |chaos: Chaos| chaos.duration(secs(1)).replay("[]");
            let workload = change_members(&network, &steps, without_faults).await;
            workload.assert_reads_were_short();
            Ok(())
        });
    }
}

fn entry(value: &str) -> Entry {
    ("apple".to_owned(), value.to_owned())
}

#[tokio::test]
async fn log_file_recovers_from_torn_write() {
    let directory = tempfile::tempdir().unwrap();
    let (directory, file) = (directory.path(), directory.path().join("a"));
    let entries = ["two\nlines", "grün", "red"].map(entry);
    LogFile::create(directory, "a").unwrap();
    let (log, _) = LogFile::open(directory, "a").unwrap();
    log.append(&entries[0]).await.unwrap();
    let first_len = fs::metadata(&file).unwrap().len() as usize;
    log.append(&entries[1]).await.unwrap();
    log.close().unwrap();
    let whole = fs::read(&file).unwrap();

    for len in first_len..=whole.len() {
        fs::write(&file, &whole[..len]).unwrap();
        let complete = 1 + usize::from(len == whole.len());
        let mut expected = BTreeSet::from_iter(entries[..complete].to_vec());
        let (log, found) = LogFile::open(directory, "a").unwrap();
        assert_eq!(found, expected);
        log.append(&entries[2]).await.unwrap();
        expected.insert(entries[2].clone());
        log.close().unwrap();
        let (log, found) = LogFile::open(directory, "a").unwrap();
        assert_eq!(found, expected);
        log.close().unwrap();
    }
}

#[tokio::test]
async fn log_file_has_one_writer_at_a_time() {
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path();
    LogFile::create(directory, "a").unwrap();
    let (old, _) = LogFile::open(directory, "a").unwrap();
    let error = LogFile::open(directory, "a").err().unwrap().to_string();
    assert!(error.contains("is in use"), "{error}");

    old.append(&entry("red")).await.unwrap();
    old.close().unwrap();
    assert!(old.append(&entry("green")).await.is_err());
    let (_, found) = LogFile::open(directory, "a").unwrap();
    assert_eq!(found, [entry("red")].into());
}

#[test]
fn member_refuses_to_start_without_its_data() {
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path();
    fs::write(directory.join("damaged"), "[\"app\0\0\n[\"a\",\"b\"]\n").unwrap();
    assert!(LogFile::create(directory, "damaged").is_err());
    for id in ["missing", "damaged"] {
        let error = LogFile::open(directory, id).err().unwrap().to_string();
        assert!(error.contains(id) && error.contains("new id"), "{error}");
    }
}
