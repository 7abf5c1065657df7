//! [`Network`]: the virtual network, as tests, examples and scenarios use it.
//!
//! The network adds nodes, injects faults, advances time, and shows the views of nodes. The parts
//! in its [`SimWorld`] do the work.

use std::net::SocketAddr;
use std::time::Duration;

use super::clock::{ClockChange, ClockSelection};
use super::input::{DriverResponse, NodeInput, ScheduledEvent, TcpSegment};
use super::invariants::{RecoveryOptions, check, compatible_groups, views_stay_stable};
use super::options::{NetworkOptions, plain_options};
use super::udp::ForgeryKind;
use super::world::SimWorld;
use crate::model::fault_rule::{FaultRule, RuleId};
use crate::model::link::LinkConfig;
use crate::model::nodes::NodeId;
use crate::model::tcp::RetransmitMode;
use crate::model::traffic::NodeTraffic;
use crate::model::violation::InvariantViolation;
use crate::transcript::{ProcessState, Transcript};
use phalanx_gossip::event::Event;
use phalanx_gossip::member::MemberState;
use phalanx_node::DEFAULT_RELOAD_INTERVAL;
use phalanx_protocol::membership::{
    ContactPoint, DatagramError, EnvironmentChange, Membership, MembershipOptions,
};
use phalanx_time::{Timestamp, WallClock};
use phalanx_trust::TlsContext;

/// Nodes on a virtual network in virtual time. See the [module](crate).
#[derive(Debug)]
pub struct Network {
    pub(crate) world: SimWorld,
}

// Setting up.
impl Network {
    /// Creates a network without nodes. Its time starts at [`NetworkOptions::start`].
    #[must_use]
    pub fn new(options: NetworkOptions, seed: u64) -> Self {
        Self {
            world: SimWorld::new(options, seed),
        }
    }

    /// Adds a node at the address that it advertises. It does not run yet.
    ///
    /// With TLS, `trust` has the node's credentials and truststore, and
    /// [`MembershipOptions::certificate`] must be the hash of the same certificate. Its key must
    /// make signatures of one length, as Ed25519 and RSA do and ECDSA does not. Otherwise
    /// transcripts are not repeatable.
    ///
    /// # Panics
    ///
    /// If the member id or the address is taken, or only one of `trust` and
    /// [`MembershipOptions::certificate`] is given.
    pub fn add_node(
        &mut self,
        options: MembershipOptions,
        trust: Option<TlsContext>,
        contacts: Vec<ContactPoint>,
    ) -> NodeId {
        let world = &mut self.world;
        world.transcript.add_node(&options.local.id);
        world.fabric.add_host(options.local.id.as_str());
        world.hosts.add(
            options,
            trust,
            contacts,
            world.options.start,
            world.options.service_time,
        )
    }

    /// Adds `count` plaintext nodes with default settings. The first node of the network is the
    /// contact point of all of them.
    pub fn add_plain_nodes(&mut self, count: u32) -> Vec<NodeId> {
        let first = self.nodes().first().copied();
        let first = first.map(|first| self.world.hosts[first].addr());
        let next = u32::try_from(self.world.hosts.len()).expect("too many nodes");
        (next..next + count)
            .map(|number| {
                let options = plain_options(number);
                let contact = first.unwrap_or_else(|| plain_options(0).local.advertised);
                self.add_node(options, None, vec![contact.into()])
            })
            .collect()
    }

    /// Sets the link of one direction between two nodes.
    pub fn set_link(&mut self, from: NodeId, to: NodeId, link: LinkConfig) {
        self.world.fabric.set_link(from, to, link);
    }

    /// Returns the events that a node has reported to applications since the last call, each with
    /// its time. The first call returns nothing, and starts the recording.
    pub fn take_events(&mut self, node: NodeId) -> Vec<(Timestamp, Event)> {
        self.world.hosts[node].take_events()
    }
}

