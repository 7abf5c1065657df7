//! Chaos tests, which run a program on several members while injecting random faults.
//!
//! The faults are represented as a scenario timeline, so the scenario code takes care of
//! generating, printing and validating them and of expanding them into steps.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::future::{pending, ready};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::task::{JoinError, JoinHandle};
use tokio::time::sleep;

use super::Testbed;
use super::failure::{Failure, FirstFailure, TestError};
use super::processes::current_process;
use super::roster::{Roster, name};
use crate::model::nodes::{NodeId, list_names};
use crate::model::rng::SimRng;
use crate::scenario::{
    ChaosSpec, DurationSpec, FaultAction, FaultKind, FaultMix, FaultSpec, GroupSpec,
    LoadedScenario, NodeSelector, NodesSpec, RestartSpec, RunPlan, TimelineEntry, parse_timeline,
};
use phalanx_common::ErrorChain;
use phalanx_node::NodeBuilder;

/// Timer slack for chaos tests, chosen to be well below any node timeout.
const TIMER_SLACK: Duration = Duration::from_millis(10);
/// The leave timeout for graceful restarts. This matches what the daemon uses on SIGTERM.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(5);
/// How many times to try generating a non-empty list of faults.
const DRAWS_MAX: usize = 1_000;
/// If members have zones, one in this many crashes and isolations strikes a whole zone.
const ZONE_FAULT_ODDS: usize = 3;

/// Futures that resolve to the handle returned by each member's current program.
type ProgramHandles<T> = BTreeMap<NodeId, BoxFuture<'static, Result<T, JoinError>>>;

/// A test that runs a program on several members while injecting random faults.
///
/// Created by [`Testbed::chaos`]. The seed picks the faults, from the same set that `chaos` uses in
/// scenarios:
///
/// * partitions, isolated members, and individual links cut in one or both directions
/// * firewalls that reject all traffic between two members or forget established connections
/// * up to 50 % packet loss and up to 500 ms of latency
/// * crashes followed by a restart, graceful restarts, and pauses
///
/// Use [`Chaos::without`] to leave out some of them, and [`Testbed::chaos_faults`] to see what a
/// seed picked. When a seed fails, [`for_each_seed`](super::for_each_seed) shrinks the list to the
/// faults needed to reproduce the failure.
///
/// # Examples
///
/// ```
/// # mod phalanx { pub(crate) use phalanx_simulation as simulation; }
/// phalanx::simulation::for_each_seed(1..=2, async |network| {
///     let chaos = network.chaos(3);
///     let nodes = chaos.run(|_, node| async { Ok(node.start().await?) }).await?;
///     for node in &nodes {
///         node.wait_until(|live| live.len() == 3).await?;
///     }
///     Ok(())
/// });
/// ```
#[derive(Debug)]
#[must_use = "nothing happens until you call `run`"]
pub struct Chaos {
    testbed: Testbed,
    members: u32,
    ids: Vec<String>,
    /// Each member's zone, or nothing if the members have no zones.
    zones: Vec<String>,
    duration: Duration,
    mean_gap: Duration,
    max_at_once: u32,
    mix: FaultMix,
    replaces_members: bool,
    replay: Option<String>,
}

impl Testbed {
    /// Creates a chaos test whose members are named `n1`, `n2` and so on, unless you choose their
    /// [ids](Chaos::ids).
    ///
    /// This also sets the [timer slack](Testbed::set_timer_slack) to 10 ms.
    ///
    /// # Panics
    ///
    /// Panics if `members` is less than 2.
    #[track_caller]
    pub fn chaos(&self, members: u32) -> Chaos {
        assert!(members >= 2, "a chaos test needs at least 2 members");
        self.set_timer_slack(TIMER_SLACK);
        Chaos {
            testbed: self.clone(),
            members,
            ids: NodeId::first(members).map(name).collect(),
            zones: Vec::new(),
            duration: Duration::from_secs(30),
            mean_gap: Duration::from_secs(3),
            max_at_once: 2,
            mix: FaultMix::default(),
            replaces_members: false,
            replay: None,
        }
    }

