//! A cache in the memory of all members. Each key is with the member that owns it, and every member
//! serves requests for all keys. Members may join and leave at any time, and no write is lost.
//!
//! * A new member waits until all members know it, and then until they have handed over its keys.
//! * A member drains before it leaves. From then on it accepts no writes, and hands its keys over.
//! * A crash loses the keys of one member. `LiveView::owners` returns the members that would store
//!   replicas.
//! * If a member returns after a partition, a pause or a crash, the cache is cleared. Its keys may
//!   have had two owners, and nobody knows whose value is newer. This needs a member that has seen
//!   it disappear. If all of them have left meanwhile, its old values stay.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use phalanx::MessageError::{NoHandler, NotAMember, Refused};
use phalanx::RefusalCode::Leaving;
use phalanx::members::LiveChange;
use phalanx::{HandlerError, LiveMember, LiveView, Member, MemberId, Node, Request};
use tokio::sync::Mutex;
use tokio::time::{sleep, timeout};

type BoxError = Box<dyn std::error::Error + Send + Sync>;

const TIMEOUT: Duration = Duration::from_secs(10);
/// A member that starts during a partition waits until that heals, or the other side is dead.
const JOIN_TIMEOUT: Duration = Duration::from_secs(60);
/// The delay before a retry. Retries are needed because the views of two members can differ for a
/// moment.
const RETRY_DELAY: Duration = Duration::from_millis(5);

#[cfg(test)]
thread_local! {
    /// Takes the fix of the tutorial out, so that a test can show that it finds the bug.
    pub(crate) static HAS_BUG: std::cell::Cell<bool> = const { std::cell::Cell::new(false) };
}

pub(crate) struct Cache {
    node: Node,
    entries: Mutex<BTreeMap<String, String>>,
}

impl Cache {
    pub(crate) async fn join(node: Node) -> Result<Arc<Self>, BoxError> {
        node.joined().await?;
        let version = node.set_metadata("cache", "here").await?;
        node.wait_metadata_propagated(version, JOIN_TIMEOUT).await?;
        // Until it has every member's metadata, this node would claim some of their keys.
        let is_missing = |member: &Member| {
            member.state().is_live()
                && !member.is_leaving()
                && node.live().get(member.id()).is_none()
        };
        while node.members().iter().any(is_missing) {
            sleep(RETRY_DELAY).await;
        }
        let messenger = node.messenger();
        let entries = Mutex::default();
        let cache = Arc::new(Self { node, entries });
        let handle = |subject| messenger.handle_with(subject, cache.clone(), Self::handle_request);
        handle("hand over").forever();
        handle("take").forever();
        handle("clear").forever();
        cache
            .request_others("hand over", &LiveView::default())
            .await;
        handle("access").forever();
        #[cfg(test)]
        if HAS_BUG.get() {
            return Ok(cache);
        }
        tokio::spawn(cache.clone().clear_after_returns());
        Ok(cache)
    }

    pub(crate) async fn leave(self: Arc<Self>) {
        self.node.drain(TIMEOUT).await;
        self.clone().hand_over().await;
        self.node.leave(TIMEOUT).await;
    }

    /// Returns the value of a key, or an empty text if there is none. If `new` is given, it becomes
    /// the value first.
    pub(crate) async fn access(&self, key: &str, new: Option<&str>) -> Result<String, BoxError> {
        let messenger = self.node.messenger();
        let payload = serde_json::to_vec(&(key, new))?;
        loop {
            let live = self.live();
            let owner = live.owner(key).ok_or("no cache is left")?.id();
            match messenger.request(owner, "access", payload.clone()).await {
                Ok(value) => return Ok(String::from_utf8(value.into())?),
                Err(_) => sleep(RETRY_DELAY).await,
            }
        }
    }

    async fn handle_request(self: Arc<Self>, request: Request) -> Result<String, HandlerError> {
        let payload = request.payload();
        match request.subject() {
            "access" => return self.handle_access(serde_json::from_slice(payload)?).await,
            "clear" => self.entries.lock().await.clear(),
            "take" => {
                self.handle_transfer(serde_json::from_slice(payload)?)
                    .await?
            }
            // The task goes on even if the caller cancels its request.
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
            // A draining member may still have it.
            self.request_others("hand over", &live).await;
        }
        let mut entries = self.entries.lock().await;
        if !self.owns(&key) || live != self.live() {
            return Err("the members have changed".into());
        }
        entries.extend(new.map(|new| (key.clone(), new)));
        Ok(entries.get(&key).cloned().unwrap_or_default())
    }

    async fn handle_transfer(&self, entries: BTreeMap<String, String>) -> Result<(), HandlerError> {
        // Two members that hand over to each other must not wait for each other for ever.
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

    /// Clears the cache whenever a member returns that had disappeared without draining.
    async fn clear_after_returns(self: Arc<Self>) {
        let mut views = self.node.watch();
        let mut before = self.live();
        let mut lost = BTreeSet::new();
        let is_active = |id: &MemberId| {
            let member = self.node.member(id);
            member.is_none_or(|member| !member.is_leaving())
        };
        while views.changed().await.is_ok() {
            let live = self.live();
            let mut has_returned = false;
            for change in live.changes_since(&before) {
                match change {
                    LiveChange::Removed(gone) if is_active(gone.id()) => {
                        lost.insert(gone.id().clone());
                    }
                    LiveChange::Added(member) => has_returned |= lost.remove(member.id()),
                    _ => {}
                }
            }
            if has_returned {
                tokio::spawn(self.clone().clear());
            }
            before = live;
        }
    }

    async fn clear(self: Arc<Self>) {
        self.entries.lock().await.clear();
        self.request_others("clear", &LiveView::default()).await;
    }

    /// Repeats a request until all other members that are not in `except` have handled it.
    async fn request_others(&self, subject: &str, except: &LiveView) {
        let is_target = |member: &&Member| except.get(member.id()).is_none();
        // A member that leaves has handed over what it had.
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
            let replies = messenger.request_all(targets, subject, "").await;
            if replies.iter().all(|(_, reply)| is_done(reply)) {
                return;
            }
            sleep(RETRY_DELAY).await;
        }
    }

    async fn hand_over(self: Arc<Self>) {
        let messenger = self.node.messenger();
        let own = self.node.local();
        loop {
            let mut entries = self.entries.lock().await;
            let live = self.live();
            let owner = |key: &String| live.owner(key).map(LiveMember::id);
            let Some(to) = entries.keys().filter_map(owner).find(|id| *id != own.id()) else {
                return;
            };
            let mut moving = entries.clone();
            moving.retain(|key, _| owner(key) == Some(to));
            let payload = serde_json::to_vec(&moving).expect("texts are valid JSON");
            match messenger.request(to, "take", payload).await {
                Ok(_) => entries.retain(|key, _| !moving.contains_key(key)),
                Err(_) => sleep(RETRY_DELAY).await,
            }
        }
    }
}

#[tokio::main]
#[allow(dead_code, reason = "a test uses the rest")]
async fn main() -> Result<(), BoxError> {
    let node = |id| Node::builder().member_id(id).bind("127.0.0.1:0");
    let one = Cache::join(node("1").start().await?).await?;
    one.access("apple", Some("red")).await?;
    let two = node("2").contact_point(one.node.addr());
    let two = Cache::join(two.start().await?).await?;
    one.leave().await;
    println!("the apple is {}", two.access("apple", None).await?);
    Ok(())
}
