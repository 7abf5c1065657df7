//! Serves gRPC over Phalanx. Clients address the service by member id, and it needs no port or
//! certificate of its own.

use std::error::Error;

use phalanx::{Node, testing};
use tonic::transport::{Endpoint, Server};
use tonic_health::pb::{HealthCheckRequest, health_client::HealthClient};

/// Calls member 1 from member 2 and returns the response.
pub(crate) async fn run(nodes: &[Node]) -> Result<String, Box<dyn Error + Send + Sync>> {
    // Any tonic service will work. The health service comes with its code already generated, so
    // this example builds without `protoc`.
    let (_reporter, service) = tonic_health::server::health_reporter();
    let server = Server::builder().add_service(service);
    let listener = nodes[0].messenger().listener("grpc");
    let leaving = listener.leaving();
    tokio::spawn(server.serve_with_incoming_shutdown(listener, leaving));

    // The URI's host is the member id.
    let connector = nodes[1].messenger().connector("grpc");
    let endpoint = Endpoint::from_static("http://1");
    let mut client = HealthClient::new(endpoint.connect_with_connector(connector).await?);
    let response = client.check(HealthCheckRequest::default()).await?;
    Ok(format!("{:?}", response.into_inner().status()))
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error + Send + Sync>> {
    let nodes = testing::cluster(2).await;
    println!("{}", run(&nodes).await?);
    Ok(())
}
