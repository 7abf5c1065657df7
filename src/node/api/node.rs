//! [`Node`]: the handle for applications.

use std::net::SocketAddr;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::sync::{mpsc, oneshot};
use tokio::time::sleep;

use super::admin::AdminHandle;
use super::events::EventStream;
use super::traced_wait;
use crate::config::trimmed_elements;
use crate::error::{NodeStopped, ReloadError, StopReason};
#[cfg(feature = "messaging")]
use crate::messaging::{MessagingState, Messenger};
use crate::runtime::traits::NodeControl;
use crate::state::command::{DriverCommand, ReloadOutcome, ReloadRequest, TrustOverlap};
use crate::state::connections::ConnectionInfo;
use crate::state::shared::{NodeState, wait_stopped};
use phalanx_gossip::member::{ContactPoint, ContactPointError, MemberId, MetadataError};
use phalanx_gossip::swim::Member;
use phalanx_protocol::membership::{MemberMetadata, Membership};
use phalanx_time::Timestamp;
use phalanx_trust::TlsConfig;

/// The delay before a reload that would distrust all members is retried. The new certificates of
/// other members may still be propagating.
const NO_OVERLAP_RETRY_DELAY: Duration = Duration::from_secs(1);
/// The number of such pauses.
const NO_OVERLAP_RETRIES: u32 = 3;

/// A running node. Clones are cheap, and all of them are the same node.
///
/// Call [`Node::leave`] at the end of `main`. It waits until the other members know that the node
/// leaves. If a program forgets it, two things happen instead:
///
/// * When the last clone is dropped, the node leaves in the background, as long as the runtime
///   runs.
/// * When the runtime ends, the node sends datagrams to say that it leaves. They may get lost. If
///   none arrives, the others declare the node dead.
///
/// # Examples
///
/// ```no_run
/// # use phalanx_node as phalanx;
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// use std::time::Duration;
///
/// let builder = phalanx::Node::builder().member_id("2");
/// let node = builder.contact_point("10.0.0.1:26502").start().await?;
/// node.joined().await?;
/// println!("{} members are live", node.live().len());
/// node.leave(Duration::from_secs(5)).await;
/// # Ok(())
/// # }
/// ```
#[doc(alias = "agent")]
#[doc(alias = "memberlist")]
#[derive(Clone, Debug)]
pub struct Node {
    pub(crate) shared: Arc<NodeState>,
    pub(crate) commands: mpsc::Sender<DriverCommand>,
}

/// A reference to a node that does not keep it from leaving when its last [`Node`] is dropped.
#[derive(Clone, Debug)]
pub(crate) struct WeakNode {
    shared: Weak<NodeState>,
    commands: mpsc::WeakSender<DriverCommand>,
}

impl WeakNode {
    /// Returns the node, unless its last clone was dropped.
    pub(crate) fn upgrade(&self) -> Option<Node> {
        Some(Node::new(self.shared.upgrade()?, self.commands.upgrade()?))
    }
}

impl NodeControl for WeakNode {
    fn leave(&self, timeout: Duration) -> BoxFuture<'static, ()> {
        let node = self.upgrade();
        Box::pin(async move {
            if let Some(node) = node {
                node.leave(timeout).await;
            }
        })
    }
}

impl Node {
    pub(crate) fn new(shared: Arc<NodeState>, commands: mpsc::Sender<DriverCommand>) -> Self {
        Self { shared, commands }
    }

    pub(crate) fn downgrade(&self) -> WeakNode {
        WeakNode {
            shared: Arc::downgrade(&self.shared),
            commands: self.commands.downgrade(),
        }
    }

