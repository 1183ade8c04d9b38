//! Polling for a condition with a deadline.

use std::time::Duration;

/// Long enough for a busy machine.
pub const DEADLINE: Duration = Duration::from_secs(60);

/// Polls until the condition holds, and panics after [`DEADLINE`].
pub async fn until(what: &str, holds: impl AsyncFnMut() -> bool) {
    assert!(holds_within(DEADLINE, holds).await, "never: {what}");
}

pub async fn holds_within(deadline: Duration, mut holds: impl AsyncFnMut() -> bool) -> bool {
    let reached = async {
        while !holds().await {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(deadline, reached).await.is_ok()
}
