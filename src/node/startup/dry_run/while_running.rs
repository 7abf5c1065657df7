//! Supports dry runs alongside a node that is already running.
//!
//! Since the running node holds the configured port, the dry run binds a different one. Contact
//! points still dial back to the advertised address, where they reach the running node.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use crate::config::NodeConfig;
use crate::driver::dry_run::report::DryRunAttempt;
use crate::error::StartError;
use crate::runtime::traits::NodeRuntime;
use crate::startup::start::{NodeResources, prepare};
use crate::transport::Transport;
use crate::transport::tcp::BindError;
use phalanx_gossip::wire::refusal::RefusalCode;

/// Prepares a node's resources, falling back to any free port if the configured one is in use. The
/// original bind error is returned as well.
pub(super) async fn prepare_with_fallback_port(
    config: &NodeConfig,
) -> Result<(NodeResources, Option<BindError>), StartError> {
    match prepare(config.clone()).await {
        Err(StartError::Bind(in_use)) if in_use.source.kind() == io::ErrorKind::AddrInUse => {
            let fallback = NodeConfig {
                bind_port: 0,
                advertised_port: config.advertised_port.or(Some(config.bind_port)),
                transport: Transport::Tcp,
                ..config.clone()
            };
            Ok((prepare(fallback).await?, Some(in_use)))
        }
        prepared => Ok((prepared?, None)),
    }
}

/// Returns an address for dialing the listener at `bound` from this machine.
pub(super) fn local_dial_addr(bound: SocketAddr) -> SocketAddr {
    let ip = match bound.ip() {
        IpAddr::V4(ip) if ip.is_unspecified() => Ipv4Addr::LOCALHOST.into(),
        IpAddr::V6(ip) if ip.is_unspecified() => Ipv6Addr::LOCALHOST.into(),
        ip => ip,
    };
    SocketAddr::new(ip, bound.port())
}

/// Returns whether the port is held by our own running node. If so, clears any failures that the
/// running node accounts for.
pub(super) fn recognize_running_node(
    runtime: &dyn NodeRuntime,
    in_use: &BindError,
    attempts: &mut BTreeMap<SocketAddr, DryRunAttempt>,
) -> bool {
    let has_our_id = |attempt: &DryRunAttempt| {
        let failure = attempt.failure.as_ref();
        failure.is_some_and(|failure| failure.code == RefusalCode::MemberIdInUse)
    };
    if !attempts
        .get(&local_dial_addr(in_use.addr))
        .is_some_and(has_our_id)
    {
        return false;
    }
    for (addr, attempt) in attempts {
        let failure = attempt.failure.as_ref();
        let reached_running_node =
            failure.is_some_and(|failure| failure.cause == Some(RefusalCode::NotPending));
        let is_same_port = addr.port() == in_use.addr.port();
        let is_local = runtime.is_local_ip(addr.ip()).unwrap_or(false);
        attempt.is_itself |= has_our_id(attempt) && is_same_port && is_local;
        if reached_running_node || attempt.is_itself {
            attempt.failure = None;
        }
    }
    true
}