    /// Waits until the node is ready, which it is once it knows another member or has no contact
    /// point but itself.
    ///
    /// **Success doesn't prove that a cluster was found.** The node also becomes ready if none of
    /// its contact points responds, because the first node of a cluster can't tell that from a
    /// wrong address and must be able to start. It then logs each address with the cause and keeps
    /// retrying. If your application must not run alone, set
    /// [`NodeConfig::ready_members`](crate::NodeConfig::ready_members).
    ///
    /// If the node knows members that take work, one of them is in [`Node::live`] by then.
    /// The node learns about further members a moment later. Therefore a request to one of them may
    /// still fail with [`MessageError::NotAMember`](crate::MessageError::NotAMember). Use
    /// [`Node::wait_until`] to wait for the members that you need.
    ///
    /// # Errors
    ///
    /// [`NodeStopped`] if the node has stopped first, mostly because it was refused permanently.
    ///
    /// # Examples
    ///
    /// ```
    /// # use phalanx_node as phalanx;
    /// # async fn example(node: phalanx::Node) -> Result<(), Box<dyn std::error::Error>> {
    /// node.joined().await?;
    /// println!("ready, with {} live members", node.live().len());
    /// # Ok(())
    /// # }
    /// # phalanx_node::doctest::with_node(example);
    /// ```
    #[track_caller]
    pub fn joined(&self) -> impl Future<Output = Result<(), NodeStopped>> {
        traced_wait("joined", async move {
            let mut progress = self.shared.status.subscribe();
            let progress = progress
                .wait_for(|progress| progress.is_ready || progress.stop_reason.is_some())
                .await
                .expect("`shared` keeps the sender alive");
            match (progress.is_ready, progress.stop_reason.clone()) {
                (false, Some(reason)) => Err(NodeStopped(reason)),
                _ => Ok(()),
            }
        })
    }

