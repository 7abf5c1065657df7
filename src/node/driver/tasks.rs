//! Slow work, such as accepting, connecting, resolving, signing and verifying. Each is a task that
//! reports one [`TaskResult`].

use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::address::SelfDial;
use crate::error::ReloadError;
use crate::runtime::traits::{BoxedTcpStream, NodeRuntime};
use crate::state::command::ReloadReplySender;
use crate::state::message_layer::LinkEnd;
use crate::transport::handshake::{self, DialTarget, SecuredStream};
use crate::transport::pending_handshakes::{FIRST_BYTE_TIMEOUT, HandshakePermit};
use crate::transport::quic;
use crate::transport::quic_fallback::QuicDialer;
use crate::transport::signed_identity::{self, IdentityVerifyError};
use crate::transport::tcp::{AcceptedTcp, ClusterListener};
use crate::transport::{LinkError, TransportSecurity};
use phalanx_gossip::swim::{PORT_CHECK_TIMEOUT, PortState};
use phalanx_gossip::wire::frame::PeerCheckFailure;
use phalanx_gossip::wire::hello::SignedIdentity;
use phalanx_gossip::wire::refusal::RefusalCode;
use phalanx_protocol::admission::{LinkId, VerificationId};
use phalanx_protocol::membership::{
    AddressStatus, ChainToVerify, ChainVerificationId, ContactPoint, TransportChoice,
};
use phalanx_time::ErrorChain;
use phalanx_trust::{IdentitySignature, TlsContext, VerifiedIdentitySignature};

/// The delay after a failed `accept`, because the cause usually lasts for a while.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);
/// The delay before a failed signature is retried.
const SIGN_RETRY_DELAY: Duration = Duration::from_secs(1);

/// The result of a task.
pub(crate) enum TaskResult {
    /// The system could not accept a connection. The node keeps accepting.
    AcceptFailed(io::Error),
    /// A connection was accepted and secured.
    Accepted {
        peer: SocketAddr,
        secured: SecuredStream,
        permit: HandshakePermit,
    },
    /// The advertised address or its status has changed.
    AddressChanged(SocketAddr, AddressStatus),
    /// The name on which the node listens has this address now.
    BindAddrChanged(IpAddr),
    /// A dial has ended.
    Dialed(LinkId, Result<SecuredStream, LinkError>),
    /// A leave has finished its work or reached its deadline, and should now be announced.
    LeaveDue,
    MessagesClosed(LinkId, LinkEnd),
    /// The error in certificates that a member would use, if there is one.
    ChainVerified(ChainVerificationId, Option<PeerCheckFailure>),
    /// The result of a port check.
    PortChecked(u64, PortState),
    /// A connection was refused before it was secured.
    Refused {
        peer: SocketAddr,
        error: LinkError,
    },
    /// The addresses of a contact point.
    Resolved(ContactPoint, io::Result<Vec<SocketAddr>>),
    /// The node trusts or presents other certificates, or could not load them. A caller may wait
    /// for the result.
    TlsReloaded(Result<(), ReloadError>, Option<ReloadReplySender>),
    /// The node's own signed identity.
    Signed(SignedIdentity),
    /// The result of verifying a signed identity.
    Verified(
        VerificationId,
        Result<VerifiedIdentitySignature, IdentityVerifyError>,
    ),
}

/// Tests whether a process listens at the address of a member.
pub(crate) async fn check_port(
    check: u64,
    addr: SocketAddr,
    wait: Duration,
    config: DialConfig,
    results: mpsc::Sender<TaskResult>,
) {
    let state = port_state(addr, wait, &config).await;
    let _ = results.send(TaskResult::PortChecked(check, state)).await;
}

/// Returns the state of a port. The system closes the files of a killed process one by one.
/// Therefore the port may still accept a connection after another one was closed, and end it within
/// `wait`. In that case, this tests the port again.
async fn port_state(addr: SocketAddr, wait: Duration, config: &DialConfig) -> PortState {
    for _ in 0..2 {
        let connect = config.runtime.connect(addr, config.source);
        match timeout(PORT_CHECK_TIMEOUT, connect).await {
            Ok(Ok(stream)) => {
                if timeout(wait, stream.peek(&mut [0])).await.is_err() {
                    return PortState::Open;
                }
            }
            Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => {
                return PortState::Refused;
            }
            Ok(Err(_)) | Err(_) => return PortState::NoResponse,
        }
    }
    PortState::Open
}

