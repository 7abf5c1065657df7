//! Serves gRPC over Phalanx. Clients address the service by member id, and it needs no port or
//! certificate of its own.
//!
//! Requires the `http` and `testing` features. Run with `cargo run --example grpc`.

use std::error::Error;
use std::time::Duration;

use phalanx::testing;
use tonic::transport::{Endpoint, Server};
use tonic_health::pb::{HealthCheckRequest, health_client::HealthClient};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let nodes = testing::cluster(2).await;
    let (one, two) = (&nodes[0], &nodes[1]);

    // Any tonic service will work. The health service comes with its code already generated, so
    // this example builds without `protoc`.
    let (_reporter, service) = tonic_health::server::health_reporter();
    let router = Server::builder().add_service(service);
    let listener = one.messenger().listener("grpc");
    let leaving = listener.leaving();
    let server = tokio::spawn(router.serve_with_incoming_shutdown(listener, leaving));

    // The URI's host is the member id.
    let connector = two.messenger().connector("grpc");
    let endpoint = Endpoint::from_static("http://1");
    let mut client = HealthClient::new(endpoint.connect_with_connector(connector).await?);
    let response = client.check(HealthCheckRequest::default()).await?;
    println!("member 1 reports: {:?}", response.into_inner().status());

    // Close the client's connection, since `leave` waits for open connections.
    drop(client);
    for node in nodes {
        node.leave(Duration::from_secs(5)).await;
    }
    server.await??;
    Ok(())
}