// Time.
impl Network {
    /// Advances time.
    ///
    /// # Errors
    ///
    /// The first [`InvariantViolation`]. It stops the run permanently.
    pub fn run_for(&mut self, duration: Duration) -> Result<(), InvariantViolation> {
        let end = self.now() + duration;
        while self.world.step(end) {}
        self.world.advance_to(end);
        self.world.checker.violation().cloned().map_or(Ok(()), Err)
    }

    /// Advances time until `is_done` returns true, or until `limit` has passed. Returns how long it
    /// took, or `None`. `is_done` is called every `step`, so the result is late by at most one
    /// `step`.
    ///
    /// # Errors
    ///
    /// As [`Network::run_for`].
    pub fn run_until(
        &mut self,
        limit: Duration,
        step: Duration,
        is_done: impl Fn(&Self) -> bool,
    ) -> Result<Option<Duration>, InvariantViolation> {
        let start = self.now();
        while !is_done(self) {
            let passed = self.now().saturating_since(start);
            if passed >= limit {
                return Ok(None);
            }
            self.run_for(step.min(limit - passed))?;
        }
        Ok(Some(self.now().saturating_since(start)))
    }
}

// Starts and ends of nodes.
impl Network {
    /// Starts a node. It keeps nothing from its earlier processes.
    ///
    /// # Panics
    ///
    /// If the node is running.
    pub fn start(&mut self, node: NodeId) {
        self.world.start(node);
    }

    /// Starts every node that is not running.
    pub fn start_all(&mut self) {
        for node in self.nodes() {
            if !self.is_running(node) {
                self.start(node);
            }
        }
    }

    /// Kills a process. Its kernel closes its connections, and the process sends nothing more.
    pub fn crash(&mut self, node: NodeId) {
        if self.is_running(node) {
            self.world
                .record_node_event(node, Some(ProcessState::Down), "crashes");
            self.world.end_process(node);
        }
    }

    /// Makes a host vanish with its process, as after a power loss. It sends nothing, not even
    /// resets, until the node is started again.
    pub fn vanish(&mut self, node: NodeId) {
        if self.is_running(node) {
            self.world
                .record_node_event(node, Some(ProcessState::Down), "vanishes");
            self.world.vanish(node);
        }
    }

    /// Kills a process, if it is running, and starts it again immediately.
    pub fn restart(&mut self, node: NodeId) {
        self.crash(node);
        self.start(node);
    }

    /// Kills a process, if it is running, and restarts it immediately at another address. If
    /// another node had the new address, that node no longer receives packets, but it can still
    /// send.
    pub fn restart_at(&mut self, node: NodeId, addr: SocketAddr) {
        self.crash(node);
        self.world.hosts.move_to(node, addr);
        self.world
            .record_node_event(node, None, &format!("moves to {addr}"));
        self.start(node);
    }

    /// Asks a node to leave. It stops when others have acknowledged that, or after
    /// [`leave_timeout`](NetworkOptions::leave_timeout).
    pub fn leave(&mut self, node: NodeId) {
        let now = self.world.time_at(node);
        let deadline = now + self.world.options.leave_timeout;
        if let Some(process) = self.world.hosts.process_mut(node) {
            process.membership.leave(now, deadline);
            self.world
                .record_node_event(node, None, "is asked to leave");
            self.world.run_to_quiescence(node);
        }
    }

    /// Gives other settings and credentials to a node that does not run. It keeps its address.
    ///
    /// # Panics
    ///
    /// If the node is running, the member id differs, or only one of `trust` and
    /// [`MembershipOptions::certificate`] is given.
    pub fn configure(
        &mut self,
        node: NodeId,
        options: MembershipOptions,
        trust: Option<TlsContext>,
    ) {
        self.world.hosts.configure(node, options, trust);
        self.world
            .record_node_event(node, None, "is given other settings");
    }

    /// Gives a node other credentials and another truststore. A running process keeps its present
    /// ones until it is restarted.
    ///
    /// # Panics
    ///
    /// If the node has no TLS.
    pub fn set_trust(&mut self, node: NodeId, trust: TlsContext) {
        self.world.hosts.set_trust(node, trust);
        self.world
            .record_node_event(node, None, "is given other certificates");
    }

