//! `phalanx status` summarises the health of a running node and its cluster.

use serde::Serialize;

use super::members::settled_topology;
use crate::client::{self, ClientArgs};
use crate::term::exit::{CommandResult, fail_unless};
use crate::term::output::print_result;
use phalanx_admin::{CertificatesView, TopologyView};
use phalanx_gossip::member::{MemberState, Role};
use phalanx_node::wall_clock;
use phalanx_protocol::membership::QuorumStatus;
use phalanx_time::UtcDateTime;

/// The maximum number of failing members or contact points to list.
const IDS_SHOWN: usize = 5;
/// This check is shown as a warning, because a cluster's first node fails it until the second node
/// starts.
const CONTACTS_CHECK: &str = "contacts";

#[derive(Serialize)]
struct StatusReport {
    ok: bool,
    checks: Vec<StatusCheck>,
}

/// One line of output.
#[derive(Serialize)]
struct StatusCheck {
    name: &'static str,
    ok: bool,
    text: String,
}

pub(crate) fn run(target: &ClientArgs) -> CommandResult {
    client::block_on(async {
        let topology = settled_topology(target).await?;
        let is_ready = client::is_ready(&target.admin).await?;
        let certificates = match client::get_for_output(target, "/certificates").await {
            Ok(certificates) => Some(certificates),
            Err(error) if error.is_not_found() => None,
            Err(error) => return Err(error.into()),
        };
        let mut checks = vec![
            node(&topology, is_ready),
            cluster(&topology),
            members(&topology),
            quorum(&topology),
            certificate(certificates.as_ref()),
        ];
        checks.extend(contacts(&topology));
        let ok = checks.iter().all(|check| check.ok);
        print_result(target.format, &StatusReport { ok, checks }, human)?;
        fail_unless(ok)
    })
}

fn human(report: &StatusReport) -> String {
    let line = |StatusCheck { name, ok, text }: &StatusCheck| {
        let verdict = match (ok, *name) {
            (true, _) => "ok",
            (false, CONTACTS_CHECK) => "WARN",
            (false, _) => "FAIL",
        };
        format!("{name:<13}{verdict:<6}{text}")
    };
    let lines: Vec<_> = report.checks.iter().map(line).collect();
    lines.join("\n")
}

fn node(topology: &TopologyView, is_ready: bool) -> StatusCheck {
    let local = topology.members.iter().find(|member| member.is_self);
    let address = local.map_or_else(String::new, |local| format!(" at {}", local.address));
    let state = if is_ready { "is ready" } else { "is not ready" };
    StatusCheck {
        name: "node",
        ok: is_ready,
        text: format!("member {}{address} {state}", topology.observer),
    }
}

fn cluster(topology: &TopologyView) -> StatusCheck {
    let members = topology.members.iter();
    let brokers = members
        .filter(|it| it.role == Role::Broker && it.state.is_live())
        .count();
    let name = &topology.cluster.name;
    let (ok, text) = match topology.cluster_size {
        Some(size) if brokers < size as usize => {
            (false, format!("{name} has {brokers} of {size} brokers"))
        }
        _ => (true, name.clone()),
    };
    StatusCheck {
        name: "cluster",
        ok,
        text,
    }
}

fn members(topology: &TopologyView) -> StatusCheck {
    let current = topology
        .members
        .iter()
        .filter(|member| member.state != MemberState::Left);
    let problems = current.clone().filter_map(|member| {
        let problem = match member.state {
            MemberState::Alive if member.udp_unreachable => "not reachable over UDP",
            MemberState::Alive => return None,
            state => state.as_str(),
        };
        Some(format!("; member {} is {problem}", member.id))
    });
    let mut problems: Vec<_> = problems.collect();
    // Count expected brokers that have never joined, since they don't appear in the view.
    let brokers = current.clone().filter(|it| it.role == Role::Broker).count();
    let expected = topology.cluster_size.unwrap_or_default() as usize;
    let missing = expected.saturating_sub(brokers);
    match missing {
        0 => {}
        1 => problems.insert(0, "; 1 broker is missing".to_owned()),
        _ => problems.insert(0, format!("; {missing} brokers are missing")),
    }
    let alive = current
        .clone()
        .filter(|member| member.state == MemberState::Alive)
        .count();
    let mut text = format!("{alive} of {} alive", current.count() + missing);
    text.extend(problems.iter().take(IDS_SHOWN).map(String::as_str));
    if problems.len() > IDS_SHOWN {
        text += &format!("; {} more have problems", problems.len() - IDS_SHOWN);
    }
    StatusCheck {
        name: "members",
        ok: problems.is_empty(),
        text,
    }
}

/// Returns a warning if the node is alone because all of its contact points are failing.
fn contacts(topology: &TopologyView) -> Option<StatusCheck> {
    let failures = &topology.contact_failures;
    let mut text = "cannot reach the cluster through any contact point".to_owned();
    for (addr, cause) in failures.iter().take(IDS_SHOWN) {
        text += &format!("; {addr}: {cause}");
    }
    if failures.len() > IDS_SHOWN {
        text += &format!("; {} more failed", failures.len() - IDS_SHOWN);
    }
    (!failures.is_empty()).then_some(StatusCheck {
        name: CONTACTS_CHECK,
        ok: false,
        text,
    })
}

fn quorum(topology: &TopologyView) -> StatusCheck {
    let (ok, text) = match &topology.quorum {
        Some(quorum) => (quorum.status == QuorumStatus::Majority, quorum.to_string()),
        None => (true, "not tracked".to_owned()),
    };
    StatusCheck {
        name: "quorum",
        ok,
        text,
    }
}

fn certificate(certificates: Option<&CertificatesView>) -> StatusCheck {
    let (ok, text) = match certificates {
        Some(CertificatesView {
            subject,
            not_after,
            days_left,
            members,
            ..
        }) => {
            let text = format!("{subject}, expires {not_after}, days left: {days_left}");
            let renew_by = members.first().map(|own| own.renew_by.0);
            match renew_by.filter(|at| *at <= wall_clock()) {
                Some(at) => (
                    false,
                    format!("{text}; renewal overdue since {}", UtcDateTime(at)),
                ),
                None => (true, text),
            }
        }
        None => (true, "none (TLS is disabled)".to_owned()),
    };
    StatusCheck {
        name: "certificate",
        ok,
        text,
    }
}
