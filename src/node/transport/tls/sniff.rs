//! Separates TLS from plaintext. The first byte of an accepted connection decides, and the wrong
//! kind gets one fixed answer.
//!
//! | node | first byte | answer |
//! |---|---|---|
//! | TLS | 0x16, a TLS handshake record | the handshake |
//! | TLS | [`FRAME_MAGIC`] | the frame `Refused(SecurityMismatch)`, then half-close and drain |
//! | plaintext | [`FRAME_MAGIC`] | frames |
//! | plaintext | 0x16 | [`UNEXPECTED_MESSAGE`], then half-close and drain |
//! | either | anything else | none; the connection is closed like any other port check |
//!
//! No TLS 1.3 server answers a valid ClientHello with that alert. Therefore a TLS dialer knows its
//! meaning (RFC 8446 §6.2).

use std::io;

use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::runtime::traits::{AsyncTcpStream, BoxedTcpStream};
use crate::transport::drain;
use phalanx_gossip::wire::correlation_id::{CONNECTION_PREFIX_LEN, CorrelationId};
use phalanx_gossip::wire::frame::{FRAME_MAGIC, Frame};
use phalanx_gossip::wire::refusal::RefusalCode;

/// The content type of a TLS handshake record, the first byte of every TLS connection (RFC 8446
/// §5.1).
pub const TLS_HANDSHAKE: u8 = 0x16;
/// A plaintext TLS record with the fatal alert `unexpected_message` (10).
pub const UNEXPECTED_MESSAGE: [u8; 7] = [0x15, 0x03, 0x03, 0x00, 0x02, 0x02, 0x0A];

/// The protocol of a client, according to its first byte.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SniffedProtocol {
    /// As much of [`FRAME_MAGIC`] as has arrived. The client probably sends frames.
    Frames,
    /// The client has closed the connection without sending anything.
    Nothing,
    /// Neither frames nor TLS.
    Other,
    /// TLS.
    Tls,
}

/// Waits for the first byte. It stays in the socket with the bytes that came with it. If there are
/// enough bytes, they also give the connection its id.
///
/// # Errors
///
/// The error of the socket.
pub async fn first_byte(
    stream: &dyn AsyncTcpStream,
) -> io::Result<(SniffedProtocol, Option<CorrelationId>)> {
    let mut prefix = [0; CONNECTION_PREFIX_LEN];
    let len = stream.peek(&mut prefix).await?;
    let protocol = match (len, prefix[0]) {
        (0, _) => SniffedProtocol::Nothing,
        (_, TLS_HANDSHAKE) => SniffedProtocol::Tls,
        // `POST`, `PRI` and `PROXY` share the magic's first byte.
        _ if FRAME_MAGIC.starts_with(&prefix[..len.min(FRAME_MAGIC.len())]) => {
            SniffedProtocol::Frames
        }
        (_, _) => SniffedProtocol::Other,
    };
    Ok((protocol, CorrelationId::from_prefix(&prefix[..len])))
}

/// Answers a dialer whose first byte belongs to [`FRAME_MAGIC`], for a node with TLS. If the second
/// byte belongs to it too, sends the refusal. Returns the code under which the dialer is counted.
///
/// # Errors
///
/// The error of the socket, if the connection ends before the second byte.
pub async fn refuse_plaintext(mut stream: BoxedTcpStream) -> io::Result<RefusalCode> {
    let mut magic = [0; FRAME_MAGIC.len()];
    stream.read_exact(&mut magic).await?;
    if magic != FRAME_MAGIC {
        return Ok(RefusalCode::ProtocolViolation);
    }
    let refused = Frame::encode_refusal(RefusalCode::SecurityMismatch);
    send_and_close(stream, &refused).await;
    Ok(RefusalCode::SecurityMismatch)
}

/// Answers a ClientHello, for a plaintext node.
pub async fn refuse_tls(stream: BoxedTcpStream) {
    send_and_close(stream, &UNEXPECTED_MESSAGE).await;
}

/// Sends the last bytes and closes the connection. If writing fails, the peer is gone, so nothing
/// more is done.
async fn send_and_close(mut stream: BoxedTcpStream, bytes: &[u8]) {
    if stream.write_all(bytes).await.is_ok() && stream.shutdown().await.is_ok() {
        drain(stream).await;
    }
}
