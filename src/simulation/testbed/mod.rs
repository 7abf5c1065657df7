//! [`Testbed`]: runs nodes and async programs as in production, on a simulated network in virtual
//! time.
//!
//! The nodes use TLS with certificates that the testbed issues. Only their
//! [`NodeRuntime`](phalanx_node::runtime::traits::NodeRuntime) differs from production.
//!
//! | module | owns |
//! |---|---|
//! | `net` | `SimNet`: the hosts, and the packets in flight between them |
//! | `sockets` | `SimRuntime`: the network, clocks and threads that a node gets from its host |
//! | `run` | [`for_each_seed`], and the time of all programs |
//! | `processes` | `TestbedProcesses`: the programs that can be killed and paused |

mod net;
mod processes;
mod run;
mod sockets;

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::task::JoinHandle;

pub use run::for_each_seed;

use super::transcript::ProcessState;
use crate::model::ca::NodeCertificate;
use crate::model::fault_rule::{FaultRule, RuleId};
use crate::model::nodes::NodeId;
use crate::model::rng::SimRng;
use phalanx_gossip::member::MemberId;
use phalanx_node::{Node, NodeBuilder};
use phalanx_trust::{InlinePem, SystemRoots, TlsConfig};
use processes::TestbedProcesses;
use sockets::{SharedNet, SimRuntime};

/// A simulated network for unchanged nodes and programs. [`for_each_seed`] makes a new one for each
/// run of a test. Clones are the same network.
///
/// Members are named by their ids. A method panics if no member has the given id, and lists the
/// members that exist.
///
/// # Examples
///
/// ```
/// # mod phalanx { pub use phalanx_simulation as simulation; }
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
}

// Members.
impl Testbed {
    fn new(seed: u64) -> Self {
        Self {
            network: SharedNet::new(seed),
            processes: Arc::default(),
            random: Arc::new(SimRng::new(seed, "test").into()),
        }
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
    /// ```no_run
    /// # mod phalanx { pub use phalanx_simulation as simulation; }
    /// # async fn example(network: phalanx::simulation::Testbed) -> Result<(), Box<dyn std::error::Error>> {
    /// let node = network.node("1").metadata("role", "api").start().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn node(&self, id: impl ToString) -> NodeBuilder {
        let id = MemberId::new(&id.to_string()).expect("a member id is printable ASCII");
        let mut net = self.network.lock();
        let node = net.host(&id);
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
    /// Each process costs some CPU time. Therefore run programs that need no process of their own
    /// in the test itself.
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
    /// If the member has no process of its own.
    pub fn crash(&self, id: impl ToString) {
        let node = self.id_of(id);
        self.network.lock().kill(node);
        self.processes.crash(node);
        self.network.lock().close_sockets(node);
    }

    /// Pauses the process of a member, as SIGSTOP does. Its connections stay open.
    ///
    /// # Panics
    ///
    /// If the member has no process of its own.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # mod phalanx { pub use phalanx_simulation as simulation; }
    /// # async fn example(network: phalanx::simulation::Testbed) -> Result<(), Box<dyn std::error::Error>> {
    /// network.pause("2");
    /// tokio::time::sleep(std::time::Duration::from_secs(8)).await;
    /// network.resume("2");
    /// # Ok(())
    /// # }
    /// ```
    pub fn pause(&self, id: impl ToString) {
        self.set_paused(id, true);
    }

    /// Resumes a paused process. It immediately sees how much time has passed.
    ///
    /// # Panics
    ///
    /// If the member has no process of its own.
    pub fn resume(&self, id: impl ToString) {
        self.set_paused(id, false);
    }

    fn set_paused(&self, id: impl ToString, is_paused: bool) {
        let node = self.id_of(id);
        self.processes.set_paused(node, is_paused);
        let (activity, text) = if is_paused {
            (ProcessState::Paused, "pauses")
        } else {
            (ProcessState::Up, "resumes")
        };
        self.network.lock().record_activity(node, activity, text);
    }
}

// Faults of the network.
impl Testbed {
    /// Cuts the network between all members that share no group. A member in no group is alone.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # mod phalanx { pub use phalanx_simulation as simulation; }
    /// # async fn example(network: phalanx::simulation::Testbed) -> Result<(), Box<dyn std::error::Error>> {
    /// let cut = network.partition(&[&["1", "2"], &["3"]]);
    /// tokio::time::sleep(std::time::Duration::from_secs(30)).await;
    /// network.remove_rule(cut);
    /// # Ok(())
    /// # }
    /// ```
    pub fn partition(&self, groups: &[&[&str]]) -> RuleId {
        let of = |group: &&[&str]| group.iter().map(|id| self.id_of(id)).collect();
        let groups: Vec<Vec<NodeId>> = groups.iter().map(of).collect();
        let groups: Vec<&[NodeId]> = groups.iter().map(Vec::as_slice).collect();
        self.add_rule(FaultRule::partition(&groups))
    }

    /// Activates a rule until it is removed.
    pub fn add_rule(&self, rule: FaultRule) -> RuleId {
        self.network.lock().add_rule(rule)
    }

    /// Removes a rule. Stalled connections resume.
    pub fn remove_rule(&self, rule: RuleId) {
        self.network.lock().remove_rule(rule);
    }

    /// Returns the node of a member, for use in rules.
    pub fn id_of(&self, id: impl ToString) -> NodeId {
        let id = id.to_string();
        let net = self.network.lock();
        let names = || net.transcript.names().collect::<Vec<_>>().join(", ");
        let found = net.find(&id);
        found.unwrap_or_else(|| panic!("there is no member {id}, only {}", names()))
    }

    /// Draws a number below `bound`. All numbers are equally likely, and the seed of the run
    /// decides them.
    pub fn random(&self, bound: u64) -> u64 {
        let mut random = self.random.lock();
        random.between(0, bound.saturating_sub(1))
    }
}
