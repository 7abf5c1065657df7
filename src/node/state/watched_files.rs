//! Rereads the tokens and the management port's certificate, and reports any file read that hangs.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::incidents::ReloadTarget;
use super::shared::NodeState;
use crate::error::ReloadError;
use crate::runtime::traits::ThreadError;
use phalanx_common::{Remedy, WithRemedy};
use phalanx_protocol::Event;

/// How long a read may take before it is reported as hung.
const READ_TIMEOUT: Duration = Duration::from_secs(30);

impl NodeState {
    /// Runs a blocking read, reporting a failed reload for as long as it is overdue.
    ///
    /// A read can't be cancelled, so giving up and retrying would only pile up threads.
    pub(crate) async fn read_files<T: Send + 'static>(
        &self,
        target: ReloadTarget,
        read: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, ThreadError> {
        let mut read = pin!(self.clock.runtime.unblock(read));
        if let Ok(result) = timeout(READ_TIMEOUT, &mut read).await {
            return result;
        }
        let text = WithRemedy(&target.hung_error()).to_string();
        tracing::error!("{text}");
        {
            let _core = self.core();
            self.publish(self.clock.now(), Event::reload_failed(text));
        }
        self.hung_reads.send_if_modified(|hung| hung.insert(target));
        let result = read.await;
        self.hung_reads
            .send_if_modified(|hung| hung.remove(&target));
        tracing::info!("reading {target} is no longer blocked");
        result
    }

    /// Waits for `reload`, unless a read of a target that it `depends_on` hangs. If one is already
    /// hung, `reload` is never started.
    pub(crate) async fn unless_hung<T>(
        &self,
        depends_on: impl Fn(ReloadTarget) -> bool,
        reload: impl Future<Output = T>,
    ) -> Result<T, ReloadError> {
        let mut hung = self.hung_reads.subscribe();
        let mut reload = pin!(reload);
        loop {
            if let Some(target) = hung.borrow().iter().find(|it| depends_on(**it)) {
                return Err(target.hung_error());
            }
            tokio::select! {
                biased;
                result = &mut reload => return Ok(result),
                _ = hung.changed() => {}
            }
        }
    }

    /// Calls `reload` every `interval` and on request, and reports its outcome. The function may
    /// block, and returns whether anything has changed.
    pub(crate) fn watch_files<E: Remedy + Send + 'static>(
        self: Arc<Self>,
        target: ReloadTarget,
        interval: Duration,
        reload: impl FnMut() -> Result<bool, E> + Send + 'static,
    ) -> impl Future<Output = ()> {
        // Subscribe now, so that a request isn't missed if it precedes the first poll.
        let mut requests = self.file_reloads.subscribe();
        let reload = Arc::new(Mutex::new(reload));
        async move {
            loop {
                // The requester waits until this is dropped.
                let _request = timeout(interval, requests.recv()).await;
                let reload = Arc::clone(&reload);
                match self.read_files(target, move || reload.lock()()).await {
                    Ok(Ok(has_changed)) => {
                        if self.record_reload(target, Ok(())) || has_changed {
                            tracing::info!("reloaded {target}");
                        }
                    }
                    Ok(Err(error)) => self.report_failed_reload(target, &error),
                    Err(error) => self.report_failed_reload(target, &error),
                }
            }
        }
    }

    /// Records a failed reload, and logs it unless it repeats the previous failure.
    pub(crate) fn report_failed_reload(&self, target: ReloadTarget, error: &dyn Remedy) {
        if self.record_reload(target, Err(error)) {
            let error = WithRemedy(error);
            tracing::error!(%error, "failed to reload {target}; keeping the current one");
        }
    }

    /// Has every watcher reload, and fails if any of them can't.
    pub(crate) async fn reload_watched_files(&self) -> Result<(), ReloadError> {
        const WATCHED: [ReloadTarget; 4] = [
            ReloadTarget::JoinToken,
            ReloadTarget::ManagementCertificate,
            ReloadTarget::ManagementRevocations,
            ReloadTarget::ManagementToken,
        ];
        let mut done = self.request_file_reload();
        self.unless_hung(|target| WATCHED.contains(&target), done.recv())
            .await?;
        let failed = &self.incidents.lock().failed_reloads;
        let failures: Vec<_> = WATCHED
            .iter()
            .filter_map(|it| failed.get(it).cloned())
            .collect();
        if failures.is_empty() {
            Ok(())
        } else {
            Err(ReloadError::OtherFiles { failures })
        }
    }

    /// Asks every watcher to reload. The returned channel closes once they all have.
    pub(crate) fn request_file_reload(&self) -> mpsc::Receiver<()> {
        let (request, done) = mpsc::channel(1);
        // There may be no watchers.
        let _ = self.file_reloads.send(request);
        done
    }
}