    /// Gives a node other certificate files. A running process reloads them immediately, as in
    /// production. It trusts its previous anchors for the time `overlap`, or until no member needs
    /// them.
    ///
    /// # Panics
    ///
    /// If the node has no TLS.
    pub fn renew_certificate(&mut self, node: NodeId, trust: TlsContext, overlap: Duration) {
        self.set_trust(node, trust.clone());
        let host = &self.world.hosts[node];
        let date = host.wall_clock(self.now());
        let now = self.world.time_at(node);
        if let Some(process) = self.world.hosts.process_mut(node) {
            process.reload_certificates(now, trust, (date, overlap));
            self.world.run_to_quiescence(node);
            self.world
                .respond_after(node, DEFAULT_RELOAD_INTERVAL, DriverResponse::ReviewTrust);
        }
    }
}

// Faults.
impl Network {
    /// Activates a rule, behind the rules that are already active. All rules take part. The first
    /// one that sets a latency decides the latency.
    pub fn add_rule(&mut self, rule: FaultRule) -> RuleId {
        let now = self.now();
        let world = &mut self.world;
        world.fabric.add_rule(now, rule, &mut world.transcript)
    }

    /// Removes a rule. Stalled connections resume, and held datagrams are delivered.
    pub fn remove_rule(&mut self, rule: RuleId) {
        let now = self.now();
        let world = &mut self.world;
        let removed = world.fabric.remove_rule(now, rule, &mut world.transcript);
        let Some((effect, datagrams)) = removed else {
            return;
        };
        world.resume_connections(RetransmitMode::after(effect));
        for (delay, arrival) in datagrams {
            world.queue.push(now + delay, arrival);
        }
    }

    /// Changes the clocks of a node. A jump of the wall clock affects a running process only when
    /// it checks the dates of certificates.
    pub fn set_clock(&mut self, node: NodeId, clocks: ClockSelection, change: ClockChange) {
        self.world
            .record_node_event(node, None, &format!("{clocks} {change}"));
        let now = self.now();
        self.world.hosts[node].change_clocks(now, clocks, change);
        self.world.set_timer(node);
        let reading = self.world.hosts[node].wall_clock(now);
        self.command(node, |membership, now| {
            let clock = WallClock::new(now, reading);
            membership.handle_environment_change(now, EnvironmentChange::WallClock(clock));
        });
    }

    /// Multiplies a node's [`service_time`](NetworkOptions::service_time) by `factor`. This does
    /// not slow a node whose service time is zero.
    pub fn slow(&mut self, node: NodeId, factor: u32) {
        self.world.hosts[node].service_time.factor = factor;
        self.world
            .record_node_event(node, None, &format!("is slowed {factor} times"));
    }

    /// Pauses a process, as SIGSTOP does. Its messages wait in its sockets. When these are full,
    /// the newest datagrams are lost. No timer fires.
    pub fn pause(&mut self, node: NodeId) {
        if let Some(process) = self.world.hosts.process_mut(node) {
            process.inputs.pause();
            self.world
                .record_node_event(node, Some(ProcessState::Paused), "pauses");
        }
    }

    /// Resumes a paused process. It first receives the queued messages, and then its overdue timers
    /// fire.
    pub fn resume(&mut self, node: NodeId) {
        let process = self.world.hosts.process_mut(node);
        let resumed = process.and_then(|process| process.inputs.resume());
        let Some(is_behind) = resumed else {
            return;
        };
        self.world
            .record_node_event(node, Some(ProcessState::Up), "resumes");
        if is_behind {
            self.world.serve(node)
        } else {
            self.world.wake(node)
        }
    }

    /// Resets all connections of a node at both ends, like a firewall that loses its state.
    pub fn reset_connections(&mut self, node: NodeId) {
        self.end_connections(node, "has all its connections reset", || TcpSegment::Reset);
    }