    /// Lists the chaos test's faults, one per line, in the syntax that [`Chaos::replay`] accepts.
    ///
    /// The list is empty until every member's program has returned its first handle. From then on
    /// it is complete, including faults that have yet to start.
    ///
    /// # Examples
    ///
    /// ```
    /// # mod phalanx { pub(crate) use phalanx_simulation as simulation; }
    /// phalanx::simulation::for_each_seed([1], async |network| {
    ///     network.chaos(3).run(|_, node| async { Ok(node.start().await?) }).await?;
    ///     println!("{}", network.chaos_faults());
    ///     Ok(())
    /// });
    /// ```
    #[must_use]
    pub fn chaos_faults(&self) -> String {
        let plan = self.chaos_plan.lock();
        let faults = plan.iter().flat_map(planned_faults);
        let lines: Vec<_> = faults.map(|fault| fault_line(&fault)).collect();
        lines.join("\n")
    }

    #[cfg(test)]
    pub(crate) fn chaos_steps(&self) -> Vec<crate::scenario::PlanStep> {
        let plan = self.chaos_plan.lock();
        plan.iter().flat_map(|plan| plan.steps.clone()).collect()
    }

    /// Returns when the chaos test's last fault ends.
    #[cfg(test)]
    pub(crate) fn chaos_healed_at(&self) -> Duration {
        let plan = self.chaos_plan.lock();
        let spans = plan.iter().flat_map(|plan| &plan.spans);
        spans.filter_map(|span| span.end).max().unwrap_or_default()
    }
}

impl Chaos {
    /// Sets the members' ids.
    ///
    /// Lists of faults still refer to members by position, so `n2` stands for the second id.
    ///
    /// # Panics
    ///
    /// Panics unless there is exactly one id per member, and no two are the same.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # mod phalanx { pub(crate) use phalanx_simulation as simulation; }
    /// # fn example(network: phalanx::simulation::Testbed) {
    /// let chaos = network.chaos(3).ids(["store-0", "store-1", "store-2"]);
    /// # }
    /// ```
    #[track_caller]
    pub fn ids(mut self, ids: impl IntoIterator<Item = impl ToString>) -> Self {
        self.ids = self.one_per_member("ids", ids);
        let mut seen = BTreeSet::new();
        for id in &self.ids {
            assert!(seen.insert(id), "member {id} is listed twice");
        }
        self
    }

    /// Sets each member's zone, in the same order as the ids.
    ///
    /// A third of the random crashes and isolations will then strike a whole zone, and
    /// [`Chaos::replay`] accepts `zone:NAME`. The nodes aren't told their zones.
    ///
    /// # Panics
    ///
    /// Panics unless there is exactly one zone per member.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # mod phalanx { pub(crate) use phalanx_simulation as simulation; }
    /// # fn example(network: phalanx::simulation::Testbed) {
    /// let chaos = network.chaos(4).zones(["east", "east", "west", "west"]);
    /// let chaos = chaos.replay("- {at: 5s, for: 20s, crash: zone:east}");
    /// # }
    /// ```
    #[track_caller]
    pub fn zones(mut self, zones: impl IntoIterator<Item = impl ToString>) -> Self {
        self.zones = self.one_per_member("zones", zones);
        self
    }

    /// Sets how long faults are injected for, in virtual time. Defaults to 30 s.
    pub const fn duration(mut self, duration: Duration) -> Self {
        self.duration = duration;
        self
    }

    /// Sets the average interval at which new faults start. Defaults to 3 s, with a minimum of
    /// 1 ms.
    pub fn mean_gap(mut self, gap: Duration) -> Self {
        self.mean_gap = gap.max(Duration::from_millis(1));
        self
    }

    /// Sets the maximum number of concurrent faults. Defaults to 2.
    pub const fn max_at_once(mut self, faults: u32) -> Self {
        self.max_at_once = faults;
        self
    }

    /// Sets how long a single fault may last. Defaults to 15 s, with a minimum of 100 ms.
    ///
    /// Every fault ends within the test's [`duration`](Chaos::duration), so raise that too.
    pub fn max_fault_duration(mut self, duration: Duration) -> Self {
        let shortest = *self.mix.durations.start();
        self.mix.durations = shortest..=duration.max(shortest);
        self
    }

    /// Leaves out the given kinds of fault, in addition to any that are already left out.
    ///
    /// The remaining kinds become more frequent, since faults still start at the same rate. Faults
    /// passed to [`Chaos::replay`] are not filtered.
    ///
    /// Concurrent faults can add up to a partition, as when both links of a member in a cluster of
    /// three are cut. Use [`Chaos::max_at_once`] to rule that out.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # mod phalanx { pub(crate) use phalanx_simulation as simulation; }
    /// use phalanx::simulation::FaultKind;
    ///
    /// # fn example(network: phalanx::simulation::Testbed) {
    /// let chaos = network.chaos(5).without([FaultKind::Partition, FaultKind::Isolate]);
    /// # }
    /// ```
    pub fn without(mut self, kinds: impl IntoIterator<Item = FaultKind>) -> Self {
        for unwanted in kinds {
            self.mix.kinds.retain(|kind| *kind != unwanted);
        }
        self
    }

