//! A leader changes the members, or hands over, one change at a time.

use std::sync::Mutex;
use std::time::Duration;

use super::Leaders;
use crate::jobs::lock;
use crate::platform::{AsyncRuntime, Instant, Moment, Platform};

/// Between two looks whether it is the turn of a change that waits.
const LOOK_EVERY: Duration = Duration::from_millis(10);

/// What asked for a change of the membership.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    /// An operator: a second such change is refused while one is under way.
    Operator,
    /// A node by itself: such a change waits for its turn, and so does a leader that hands leadership over.
    Node,
}

/// The turn to change the membership, given up when dropped.
pub(crate) struct Turn<'a>(&'a Mutex<Option<Origin>>);

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        *lock(self.0) = None;
    }
}

impl<P: Platform> Leaders<P> {
    /// The turn to change the membership; `None` if another change is under way.
    pub(crate) async fn turn(&self, origin: Origin, deadline: Moment<P>) -> Option<Turn<'_>> {
        loop {
            let taken = {
                let mut changing = lock(&self.changing);
                if changing.is_none() {
                    *changing = Some(origin);
                    return Some(Turn(&self.changing));
                }
                *changing
            };
            let contradict = origin == Origin::Operator && taken == Some(Origin::Operator);
            if contradict || Moment::<P>::now() >= deadline {
                return None;
            }
            P::Runtime::sleep(LOOK_EVERY).await;
        }
    }
}
