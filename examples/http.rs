//! Serves an axum router over Phalanx. Clients address it by member id, and it needs no port or
//! certificate of its own.

use std::error::Error;

use axum::body::{Body, to_bytes};
use axum::{Router, extract::ConnectInfo, routing::get};
use phalanx::{Node, http::HttpPeer, testing};

/// Calls member 1 from member 2 and returns the response.
pub(crate) async fn run(nodes: &[Node]) -> Result<String, Box<dyn Error + Send + Sync>> {
    // `ConnectInfo` identifies the calling member. If you don't need that, pass the router straight
    // to `axum::serve`.
    let hello = async |ConnectInfo(peer): ConnectInfo<HttpPeer>| format!("hello, member {peer}");
    let router = Router::new().route("/hello", get(hello));
    let service = router.into_make_service_with_connect_info::<HttpPeer>();

    let listener = nodes[0].messenger().listener("http");
    let leaving = listener.leaving();
    let server = axum::serve(listener, service).with_graceful_shutdown(leaving);
    tokio::spawn(server.into_future());

    // The URI's host is the member id.
    let client = nodes[1].messenger().http_client("http");
    let response = client.get("http://1/hello".parse()?).await?;
    let body = to_bytes(Body::new(response.into_body()), usize::MAX).await?;
    Ok(String::from_utf8(body.to_vec())?)
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error + Send + Sync>> {
    let nodes = testing::cluster(2).await;
    println!("{}", run(&nodes).await?);
    Ok(())
}
