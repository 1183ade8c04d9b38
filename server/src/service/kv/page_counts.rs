//! The paged lists that are under way at this node. Each page reports how many keys are left at the list's revision; from the page before, that
//! takes no work.

use std::collections::VecDeque;
use std::sync::Mutex;

use quorate::inside::lock;
use quorate_kv::RemainingCount;
use quorate_kv::api::RangeRequest;

/// So many lists are remembered. The page of any other is counted anew.
const LISTS_MAX: usize = 64;

/// See the module.
#[derive(Default)]
pub(crate) struct PageCounts(Mutex<VecDeque<RemainingCount>>);

impl PageCounts {
    /// Removes and returns what the nearest earlier page of the same list has left.
    pub(super) fn take(&self, request: &RangeRequest) -> Option<RemainingCount> {
        let mut lists = lock(&self.0);
        let earlier = lists.iter().enumerate().filter(|(_, remaining)| remaining.applies_to(request));
        let (nearest, _) = earlier.max_by_key(|(_, remaining)| remaining.next_key())?;
        lists.remove(nearest)
    }

    /// Remembers what a page has left, unless it is the last one.
    pub(super) fn insert(&self, remaining: Option<RemainingCount>) {
        if let Some(remaining) = remaining {
            let mut lists = lock(&self.0);
            lists.truncate(LISTS_MAX - 1);
            lists.push_front(remaining);
        }
    }
}
