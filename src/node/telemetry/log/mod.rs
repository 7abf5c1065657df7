//! Writes the log for operators. Each event has one line, and uses the same terms as JSON, metrics
//! and docs.
//!
//! Other nodes can trigger some lines at any rate: outsiders by connecting, and members by failing
//! and recovering. A [`LogLimiter`] rate-limits those lines. Member events are published even when
//! their lines are suppressed, so that events and views always agree, and counters are never
//! limited.

use std::collections::{BTreeSet, VecDeque};
use std::io;
use std::net::SocketAddr;

use super::isolation::DNS_GRACE_PERIOD;
use super::log_limiter::LogLimiter;
use crate::error::StopReason;
use crate::runtime::system::resource_limit_remedy;
use crate::transport::LinkError;
use phalanx_gossip::event::{Event, EventDetails, Severity};
use phalanx_gossip::member::{Generation, Incarnation, MemberId};
use phalanx_gossip::wire::correlation_id::CorrelationId;
use phalanx_gossip::wire::refusal::RefusalCode;
use phalanx_time::{ErrorChain, Timestamp};
use tracing::Level;
use tracing::field::display;

/// The maximum number of stored refusals. One attempt at all contact points causes fewer.
const REFUSALS_MAX: usize = 64;

/// The target of the line with which a refused node stops. A program that prints the
/// [`StopReason`] itself can switch it off.
#[doc(hidden)]
pub const STOP_LOG_TARGET: &str = "phalanx_node::stop";

/// Logs at a level chosen at run time, which the `tracing` macros don't support.
macro_rules! log_at {
    ($level:expr, $($line:tt)+) => {
        match $level {
            Level::ERROR => tracing::error!($($line)+),
            Level::WARN => tracing::warn!($($line)+),
            Level::INFO => tracing::info!($($line)+),
            _ => tracing::debug!($($line)+),
        }
    };
}

