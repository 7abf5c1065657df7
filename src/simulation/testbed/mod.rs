//! [`Testbed`]: runs nodes and async programs as in production, on a simulated network in virtual
//! time.
//!
//! The nodes use TLS with certificates that the testbed issues. Only their
//! [`NodeRuntime`](phalanx_node::runtime::traits::NodeRuntime) differs from production.
//!
//! | module | owns |
//! |---|---|
//! | `net` | `SimNet`: the hosts, and the packets in flight between them |
//! | `addresses` | `AddressTable`: the addresses of the hosts, their routes, and the DNS |
//! | `sockets` | `SimRuntime`: the network, clocks and threads that a node gets from its host |
//! | `run` | [`for_each_seed`], the time of all programs, and shrinking |
//! | `processes` | `TestbedProcesses`: the programs that can be killed and paused |
//! | `chaos` | [`Chaos`]: random faults, and the restarts of programs |
//! | `nodes` | `RunningNodes`: the view and the quorum status of each node |
//! | `logs` | `RunSubscriber`: log lines in virtual time, and the calls that are waiting |
//! | `failure` | `FirstFailure`: the panic hook, and the first failure of a run |
//! | `summary` | `FailedRun`: the text and the report page of a failure |

mod addresses;
mod chaos;
mod failure;
mod logs;
mod net;
mod nodes;
mod processes;
mod run;
mod sockets;
mod summary;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::JoinHandle;

pub use chaos::Chaos;
pub use run::for_each_seed;

use super::transcript::ProcessState;
use crate::model::ca::NodeCertificate;
use crate::model::fault_rule::{FaultEffect, FaultRule, IpProtocol, RuleId};
use crate::model::nodes::{LinkSet, NodeId};
use crate::model::rng::SimRng;
use crate::scenario::RunPlan;
use phalanx_gossip::member::MemberId;
use phalanx_node::{Node, NodeBuilder};
use phalanx_trust::{InlinePem, SystemRoots, TlsConfig};
use processes::TestbedProcesses;
use sockets::{SharedNet, SimRuntime};

/// The default limit of a run, in virtual time.
const TIME_LIMIT: Duration = Duration::from_secs(600);

/// A simulated network for unchanged nodes and programs. [`for_each_seed`] makes a new one for each
/// run of a test. Clones are the same network.
///
/// Members are always named by their ids, as any value that prints as the id. A method panics if no
/// member has the given id, and lists the members that exist. A fault that would have no effect
/// panics too, because the test would otherwise pass without having tested anything.
///
/// # Examples
///
/// ```
/// # mod phalanx { pub(crate) use phalanx_simulation as simulation; }
/// phalanx::simulation::for_each_seed([1], async |network| {
///     let one = network.node("1").start().await?;
///     let _two = network.node("2").start().await?;
///     one.wait_until(|live| live.len() == 2).await?;
///     let cut = network.partition(&[&["1"], &["2"]]);
///     one.wait_until(|live| live.len() == 1).await?;
///     network.remove_rule(cut);
///     one.wait_until(|live| live.len() == 2).await?;
///     Ok(())
/// });
/// ```
#[derive(Clone, Debug)]
pub struct Testbed {
    network: SharedNet,
    processes: Arc<TestbedProcesses>,
    random: Arc<Mutex<SimRng>>,
    time_limit: watch::Sender<Duration>,
    /// The faults that replace those of a chaos test.
    replay: Option<String>,
    /// The plan of the chaos test, once its faults have begun.
    chaos_plan: Arc<Mutex<Option<RunPlan>>>,
    /// The members whose program the chaos test has started, and which has not returned its handle.
    starting: Arc<Mutex<BTreeSet<NodeId>>>,
}

// Members.
impl Testbed {
    fn new(seed: u64, processes: Arc<TestbedProcesses>, replay: Option<String>) -> Self {
        Self {
            network: SharedNet::new(seed),
            processes,
            random: Arc::new(SimRng::new(seed, "test").into()),
            time_limit: watch::Sender::new(TIME_LIMIT),
            replay,
            chaos_plan: Arc::default(),
            starting: Arc::default(),
        }
    }

    /// Returns the host of a member. Creates it if the member is new.
    fn host(&self, id: &str) -> NodeId {
        let id = MemberId::new(id).expect("invalid member id");
        self.network.lock().host(&id)
    }

