//! Commands, endpoints and library calls on a node that knows many members.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Result, ensure};
use phalanx::admin::{AdminConfig, AdminServer};
use phalanx::{LiveView, Node, NodeBuilder};
use tokio::io::{AsyncReadExt, AsyncWriteExt, copy, sink};
use tokio::net::TcpStream;
use tokio::task::JoinSet;

use crate::cluster::Cluster;
use crate::meter::{Meter, list};

const TIMEOUT: Duration = Duration::from_secs(5);
/// How much of the backlog a client reads, since an event stream has no end.
const READ_LEN_MAX: u64 = 3_000_000;

pub(crate) async fn measure(meter: &mut Meter, scale: usize) -> Result<()> {
    let size = 310 * scale;
    let mut cluster = Cluster::start().await?;
    let (admin, _server) = serve(&cluster.contact).await?;
    for _ in 0..size {
        cluster.add_member().await?;
    }
    let node = &cluster.contact;
    commands(meter, size, admin).await?;
    for path in [
        "/certificates",
        "/events/recent",
        "/members",
        "/metadata",
        "/metrics",
        "/problems",
        "/topology",
    ] {
        let case = format!("GET {path}: members");
        meter
            .call(&case, size, async || get(admin, path).await)
            .await?;
    }
    views(meter, size, node).await?;
    node.abort().await;

    let node = builder("lone").start().await?;
    subscribers(meter, scale, &node).await?;
    changes(meter, scale, &node).await?;
    node.abort().await;
    Ok(())
}

fn builder(id: &str) -> NodeBuilder {
    Node::builder().member_id(id).bind("127.0.0.1:0")
}

/// Serves a node's management port until the returned tasks are dropped.
pub(crate) async fn serve(node: &Node) -> Result<(SocketAddr, JoinSet<()>)> {
    let mut config = AdminConfig::default();
    config.port = Some(0);
    let server = AdminServer::bind(&config).await?;
    let addr = server.addr().expect("the port is enabled");
    let mut tasks = JoinSet::new();
    tasks.spawn(server.serve(node.clone(), node.events()));
    Ok((addr, tasks))
}

/// Fetches `path` and discards the body.
pub(crate) async fn get(admin: SocketAddr, path: &str) -> Result<u64> {
    Ok(copy(&mut open(admin, path).await?, &mut sink()).await?)
}

/// Requests `path`, and reads no more than the response's status.
async fn open(admin: SocketAddr, path: &str) -> Result<TcpStream> {
    let mut stream = TcpStream::connect(admin).await?;
    let request = format!("GET {path} HTTP/1.0\r\n\r\n");
    stream.write_all(request.as_bytes()).await?;
    let mut status = [0; 12];
    stream.read_exact(&mut status).await?;
    ensure!(status == *b"HTTP/1.0 200", "{}", status.escape_ascii());
    Ok(stream)
}

async fn commands(meter: &mut Meter, size: usize, admin: SocketAddr) -> Result<()> {
    let all_alive = list(size, ",", |n| format!("member-{}=alive", n + 1));
    for (command, args) in [
        ("certs reload", ""),
        ("events", ""),
        ("members", ""),
        ("members --format json", ""),
        ("members --metadata", " name=member-7"),
        ("members --until", &format!(" {all_alive}")),
        ("metadata", ""),
        ("metadata --format json", ""),
        ("metadata --of", " member-7"),
        ("status", ""),
    ] {
        let args = format!("{command}{args} --admin {admin}");
        meter
            .command(&format!("{command}: members"), size, &args)
            .await?;
    }
    Ok(())
}

async fn views(meter: &mut Meter, size: usize, node: &Node) -> Result<()> {
    type Call = fn(&Node) -> usize;
    let calls: [(_, Call); _] = [
        ("LiveView::filter", |node| {
            node.live().filter(|it| it.get("name").is_some()).len()
        }),
        ("LiveView::owner", |node| {
            node.live().owner("key").iter().count()
        }),
        ("LiveView::owners", |node| {
            node.live().owners("key", node.live().len() / 3).len()
        }),
        ("LiveView::with", |node| {
            node.live().with("name", "member-7").len()
        }),
        ("Node::diagnosis", |node| node.diagnosis().problems.len()),
        ("Node::members", |node| node.members().len()),
        ("Node::metrics_text", |node| node.metrics_text().len()),
    ];
    for (name, call) in calls {
        meter
            .call(&format!("{name}: members"), size, async || Ok(call(node)))
            .await?;
    }
    let replay = async || {
        let mut changes = node.member_changes();
        for _ in 0..size {
            changes.next().await;
        }
        Ok(())
    };
    meter
        .call("Node::member_changes: members", size, replay)
        .await
}

async fn changes(meter: &mut Meter, scale: usize, node: &Node) -> Result<()> {
    let size = 23 * scale;
    let mut version = 0;
    let update = async || {
        version += 1;
        let changes = (0..size).map(|n| (format!("{n:0120}"), Some(version.to_string())));
        Ok(node.update_metadata(changes).await?)
    };
    meter
        .call("Node::update_metadata: keys", size, update)
        .await?;

    let size = 93 * scale;
    let contacts = || (0..size).map(|n| format!("127.3.{}.{}:9", n / 200, n % 200 + 1));
    let build = async || Ok(builder("unstarted").contact_points(contacts()).config()?);
    meter
        .call("NodeBuilder::contact_points: contact points", size, build)
        .await?;
    let replace = async || {
        node.set_contact_points(contacts()).await?;
        Ok(node.set_contact_points(contacts().take(1)).await?)
    };
    meter
        .call("Node::set_contact_points: contact points", size, replace)
        .await
}

/// Measures clients that request a backlog of several megabytes and all stall before reading it.
async fn subscribers(meter: &mut Meter, scale: usize, node: &Node) -> Result<()> {
    let cases = [
        "GET /events: stalled clients",
        "GET /events/recent: stalled clients",
    ];
    if !cases.iter().any(|case| meter.selects(case)) {
        return Ok(());
    }
    let (admin, _server) = serve(node).await?;
    // Each member's metadata is announced in an event that lists its keys.
    let keys: Vec<_> = (0..230).map(|n| format!("{n:0120}")).collect();
    for number in 0..150 {
        let id = format!("publisher-{number}");
        let joiner = builder(&id).contact_point(node.addr());
        let joiner = keys.iter().fold(joiner, |it, key| it.metadata(key, "v"));
        let publisher = joiner.start().await?;
        let has_keys = |view: &LiveView| view.get(&id).is_some_and(|it| it.get(&keys[0]).is_some());
        node.wait_until(has_keys).await?;
        publisher.leave(TIMEOUT).await;
    }
    let resumed = format!("/events?after={}-1", node.local().record().generation.get());
    let size = 7 * scale;
    for (case, path) in cases.into_iter().zip([&resumed, "/events/recent"]) {
        let stall = async || {
            let mut streams = Vec::new();
            for _ in 0..size {
                streams.push(open(admin, path).await?);
            }
            for stream in streams {
                copy(&mut stream.take(READ_LEN_MAX), &mut sink()).await?;
            }
            Ok(())
        };
        meter.call(case, size, stall).await?;
    }
    Ok(())
}