    /// Replaces each member that crashes or leaves instead of restarting it, as an autoscaler does.
    ///
    /// A replacement has a new id, address and certificate, and its contact points are the members
    /// that are current when it starts. `n2` is followed by `n2-2`, `n2-3` and so on. In a list of
    /// faults, `n2` stands for whichever of them is current.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # mod phalanx { pub(crate) use phalanx_simulation as simulation; }
    /// # use std::time::Duration;
    /// # fn example(network: phalanx::simulation::Testbed) {
    /// let chaos = network
    ///     .chaos(5)
    ///     .replace_members()
    ///     .duration(Duration::from_secs(180))
    ///     .max_fault_duration(Duration::from_secs(60));
    /// # }
    /// ```
    pub const fn replace_members(mut self) -> Self {
        self.replaces_members = true;
        self
    }

    /// Sets which kinds of fault can be generated.
    #[cfg(test)]
    pub(crate) fn mix(mut self, mix: FaultMix) -> Self {
        self.mix = mix;
        self
    }

    /// Replays faults from a failure message or [`Testbed::chaos_faults`] instead of generating
    /// random ones.
    ///
    /// `faults` uses the scenario timeline syntax, either with one fault per line or as a single
    /// list. Times are relative to the start of the run. The `PHALANX_FAULTS` environment variable
    /// has the same effect and takes precedence.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # mod phalanx { pub(crate) use phalanx_simulation as simulation; }
    /// # fn example(network: phalanx::simulation::Testbed) {
    /// let chaos = network.chaos(3).replay(
    ///     "- {at: 5s, for: 12s, partition: [n1, [n2, n3]]}
    ///      - {at: 9s, for: 2s, crash: n1}",
    /// );
    /// # }
    /// ```
    pub fn replay(mut self, faults: &str) -> Self {
        self.replay = Some(faults.to_owned());
        self
    }

    /// Runs `program` on every member and injects faults, returning once they have all ended.
    ///
    /// `program` is called with a member's id and node builder each time that member starts or
    /// restarts. The future it returns runs in the member's process, and should start the node,
    /// move any long-running work to `tokio::spawn`, and return a handle for the test to use.
    /// Faults begin at the first whole second after every member has returned its first handle.
    ///
    /// A graceful restart calls [`Node::leave`](phalanx_node::Node::leave) with a 5 s timeout and
    /// then terminates the process. The program's tasks keep running in the meantime, so their
    /// calls may fail as the node stops. If your program has its own shutdown sequence, use
    /// [`Chaos::run_with_shutdown`] instead.
    ///
    /// Returns each member's latest handle, in the order of the ids. The processes are left running, and
    /// their nodes may need a few more seconds to reconnect.
    ///
    /// # Errors
    ///
    /// Returns an error if the testbed already has other members, or if the settings leave no room
    /// for any fault. Input to [`Chaos::replay`] also causes an error if it is invalid or contains
    /// a fault that never ends. If `program` returns an error, the run fails immediately.
    pub async fn run<T, F>(
        self,
        program: impl Fn(String, NodeBuilder) -> F,
    ) -> Result<Vec<T>, Box<dyn Error + Send + Sync>>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, Box<dyn Error + Send + Sync>>> + Send + 'static,
    {
        let network = self.testbed.network.clone();
        let leave = move |handle| {
            let node = current_process().and_then(|host| network.lock().running.control(host));
            let leave = node.map(|node| node.leave(LEAVE_TIMEOUT));
            async move {
                if let Some(leave) = leave {
                    leave.await;
                }
                // The handle may own handlers, which must keep serving until the node has left.
                drop(handle);
            }
        };
        self.run_with_shutdown(program, leave).await
    }

