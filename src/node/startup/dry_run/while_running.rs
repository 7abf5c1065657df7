//! Dry runs while the node itself is already running. The node has its port, so the dry run binds
//! another one. The contact points dial back to the advertised address, and reach the running node.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use crate::config::NodeConfig;
use crate::driver::dry_run::report::DryRunAttempt;
use crate::error::StartError;
use crate::runtime::traits::NodeRuntime;
use crate::startup::start::{BoundSockets, prepare};
use crate::transport::Transport;
use crate::transport::tcp::BindError;
use phalanx_gossip::wire::refusal::RefusalCode;

/// Prepares the resources of a node. If its port is in use, binds any free port, and returns the
/// error too.
pub(super) async fn prepare_with_fallback_port(
    config: &NodeConfig,
) -> Result<(BoundSockets, Option<BindError>), StartError> {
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

/// Returns an address at which this machine reaches its own listener.
pub(super) fn local_dial_addr(bound: SocketAddr) -> SocketAddr {
    let ip = match bound.ip() {
        IpAddr::V4(ip) if ip.is_unspecified() => Ipv4Addr::LOCALHOST.into(),
        IpAddr::V6(ip) if ip.is_unspecified() => Ipv6Addr::LOCALHOST.into(),
        ip => ip,
    };
    SocketAddr::new(ip, bound.port())
}

/// Returns whether the node itself has the port. If so, corrects the results.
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