    /// Returns the builder of a member with TLS and the settings of production. It joins through
    /// all members that the testbed already knows. You can change the builder before you start the
    /// member.
    ///
    /// # Panics
    ///
    /// If `id` is not a member id.
    ///
    /// # Examples
    ///
    /// ```
    /// # mod phalanx { pub(crate) use phalanx_simulation as simulation; }
    /// # async fn example(network: phalanx::simulation::Testbed) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    /// let node = network.node("1").metadata("role", "api").start().await?;
    /// # Ok(())
    /// # }
    /// # phalanx::simulation::for_each_seed([1], async |network| {
    /// # example(network).await
    /// # });
    /// ```
    pub fn node(&self, id: impl ToString) -> NodeBuilder {
        let id = id.to_string();
        let node = self.host(&id);
        let net = self.network.lock();
        let NodeCertificate { chain, key } = net.certificate(node);
        let trust = TlsConfig {
            inline: InlinePem {
                certificate_chain: Some(chain.clone()),
                private_key: Some(key.as_str().into()),
            },
            system_roots: SystemRoots::Off,
            ..TlsConfig::default()
        };
        let builder = Node::builder()
            .member_id(id)
            .bind(net.addr(node))
            .tls(trust)
            .runtime(Arc::new(SimRuntime(self.network.clone(), node)));
        net.nodes()
            .filter(|other| *other != node)
            .fold(builder, |builder, other| {
                builder.contact_point(net.addr(other))
            })
    }

    /// Runs a program in a process of its own, which can be killed and paused. Further programs of
    /// the same member run in the same process. If the process is killed, the handle reports that
    /// the program was cancelled.
    ///
    /// A panic of the program fails the run. An error that it returns only goes to the handle. So
    /// await the handle, or let the program panic on errors.
    ///
    /// The program must also start the member's node, because a node belongs to the process that
    /// starts it. Each process costs some CPU time. Therefore run programs that need no process of
    /// their own in the test itself.
    ///
    /// # Examples
    ///
    /// ```
    /// # mod phalanx { pub(crate) use phalanx_simulation as simulation; }
    /// # async fn example(network: phalanx::simulation::Testbed) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    /// let node = network.spawn("2", network.node("2").start()).await??;
    /// network.crash("2");
    /// let restarted = network.spawn("2", network.node("2").start()).await??;
    /// # Ok(())
    /// # }
    /// # phalanx::simulation::for_each_seed([1], async |network| {
    /// # example(network).await
    /// # });
    /// ```
    #[must_use = "await the handle to see the program's error, or `drop` it explicitly"]
    #[track_caller]
    pub fn spawn<T: Send + 'static>(
        &self,
        id: impl ToString,
        program: impl Future<Output = T> + Send + 'static,
    ) -> JoinHandle<T> {
        self.processes.spawn(self.id_of(id), program)
    }

    /// Kills the process of a member. The system closes its connections, and the process sends
    /// nothing more. Use [`Testbed::node`] and [`Testbed::spawn`] to start it again.
    ///
    /// # Panics
    ///
    /// If the member's process runs nothing, or if its node was started outside that process.
    #[track_caller]
    pub fn crash(&self, id: impl ToString) {
        self.kill(self.process_of(&id.to_string()));
    }

    fn kill(&self, node: NodeId) {
        self.network.lock().close_ports(node, "crashes");
        self.network.lock().defer_closes(node);
        self.processes.crash(node);
        self.network.lock().close_sockets(node);
    }

    /// Ends a process as if its `main` had returned. A node that still runs can send its last
    /// datagrams, which say that it leaves.
    fn exit(&self, node: NodeId) {
        self.network.lock().defer_closes(node);
        self.processes.crash(node);
        self.network.lock().close_ports(node, "exits");
        self.network.lock().close_sockets(node);
    }

    /// Pauses the process of a member, as SIGSTOP does. Its connections stay open.
    ///
    /// # Panics
    ///
    /// As [`Testbed::crash`], and if the process is already paused.
    ///
    /// # Examples
    ///
    /// ```
    /// # mod phalanx { pub(crate) use phalanx_simulation as simulation; }
    /// # async fn example(network: phalanx::simulation::Testbed) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    /// network.pause("2");
    /// tokio::time::sleep(std::time::Duration::from_secs(8)).await;
    /// network.resume("2");
    /// # Ok(())
    /// # }
    /// # phalanx::simulation::for_each_seed([1], async |network| {
    /// # let mut nodes = Vec::new();
    /// # for id in 1..=3 { nodes.push(network.spawn(id, network.node(id).start()).await??); }
    /// # example(network).await
    /// # });
    /// ```
    #[track_caller]
    pub fn pause(&self, id: impl ToString) {
        let id = id.to_string();
        let node = self.process_of(&id);
        assert!(
            !self.processes.is_paused(node),
            "member {id} is already paused; resume it first"
        );
        self.processes.set_paused(node, true);
        self.record_state_change(node, "pauses");
    }

    /// Resumes a paused process. It immediately sees how much time has passed.
    ///
    /// # Panics
    ///
    /// If the member is not paused.
    #[track_caller]
    pub fn resume(&self, id: impl ToString) {
        let id = id.to_string();
        let node = self.id_of(&id);
        assert!(
            self.processes.is_paused(node),
            "member {id} is not paused; pause it first"
        );
        self.processes.set_paused(node, false);
        self.record_state_change(node, "resumes");
    }

    fn record_state_change(&self, node: NodeId, text: &str) {
        let state = self.state_of(node);
        self.network.lock().record_activity(node, state, text);
    }

    /// Returns whether a member's node runs, is paused, or does not run.
    #[must_use]
    #[track_caller]
    pub fn process_state(&self, id: impl ToString) -> ProcessState {
        self.state_of(self.id_of(id))
    }

    fn state_of(&self, node: NodeId) -> ProcessState {
        if self.processes.is_paused(node) {
            ProcessState::Paused
        } else if self.network.lock().running.contains(node) {
            ProcessState::Up
        } else {
            ProcessState::Down
        }
    }

    /// Returns the host of a member, after checking that a fault of its process has an effect.
    #[track_caller]
    fn process_of(&self, id: &str) -> NodeId {
        let node = self.id_of(id);
        let runs_outside = self.network.lock().running.runs_outside_process(node);
        assert!(
            !runs_outside,
            "member {id} is running outside its process; call `start` within `Testbed::spawn`"
        );
        assert!(
            self.processes.has_tasks(node),
            "member {id} is not running; start it with `Testbed::spawn` and keep its `Node`"
        );
        node
    }

    #[track_caller]
    fn id_of(&self, id: impl ToString) -> NodeId {
        let id = id.to_string();
        let net = self.network.lock();
        let Some(node) = net.find(&id) else {
            let names = net.transcript.names().collect::<Vec<_>>().join(", ");
            // A panic hook may log, which needs the lock.
            drop(net);
            panic!("unknown member {id}; known members: {names}");
        };
        node
    }
}