    /// Like [`Chaos::run`], but graceful restarts call `shutdown` instead of `leave`.
    ///
    /// `shutdown` plays the role of your program's SIGTERM handler and should finish by calling
    /// `leave`. It runs in the member's process as soon as the program's handle is available, and
    /// the process exits when `shutdown` returns. As with `run`, the process is killed if it is
    /// still shutting down when the member is due to start again.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Chaos::run`].
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # mod phalanx { pub(crate) use {phalanx_node::*, phalanx_simulation as simulation}; }
    /// # async fn example(network: phalanx::simulation::Testbed) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    /// let timeout = std::time::Duration::from_secs(2);
    /// let program = |_, node: phalanx::NodeBuilder| async { Ok(node.start().await?) };
    /// let shutdown = move |node: phalanx::Node| async move {
    ///     node.drain(timeout).await;
    ///     // Hand off the member's data here.
    ///     node.leave(timeout).await;
    /// };
    /// network.chaos(3).run_with_shutdown(program, shutdown).await?;
    /// # Ok(())
    /// # }
    /// ```
    pub async fn run_with_shutdown<T, F, G>(
        self,
        program: impl Fn(String, NodeBuilder) -> F,
        shutdown: impl FnOnce(T) -> G + Clone + Send + 'static,
    ) -> Result<Vec<T>, Box<dyn Error + Send + Sync>>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, Box<dyn Error + Send + Sync>>> + Send + 'static,
        G: Future<Output = ()> + Send + 'static,
    {
        let testbed = &self.testbed;
        // Create all hosts up front so that every node gets all the others as contact points.
        for (node, id) in NodeId::first(self.members).zip(&self.ids) {
            if testbed.host(id) != node {
                return Err("start the chaos test before adding other members".into());
            }
        }
        let mut roster = Roster::new(self.members);
        let start = |roster: &Roster, place| {
            let node = roster.host(place);
            let id = testbed.name_of(node);
            let mut builder = testbed.node(&id);
            if self.replaces_members {
                let net = testbed.network.lock();
                let peers = roster.peers(place).map(|peer| net.addr(peer).into());
                builder = builder.configure(|config| config.contact_points = peers.collect());
            }
            let started = program(id.clone(), builder);
            let starting = Arc::clone(&testbed.starting);
            starting.lock().insert(node);
            testbed.spawn(id, async move {
                let returned = started.await;
                starting.lock().remove(&node);
                let error = match returned {
                    Ok(handle) => return handle,
                    Err(error) => format!("the program returned an error: {}", ErrorChain(&*error)),
                };
                // Don't panic here: every error would have the same panic location, and shrinking
                // couldn't tell them apart.
                let run = FirstFailure::current().expect("processes only exist during a run");
                run.record(Failure::new(error));
                pending().await
            })
        };
        let mut handles = ProgramHandles::new();
        let starts: Vec<_> = NodeId::first(self.members)
            .map(|node| start(&roster, node))
            .collect();
        for (node, started) in NodeId::first(self.members).zip(starts) {
            handles.insert(node, Box::pin(ready(Ok(started.await?))));
        }
        let begin = Duration::from_secs(testbed.elapsed().as_secs() + 1);
        let mut plan = self.plan(begin)?;
        if self.replaces_members {
            roster.add_replacements(testbed, &mut plan);
        }
        if self.has_chosen_ids() {
            for span in &mut plan.fault_spans {
                let kind = span.text.split(' ').next().unwrap_or_default();
                let ids: Vec<_> = span.nodes.iter().map(|it| testbed.name_of(*it)).collect();
                span.text = format!("{kind} {}", list_names(ids.iter().map(String::as_str)));
            }
        }
        *testbed.chaos_plan.lock() = Some(plan.clone());
        self.execute(plan, roster, &mut handles, start, shutdown)
            .await?;
        sleep((begin + self.duration).saturating_sub(testbed.elapsed())).await;
        let mut returned = Vec::new();
        for handle in handles.into_values() {
            returned.push(handle.await?);
        }
        Ok(returned)
    }

    #[track_caller]
    fn one_per_member(
        &self,
        what: &str,
        values: impl IntoIterator<Item = impl ToString>,
    ) -> Vec<String> {
        let values: Vec<_> = values.into_iter().map(|it| it.to_string()).collect();
        let (expected, found) = (self.members as usize, values.len());
        assert!(
            found == expected,
            "expected {expected} {what}, one for each member, got {found}"
        );
        values
    }

    /// The plan names members by position, which would be misleading in a report that shows other
    /// ids.
    fn has_chosen_ids(&self) -> bool {
        self.ids != Vec::from_iter(NodeId::first(self.members).map(name))
    }

