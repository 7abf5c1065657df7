//! Tests the daemon in its gateway role.

use crate::cli::fixture::{BrokerFixture, BrokerSecurity, TIMEOUT, phalanx};
use crate::support::{ChildProcess, wait_until};

#[test]
fn named_nodes_are_healthy_with_cluster_size_zero() {
    const SIZE: &str = "ZEEBE_GATEWAY_CLUSTER_CLUSTERSIZE";
    let fixture = BrokerFixture::new(3);
    let start = |n: usize, variables: &[(&str, String)]| {
        let (id, port, admin) = (format!("web-{n}"), fixture.port(n), fixture.admin_port(n));
        let args = format!(
            "gateway --id {id} --bind 127.0.0.1:{port} --management-port {admin} \
             --join 127.0.0.1:{}",
            fixture.port(0)
        );
        let mut command = phalanx(variables);
        ChildProcess::spawn(&id, command.args(args.split(' ')), fixture.directory())
    };
    let wait_for_status = |n: usize, code: i32, words: &str| {
        wait_until(words, TIMEOUT, || match fixture.run_admin(n, &["status"]) {
            (seen, out, _) if seen == Some(code) && out.contains(words) => Ok(()),
            other => Err(format!("{other:?}")),
        })
    };
    let unconfigured = start(0, &[]);
    wait_for_status(0, 1, "set clusterSize to 0");
    drop(unconfigured);

    let _nodes = [0, 1, 2].map(|n| start(n, &[(SIZE, "0".to_owned())]));
    for n in 0..3 {
        wait_for_status(n, 0, "3 of 3 alive");
    }
}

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
