//! Lets a round of messages wait briefly for the requests that are ready on the host's runtime.
//!
//! A round of replication or of read confirmation costs each node messages and several wake-ups, however few requests
//! it serves. Consensus runs on its own thread, and would start a round with the first request (design: PostgreSQL's
//! `commit_delay` and `commit_siblings`).

use crate::platform::{AsyncRuntime, DynPlatform, Runtime};
use crate::tuning::node::ROUNDS;

/// Yields to the host's tasks for as long as they add requests. `len` returns the number of requests so far.
pub(super) async fn wait_for_siblings(platform: &DynPlatform, len: impl Fn() -> usize + Send + 'static) {
    let yield_while_growing = async move {
        let mut before = 0;
        loop {
            let now = len();
            if ROUNDS.full_len.is_reached_by(now) || now <= before {
                return;
            }
            before = now;
            Runtime::yield_now().await;
        }
    };
    // The round starts whatever the result.
    let gathered = Runtime::timeout(ROUNDS.siblings_delay_max.get(), platform.on_host(yield_while_growing)).await;
    ROUNDS.siblings_delay_max.record(gathered.is_err());
}
