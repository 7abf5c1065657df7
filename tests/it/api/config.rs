//! Tests loading the daemon's settings from an embedding application and then adjusting them with
//! the builder.

use std::error::Error;
use std::path::Path;
use std::{env, fs};

use phalanx::admin::{AdminConfig, AdminServer};
use phalanx::members::Role;
use phalanx::simulation::for_each_seed;
use phalanx::{Node, NodeBuilder, config};
use phalanx_test_support::{assert_child_passes, child_test, in_own_process, is_child_test};

use crate::support::free_ports;
use crate::support::http::{request, request_with};

fn load(role: Role, yaml: &str) -> Result<NodeBuilder, config::ConfigError> {
    assert!(
        is_child_test(),
        "loading reads the environment; use `in_own_process`"
    );
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, yaml).unwrap();
    config::load(role, Some(file.path()))
}

#[test]
fn builder_overrides_loaded_settings() {
    in_own_process(|| {
        let yaml = "zeebe.broker:\n  network.host: 10.0.0.1\n  \
        cluster: {nodeId: 2, clusterSize: 3, clusterName: shop, initialContactPoints: a:1}";
        let config = load(Role::Broker, yaml)
            .unwrap()
            .bind("10.0.0.2:1")
            .voters(["a"])
            .contact_point("b:2")
            .config()
            .unwrap();
        assert_eq!(config.member_id.unwrap().as_str(), "2");
        assert_eq!(config.cluster_name, "shop");
        assert_eq!(
            config.advertised_host, None,
            "`bind` should clear the advertised host taken from the file"
        );
        assert_eq!(config.voters, ["a".parse::<phalanx::MemberId>().unwrap()]);
        assert_eq!(config.contact_points.len(), 2);
    });
}

#[test]
fn loaded_gateway_needs_no_member_id() {
    in_own_process(|| {
        let config = load(Role::Gateway, "").unwrap().config().unwrap();
        assert_eq!((config.role, config.member_id), (Role::Gateway, None));
    });
}

#[test]
fn load_error_is_readable_when_returned_from_main() {
    in_own_process(|| {
        let error = load(Role::Broker, "zeebe.broker.cluster.token: ''").unwrap_err();
        assert_eq!(format!("{error:?}"), error.to_string());
        assert!(error.to_string().contains("zeebe.broker.cluster.token"));
    });
}

/// Setting the variable in this process would affect other tests, so the test reruns itself in a
/// child process.
#[test]
fn load_reads_process_environment() {
    const NAME: &str = "ZEEBE_BROKER_CLUSTER_CLUSTERNAME";
    if is_child_test() {
        let builder = load(Role::Broker, "zeebe.broker.cluster.clusterName: in-file").unwrap();
        assert_eq!(builder.config().unwrap().cluster_name, "in-variable");
        return;
    }
    assert_child_passes(child_test(&[]).env(NAME, "in-variable"));
}

async fn start_with_management_port(file: Option<&Path>) -> Result<Node, Box<dyn Error>> {
    let builder = config::load(Role::Broker, file)?;
    let config = AdminConfig::load(Role::Broker, file)?.ok_or("the management port is disabled")?;
    let admin = AdminServer::bind(&config).await?;
    let (node, events) = builder.start_with(Node::events).await?;
    tokio::spawn(admin.serve(node.clone(), events));
    Ok(node)
}

#[test]
fn loaded_management_port_requires_its_token() {
    const TOKEN: &str = "6f1c9a4be07d3582c4a1f9e6b83d507a";
    if !is_child_test() {
        let port = free_ports(1).start().to_string();
        return assert_child_passes(child_test(&[]).envs([
            ("ZEEBE_BROKER_NETWORK_HOST", "127.0.0.1"),
            ("ZEEBE_BROKER_NETWORK_INTERNALAPI_PORT", "0"),
            ("MANAGEMENT_SERVER_PORT", &port),
            ("MANAGEMENT_SERVER_TOKEN", TOKEN),
        ]));
    }
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let _node = runtime.block_on(start_with_management_port(None)).unwrap();
    let port = env::var("MANAGEMENT_SERVER_PORT").unwrap().parse().unwrap();
    let (head, _) = request(port, "POST", "/leave").unwrap();
    assert!(head.contains(" 401 "), "{head}");
    let bearer = format!("Authorization: Bearer {TOKEN}\r\n");
    let (head, _) = request_with(port, "GET", "/members", &bearer).unwrap();
    assert!(head.contains(" 200 "), "{head}");
}

/// `Node::builder` never reads the environment, so setting a variable wouldn't help.
#[test]
fn builder_advice_names_no_variable() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let subscriber = tracing_subscriber::fmt()
        .with_writer(file.reopen().unwrap())
        .finish();
    let _default = tracing::subscriber::set_default(subscriber);
    for_each_seed([1], async |network| {
        let _one = network.node(1).start().await?;
        let plaintext = network
            .node(2)
            .configure(|config| config.credentials = None);
        let with_token = network.node(3).token("6f1c9a4be07d3582c4a1f9e6b83d507a");
        for (builder, remedy) in [(plaintext, "enable TLS"), (with_token, "token")] {
            let builder = builder.configure(|config| config.contact_points.truncate(1));
            let error = builder.start().await?.ready().await.unwrap_err();
            let text = format!("{error:?}");
            assert!(text.contains(remedy) && !text.contains("ZEEBE_"), "{text}");
        }
        Ok(())
    });
    let log = fs::read_to_string(file.path()).unwrap();
    assert!(log.contains("explicit_plaintext(true)"), "{log}");
    assert!(!log.contains("ZEEBE_"), "{log}");
}