/// The log of one node.
#[derive(Debug)]
pub(crate) struct NodeLog {
    /// The id of the node. Each line about an event has it, because a program can run several
    /// nodes.
    node: MemberId,
    limiter: LogLimiter<(Level, &'static str, RefusalCode)>,
    /// Limits each kind of line separately for each member, so that a run of suspicions cannot
    /// hide a death.
    member_limiter: LogLimiter<(Level, &'static str, MemberId)>,
    /// The latest refusals by this node and by others.
    refusals: VecDeque<LoggedRefusal>,
    /// The codes whose remedies were already logged.
    explained: BTreeSet<RefusalCode>,
    /// A refused join that is not logged yet. If it stops the node, one line reports both.
    refused_join: Option<Event>,
}

/// A refusal, with the data that the last line of a node needs.
#[derive(Clone, Debug, Default)]
pub(crate) struct LoggedRefusal {
    pub(crate) correlation: Option<CorrelationId>,
    /// True if this node refused the other end.
    pub(crate) by_us: bool,
    /// The exact error, if this node knows it.
    pub(crate) detail: Option<String>,
}

impl NodeLog {
    pub(crate) fn new(node: MemberId) -> Self {
        Self {
            node,
            limiter: LogLimiter::new(),
            member_limiter: LogLimiter::new(),
            refusals: VecDeque::new(),
            explained: BTreeSet::new(),
            refused_join: None,
        }
    }

    /// Logs a failed dial, as far as no refusal will report it.
    pub(crate) fn dial_failed(&mut self, now: Timestamp, addr: SocketAddr, error: &LinkError) {
        if let Some(source) = &error.source
            && let Some(remedy) = resource_limit_remedy(source)
        {
            return self.resource_exhausted(now, "failed to dial", source, remedy);
        }
        let chain = ErrorChain(error);
        let correlation = error.correlation.map(display);
        if error.code == RefusalCode::HandshakeTimeout
            && self.allow(now, Level::INFO, "failed to open a connection", error.code)
        {
            tracing::info!(%addr, error = %chain, correlation, "failed to open a connection");
        } else {
            tracing::debug!(%addr, error = %chain, correlation, "failed to open a connection");
        }
    }

    /// Logs a warning if a node that advertises loopback dials another machine, because that
    /// machine cannot dial back.
    pub(crate) fn warn_if_loopback_advertised(
        &mut self,
        now: Timestamp,
        addr: SocketAddr,
        advertised: SocketAddr,
    ) {
        let is_cut_off = advertised.ip().is_loopback() && !addr.ip().is_loopback();
        let kind = (
            Level::WARN,
            "loopback is advertised",
            RefusalCode::OwnAddress,
        );
        if is_cut_off && self.limiter.is_first(now, kind) {
            let remedy = if addr.is_ipv6() && advertised.is_ipv4() {
                "set host to `::`"
            } else {
                "set advertisedHost (advertised_host in Rust) to one of this machine's addresses, \
                 and do the same for host (bind_host in Rust) if it is loopback"
            };
            tracing::warn!(
                %advertised,
                "{addr} cannot reach this node because it advertises a loopback address; {remedy}"
            );
        }
    }

    /// Logs that the system could not accept a connection.
    pub(crate) fn accept_failed(&mut self, now: Timestamp, error: &io::Error) {
        let remedy = resource_limit_remedy(error).unwrap_or("retrying ten times a second");
        self.resource_exhausted(now, "cannot accept connections", error, remedy);
    }

    /// Logs an error that repeats until an operator fixes it, once a minute.
    fn resource_exhausted(
        &mut self,
        now: Timestamp,
        what: &'static str,
        error: &io::Error,
        remedy: &str,
    ) {
        self.report_suppressed(now);
        if self
            .limiter
            .is_first(now, (Level::WARN, what, RefusalCode::Unspecified))
        {
            tracing::warn!(%error, remedy, "{what}");
        }
    }

    /// Logs that the loop was woken late. A pause of the process can cause that, and also a flood
    /// of messages.
    pub(crate) fn woken_late(&mut self, now: Timestamp) {
        if self.allow(now, Level::INFO, "woken late", RefusalCode::Unspecified) {
            tracing::info!("process was paused; catching up on pending messages first");
        }
    }

    /// Logs why a signed identity is refused, unless a refusal has already reported that.
    pub(crate) fn identity_refused(&mut self, now: Timestamp, error: &str) {
        if self.allow(
            now,
            Level::WARN,
            "refused a signed identity",
            RefusalCode::CertificateRejected,
        ) {
            tracing::warn!(error, "refused a signed identity");
        }
    }

    /// Logs an event, subject to rate limits, and returns whether to publish it. Only excess
    /// refusals are dropped, since outsiders could otherwise flood subscribers with them.
    pub(crate) fn event(&mut self, now: Timestamp, event: &Event) -> bool {
        self.record_dial_back(event);
        if let Event::Stopped {
            code,
            addr,
            correlation,
            ..
        } = *event
        {
            self.stopped(code, addr, correlation);
            return true;
        }
        self.flush();
        if matches!(event, Event::JoinRefused { .. }) {
            self.refused_join = Some(event.clone());
            return true;
        }
        let mut details = event.details();
        // Nodes that start together can form several clusters until DNS has all their addresses.
        if let Event::ClustersMerged { older, .. } = event
            && now < older.formed_at() + DNS_GRACE_PERIOD
        {
            details.severity = Severity::Info;
        }
        let level = level_of(details.severity);
        if let Event::Refused { code, .. } = event
            && !self.allow(now, level, details.message, *code)
        {
            return false;
        }
        if let Some(member) = unstable_member(event) {
            self.report_suppressed(now);
            let kind = (level, details.message, member.clone());
            if !self.member_limiter.allow(now, kind) {
                return true;
            }
        }
        // The node that refuses has the details, so its operator may be the one to act.
        let is_ours = details.by_us == Some(true) && details.severity == Severity::Warning;
        let remedy = details
            .code
            .filter(|code| is_ours && self.explained.insert(*code));
        self.write(&details, remedy);
        true
    }

    /// Logs the refused join that [`Self::event`] has held back. Call it when the state machine has
    /// no more outputs.
    pub(crate) fn flush(&mut self) {
        let Some(event) = self.refused_join.take() else {
            return;
        };
        let mut details = event.details();
        if self.refusal(details.correlation).by_us {
            details.message = "this node cannot join because it refused a contact point";
        }
        let code = details.code.map(|code| code.root_cause(details.cause));
        let remedy = code.filter(|code| self.explained.insert(*code));
        self.write(&details, remedy);
    }

    /// Logs why the node stops, instead of the refusal that has caused it.
    fn stopped(
        &mut self,
        code: RefusalCode,
        addr: Option<SocketAddr>,
        correlation: Option<CorrelationId>,
    ) {
        self.refused_join
            .take_if(|event| event.details().addr == addr);
        self.flush();
        let reason = self.stop_reason(code, addr, correlation);
        let correlation = correlation.map(display);
        tracing::error!(target: STOP_LOG_TARGET, %code, correlation, node = %self.node, "{reason}");
    }

    /// Returns the reason for [`Event::Stopped`], with the known facts about its refusal.
    pub(crate) fn stop_reason(
        &self,
        code: RefusalCode,
        addr: Option<SocketAddr>,
        correlation: Option<CorrelationId>,
    ) -> StopReason {
        let LoggedRefusal { by_us, detail, .. } = self.refusal(correlation);
        StopReason::Refused {
            code,
            addr,
            by_us,
            detail,
            correlation,
        }
    }

    /// Logs an event that the application does not receive.
    pub(crate) fn suppressed_event(&mut self, event: &Event) {
        self.record_dial_back(event);
        let mut details = event.details();
        details.severity = Severity::Debug;
        self.write(&details, None);
    }

    /// Returns the known facts about the refusal of a connection.
    pub(crate) fn refusal(&self, correlation: Option<CorrelationId>) -> LoggedRefusal {
        let found = self
            .refusals
            .iter()
            .find(|refusal| refusal.correlation == correlation);
        found.cloned().unwrap_or_default()
    }

    /// Remembers a refusal for later log lines. Call this before logging its event.
    pub(crate) fn record_refusal(&mut self, refusal: LoggedRefusal) {
        self.refusals.truncate(REFUSALS_MAX);
        self.refusals.push_front(refusal);
    }

    /// Explains the latest refusal if it was caused by a failed dial-back.
    fn record_dial_back(&mut self, event: &Event) {
        if let Event::JoinRefused {
            dialed_back: Some(addr),
            ..
        } = event
            && let Some(refusal) = self.refusals.front_mut()
        {
            let detail = format!("the contact point cannot reach this node at {addr}");
            refusal.detail.get_or_insert(detail);
        }
    }

    /// Logs how many lines were suppressed in the windows that have ended, at those lines' level.
    pub(crate) fn report_suppressed(&mut self, now: Timestamp) {
        for ((level, what, code), lines) in self.limiter.take_suppressed(now) {
            log_at!(
                level, lines, %code,
                "suppressed repeated log lines in the last minute: {what}"
            );
        }
        for ((level, what, member), lines) in self.member_limiter.take_suppressed(now) {
            log_at!(
                level, lines, %member,
                "suppressed repeated log lines in the last minute: {what}"
            );
        }
    }

    fn allow(
        &mut self,
        now: Timestamp,
        level: Level,
        what: &'static str,
        code: RefusalCode,
    ) -> bool {
        self.report_suppressed(now);
        self.limiter.allow(now, (level, what, code))
    }

    /// Writes one line with the fields of the event, and with the remedy for `refused`.
    fn write(&self, details: &EventDetails<'_>, refused: Option<RefusalCode>) {
        let remedy = refused.map(|code| code.help().remedy_and_command());
        let error = details
            .code
            .and_then(|_| self.refusal(details.correlation).detail);
        // Other events only happen to be reported while the driver handles a connection.
        let parent = details
            .correlation
            .and_then(|_| tracing::Span::current().id());
        log_at!(
            level_of(details.severity),
            parent: parent,
            peer = details.peer.map(display),
            member = details.member.map(display),
            addr = details.addr.map(display),
            generation = details.generation.map(Generation::get),
            incarnation = details.incarnation.map(Incarnation::get),
            version = details.version,
            by = details.by.map(display),
            code = details.code.map(display),
            cause = details.cause.map(display),
            after = details.after.map(tracing::field::debug),
            correlation = details.correlation.map(display),
            error,
            acknowledged = details.acknowledged,
            cluster = details.cluster.map(|cluster| display(cluster.describe())),
            merged = details.merged.map(|merged| display(merged.describe())),
            node = %self.node,
            remedy,
            "{}",
            details.message
        );
    }
}

const fn level_of(severity: Severity) -> Level {
    match severity {
        Severity::Error => Level::ERROR,
        Severity::Warning => Level::WARN,
        Severity::Info => Level::INFO,
        _ => Level::DEBUG,
    }
}

/// Returns the member if the event is one that a bad link or a struggling process can repeat
/// indefinitely.
const fn unstable_member(event: &Event) -> Option<&MemberId> {
    match event {
        Event::MemberDied { record, .. }
        | Event::MemberJoined(record)
        | Event::MemberRefuted(record)
        | Event::MemberSuspected { record, .. } => Some(&record.id),
        Event::UdpReachable(id) | Event::UdpUnreachable(id) => Some(id),
        _ => None,
    }
}

#[cfg(test)]
mod tests;
