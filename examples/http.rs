//! Serves an axum router over Phalanx. Clients address it by member id, and it needs no port or
//! certificate of its own.
//!
//! Requires the `http` and `testing` features. Run with `cargo run --example http`.

use std::error::Error;
use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::{Router, extract::ConnectInfo, routing::get};
use phalanx::{http::HttpPeer, testing};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let nodes = testing::cluster(2).await;
    let (one, two) = (&nodes[0], &nodes[1]);

    // `ConnectInfo` identifies the calling member. If you don't need that, pass the router straight
    // to `axum::serve`.
    let router = Router::new().route("/hello", get(hello));
    let service = router.into_make_service_with_connect_info::<HttpPeer>();

    let listener = one.messenger().listener("http");
    let leaving = listener.leaving();
    let server = axum::serve(listener, service).with_graceful_shutdown(leaving);
    let server = tokio::spawn(server.into_future());

    // The URI's host is the member id.
    let client = two.messenger().http_client("http");
    let response = client.get("http://1/hello".parse()?).await?;
    println!("status: {}", response.status());
    let body = to_bytes(Body::new(response.into_body()), 1024).await?;
    println!("body: {}", str::from_utf8(&body)?);

    for node in nodes {
        node.leave(Duration::from_secs(5)).await;
    }
    server.await??;
    Ok(())
}

async fn hello(ConnectInfo(peer): ConnectInfo<HttpPeer>) -> String {
    format!("hello, member {peer}")
}
