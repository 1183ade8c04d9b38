//! A leader changes the members, or hands over, one change at a time.

use std::sync::Mutex;
use std::time::Duration;

use super::LeaderState;
use crate::jobs::lock;
use crate::platform::{AsyncRuntime, Instant, Moment, Platform};

/// Between two looks whether it is the turn of a change that waits.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// What asked for a change of the membership.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ChangeOrigin {
    /// An operator: a second such change is refused while one is under way.
    Operator,
    /// A node by itself: such a change waits for its turn, and so does a leader that hands leadership over.
    Node,
}

/// The turn to change the membership, given up when dropped.
pub(crate) struct ChangePermit<'a>(&'a Mutex<Option<ChangeOrigin>>);

impl Drop for ChangePermit<'_> {
    fn drop(&mut self) {
        *lock(self.0) = None;
    }
}

impl<P: Platform> LeaderState<P> {
    /// The turn to change the membership; `None` if another change is under way.
    pub(crate) async fn change_permit(&self, origin: ChangeOrigin, deadline: Moment<P>) -> Option<ChangePermit<'_>> {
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
            if conflicts || Moment::<P>::now() >= deadline {
                return None;
            }
            P::Runtime::sleep(POLL_INTERVAL).await;
        }
    }
}