    /// Describes the members as a scenario's nodes. Only groups have zones, so each member with a
    /// zone forms its own group.
    fn nodes_spec(&self) -> NodesSpec {
        let group = |(id, zone): (&String, &String)| GroupSpec {
            name: id.clone(),
            count: 1,
            zone: Some(zone.clone()),
            role: None,
            contacts: None,
            tls: None,
            certificate: None,
            config: None,
            start: None,
        };
        NodesSpec {
            count: self.zones.is_empty().then_some(self.members),
            groups: self.ids.iter().zip(&self.zones).map(group).collect(),
            ..NodesSpec::default()
        }
    }

    /// Builds the plan from the replayed faults, or else from random ones.
    fn plan(&self, begin: Duration) -> Result<RunPlan, TestError> {
        let seed = self.testbed.network.lock().transcript.seed();
        let faults = match (&self.testbed.replay, &self.replay) {
            (Some(faults), _) => faults.clone(),
            (None, Some(text)) => parse_timeline(text)?,
            (None, None) if self.mix.kinds.is_empty() => {
                return Err("the chaos test has no faults; pass fewer kinds to `without`".into());
            }
            (None, None) => {
                let mut rng = SimRng::new(seed, "chaos");
                let mut draws = (0..DRAWS_MAX).map(|_| self.draw(begin, &mut rng));
                draws.find(|faults| !faults.is_empty()).ok_or(
                    "the chaos test has no faults; raise `duration` or `max_at_once`, or lower \
                     `mean_gap`",
                )?
            }
        };
        let end = begin + self.duration;
        let scenario = LoadedScenario::from_timeline(faults, self.nodes_spec(), end)?;
        let plan = scenario.case(seed).plan;
        let now = self.testbed.elapsed();
        if let Some(span) = plan
            .spans
            .iter()
            .find(|span| !(now..=end).contains(&span.start))
        {
            let at = span.start;
            return Err(format!("fault at {at:?} must be in {begin:?}..={end:?}").into());
        }
        if plan.spans.iter().any(|span| span.end.is_none()) {
            return Err("a fault never ends; set its duration with `for`".into());
        }
        Ok(plan)
    }

    /// Generates random faults, skipping any that would have no effect.
    fn draw(&self, begin: Duration, rng: &mut SimRng) -> Vec<TimelineEntry> {
        let spec = ChaosSpec {
            mean_gap: DurationSpec(self.mean_gap),
            max_at_once: self.max_at_once,
            until: DurationSpec(begin + self.duration),
        };
        let nodes: Vec<_> = NodeId::first(self.members).collect();
        let mut faults: Vec<TimelineEntry> = Vec::new();
        let mut busy_until = BTreeMap::new();
        for mut fault in spec.entries(begin, &nodes, &self.mix, rng) {
            // Testbed clocks have millisecond resolution.
            for DurationSpec(time) in fault.when.at.iter_mut().chain(&mut fault.when.lasts) {
                *time = Duration::new(time.as_secs(), time.subsec_millis() * 1_000_000);
            }
            let is_target =
                |node: &NodeId| process_of(&fault) == Some(&NodeSelector::from_nodes(&[*node]));
            let mut processes: Vec<_> = nodes.iter().copied().filter(is_target).collect();
            if let FaultSpec::Crash(target) | FaultSpec::Isolate(target) = &mut fault.what
                && !self.zones.is_empty()
                && rng.below(ZONE_FAULT_ODDS) == 0
            {
                let zone = &self.zones[rng.below(self.zones.len())];
                let mut members = nodes.clone();
                members.retain(|node| self.zones[node.index()] == *zone);
                *target = NodeSelector::from_nodes(&members);
                if process_of(&fault).is_some() {
                    processes = members;
                }
            }
            let at = fault.when.at.unwrap_or_default().0;
            let is_busy = |node| busy_until.get(node).is_some_and(|end| *end >= at);
            let cuts_nothing = matches!(&fault.what, FaultSpec::Partition(sets) if sets.len() < 2);
            if !processes.iter().any(is_busy) && !cuts_nothing {
                busy_until.extend(processes.into_iter().map(|node| (node, fault.end())));
                faults.push(fault);
            }
        }
        faults
    }

