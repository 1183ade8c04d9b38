//! Serializes a leader's membership changes and leadership transfers.

use std::sync::Mutex;
use std::time::Duration;

use quorate_core::probe;

use super::LeaderState;
use crate::platform::{AsyncRuntime, Instant, Moment, Runtime};
use crate::sync::lock;

/// How often a waiting change polls for the permit.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Who requested a membership change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ChangeOrigin {
    /// An operator. The change is rejected while another operator's change is in flight.
    Operator,
    /// A node itself. The change waits for the permit, as does a leadership transfer.
    Node,
}

/// The exclusive permit to change the membership, released when dropped.
pub(crate) struct ChangePermit<'a>(&'a Mutex<Option<ChangeOrigin>>);

impl Drop for ChangePermit<'_> {
    fn drop(&mut self) {
        *lock(self.0) = None;
    }
}

impl LeaderState {
    /// Acquires the permit; `None` if another change is in flight.
    pub(crate) async fn change_permit(&self, origin: ChangeOrigin, deadline: Moment) -> Option<ChangePermit<'_>> {
        loop {
            let holder = {
                let mut changing = lock(&self.change_origin);
                if changing.is_none() {
                    *changing = Some(origin);
                    return Some(ChangePermit(&self.change_origin));
                }
                *changing
            };
            let conflicts = origin == ChangeOrigin::Operator && holder == Some(ChangeOrigin::Operator);
            if conflicts || Moment::now() >= deadline {
                return None;
            }
            probe!("members: a change waits for the one in flight");
            Runtime::sleep(POLL_INTERVAL).await;
        }
    }
}