/// Accepts connections forever, and secures each in a task that ends with this one.
pub(crate) async fn accept(
    listener: ClusterListener,
    security: watch::Receiver<TransportSecurity>,
    handshake_timeout: Duration,
    self_dial: SelfDial,
    results: mpsc::Sender<TaskResult>,
) {
    let mut handshakes = JoinSet::new();
    loop {
        tokio::select! {
            biased;
            Some(_) = handshakes.join_next() => {}
            accepted = listener.accept() => {
                let accepted = match accepted {
                    Ok(accepted) => accepted,
                    Err(error) => {
                        let _ = results.try_send(TaskResult::AcceptFailed(error));
                        sleep(ACCEPT_RETRY_DELAY).await;
                        continue;
                    }
                };
                let AcceptedTcp { stream, peer, permit } = accepted;
                let (security, results) = (security.borrow().clone(), results.clone());
                let self_dial = self_dial.clone();
                handshakes.spawn(async move {
                    let secure = |stream: BoxedTcpStream| async {
                        if self_dial.receive(&*stream).await {
                            return Err(None);
                        }
                        handshake::accept(stream, &security, handshake_timeout).await
                    };
                    let first_byte_timeout = handshake_timeout.min(FIRST_BYTE_TIMEOUT);
                    let error = match permit.run_handshake(stream, first_byte_timeout, secure).await {
                        Ok(Ok(secured)) => {
                            let accepted = TaskResult::Accepted { peer, secured, permit };
                            let _ = results.send(accepted).await;
                            return;
                        }
                        // Port checks aren't refusals, even if they linger without sending.
                        Ok(Err(None)) | Err(RefusalCode::HandshakeTimeout) => return,
                        Ok(Err(Some(error))) => error,
                        Err(code) => code.into(),
                    };
                    report_refusal(&results, peer, error);
                });
            }
        }
    }
}

/// Accepts QUIC connections while the endpoint exists, in tasks that end with this one.
pub(crate) async fn accept_quic(
    endpoint: quic::QuicEndpoint,
    security: watch::Receiver<TransportSecurity>,
    handshake_timeout: Duration,
    results: mpsc::Sender<TaskResult>,
) {
    let mut handshakes = JoinSet::new();
    loop {
        let incoming = tokio::select! {
            biased;
            Some(_) = handshakes.join_next() => continue,
            incoming = endpoint.accept() => incoming,
        };
        let Some((incoming, permit)) = incoming else {
            return;
        };
        let peer = incoming.peer;
        let TransportSecurity::Tls(tls) = security.borrow().clone() else {
            unreachable!("QUIC requires TLS");
        };
        let results = results.clone();
        handshakes.spawn(async move {
            match permit.run(incoming.accept(&tls, handshake_timeout)).await {
                Some(Ok(secured)) => {
                    let accepted = TaskResult::Accepted {
                        peer,
                        secured,
                        permit,
                    };
                    let _ = results.send(accepted).await;
                }
                Some(Err(error)) => report_refusal(&results, peer, error),
                None => report_refusal(&results, peer, RefusalCode::Busy.into()),
            }
        });
    }
}

/// Reports a refusal, unless the loop is busy. A flood of connections must not delay members.
fn report_refusal(results: &mpsc::Sender<TaskResult>, peer: SocketAddr, error: LinkError) {
    if results.capacity() > results.max_capacity() / 2 {
        let _ = results.try_send(TaskResult::Refused { peer, error });
    }
}

/// The settings for connecting.
#[derive(Clone)]
pub(crate) struct DialConfig {
    /// The QUIC endpoint for messages, if QUIC is configured.
    pub(crate) quic: Option<Arc<QuicDialer>>,
    pub(crate) source: IpAddr,
    pub(crate) runtime: Arc<dyn NodeRuntime>,
    /// The current security settings. Each connection uses those that it finds here.
    pub(crate) security: watch::Sender<TransportSecurity>,
    pub(crate) handshake_timeout: Duration,
}