// Faults of the network.
impl Testbed {
    /// Cuts the network between all members that share no group. A member in no group is alone.
    ///
    /// # Examples
    ///
    /// ```
    /// # mod phalanx { pub(crate) use phalanx_simulation as simulation; }
    /// # async fn example(network: phalanx::simulation::Testbed) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    /// let cut = network.partition(&[&["1", "2"], &["3"]]);
    /// tokio::time::sleep(std::time::Duration::from_secs(30)).await;
    /// network.remove_rule(cut);
    /// # Ok(())
    /// # }
    /// # phalanx::simulation::for_each_seed([1], async |network| {
    /// # let mut nodes = Vec::new();
    /// # for id in 1..=3 { nodes.push(network.spawn(id, network.node(id).start()).await??); }
    /// # example(network).await
    /// # });
    /// ```
    #[track_caller]
    pub fn partition<T: ToString>(&self, groups: &[&[T]]) -> RuleId {
        let of = |group: &&[T]| group.iter().map(|id| self.id_of(id.to_string())).collect();
        let groups: Vec<Vec<NodeId>> = groups.iter().map(of).collect();
        let groups: Vec<&[NodeId]> = groups.iter().map(Vec::as_slice).collect();
        self.add_rule(FaultRule::partition(&groups))
    }

    /// Drops all packets from one member to another. The opposite direction still works.
    ///
    /// # Examples
    ///
    /// ```
    /// # mod phalanx { pub(crate) use phalanx_simulation as simulation; }
    /// # fn example(network: phalanx::simulation::Testbed) {
    /// network.cut_one_way("1", "2");
    /// assert!(!network.can_reach("1", "2") && network.can_reach("2", "1"));
    /// # }
    /// # phalanx::simulation::for_each_seed([1], async |network| {
    /// # let mut nodes = Vec::new();
    /// # for id in 1..=3 { nodes.push(network.spawn(id, network.node(id).start()).await??); }
    /// # example(network);
    /// # Ok(())
    /// # });
    /// ```
    #[track_caller]
    pub fn cut_one_way(&self, from: impl ToString, to: impl ToString) -> RuleId {
        self.add_link_rule(from, to, None, FaultEffect::Cut)
    }

