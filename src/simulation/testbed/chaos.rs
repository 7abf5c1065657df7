//! [`Chaos`]: runs a program on several members under random faults.
//!
//! The faults are the timeline of a scenario. So they are drawn, written, checked and expanded
//! into steps as in scenarios.

use std::collections::BTreeMap;
use std::error::Error;
use std::future::{pending, ready};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::task::{JoinError, JoinHandle};
use tokio::time::sleep;

use super::Testbed;
use super::failure::{Failure, FirstFailure};
use super::processes::current_process;
use super::run::TestError;
use crate::model::nodes::NodeId;
use crate::model::rng::SimRng;
use crate::scenario::{
    ChaosSpec, DurationSpec, FaultAction, FaultMix, FaultSpec, LoadedScenario, RestartSpec,
    RunPlan, TimelineEntry,
};
use phalanx_node::NodeBuilder;

/// The timer slack of a chaos test. It is small compared with every timeout of a node.
const TIMER_SLACK: Duration = Duration::from_millis(10);
/// The timeout of the leave in a graceful restart. The daemon has the same after SIGTERM.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(5);
/// The most attempts to draw at least one fault.
const DRAWS_MAX: usize = 1_000;

/// The handle that the program of each member's current process has returned, or will return.
type ProgramHandles<T> = BTreeMap<NodeId, BoxFuture<'static, Result<T, JoinError>>>;

/// A chaos test: a program runs on several members, and the seed draws their faults.
/// [`Testbed::chaos`] creates it.
///
/// The faults are those of `chaos` in a scenario:
///
/// * partitions, isolated members, and single links that are cut in one direction or in both,
/// * a firewall that rejects everything between two members, or forgets connections,
/// * loss of up to 50 %, and latency of up to 500 ms,
/// * crashes with restarts, graceful restarts, and pauses.
///
/// Each lasts at most 15 s. If a seed fails, [`for_each_seed`](super::for_each_seed) shrinks its
/// faults.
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
    duration: Duration,
    mean_gap: Duration,
    max_at_once: u32,
    mix: FaultMix,
    replay: Option<String>,
}

impl Testbed {
    /// Prepares a chaos test with the members `n1`, `n2` and so on. This sets the
    /// [timer slack](Testbed::set_timer_slack) to 10 ms.
    ///
    /// # Panics
    ///
    /// If `members` is less than 2.
    #[track_caller]
    pub fn chaos(&self, members: u32) -> Chaos {
        assert!(members >= 2, "a chaos test needs at least 2 members");
        self.set_timer_slack(TIMER_SLACK);
        Chaos {
            testbed: self.clone(),
            members,
            duration: Duration::from_secs(30),
            mean_gap: Duration::from_secs(3),
            max_at_once: 2,
            mix: FaultMix::default(),
            replay: None,
        }
    }

    /// Returns the faults of the chaos test, one line each.
    #[cfg(test)]
    pub(crate) fn chaos_faults(&self) -> Vec<String> {
        self.chaos_plan
            .lock()
            .iter()
            .flat_map(fault_lines)
            .collect()
    }

    /// Returns the steps of the faults of the chaos test.
    #[cfg(test)]
    pub(crate) fn chaos_steps(&self) -> Vec<crate::scenario::PlanStep> {
        let plan = self.chaos_plan.lock();
        plan.iter().flat_map(|plan| plan.steps.clone()).collect()
    }

    /// Returns the time at which the last fault of the chaos test ends.
    #[cfg(test)]
    pub(crate) fn chaos_healed_at(&self) -> Duration {
        let plan = self.chaos_plan.lock();
        let spans = plan.iter().flat_map(|plan| &plan.spans);
        spans.filter_map(|span| span.end).max().unwrap_or_default()
    }
}

impl Chaos {
    /// Sets the virtual time during which there are faults. The default is 30 s.
    pub const fn duration(mut self, duration: Duration) -> Self {
        self.duration = duration;
        self
    }

    /// Sets the average time from the start of one fault to the start of the next. The default is
    /// 3 s, and the minimum is 1 ms.
    pub fn mean_gap(mut self, gap: Duration) -> Self {
        self.mean_gap = gap.max(Duration::from_millis(1));
        self
    }

    /// Sets the most faults at the same time. The default is 2.
    pub const fn max_at_once(mut self, faults: u32) -> Self {
        self.max_at_once = faults;
        self
    }

    /// Sets the faults to draw from.
    #[cfg(test)]
    pub(crate) fn mix(mut self, mix: FaultMix) -> Self {
        self.mix = mix;
        self
    }

    /// Replaces the random faults by those that a failure has printed. The text is the timeline of
    /// a scenario, with one fault on each line or all in one list. Times count from the start of
    /// the run. The environment variable `PHALANX_FAULTS` does the same, and takes precedence.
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

