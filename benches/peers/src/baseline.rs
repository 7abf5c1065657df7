//! Bare TCP, TLS and QUIC connections, configured like ours, to use as baselines.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use quinn::crypto::rustls::{QuicClientConfig, QuicServerConfig};
use quinn::{TransportConfig, VarInt};
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::{TlsAcceptor, TlsConnector};

use crate::BoxError;
use crate::fixture::{BenchFixture, PEER_NAME, SUITE, TransportMode};

/// Both ends of a connection, dialer first.
pub type ConnectionEnds = (Box<dyn AsyncDuplex>, Box<dyn AsyncDuplex>);

/// A bidirectional stream that can be moved to another task.
pub trait AsyncDuplex: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> AsyncDuplex for S {}

/// Opens a loopback connection and returns both ends.
///
/// # Errors
///
/// Returns an error if the connection can't be established.
pub async fn connect(
    fixture: &BenchFixture,
    mode: TransportMode,
) -> Result<ConnectionEnds, BoxError> {
    match mode {
        TransportMode::Plain => {
            let (dialer, listener) = tcp().await?;
            Ok((Box::new(dialer), Box::new(listener)))
        }
        TransportMode::Tls => {
            let (dialer, listener) = tls(fixture, b"bare").await?;
            Ok((Box::new(dialer), Box::new(listener)))
        }
        TransportMode::Quic => quic(fixture).await,
    }
}

/// Opens a loopback TLS connection and returns both ends.
///
/// # Errors
///
/// Returns an error if the connection can't be established or negotiates the wrong cipher suite.
pub async fn tls(
    fixture: &BenchFixture,
    alpn: &[u8],
) -> Result<
    (
        tokio_rustls::client::TlsStream<TcpStream>,
        tokio_rustls::server::TlsStream<TcpStream>,
    ),
    BoxError,
> {
    let connector = TlsConnector::from(Arc::new(fixture.client_config(alpn)?));
    let acceptor = TlsAcceptor::from(Arc::new(fixture.server_config(alpn)?));
    let (dialer, listener) = tcp().await?;
    let name = ServerName::try_from(PEER_NAME)?;
    let (dialer, listener) =
        tokio::try_join!(connector.connect(name, dialer), acceptor.accept(listener))?;
    let suite = dialer.get_ref().1.negotiated_cipher_suite();
    let suite = suite.and_then(|suite| suite.suite().as_str());
    if suite == Some(SUITE) {
        Ok((dialer, listener))
    } else {
        Err(format!("the peer uses {suite:?}").into())
    }
}

async fn tcp() -> Result<(TcpStream, TcpStream), BoxError> {
    let socket = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
    let (dialer, accepted) =
        tokio::try_join!(TcpStream::connect(socket.local_addr()?), socket.accept())?;
    dialer.set_nodelay(true)?;
    accepted.0.set_nodelay(true)?;
    Ok((dialer, accepted.0))
}

/// Opens a QUIC connection and returns its first stream, which keeps the connection alive.
async fn quic(fixture: &BenchFixture) -> Result<ConnectionEnds, BoxError> {
    let local_addr = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    let transport = Arc::new(quic_transport());
    let tls = QuicServerConfig::try_from(fixture.server_config(b"bare")?)?;
    let mut server = quinn::ServerConfig::with_crypto(Arc::new(tls));
    server.transport_config(Arc::clone(&transport));
    let listener = quinn::Endpoint::server(server, local_addr)?;
    let tls = QuicClientConfig::try_from(fixture.client_config(b"bare")?)?;
    let mut client = quinn::ClientConfig::new(Arc::new(tls));
    client.transport_config(transport);
    let dialer = quinn::Endpoint::client(local_addr)?;
    let connecting = dialer.connect_with(client, listener.local_addr()?, PEER_NAME)?;
    let accepting = async {
        let incoming = listener.accept().await.ok_or("the endpoint is closed")?;
        Ok::<_, BoxError>(incoming.await?)
    };
    let (dialed, accepted) = tokio::try_join!(async { Ok(connecting.await?) }, accepting)?;
    let (mut send, recv) = dialed.open_bi().await?;
    // The peer doesn't see a stream until its first byte arrives.
    send.write_all(&[0]).await?;
    let (other_send, mut other_recv) = accepted.accept_bi().await?;
    other_recv.read_exact(&mut [0]).await?;
    Ok((
        Box::new(tokio::io::join(recv, send)),
        Box::new(tokio::io::join(other_recv, other_send)),
    ))
}

/// Mirrors the settings that `phalanx_node::transport::quic` uses for authenticated connections,
/// but with a larger stream window.
fn quic_transport() -> TransportConfig {
    let mut config = TransportConfig::default();
    config
        .receive_window(VarInt::from_u32(16 << 20))
        .stream_receive_window(VarInt::from_u32(4 << 20))
        .send_window(16 << 20)
        .max_idle_timeout(None);
    config
}
