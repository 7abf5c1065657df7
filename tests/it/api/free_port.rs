//! Tests how a node finds a port that is free for both TCP and UDP.

use std::io::ErrorKind;
use std::sync::Arc;

use phalanx_node::runtime::system::SystemRuntime;
use phalanx_node::transport::tcp::{self, BindError};

use super::faulty_runtime::{Fault, FaultyRuntime};
use crate::support::free_ports;

/// Binds `port` on a system that denies the first `reserved` UDP ports, and counts the denials.
fn bind(port: u16, reserved: usize) -> (Result<(), BindError>, usize) {
    let runtime = FaultyRuntime::new(Arc::new(SystemRuntime::default()));
    runtime.inject(Fault::UdpPortsReserved(reserved));
    let bound = tcp::bind_with_udp(([127, 0, 0, 1], port).into(), &*runtime);
    (bound.map(drop), runtime.hits())
}

#[tokio::test]
async fn any_port_skips_reserved_udp_ranges() {
    let (bound, denials) = bind(0, 1_500);
    bound.unwrap();
    assert_eq!(denials, 1_500);
}

#[tokio::test]
async fn any_port_gives_up_if_udp_is_forbidden() {
    let error = bind(0, usize::MAX).0.unwrap_err();
    assert_eq!(error.protocol, "UDP");
    assert_eq!(error.source.kind(), ErrorKind::PermissionDenied);
}

#[tokio::test]
async fn reserved_fixed_port_is_not_retried() {
    let (bound, _) = bind(*free_ports(1).start(), 1);
    assert_eq!(
        bound.unwrap_err().source.kind(),
        ErrorKind::PermissionDenied
    );
}