    /// Silently drops all packets of the connections that a node has now, like a firewall after a
    /// failover. New connections and datagrams pass. [`Network::heal`] does not undo this.
    pub fn blackhole_connections(&mut self, node: NodeId) {
        self.world
            .record_node_event(node, None, "has all its connections blackholed");
        self.world.tcp.blackhole(node);
    }

    /// Closes all connections of a node at both ends, like a proxy beside the node that restarts.
    pub fn restart_proxy(&mut self, node: NodeId) {
        self.end_connections(node, "has its proxy restarted", || TcpSegment::Fin);
    }

    fn end_connections(
        &mut self,
        node: NodeId,
        description: &'static str,
        end: fn() -> TcpSegment,
    ) {
        self.world.record_node_event(node, None, description);
        for to in self.world.tcp.ends_of(node) {
            if let Some((_, owner)) = self.world.tcp.nodes_if_open(to) {
                self.world
                    .enqueue_input(owner, NodeInput::Segment(to, end()));
            }
        }
    }

    /// Makes an attacker send a datagram to a node. If the attacker replays or changes a member's
    /// datagram, it also spoofs the address of that member. It captures datagrams only with
    /// [`NetworkOptions::eavesdrop`].
    pub fn send_forged(&mut self, to: NodeId, forgery: ForgeryKind) {
        if let Some(input) = self.world.udp.forge(forgery) {
            let now = self.now();
            self.world.queue.push(now, ScheduledEvent::Input(to, input));
        }
    }

    /// Ends every fault. Rules are removed, and paused, blocked or slowed nodes run normally again.
    /// Links, clocks and certificates stay as they were set, and crashed nodes stay down.
    pub fn heal(&mut self) {
        let rules = self.world.fabric.rules().map(|(id, _)| id);
        for rule in rules.collect::<Vec<_>>() {
            self.remove_rule(rule);
        }
        for node in self.nodes() {
            self.resume(node);
            if self.world.hosts[node].service_time.factor != 1 {
                self.slow(node, 1);
            }
        }
    }

    /// Ends every fault, waits until the liveness invariants hold, and checks that they still hold
    /// later. Returns how long the healing took.
    ///
    /// # Errors
    ///
    /// The first [`InvariantViolation`] of a safety invariant, or of a liveness invariant that did
    /// not hold in time.
    pub fn heal_and_check(
        &mut self,
        recovery: &RecoveryOptions,
    ) -> Result<Duration, InvariantViolation> {
        self.heal();
        let groups = match &recovery.groups {
            Some(groups) => groups.clone(),
            None => compatible_groups(&self.world.hosts),
        };
        let check_liveness = |network: &Self| {
            let world = &network.world;
            check(&world.hosts, world.checker.views(), &groups)
        };
        // A large cluster is checked less often, because the cost of a check grows with the square
        // of the number of nodes.
        let is_large = self.world.hosts.len() > 200;
        let step = Duration::from_millis(if is_large { 1_000 } else { 100 });
        let took = self.run_until(recovery.timeout, step, |network| {
            check_liveness(network).is_ok()
        })?;
        let Some(took) = took else {
            let (node, failure) = check_liveness(self).expect_err("the same check just failed");
            return Err(self.world.stop(node, failure));
        };
        let before = self.transcript().changes_len();
        self.run_for(recovery.stable_for)?;
        let first = self.world.hosts.nodes().next();
        match views_stay_stable(self.transcript(), before, first) {
            Ok(()) => Ok(took),
            Err((node, failure)) => Err(self.world.stop(node, failure)),
        }
    }
}

// Inputs from outside the network.
impl Network {
    /// Gives a command to a running node, and executes the node's requests. Returns `None` if the
    /// node does not run.
    pub fn command<T>(
        &mut self,
        node: NodeId,
        command: impl FnOnce(&mut Membership, Timestamp) -> T,
    ) -> Option<T> {
        let now = self.world.time_at(node);
        let process = self.world.hosts.process_mut(node)?;
        let outcome = command(&mut process.membership, now);
        self.world.checker.is_handling_command = true;
        self.world.run_to_quiescence(node);
        self.world.checker.is_handling_command = false;
        Some(outcome)
    }

