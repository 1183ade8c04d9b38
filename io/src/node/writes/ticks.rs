//! Commands that have only the [time](crate::node::leadership): a leader proposes one when a deadline of the state has come.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use quorate_core::Command;

use super::Writes;
use crate::platform::{AsyncRuntime, Platform};

impl<P: Platform> Writes<P> {
    /// While this node leads: notes when a quorum confirms it, and proposes a tick when the state waits for one.
    pub(crate) async fn keep_time(self: &Arc<Self>) {
        let every = Duration::from_millis(self.base.config.timing.heartbeat_ms());
        let mut watch = self.base.consensus.watch();
        while watch.until(|roles| roles.is_leader).await.is_ok() {
            if let Some(term) = self.leaders.advance_time()
                && !self.is_ticking.swap(true, Ordering::AcqRel)
            {
                let this = self.clone();
                self.life.spawn(async move {
                    // Whatever becomes of it: if the state still waits afterwards, there will be another one.
                    let _ = this.propose(term, Command::tick(), this.base.config.request_timeout).await;
                    this.is_ticking.store(false, Ordering::Release);
                });
            }
            P::Runtime::sleep(every).await;
        }
    }
}