    /// Activates a rule for the packets from one member to another. `None` as the protocol stands
    /// for both protocols.
    #[track_caller]
    pub fn add_link_rule(
        &self,
        from: impl ToString,
        to: impl ToString,
        protocol: Option<IpProtocol>,
        effect: FaultEffect,
    ) -> RuleId {
        let from = self.id_of(from).into();
        let to = self.id_of(to).into();
        self.add_rule(FaultRule {
            links: LinkSet::OneWay { from, to },
            protocol,
            effect,
        })
    }

    /// Activates a rule until it is removed. [`FaultRule::everywhere`] makes one for all members.
    ///
    /// # Panics
    ///
    /// If the rule affects no packet between two members.
    #[track_caller]
    pub fn add_rule(&self, rule: FaultRule) -> RuleId {
        let mut net = self.network.lock();
        let nodes: Vec<_> = net.nodes().collect();
        if !rule.has_effect(&nodes) {
            let text =
                rule.describe(&|node| net.transcript.names().nth(node.index()).unwrap_or("?"));
            drop(net);
            panic!("the rule \"{text}\" affects no packets; change its members or its effect");
        }
        net.add_rule(rule)
    }

    /// Removes a rule. Stalled connections resume.
    ///
    /// # Panics
    ///
    /// If the rule was removed before.
    #[track_caller]
    pub fn remove_rule(&self, rule: RuleId) {
        let is_active = self.network.lock().rules().any(|(id, _)| id == rule);
        assert!(is_active, "the rule has already been removed");
        self.network.lock().remove_rule(rule);
    }

    /// Silently drops all packets of the TCP connections that a member has now, like a firewall
    /// that forgets them. New connections and datagrams pass.
    ///
    /// # Panics
    ///
    /// If the member has no connection.
    #[track_caller]
    pub fn blackhole(&self, id: impl ToString) {
        let id = id.to_string();
        let node = self.id_of(&id);
        let had_connections = self.network.lock().blackhole(node);
        assert!(
            had_connections,
            "member {id} has no connections; wait until it has joined"
        );
    }

    /// Sets the link from one member to another, which applies unless a rule overrides it. Creates
    /// their hosts if they are new.
    #[cfg(test)]
    pub(crate) fn set_link(&self, from: &str, to: &str, link: crate::LinkConfig) {
        let (from, to) = (self.host(from), self.host(to));
        self.network.lock().set_link(from, to, link);
    }

    /// Returns the sockets of a member's host, and the member's address.
    #[cfg(test)]
    pub(crate) fn sockets(
        &self,
        id: &str,
    ) -> (
        impl phalanx_node::runtime::traits::NodeRuntime + use<>,
        std::net::SocketAddr,
    ) {
        let node = self.host(id);
        let addr = self.network.lock().addr(node);
        (SimRuntime(self.network.clone(), node), addr)
    }

    /// Returns false if an active rule drops all packets from one member to another. This ignores
    /// partial loss, forgotten connections, and whether the members run.
    #[must_use]
    #[track_caller]
    pub fn can_reach(&self, from: impl ToString, to: impl ToString) -> bool {
        let (from, to) = (self.id_of(from), self.id_of(to));
        let net = self.network.lock();
        from == to || !net.rules().any(|(_, rule)| rule.blocks_all(from, to))
    }
}

// Time and randomness.
impl Testbed {
    /// Returns the virtual time since the start of the run, in whole milliseconds.
    #[must_use]
    pub fn elapsed(&self) -> Duration {
        let net = self.network.lock();
        net.transcript.elapsed(net.now())
    }

    /// Sets the virtual time since its start at which the run fails. The default is 10 minutes. The
    /// failure names the calls of `wait_until`, `joined` and `wait_for` that are still waiting.
    pub fn set_time_limit(&self, limit: Duration) {
        self.time_limit.send_replace(limit);
    }

    /// Lets the timers of processes fire up to this much late. The default is 1 ms, and 10 ms makes
    /// idle time several times faster. Packets and the timers of the test itself stay exact.
    pub fn set_timer_slack(&self, slack: Duration) {
        self.processes.set_timer_slack(slack);
    }

    /// Returns the events and packets of the run so far.
    #[cfg(test)]
    pub(crate) fn transcript(&self) -> crate::Transcript {
        self.network.lock().transcript.clone()
    }

    /// Draws a number below `bound`. All numbers are equally likely, and the seed of the run
    /// decides them.
    pub fn random(&self, bound: u64) -> u64 {
        let mut random = self.random.lock();
        random.between(0, bound.saturating_sub(1))
    }
}
