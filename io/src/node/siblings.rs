//! Lets a round of messages wait briefly for the requests that are ready on the host's runtime.
//!
//! A round of replication or of read confirmation costs each node messages and several wake-ups, however few requests
//! it serves. Consensus runs on its own thread, and would start a round with the first request (design: PostgreSQL's
//! `commit_delay` and `commit_siblings`).

use std::time::Duration;

use crate::platform::{AsyncRuntime, DynPlatform, Runtime};

/// A round waits only if at least this many requests were concurrent. So the requests of a single client do not wait.
pub(super) const SIBLINGS_MIN: usize = 2;
/// A round with this many requests stops waiting.
pub(super) const FULL_LEN: usize = 256;
/// The maximum delay of a round, even if the host's runtime is blocked.
const DELAY_MAX: Duration = Duration::from_millis(2);

/// Yields to the host's tasks for as long as they add requests. `len` returns the number of requests so far.
pub(super) async fn wait_for_siblings(platform: &DynPlatform, len: impl Fn() -> usize + Send + 'static) {
    let yield_while_growing = async move {
        let mut before = 0;
        while let now @ ..FULL_LEN = len()
            && now > before
        {
            before = now;
            Runtime::yield_now().await;
        }
    };
    // The round starts whatever the result.
    let _ = Runtime::timeout(DELAY_MAX, platform.on_host(yield_while_growing)).await;
}
