//! Tests the daemon in its gateway role.

use crate::cli::fixture::{BrokerFixture, BrokerSecurity, TIMEOUT, phalanx};
use crate::support::{ChildProcess, wait_until};

/// A deployment's replicas share the same environment, and here they even share a host.
#[test]
fn gateways_with_identical_config_all_join() {
    let fixture = BrokerFixture::new(1);
    let broker = fixture.start(0, &BrokerSecurity::Plain);
    let variables = [
        ("ZEEBE_GATEWAY_CLUSTER_HOST", "127.0.0.1".to_owned()),
        ("ZEEBE_GATEWAY_CLUSTER_PORT", "0".to_owned()),
        (
            "ZEEBE_GATEWAY_CLUSTER_INITIALCONTACTPOINTS",
            format!("127.0.0.1:{}", fixture.port(0)),
        ),
        ("MANAGEMENT_SERVER_PORT", "-1".to_owned()),
    ];
    let gateways: Vec<ChildProcess> = (0..3)
        .map(|replica| {
            let mut command = phalanx(&variables);
            let name = format!("gateway{replica}");
            ChildProcess::spawn(&name, command.arg("gateway"), fixture.directory())
        })
        .collect();
    wait_until("the broker sees three gateways", TIMEOUT, || {
        let states = broker.states()?;
        let is_gateway = |(id, state): &(&String, &String)| {
            id.starts_with("gateway-") && state.as_str() == "alive"
        };
        match states.iter().filter(is_gateway).count() {
            3 => Ok(()),
            _ => Err(format!("{states:?}")),
        }
    });
    drop(gateways);
}
