//! Lets tests in other packages make a running node misbehave.

use super::admin::AdminHandle;
use phalanx_protocol::byzantine::ByzantineNode;

impl AdminHandle<'_> {
    /// Lets a test manipulate the state machine. Does nothing if the node has stopped.
    #[doc(hidden)]
    pub async fn tamper(&self, act: impl FnOnce(ByzantineNode<'_>) + Send + 'static) {
        self.0
            .run_on_driver(|core, now| act(ByzantineNode::new(core, now)))
            .await;
    }
}
