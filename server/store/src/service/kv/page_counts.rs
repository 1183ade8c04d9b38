//! Caches the remaining key counts of paginated ranges. Each page reports how many keys remain at the list's revision,
//! which the previous page's count gives without a scan.

use std::collections::VecDeque;
use std::sync::Mutex;

use quorate::inside::lock;
use quorate_kv::RemainingCount;
use quorate_kv::api::RangeRequest;

/// How many lists are cached. A page of any other list is counted again.
const LISTS_MAX: usize = 64;

#[derive(Default)]
pub(crate) struct PageCounts(Mutex<VecDeque<RemainingCount>>);

impl PageCounts {
    /// Removes and returns the remaining count of the nearest earlier page of the same list.
    pub(super) fn take(&self, request: &RangeRequest) -> Option<RemainingCount> {
        let mut lists = lock(&self.0);
        let earlier = lists.iter().enumerate().filter(|(_, remaining)| remaining.applies_to(request));
        let (nearest, _) = earlier.max_by_key(|(_, remaining)| remaining.next_key())?;
        lists.remove(nearest)
    }

    /// Caches a page's remaining count; the last page has none.
    pub(super) fn insert(&self, remaining: Option<RemainingCount>) {
        if let Some(remaining) = remaining {
            let mut lists = lock(&self.0);
            lists.truncate(LISTS_MAX - 1);
            lists.push_front(remaining);
        }
    }
}
