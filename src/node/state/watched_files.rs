//! Rereads the tokens and the management port's certificate, periodically and on request.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::timeout;

use super::incidents::ReloadTarget;
use super::shared::NodeState;
use phalanx_common::{Remedy, WithRemedy};

impl NodeState {
    /// Calls `reload` every `interval` and on request, and reports its outcome. The function may
    /// block, and returns whether anything has changed.
    pub(crate) async fn watch_files<E: Remedy + Send + 'static>(
        self: Arc<Self>,
        target: ReloadTarget,
        interval: Duration,
        mut reload: impl FnMut() -> Result<bool, E> + Send + 'static,
    ) {
        let mut requests = self.file_reloads.subscribe();
        loop {
            // The requester waits until this is dropped.
            let _request = timeout(interval, requests.recv()).await;
            let result;
            (result, reload) = self.clock.runtime.unblock(|| (reload(), reload)).await;
            let outcome = result.as_ref().map(drop).map_err(|error| error as _);
            let is_news = self.record_reload(target, outcome);
            match result {
                Ok(has_changed) if has_changed || is_news => tracing::info!("reloaded {target}"),
                Err(error) if is_news => {
                    let error = WithRemedy(&error);
                    tracing::error!(%error, "failed to reload {target}; keeping the current one");
                }
                _ => {}
            }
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
