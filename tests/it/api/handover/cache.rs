//! A distributed cache that hands over its values when their keys move.
//!
//! Each key is stored on the member that owns it, but any member can serve a request for any key.
//! Members can join and leave at any time without losing writes:
//!
//! * A new member waits until the whole cluster knows about it, and then for its keys to be handed
//!   over.
//! * A departing member drains first, which stops it from accepting writes, and then hands over its
//!   keys.
//!
//! Failures do lose data:
//!
//! * A member's keys are lost if it crashes. `examples/replicated_store.rs` shows how to replicate
//!   data that must survive.
//! * A value is evicted if its new owner has a lower message size limit and can't receive it.
//! * Nothing reconciles a key that had two owners during a partition or a pause, so an overwritten
//!   value can come back. The chaos tutorial's cache prevents that with `Node::tenure`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use phalanx::MessageError::{NoHandler, NodeStopped, NotAMember, Refused, ReplyTooLarge, TooLarge};
use phalanx::RefusalCode::Leaving;
use phalanx::{HandlerError, LiveMember, LiveView, Member, Node, Request};
use tokio::sync::Mutex;
use tokio::time::{sleep, timeout};

type BoxError = Box<dyn std::error::Error + Send + Sync>;

const TIMEOUT: Duration = Duration::from_secs(10);
/// Long enough for a member that starts during a partition, which has to wait until the partition
/// heals or the other side is declared dead.
const JOIN_TIMEOUT: Duration = Duration::from_secs(60);
/// The delay between retries, which are needed because members' views can briefly disagree.
const RETRY_DELAY: Duration = Duration::from_millis(5);
/// How many bytes of keys and values to hand over per request. A batch is halved if it doesn't fit
/// in a message once encoded.
const BATCH_LEN_MAX: usize = 2 << 20;

pub(super) struct Cache {
    node: Node,
    entries: Mutex<BTreeMap<String, String>>,
}

impl Cache {
    pub(super) async fn join(node: Node) -> Result<Arc<Self>, BoxError> {
        node.ready().await?;
        let version = node.set_metadata("cache", "here").await?;
        node.wait_metadata_propagated(version, JOIN_TIMEOUT).await?;
        // Wait for every member's metadata, or this node would claim keys that belong to them.
        let is_missing = |member: &Member| {
            member.state().is_live()
                && !member.is_leaving()
                && node.live().get(member.id()).is_none()
        };
        while node.members().iter().any(is_missing) {
            sleep(RETRY_DELAY).await;
        }
        let messenger = node.messenger().clone();
        let entries = Mutex::default();
        let cache = Arc::new(Self { node, entries });
        let handle = |subject| messenger.handle_with(subject, cache.clone(), Self::handle_request);
        handle("hand over").forever();
        handle("take").forever();
        cache.request_handovers(&LiveView::default()).await;
        handle("access").forever();
        Ok(cache)
    }

    pub(super) async fn leave(self: Arc<Self>) {
        self.node.drain(TIMEOUT).await;
        self.clone().hand_over().await;
        self.node.leave(TIMEOUT).await;
    }

    /// Returns a key's value, or an empty string if it isn't set. If `new` is given, it is stored
    /// first. Fails if this member has left, or the key and value are too large for one message.
    pub(super) async fn access(&self, key: &str, new: Option<&str>) -> Result<String, BoxError> {
        let messenger = self.node.messenger();
        let payload = serde_json::to_vec(&(key, new))?;
        loop {
            let live = self.live();
            let owner = live.owner(key).ok_or("no cache is left")?.id();
            match messenger.request(owner, "access", payload.clone()).await {
                Ok(value) => return Ok(String::from_utf8(value.into())?),
                Err(error @ (NodeStopped { .. } | TooLarge { .. } | ReplyTooLarge { .. })) => {
                    return Err(error.into());
                }
                Err(_) => sleep(RETRY_DELAY).await,
            }
        }
    }