    /// Returns whether the node is ready. See [`Node::joined`]. It is not ready while its
    /// certificate is expired, while the machine has lost the advertised address, or while it is
    /// alone and every contact point that responds refuses it.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        let is_member = self.shared.core().joining().is_ready();
        is_member && !AdminHandle::new(self).is_certificate_expired()
    }

    /// Returns this node's member id.
    #[must_use]
    pub fn id(&self) -> &MemberId {
        &self.shared.id
    }

    /// Returns the node itself, as others see it.
    ///
    /// # Examples
    ///
    /// ```
    /// # use phalanx_node as phalanx;
    /// # async fn example(node: phalanx::Node) -> Result<(), Box<dyn std::error::Error>> {
    /// println!("this is generation {}", node.local().generation());
    /// # Ok(())
    /// # }
    /// # phalanx_node::doctest::with_node(example);
    /// ```
    #[must_use]
    pub fn local(&self) -> Member {
        self.shared.core().local().clone()
    }

    /// Returns the address at which others reach the node.
    ///
    /// # Examples
    ///
    /// ```
    /// # use phalanx_node as phalanx;
    /// # async fn example(node: phalanx::Node) -> Result<(), Box<dyn std::error::Error>> {
    /// let builder = phalanx::Node::builder().member_id("2").bind("127.0.0.1:0");
    /// let second = builder.contact_point(node.addr()).start().await?;
    /// # Ok(())
    /// # }
    /// # phalanx_node::doctest::with_node(example);
    /// ```
    #[must_use]
    pub fn addr(&self) -> SocketAddr {
        self.shared.core().local().record().addr
    }

    /// Returns the UDP port for QUIC connections, if QUIC is configured.
    #[must_use]
    pub fn quic_port(&self) -> Option<u16> {
        self.shared.quic.as_ref().map(|quic| quic.port)
    }

    /// Returns the number of message connections over TCP, although QUIC is configured.
    #[must_use]
    pub fn quic_fallbacks(&self) -> u64 {
        self.shared.quic.as_ref().map_or(0, |quic| quic.fallbacks())
    }

    /// Returns all members that the node remembers. The node itself is the first one, and the
    /// others are ordered by id. By default, the list has dead members and members that have left
    /// for an hour. To choose members for work, use [`Node::live`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use phalanx_node as phalanx;
    /// # async fn example(node: phalanx::Node) -> Result<(), Box<dyn std::error::Error>> {
    /// for member in node.members().iter() {
    ///     println!("member {} is {}", member.id(), member.state());
    /// }
    /// # Ok(())
    /// # }
    /// # phalanx_node::doctest::with_node(example);
    /// ```
    #[doc(alias = "peers")]
    #[must_use]
    pub fn members(&self) -> Arc<[Member]> {
        self.shared.snapshot(&self.shared.core())
    }

    /// Returns a member with this id.
    ///
    /// # Examples
    ///
    /// ```
    /// # use phalanx_node as phalanx;
    /// # async fn example(node: phalanx::Node) -> Result<(), Box<dyn std::error::Error>> {
    /// if let Some(member) = node.member(&"2".parse()?) {
    ///     println!("{} at {}", member.state(), member.addr());
    /// }
    /// # Ok(())
    /// # }
    /// # phalanx_node::doctest::with_node(example);
    /// ```
    #[must_use]
    pub fn member(&self, id: &MemberId) -> Option<Member> {
        self.shared.core().member(id).cloned()
    }

    /// Returns the last round-trip time to another member, or `None` before it was measured.
    ///
    /// Each probe of the member measures it, and a node probes one member in each probe interval.
    /// Without UDP, there is a value only while this node uses a connection for messages to the
    /// member. It is a single sample, so smooth it before you compare members.
    ///
    /// # Examples
    ///
    /// ```
    /// # use phalanx_node as phalanx;
    /// # async fn example(node: phalanx::Node) -> Result<(), Box<dyn std::error::Error>> {
    /// if let Some(round_trip) = node.round_trip(&"2".parse()?) {
    ///     println!("member 2 responds in {round_trip:?}");
    /// }
    /// # Ok(())
    /// # }
    /// # phalanx_node::doctest::with_node(example);
    /// ```
    #[doc(alias = "rtt")]
    #[doc(alias = "latency")]
    #[must_use]
    pub fn round_trip(&self, id: &MemberId) -> Option<Duration> {
        self.shared.round_trip(id)
    }

    /// Returns a snapshot, and then all new events. No event is missing between them.
    /// Unauthenticated peers can cause [`Event::Refused`], so there are at most ten with the same
    /// code in a minute. The metrics count all of them.
    ///
    /// [`Event::Refused`]: phalanx_gossip::event::Event::Refused
    ///
    /// # Examples
    ///
    /// ```
    /// # mod phalanx { pub use phalanx_node::*; pub use phalanx_gossip::event::Event; }
    /// # async fn example(node: phalanx::Node) -> Result<(), Box<dyn std::error::Error>> {
    /// use phalanx::{Event, StreamItem};
    ///
    /// let mut events = node.events();
    /// while let Some(item) = events.next().await {
    ///     if let StreamItem::Event(Event::MemberDied { record, .. }) = item {
    ///         println!("member {} has died", record.id);
    ///     }
    /// }
    /// # Ok(())
    /// # }
    /// # phalanx_node::doctest::with_leaving_node(example);
    /// ```
    #[doc(alias = "subscribe")]
    #[must_use]
    pub fn events(&self) -> EventStream {
        EventStream::new(Arc::clone(&self.shared))
    }

    /// Returns the authenticated connections to other members and their encryption, by member.
    #[must_use]
    pub fn connections(&self) -> Vec<ConnectionInfo> {
        let core = self.shared.core();
        let sessions = self.shared.connections.lock();
        let links = core
            .connections()
            .members()
            .map(|(link, member)| (link, member, false));
        let with_messages = core.connections().messages();
        let mut connections: Vec<_> = links
            .chain(with_messages.map(|(link, member)| (link, member, true)))
            .filter_map(|(link, member, has_messages)| {
                let (peer, session, transport) = *sessions.get(&link)?;
                Some(ConnectionInfo {
                    member: member.clone(),
                    peer,
                    is_dialed: link.is_dialed(),
                    session,
                    transport,
                    has_messages,
                })
            })
            .collect();
        connections.sort_by(|one, other| one.member.cmp(&other.member));
        connections
    }

    /// Returns the messenger, which sends messages to members, opens streams to them, and registers
    /// handlers. It does not keep the node running.
    ///
    /// # Examples
    ///
    /// ```
    /// # use phalanx_node as phalanx;
    /// # async fn example(node: phalanx::Node) -> Result<(), Box<dyn std::error::Error>> {
    /// let reply = node.messenger().request(&"2".parse()?, "echo", "hello").await?;
    /// # Ok(())
    /// # }
    /// # phalanx_node::doctest::with_node(example);
    /// ```
    #[cfg(feature = "messaging")]
    #[must_use]
    pub fn messenger(&self) -> Messenger {
        Messenger(MessagingState::of(&self.shared))
    }

    /// Returns the metadata of a member or of this node. `None` means that it has none, or that
    /// they have not arrived yet.
    ///
    /// # Examples
    ///
    /// ```
    /// # use phalanx_node as phalanx;
    /// # async fn example(node: phalanx::Node) -> Result<(), Box<dyn std::error::Error>> {
    /// if let Some(metadata) = node.metadata(&"2".parse()?) {
    ///     println!("zone: {:?}", metadata.entries.get("zone"));
    /// }
    /// # Ok(())
    /// # }
    /// # phalanx_node::doctest::with_node(example);
    /// ```
    #[doc(alias = "tags")]
    #[doc(alias = "labels")]
    #[must_use]
    pub fn metadata(&self, id: &MemberId) -> Option<MemberMetadata> {
        self.shared.core().metadata(id).cloned()
    }

    /// Sets one value of this node's metadata. All members see it, and report
    /// [`Event::MetadataChanged`]. Returns the version of the metadata.
    ///
    /// A node can have 256 keys of 1 to 128 bytes, and 64 KiB of keys and values in total. It may
    /// change them at any rate. It publishes at most one version in a gossip interval, so members
    /// may skip values. Use messages if each value must arrive.
    ///
    /// [`Event::MetadataChanged`]: phalanx_gossip::event::Event::MetadataChanged
    ///
    /// # Errors
    ///
    /// [`MetadataError`]. Nothing has changed.
    ///
    /// # Examples
    ///
    /// ```
    /// # use phalanx_node as phalanx;
    /// # async fn example(node: phalanx::Node) -> Result<(), Box<dyn std::error::Error>> {
    /// node.set_metadata("http-port", "8080").await?;
    /// # Ok(())
    /// # }
    /// # phalanx_node::doctest::with_node(example);
    /// ```
    #[doc(alias = "tags")]
    #[doc(alias = "labels")]
    #[doc(alias = "zone")]
    #[doc(alias = "role")]
    pub async fn set_metadata(
        &self,
        key: &str,
        value: impl AsRef<[u8]>,
    ) -> Result<u64, MetadataError> {
        self.update_metadata([(key, Some(value.as_ref()))]).await
    }

    /// Removes one value of this node's metadata at all members. Returns the version of the
    /// metadata.
    ///
    /// # Errors
    ///
    /// [`MetadataError::NotRunning`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use phalanx_node as phalanx;
    /// # async fn example(node: phalanx::Node) -> Result<(), Box<dyn std::error::Error>> {
    /// node.remove_metadata("http-port").await?;
    /// # Ok(())
    /// # }
    /// # phalanx_node::doctest::with_node(example);
    /// ```
    pub async fn remove_metadata(&self, key: &str) -> Result<u64, MetadataError> {
        self.update_metadata([(key, None::<&[u8]>)]).await
    }

    /// Changes several keys of this node's metadata atomically, so that members see all of the
    /// changes or none. `None` removes a key. Returns the version of the metadata.
    ///
    /// ```
    /// # use phalanx_node as phalanx;
    /// # async fn example(node: phalanx::Node) -> Result<(), Box<dyn std::error::Error>> {
    /// let changes = [("role", Some("leader")), ("term", Some("7")), ("follows", None)];
    /// node.update_metadata(changes).await?;
    /// # Ok(())
    /// # }
    /// # phalanx_node::doctest::with_node(example);
    /// ```
    ///
    /// # Errors
    ///
    /// [`MetadataError`], with the limits of [`Node::set_metadata`]. Nothing has changed.
    pub async fn update_metadata(
        &self,
        changes: impl IntoIterator<Item = (impl AsRef<str>, Option<impl AsRef<[u8]>>)>,
    ) -> Result<u64, MetadataError> {
        let changes: Vec<_> = changes
            .into_iter()
            .map(|(key, value)| {
                let value = value.map(|value| value.as_ref().to_vec());
                (key.as_ref().to_owned(), value)
            })
            .collect();
        // A leave waits for every change that it has admitted.
        let work = self.shared.work.begin().ok_or(MetadataError::NotRunning)?;
        let change = move |core: &mut Membership, now| {
            let _work = work;
            core.update_metadata(now, changes)
        };
        let changed = self.run_on_driver(change).await;
        changed.unwrap_or(Err(MetadataError::NotRunning))
    }

    /// Replaces the contact points, each given as `host:port`. Use it for addresses from your own
    /// source of discovery. The node joins through them like through those at its start, and no
    /// longer dials the previous ones. It keeps all its members. Spaces around a contact point and
    /// empty ones are ignored.
    ///
    /// It does not wait for the join. An unchanged list has no effect, nor has a call after the
    /// node has stopped. A node that has never known a member may stop if several contact points
    /// refuse it permanently, as at its start.
    ///
    /// A contact point in another cluster merges the two, unless their names, ids, tokens or CAs
    /// differ. This call does not change which certificates the node trusts. So certificates of a
    /// public CA for new hosts need an identity rule.
    ///
    /// ```no_run
    /// # use phalanx_node as phalanx;
    /// # async fn example(node: phalanx::Node) -> Result<(), Box<dyn std::error::Error>> {
    /// node.set_contact_points(["10.0.0.5:26502", "db-2.internal:26502"]).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// [`ContactPointError`] if one of them is not `host:port`. Nothing has changed.
    #[doc(alias = "seed")]
    #[doc(alias = "join")]
    #[doc(alias = "discovery")]
    pub async fn set_contact_points(
        &self,
        contacts: impl IntoIterator<Item: ToString>,
    ) -> Result<(), ContactPointError> {
        let contacts = trimmed_elements(contacts).map(|contact| contact.parse());
        let contacts: Vec<ContactPoint> = contacts.collect::<Result<_, _>>()?;
        let set = move |core: &mut Membership, now| core.set_contact_points(now, &contacts);
        self.run_on_driver(set).await;
        Ok(())
    }

    /// Loads the join token and the certificate files at once, without waiting for the next check.
    /// If a certificate file has an error, nothing changes. The node trusts new certificates at
    /// once, and the old ones for some time. It presents its own new certificate as soon as the
    /// members trust it. This method returns after the first round of verification by the members.
    ///
    /// # Errors
    ///
    /// [`ReloadError`]. Nothing has changed.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # use phalanx_node as phalanx;
    /// # async fn example(node: phalanx::Node) -> Result<(), Box<dyn std::error::Error>> {
    /// let outcome = node.reload_tls().await?;
    /// println!("the files have the certificate of {}", outcome.subject);
    /// # Ok(())
    /// # }
    /// ```
    pub async fn reload_tls(&self) -> Result<ReloadOutcome, ReloadError> {
        self.reload(None, TrustOverlap::Keep).await
    }

    /// Like [`Node::reload_tls`], but the node at once trusts only the certificates in its files,
    /// and presents its new one. Call this if the key of a CA has leaked.
    ///
    /// # Errors
    ///
    /// [`ReloadError`]. Nothing has changed.
    pub async fn reload_tls_without_overlap(&self) -> Result<ReloadOutcome, ReloadError> {
        // The members are asked first, because a member with such files will soon present another
        // certificate.
        self.reload(None, TrustOverlap::Keep).await?;
        for _ in 0..NO_OVERLAP_RETRIES {
            match self.reload(None, TrustOverlap::Skip).await {
                Err(ReloadError::WouldDistrustAllMembers { .. }) => {
                    sleep(NO_OVERLAP_RETRY_DELAY).await
                }
                result => return result,
            }
        }
        self.reload(None, TrustOverlap::Skip).await
    }

    /// Like [`Node::reload_tls`], but with new settings, such as other paths or other identity
    /// rules. The new rules apply at once to all members and new connections.
    ///
    /// # Errors
    ///
    /// [`ReloadError`]. The node keeps its settings and certificates.
    pub async fn reload_tls_with(&self, options: TlsConfig) -> Result<ReloadOutcome, ReloadError> {
        self.reload(Some(Box::new(options)), TrustOverlap::Keep)
            .await
    }

    async fn reload(
        &self,
        options: Option<Box<TlsConfig>>,
        overlap: TrustOverlap,
    ) -> Result<ReloadOutcome, ReloadError> {
        self.shared.reload_signal.notify_waiters();
        let reloads = self.shared.reloads.as_ref().ok_or(ReloadError::NoFiles)?;
        let (reply, outcome) = oneshot::channel();
        let request = ReloadRequest {
            options,
            overlap,
            reply: Some(reply),
        };
        let _ = reloads.send(request).await;
        outcome.await.unwrap_or(Err(ReloadError::NotRunning))
    }

    /// Waits until the event loop has run once. Returns `false` if the node has stopped. This is
    /// for watchdogs, because it does not return while the loop is blocked.
    pub async fn health_check(&self) -> bool {
        self.run_on_driver(|_, _| ()).await.is_some()
    }

    /// Finishes open work, leaves the cluster and stops. It always takes these steps:
    ///
    /// 1. The node gets out of the live views, as with [`Node::drain`]. It accepts work until all
    ///    members that respond have confirmed that, for half of `timeout` at most.
    /// 2. It refuses new work, and finishes its handlers and its own requests and broadcasts.
    ///    While a handler runs, the program can still send messages, open streams and change
    ///    metadata. After that, they fail with
    ///    [`MessageError::NodeStopped`](crate::MessageError::NodeStopped) or
    ///    [`MetadataError::NotRunning`].
    /// 3. If it has changed its metadata in the last five seconds, it waits until all live members
    ///    have the latest version.
    /// 4. It waits until its streams have ended, and its replies have arrived.
    /// 5. It tells the members that it leaves. This takes a round trip, or five probe timeouts if
    ///    too few acknowledge it, which is half a second by default.
    ///
    /// `timeout` limits the first four steps together. A silent member only delays steps 2 to 4 if
    /// there are messages, streams or recently changed metadata for it, or if it was sent a reply in
    /// the last second. The wait ends when the member is declared dead. An idle node therefore
    /// leaves within about two seconds, whether or not all members respond.
    ///
    /// Returns [`StopReason::Left`], or [`StopReason::LeaveTimedOut`] if the timeout has cut work
    /// off, which is also logged. A node that was already stopping returns the reason for that.
    ///
    /// A reply counts as finished once it has been written to the socket. If the timeout expires
    /// before it has arrived, `leave` can still return `Left`, and the caller gets an error.
    ///
    /// Do not wait for `leave` in a handler, because `leave` waits for the handler. Spawn a task
    /// instead.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # use phalanx_node as phalanx;
    /// # async fn example(node: phalanx::Node) -> Result<(), Box<dyn std::error::Error>> {
    /// tokio::signal::ctrl_c().await?;
    /// node.leave(std::time::Duration::from_secs(5)).await;
    /// # Ok(())
    /// # }
    /// ```
    #[doc(alias = "shutdown")]
    pub async fn leave(&self, timeout: Duration) -> StopReason {
        let _ = self.commands.send(DriverCommand::Leave(timeout)).await;
        self.stopped().await
    }

    /// Stops without a message to other members, like a crash. The others will declare the node
    /// dead. This is for tests and emergencies.
    pub async fn abort(&self) -> StopReason {
        let _ = self.commands.send(DriverCommand::Abort).await;
        self.stopped().await
    }

    /// Waits until the node has stopped, and returns the reason. Its ports are then free.
    ///
    /// # Examples
    ///
    /// ```
    /// # use phalanx_node as phalanx;
    /// # async fn example(node: phalanx::Node) -> Result<(), Box<dyn std::error::Error>> {
    /// eprintln!("the node has stopped: {}", node.stopped().await);
    /// # Ok(())
    /// # }
    /// # phalanx_node::doctest::with_leaving_node(example);
    /// ```
    pub async fn stopped(&self) -> StopReason {
        wait_stopped(&mut self.shared.status.subscribe()).await
    }

    /// Runs a command on the state machine in the driver, and waits until all its outputs are
    /// handled. The caller then sees the effect in every view. Returns `None` if the node has
    /// stopped.
    pub(crate) async fn run_on_driver<T: Send + 'static>(
        &self,
        command: impl FnOnce(&mut Membership, Timestamp) -> T + Send + 'static,
    ) -> Option<T> {
        let (sender, result) = oneshot::channel();
        let (done, finished) = oneshot::channel();
        let apply =
            Box::new(move |core: &mut Membership, now| drop(sender.send(command(core, now))));
        let _ = self.commands.send(DriverCommand::Run(apply, done)).await;
        finished.await.ok()?;
        result.await.ok()
    }
}