    /// Gives a running node a datagram immediately, which seems to come from `from`. Returns `None`
    /// if the node does not run.
    ///
    /// ```
    /// # use phalanx_simulation::{Network, NetworkOptions};
    /// # let mut network = Network::new(NetworkOptions::default(), 1);
    /// # let node = network.add_plain_nodes(1)[0];
    /// # network.start(node);
    /// let outsider = "192.0.2.1:9".parse().unwrap();
    /// assert!(network.inject(node, outsider, b"noise").unwrap().is_err());
    /// ```
    pub fn inject(
        &mut self,
        node: NodeId,
        from: SocketAddr,
        payload: &[u8],
    ) -> Option<Result<(), DatagramError>> {
        self.world.checker.sender = self.world.hosts.node_at(from);
        let result = self.command(node, |membership, now| {
            membership.handle_datagram(now, payload)
        });
        self.world.checker.sender = None;
        result
    }
}

// Views.
impl Network {
    /// Returns the virtual time.
    #[must_use]
    pub const fn now(&self) -> Timestamp {
        self.world.now()
    }

    /// Returns the time as a node's process sees it, or the node's wall clock if it does not run.
    #[must_use]
    pub fn time_at(&self, node: NodeId) -> Timestamp {
        self.world.time_at(node)
    }

    /// Returns all nodes, in the order in which they were added.
    #[must_use]
    pub fn nodes(&self) -> Vec<NodeId> {
        self.world.hosts.nodes().collect()
    }

    /// Returns the state machine of a node, or `None` if the node does not run.
    #[must_use]
    pub fn membership(&self, node: NodeId) -> Option<&Membership> {
        self.world.membership(node)
    }

    /// Removes the state machine of a node and returns it unchanged, so that a caller can drive it.
    /// The process ends as in a crash.
    pub fn take_membership(&mut self, node: NodeId) -> Option<Membership> {
        let process = self.world.end_process(node)?;
        Some(process.membership)
    }

    /// Returns whether a node is running. A paused node counts as running.
    #[must_use]
    pub fn is_running(&self, node: NodeId) -> bool {
        self.world.hosts.process(node).is_some()
    }

    /// Returns the state that one running node has recorded for another, or `None` if it has no
    /// record or does not run.
    #[must_use]
    pub fn state_seen_by(&self, observer: NodeId, subject: NodeId) -> Option<MemberState> {
        self.world.checker.views().state(observer, subject)
    }

    /// Returns the number of live members in a node's view, itself included, or 0 if the node does
    /// not run.
    #[must_use]
    pub fn live_members_seen_by(&self, observer: NodeId) -> usize {
        let others = self.world.checker.views().live(observer);
        usize::from(self.is_running(observer)) + others
    }

    /// Returns whether every running node sees exactly the running nodes as alive.
    #[must_use]
    pub fn views_are_complete(&self) -> bool {
        let mut running = self.nodes();
        running.retain(|node| self.is_running(*node));
        let is_alive = |observer: NodeId, subject: NodeId| {
            let state = self.state_seen_by(observer, subject);
            observer == subject || state == Some(MemberState::Alive)
        };
        // The numbers are compared first, because that is cheap.
        let counts_agree =
            |observer: &NodeId| self.live_members_seen_by(*observer) == running.len();
        let sees_all =
            |observer: &NodeId| running.iter().all(|subject| is_alive(*observer, *subject));
        running.iter().all(counts_agree) && running.iter().all(sees_all)
    }

    /// Returns the traffic that a node has sent in all its processes.
    #[must_use]
    pub fn traffic(&self, node: NodeId) -> &NodeTraffic {
        self.world.fabric.traffic(node)
    }

    /// Returns the transcript of the run so far.
    #[must_use]
    pub const fn transcript(&self) -> &Transcript {
        &self.world.transcript
    }
}