    async fn handle_request(self: Arc<Self>, request: Request) -> Result<String, HandlerError> {
        let payload = request.payload();
        match request.subject() {
            "access" => return self.handle_access(serde_json::from_slice(payload)?).await,
            "take" => {
                self.handle_transfer(serde_json::from_slice(payload)?)
                    .await?
            }
            // Spawn a task so that the handover continues even if the caller cancels its request.
            _ => tokio::spawn(self.hand_over()).await?,
        }
        Ok(String::new())
    }

    async fn handle_access(
        &self,
        (key, new): (String, Option<String>),
    ) -> Result<String, HandlerError> {
        let live = self.live();
        if !self.entries.lock().await.contains_key(&key) {
            // The key may still be on a draining member.
            self.request_handovers(&live).await;
        }
        let mut entries = self.entries.lock().await;
        if !self.owns(&key) || live != self.live() {
            return Err("the members have changed".into());
        }
        entries.extend(new.map(|new| (key.clone(), new)));
        Ok(entries.get(&key).cloned().unwrap_or_default())
    }

    async fn handle_transfer(&self, entries: BTreeMap<String, String>) -> Result<(), HandlerError> {
        // The timeout avoids a deadlock when two members hand over keys to each other.
        let mut local = timeout(RETRY_DELAY * 2, self.entries.lock()).await?;
        if !entries.keys().all(|key| self.owns(key)) {
            return Err("another member owns them".into());
        }
        local.extend(entries);
        Ok(())
    }

    fn live(&self) -> LiveView {
        let live = self.node.live();
        live.filter(|member| member.get("cache").is_some())
    }

    fn owns(&self, key: &str) -> bool {
        self.live().owner(key).map(LiveMember::id) == Some(self.node.id())
    }

    /// Asks every other member not in `except` to hand over its keys, retrying until all of them have.
    async fn request_handovers(&self, except: &LiveView) {
        let is_target = |member: &&Member| except.get(member.id()).is_none();
        // A member that is leaving has already handed over its keys.
        let is_done = |reply: &_| {
            matches!(
                reply,
                Ok(_) | Err(NoHandler | NotAMember | Refused { code: Leaving, .. })
            )
        };
        loop {
            let messenger = self.node.messenger();
            let members = self.node.members();
            let targets = members.iter().skip(1).filter(is_target).map(Member::id);
            let replies = messenger.request_all(targets, "hand over", "").await;
            if replies.iter().all(|(_, reply)| is_done(reply)) {
                return;
            }
            sleep(RETRY_DELAY).await;
        }
    }

    async fn hand_over(self: Arc<Self>) {
        let messenger = self.node.messenger();
        let own = self.node.id();
        let mut len_max = BATCH_LEN_MAX;
        loop {
            let mut entries = self.entries.lock().await;
            let live = self.live();
            let owner = |key: &String| live.owner(key).map(LiveMember::id);
            let Some(to) = entries.keys().filter_map(owner).find(|id| *id != own) else {
                return;
            };
            let moving = entries.iter().filter(|(key, _)| owner(key) == Some(to));
            let batch = next_batch(moving, len_max);
            let payload = serde_json::to_vec(&batch).expect("strings should serialize");
            match messenger.request(to, "take", payload).await {
                Ok(_) => {}
                Err(TooLarge { .. }) if batch.len() > 1 => {
                    len_max /= 2;
                    continue;
                }
                // `access` accepted this value, so its new owner must have a lower size limit.
                Err(error @ TooLarge { .. }) => {
                    eprintln!("evicting {:?}, too large for {to}: {error}", batch.keys());
                }
                Err(_) => {
                    sleep(RETRY_DELAY).await;
                    continue;
                }
            }
            for key in batch.keys() {
                entries.remove(key);
            }
        }
    }
}

/// Takes as many entries as fit in `len_max` bytes, but at least one.
fn next_batch<'a>(
    entries: impl Iterator<Item = (&'a String, &'a String)>,
    len_max: usize,
) -> BTreeMap<String, String> {
    let (mut batch, mut len) = (BTreeMap::new(), 0);
    for (key, value) in entries {
        len += key.len() + value.len();
        if len > len_max && !batch.is_empty() {
            break;
        }
        batch.insert(key.clone(), value.clone());
    }
    batch
}