/// Dials once. `hosts` are the names that resolve to the address.
pub(crate) async fn dial(
    link: LinkId,
    addr: SocketAddr,
    hosts: Vec<String>,
    transport: TransportChoice,
    config: DialConfig,
    results: mpsc::Sender<TaskResult>,
) {
    let DialConfig {
        quic,
        source,
        runtime,
        security,
        handshake_timeout,
    } = config;
    let target = DialTarget {
        addr,
        hosts,
        source,
    };
    let security = security.borrow().clone();
    if let (TransportChoice::QuicOrTcp(port), Some(quic), TransportSecurity::Tls(tls)) =
        (transport, quic, &security)
        && let Some(secured) = quic.dial(&target, port, tls, handshake_timeout).await
    {
        let _ = results.send(TaskResult::Dialed(link, Ok(secured))).await;
        return;
    }
    let result = handshake::dial(target, &*runtime, &security, handshake_timeout).await;
    let _ = results.send(TaskResult::Dialed(link, result)).await;
}

/// Resolves a contact point. Each call resolves it again.
pub(crate) async fn resolve(
    runtime: Arc<dyn NodeRuntime>,
    contact: ContactPoint,
    results: mpsc::Sender<TaskResult>,
) {
    let addrs = runtime.resolve(&contact.host, contact.port).await;
    let _ = results.send(TaskResult::Resolved(contact, addrs)).await;
}

/// Signs the node's identity claims with the certificate's key. If that fails, tries again, because
/// the node cannot continue without it.
pub(crate) async fn sign(
    runtime: Arc<dyn NodeRuntime>,
    tls: TlsContext,
    claims: Vec<u8>,
    results: mpsc::Sender<TaskResult>,
) {
    loop {
        let signer = tls.clone();
        let statement = claims.clone();
        let sign = move || signer.sign_identity(&statement);
        match runtime.run_blocking(sign).await {
            Some(Ok(IdentitySignature { scheme, bytes })) => {
                let identity = SignedIdentity {
                    claims,
                    chain: tls.chain().iter().map(|one| one.to_vec()).collect(),
                    scheme,
                    signature: bytes,
                };
                let _ = results.send(TaskResult::Signed(identity)).await;
                return;
            }
            Some(Err(error)) => {
                tracing::error!(
                    error = %ErrorChain(&error),
                    "failed to sign the identity; retrying"
                );
                sleep(SIGN_RETRY_DELAY).await;
            }
            // The panic has already reported itself.
            None => sleep(SIGN_RETRY_DELAY).await,
        }
    }
}

/// Verifies another node's signed identity. A malicious chain keeps one worker busy, but never the
/// loop.
pub(crate) async fn verify(
    runtime: Arc<dyn NodeRuntime>,
    tls: TlsContext,
    id: VerificationId,
    identity: SignedIdentity,
    results: mpsc::Sender<TaskResult>,
) {
    let now = runtime.wall_clock();
    let verify = move || signed_identity::verify(&tls, &identity, now);
    let refused = || {
        Err(IdentityVerifyError {
            code: RefusalCode::CertificateRejected,
            source: None,
        })
    };
    // The state machine has reserved a slot for this verification, so it always needs a result.
    let verified = runtime.run_blocking(verify).await.unwrap_or_else(refused);
    let _ = results.send(TaskResult::Verified(id, verified)).await;
}

/// Verifies certificates that a member would present, as in a handshake.
pub(crate) async fn verify_chain(
    runtime: Arc<dyn NodeRuntime>,
    tls: TlsContext,
    id: ChainVerificationId,
    request: ChainToVerify,
    results: mpsc::Sender<TaskResult>,
) {
    let now = runtime.wall_clock();
    let check = move || {
        let ChainToVerify {
            id,
            advertised,
            chain,
        } = request;
        signed_identity::check_chain(&tls, &id, &advertised, &chain, now)
    };
    let failed = || {
        let detail = "failed to verify the certificate chain";
        Some(PeerCheckFailure::new(
            RefusalCode::CertificateRejected,
            detail,
        ))
    };
    let failure = runtime.run_blocking(check).await.unwrap_or_else(failed);
    let _ = results.send(TaskResult::ChainVerified(id, failure)).await;
}
