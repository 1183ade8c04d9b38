//! Caches the remaining key counts of paginated ranges. Each page reports how many keys remain at the list's revision,
//! which the previous page's count gives without a scan.

use std::collections::VecDeque;
use std::sync::Mutex;

use quorate::inside::lock;
use quorate_core::probe;
use quorate_kv::RemainingCount;
use quorate_kv::api::RangeRequest;

use crate::tuning::SCAN;

#[derive(Default)]
pub(crate) struct PageCounts(Mutex<VecDeque<RemainingCount>>);

impl PageCounts {
    /// Removes and returns the remaining count of the nearest earlier page of the same list.
    pub(super) fn take(&self, request: &RangeRequest) -> Option<RemainingCount> {
        let mut lists = lock(&self.0);
        let earlier = lists.iter().enumerate().filter(|(_, remaining)| remaining.applies_to(request));
        let (nearest, _) = earlier.max_by_key(|(_, remaining)| remaining.next_key())?;
        probe!("range: a page takes the count of an earlier page");
        lists.remove(nearest)
    }

    /// Caches a page's remaining count; the last page has none.
    pub(super) fn insert(&self, remaining: Option<RemainingCount>) {
        if let Some(remaining) = remaining {
            let mut lists = lock(&self.0);
            if SCAN.counted_lists_max.is_reached_by(lists.len()) {
                lists.pop_back();
            }
            lists.push_front(remaining);
        }
    }
}