    /// Runs a program on each member under faults, and returns after all faults have ended.
    ///
    /// `program` gets the id of a member and the builder of its node. It is called for each member,
    /// and again for each restart. Its future runs in the member's process. The future starts the
    /// node, gives longer work to `tokio::spawn`, and returns a handle for the test. The faults
    /// begin at the next full second after all first futures have returned.
    ///
    /// A graceful restart calls [`Node::leave`](phalanx_node::Node::leave) with a timeout of 5 s,
    /// and then ends the process. Until then, the program's tasks keep running, and their calls can
    /// fail because the node stops. If the program has its own steps for a shutdown, use
    /// [`Chaos::run_with_shutdown`].
    ///
    /// The result has the handle from each member's current process, in the order of the ids. The
    /// processes keep running, and their nodes may still need some seconds to find each other.
    ///
    /// # Errors
    ///
    /// If the testbed already has other members, if the settings allow no fault, or if the text of
    /// [`Chaos::replay`] is invalid or has a fault that never ends. An error of `program` fails the
    /// run immediately.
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
                // The handle may own handlers, which must serve until the node has left.
                drop(handle);
            }
        };
        self.run_with_shutdown(program, leave).await
    }

    /// Like [`Chaos::run`], but a graceful restart calls `shutdown` instead of `leave`. It stands
    /// for the program's reaction to SIGTERM, so it should end with `leave`.
    ///
    /// `shutdown` runs in the member's process, as soon as the program has returned its handle. The
    /// process ends when `shutdown` returns. With both methods, the process is killed if the
    /// member's next start is due earlier.
    ///
    /// # Errors
    ///
    /// As [`Chaos::run`].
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
    ///     // Hand the member's data over here.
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
        // All hosts exist before the first start, so that each node has all others as contacts.
        for node in NodeId::first(self.members) {
            if testbed.host(&name(node)) != node {
                return Err("start the chaos test before adding other members".into());
            }
        }
        let start = |node| {
            let id = name(node);
            let started = program(id.clone(), testbed.node(&id));
            let starting = Arc::clone(&testbed.starting);
            starting.lock().insert(node);
            testbed.spawn(id, async move {
                let returned = started.await;
                starting.lock().remove(&node);
                let error = match returned {
                    Ok(handle) => return handle,
                    Err(error) => format!("the program returned an error: {error}"),
                };
                // A panic here would give all errors one location, and shrinking would mix them up.
                let run = FirstFailure::current().expect("processes only exist during a run");
                run.record(Failure::new(error));
                pending().await
            })
        };
        let mut handles = ProgramHandles::new();
        let starts: Vec<_> = NodeId::first(self.members).map(start).collect();
        for (node, started) in NodeId::first(self.members).zip(starts) {
            handles.insert(node, Box::pin(ready(Ok(started.await?))));
        }
        let begin = Duration::from_secs(testbed.elapsed().as_secs() + 1);
        let plan = self.plan(begin)?;
        *testbed.chaos_plan.lock() = Some(plan.clone());
        self.execute(plan, &mut handles, start, shutdown).await?;
        sleep((begin + self.duration).saturating_sub(testbed.elapsed())).await;
        let mut returned = Vec::new();
        for handle in handles.into_values() {
            returned.push(handle.await?);
        }
        Ok(returned)
    }

    /// Returns the steps of the faults, which are drawn or replayed.
    fn plan(&self, begin: Duration) -> Result<RunPlan, TestError> {
        let seed = self.testbed.network.lock().transcript.seed();
        let replay = self.testbed.replay.clone().or_else(|| self.replay.clone());
        let faults = match replay {
            Some(faults) => faults,
            None => {
                let mut rng = SimRng::new(seed, "chaos");
                let mut draws = (0..DRAWS_MAX).map(|_| self.draw(begin, &mut rng));
                fault_list(&draws.find(|faults| !faults.is_empty()).ok_or(
                    "the chaos test has no faults; raise `duration` or `max_at_once`, or lower \
                     `mean_gap`",
                )?)
            }
        };
        let lines: Vec<_> = faults.lines().map(str::trim).collect();
        let end = begin + self.duration;
        let scenario = format!(
            "timeline:\n  {}\nversion: 1\nname: faults\nabout: chaos\ncost: quick\nduration: {}\n\
             nodes: {{count: {}}}\nexpect: {{only_invariants: true}}",
            lines.join("\n  "),
            String::from(DurationSpec(end)),
            self.members,
        );
        let plan = LoadedScenario::parse(&scenario, "faults".as_ref())?
            .case(seed)
            .plan;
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

    /// Draws the faults, one line each. It leaves out those that would have no effect.
    fn draw(&self, begin: Duration, rng: &mut SimRng) -> Vec<String> {
        let spec = ChaosSpec {
            mean_gap: DurationSpec(self.mean_gap),
            max_at_once: self.max_at_once,
            until: DurationSpec(begin + self.duration),
        };
        let nodes: Vec<_> = NodeId::first(self.members).collect();
        let mut faults: Vec<TimelineEntry> = Vec::new();
        for mut fault in spec.entries(begin, &nodes, &self.mix, rng) {
            // The clocks of the testbed count whole milliseconds.
            for DurationSpec(time) in fault.when.at.iter_mut().chain(&mut fault.when.lasts) {
                *time = Duration::new(time.as_secs(), time.subsec_millis() * 1_000_000);
            }
            let at = fault.when.at.unwrap_or_default().0;
            let mut active = faults.iter().filter(|other| other.end() >= at);
            let is_stopped = process_of(&fault).is_some_and(|process| {
                active.any(|other| process_of(other).as_ref() == Some(&process))
            });
            let cuts_nothing = matches!(&fault.what, FaultSpec::Partition(sets) if sets.len() < 2);
            if !is_stopped && !cuts_nothing {
                faults.push(fault);
            }
        }
        faults.iter().map(TimelineEntry::to_line).collect()
    }

    /// Executes each step at its time, and replaces the handles of members that restart.
    async fn execute<T: Send + 'static, G: Future<Output = ()> + Send + 'static>(
        &self,
        plan: RunPlan,
        handles: &mut ProgramHandles<T>,
        start: impl Fn(NodeId) -> JoinHandle<T>,
        shutdown: impl FnOnce(T) -> G + Clone + Send + 'static,
    ) -> Result<(), TestError> {
        let testbed = &self.testbed;
        let mut rules = BTreeMap::new();
        let mut exits = BTreeMap::new();
        for step in plan.steps.iter().filter(|step| step.entry.is_some()) {
            sleep(step.at.saturating_sub(testbed.elapsed())).await;
            let names = |nodes: Vec<NodeId>| nodes.into_iter().map(name);
            match step.action.clone() {
                FaultAction::AddRule(number, rule) => {
                    let rule = testbed.add_rule(rule);
                    if let Some(duration) = plan.rule_duration(number) {
                        testbed.network.lock().set_rule_duration(rule, duration);
                    }
                    rules.insert(number, rule);
                }
                FaultAction::RemoveRule(number) => testbed.remove_rule(rules[&number]),
                FaultAction::Blackhole(nodes) => {
                    // Nobody can know in advance whether the member has a connection now.
                    for node in nodes {
                        testbed.network.lock().blackhole(node);
                    }
                }
                FaultAction::Crash(nodes) => names(nodes).for_each(|id| testbed.crash(id)),
                FaultAction::Leave(nodes) => {
                    for node in nodes {
                        let handle = handles.remove(&node).ok_or("a member cannot leave twice")?;
                        exits.insert(node, self.exit_after(node, handle, shutdown.clone()));
                    }
                }
                FaultAction::Pause(nodes) => names(nodes).for_each(|id| testbed.pause(id)),
                FaultAction::Resume(nodes) => names(nodes).for_each(|id| testbed.resume(id)),
                FaultAction::Start(nodes) => {
                    for node in nodes {
                        if let Some(exit) = exits.remove(&node).filter(|exit| !exit.is_finished()) {
                            exit.abort();
                            testbed.kill(node);
                        }
                        handles.insert(node, Box::pin(start(node)));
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

    /// Runs `shutdown` in the process of a member. The returned task then ends the process.
    fn exit_after<T: Send + 'static, G: Future<Output = ()> + Send + 'static>(
        &self,
        node: NodeId,
        handle: BoxFuture<'static, Result<T, JoinError>>,
        shutdown: impl FnOnce(T) -> G + Send + 'static,
    ) -> JoinHandle<()> {
        let testbed = self.testbed.clone();
        let stopping = testbed.spawn(name(node), async move {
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

/// Returns the id of a member, as in scenarios.
fn name(node: NodeId) -> String {
    format!("n{}", node.index() + 1)
}

/// Returns the member whose process a fault needs.
fn process_of(fault: &TimelineEntry) -> Option<String> {
    match &fault.what {
        FaultSpec::Blackhole(nodes)
        | FaultSpec::Crash(nodes)
        | FaultSpec::Leave(nodes)
        | FaultSpec::Pause(nodes)
        | FaultSpec::Restart(RestartSpec { nodes, .. }) => Some(nodes.to_string()),
        _ => None,
    }
}

/// Returns the faults of a plan, one line each.
pub(super) fn fault_lines(plan: &RunPlan) -> Vec<String> {
    let faults = plan.faults.iter();
    faults.map(|(_, fault)| fault.to_line()).collect()
}

/// Joins faults into the text that [`Chaos::replay`] reads.
pub(super) fn fault_list(faults: &[String]) -> String {
    format!("[{}]", faults.join(", "))
}
