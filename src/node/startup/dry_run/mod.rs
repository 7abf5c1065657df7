//! Tests whether a node could join its cluster, for `phalanx doctor`.
//!
//! A dry run behaves as much like the real node as possible. It loads the same files, binds the
//! same port, resolves the same names and runs the same driver, dialing every address with the
//! node's own credentials. The only difference is that contact points validate the join without
//! committing it (see [`Membership::dry_run`](phalanx_protocol::membership::Membership::dry_run)).
//!
//! `while_running` handles the case where the real node is already running.

mod while_running;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::future::join_all;

pub use crate::driver::dry_run::clock_skew::ClockSkew;
pub use crate::driver::dry_run::own_certificate::OwnCertificate;
pub use crate::driver::dry_run::report::{DryRunAttempt, DryRunFailure, DryRunReport, DryRunStep};

use super::start::assemble;
use crate::config::NodeConfig;
use crate::error::StartError;
use while_running::{local_dial_addr, prepare_with_fallback_port, recognize_running_node};

/// Caps the handshake timeout during a dry run, since an operator is waiting for the result.
const DRY_RUN_TIMEOUT: Duration = Duration::from_secs(5);

/// Tries to join through each configured contact point, without actually becoming a member.
///
/// # Errors
///
/// Returns [`StartError`] if a node with this configuration would fail to start. It is not an error
/// for the node to be running already.
pub async fn dry_run_joins(mut config: NodeConfig) -> Result<DryRunReport, StartError> {
    config.handshake_timeout = config.handshake_timeout.min(DRY_RUN_TIMEOUT);
    let (mut resources, in_use) = prepare_with_fallback_port(&config).await?;
    // A real node would wait for its name to resolve, but the operator should hear about it now.
    resources.address.take_resolve_error()?;
    let runtime = &resources.dial_config.runtime;
    let points = &config.contact_points;
    let lookups = points
        .iter()
        .map(|point| runtime.resolve(&point.host, point.port));
    let contacts: Vec<_> = points
        .iter()
        .cloned()
        .zip(join_all(lookups).await)
        .collect();
    let names: BTreeMap<_, Vec<SocketAddr>> = contacts
        .iter()
        .filter_map(|(point, addrs)| Some((point.clone(), addrs.as_ref().ok()?.clone())))
        .collect();
    let mut addrs: BTreeSet<SocketAddr> = names.values().flatten().copied().collect();
    addrs.extend(in_use.as_ref().map(|in_use| local_dial_addr(in_use.addr)));
    let mut report = DryRunReport {
        id: resources.options.local.id.clone(),
        bound: in_use
            .as_ref()
            .map_or(resources.bound, |in_use| in_use.addr),
        advertised: resources.options.local.advertised,
        udp: resources.udp.is_some(),
        is_running: in_use.is_some(),
        certificate: resources.tls.as_ref().map(OwnCertificate::from),
        ready_on_tls_mismatch: resources.options.ready_on_tls_mismatch,
        contacts: Vec::new(),
    };
    let (node, driver) = assemble(&config, resources);
    let count = addrs.len();
    let mut results = driver.dry_run_joins(names, addrs.into_iter().collect());
    let mut attempts = BTreeMap::new();
    while attempts.len() < count
        && let Some(attempt) = results.recv().await
        && let Some(addr) = attempt.addr
    {
        attempts.insert(addr, attempt);
    }
    node.leave(Duration::ZERO).await;
    if let Some(in_use) = in_use
        && !recognize_running_node(&*config.runtime(), &in_use, &mut attempts)
    {
        return Err(in_use.into());
    }
    for (point, addrs) in contacts {
        let attempts = match addrs {
            Ok(addrs) => addrs
                .iter()
                .filter_map(|addr| attempts.get(addr).cloned())
                .collect(),
            Err(error) => vec![DryRunAttempt::unresolved(&error)],
        };
        report.contacts.push((point, attempts));
    }
    Ok(report)
}