    /// Runs each step when it is due, updating `handles` as members restart.
    async fn execute<T: Send + 'static, G: Future<Output = ()> + Send + 'static>(
        &self,
        plan: RunPlan,
        mut roster: Roster,
        handles: &mut ProgramHandles<T>,
        start: impl Fn(&Roster, NodeId) -> JoinHandle<T>,
        shutdown: impl FnOnce(T) -> G + Clone + Send + 'static,
    ) -> Result<(), TestError> {
        let testbed = &self.testbed;
        let mut rules = BTreeMap::new();
        let mut exits = BTreeMap::new();
        for step in plan.steps.iter().filter(|step| step.entry.is_some()) {
            sleep(step.at.saturating_sub(testbed.elapsed())).await;
            let names =
                |nodes: Vec<NodeId>| nodes.into_iter().map(|it| testbed.name_of(roster.host(it)));
            match step.action.clone() {
                FaultAction::AddRule(number, mut rule) => {
                    rule.links = roster.cover(&rule.links);
                    let name = plan.rule_name(number).filter(|_| !self.has_chosen_ids());
                    let rule = testbed.add_named_rule(rule, name);
                    if let Some(duration) = plan.rule_duration(number) {
                        testbed.network.lock().set_rule_duration(rule, duration);
                    }
                    rules.insert(number, rule);
                }
                FaultAction::RemoveRule(number) => testbed.remove_rule(rules[&number]),
                FaultAction::Blackhole(nodes) => {
                    // The member may have no connections right now, which the plan can't predict.
                    for node in nodes {
                        testbed.network.lock().blackhole(roster.host(node));
                    }
                }
                FaultAction::Crash(nodes) => names(nodes).for_each(|id| testbed.crash(id)),
                FaultAction::Leave(nodes) => {
                    for node in nodes {
                        let handle = handles.remove(&node).ok_or("a member cannot leave twice")?;
                        let exit = self.exit_after(roster.host(node), handle, shutdown.clone());
                        exits.insert(node, exit);
                    }
                }
                FaultAction::Pause(nodes) => names(nodes).for_each(|id| testbed.pause(id)),
                FaultAction::Resume(nodes) => names(nodes).for_each(|id| testbed.resume(id)),
                FaultAction::Start(nodes) => {
                    for node in nodes {
                        if let Some(exit) = exits.remove(&node).filter(|exit| !exit.is_finished()) {
                            exit.abort();
                            testbed.kill(roster.host(node));
                        }
                        roster.advance(node);
                        handles.insert(node, Box::pin(start(&roster, node)));
                    }
                }
                action => {
                    let remedy = "use link faults, blackhole, crash, leave, pause or restart";
                    return Err(format!("unsupported fault {action:?}; {remedy}").into());
                }
            }
        }
        Ok(())
    }

    /// Runs `shutdown` in the member's process and returns a task that terminates the process
    /// afterwards.
    fn exit_after<T: Send + 'static, G: Future<Output = ()> + Send + 'static>(
        &self,
        node: NodeId,
        handle: BoxFuture<'static, Result<T, JoinError>>,
        shutdown: impl FnOnce(T) -> G + Send + 'static,
    ) -> JoinHandle<()> {
        let testbed = self.testbed.clone();
        let stopping = testbed.spawn(testbed.name_of(node), async move {
            if let Ok(handle) = handle.await {
                shutdown(handle).await;
            }
        });
        tokio::spawn(async move {
            if stopping.await.is_ok() {
                testbed.exit(node);
            }
        })
    }
}

/// Returns the member that must be running for this fault to apply, if any.
const fn process_of(fault: &TimelineEntry) -> Option<&NodeSelector> {
    match &fault.what {
        FaultSpec::Blackhole(nodes)
        | FaultSpec::Crash(nodes)
        | FaultSpec::Leave(nodes)
        | FaultSpec::Pause(nodes)
        | FaultSpec::Restart(RestartSpec { nodes, .. }) => Some(nodes),
        _ => None,
    }
}

/// Returns a plan's faults, with one entry per occurrence.
pub(super) fn planned_faults(plan: &RunPlan) -> Vec<TimelineEntry> {
    plan.faults.iter().map(|(_, fault)| fault.clone()).collect()
}

/// Formats a fault as an item of a list that has one fault per line.
pub(super) fn fault_line(fault: &TimelineEntry) -> String {
    format!("- {}", fault.to_line())
}

/// Formats faults as a single-line list that [`Chaos::replay`] accepts.
pub(super) fn fault_list(faults: &[TimelineEntry]) -> String {
    let lines: Vec<_> = faults.iter().map(TimelineEntry::to_line).collect();
    format!("[{}]", lines.join(", "))
}
