//! A DNS name that lists the running processes after a lag, as a headless Service does.

use std::net::IpAddr;
use std::time::Duration;

use super::nodes::NodeId;
use phalanx_common::Timestamp;

/// How far a name lags behind the processes.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct DnsLag {
    /// The delay between a process starting and its address being listed.
    pub(crate) add_after: Duration,
    /// The delay between a process ending, in whatever way, and its address being dropped.
    pub(crate) remove_after: Duration,
}

/// When and where every process has run.
#[derive(Debug, Default)]
pub(crate) struct ProcessLog(Vec<Lifetime>);

#[derive(Debug)]
struct Lifetime {
    node: NodeId,
    ip: IpAddr,
    started_at: Timestamp,
    ended_at: Option<Timestamp>,
}

impl ProcessLog {
    pub(crate) fn record_start(&mut self, now: Timestamp, node: NodeId, ip: IpAddr) {
        self.0.push(Lifetime {
            node,
            ip,
            started_at: now,
            ended_at: None,
        });
    }

    /// Records the end of a node's process, unless it has already ended.
    pub(crate) fn record_end(&mut self, now: Timestamp, node: NodeId) {
        if let Some(latest) = self.0.iter_mut().rfind(|it| it.node == node) {
            latest.ended_at.get_or_insert(now);
        }
    }

    /// Returns the addresses that a name with the given lag lists, in ascending order.
    pub(crate) fn listed(&self, now: Timestamp, lag: DnsLag) -> Vec<IpAddr> {
        let listed = self.0.iter().filter(|it| {
            it.started_at + lag.add_after <= now
                && it.ended_at.is_none_or(|at| now < at + lag.remove_after)
        });
        let mut ips: Vec<_> = listed.map(|it| it.ip).collect();
        ips.sort_unstable();
        ips.dedup();
        ips
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_follows_processes_after_lag() {
        let lag = DnsLag {
            add_after: Duration::from_secs(5),
            remove_after: Duration::from_secs(30),
        };
        let (old, new) = ([10, 0, 0, 1].into(), [10, 0, 0, 2].into());
        let mut log = ProcessLog::default();
        log.record_start(Timestamp::from_secs(0), NodeId(0), old);
        log.record_end(Timestamp::from_secs(10), NodeId(0));
        log.record_end(Timestamp::from_secs(15), NodeId(0));
        log.record_start(Timestamp::from_secs(20), NodeId(0), new);
        let rows: [(u64, &[IpAddr]); _] = [
            (4, &[]),
            (5, &[old]),
            (25, &[old, new]),
            (39, &[old, new]),
            (40, &[new]),
        ];
        for (at, expected) in rows {
            assert_eq!(
                log.listed(Timestamp::from_secs(at), lag),
                expected,
                "{at} s"
            );
        }
    }
}
