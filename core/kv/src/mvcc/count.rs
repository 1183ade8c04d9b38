//! Counts the keys of a range at any revision. The count is exact: Kubernetes reports it with each page.
//!
//! The state counts the current keys without visiting them. For an earlier revision, the later creations and deletions
//! are undone, unless scanning the range is cheaper.

use std::ops::Bound;

use bytes::Bytes;
use quorate_core::{StateRef, probe};

use super::cursor::KeyCursor;
use super::history::{HistoryEntry, Previous, change_row, record_as_of};
use super::record::Revision;
use super::visible::Visible;
use crate::api::{RangeRequest, RangeResponse, SortOrder, SortTarget};
use crate::rows::{RECORD, revision};
use crate::{KEY_BYTES_MAX, KeyRange};

/// The count of a request for more than one key. `at` is its revision, if that is not the current one.
pub(crate) fn count_for(
    state: &(impl StateRef + ?Sized),
    request: &RangeRequest,
    at: Option<u64>,
    earlier: Option<&RemainingCount>,
) -> u64 {
    let Some(earlier) = earlier.filter(|earlier| earlier.applies_to(request)) else {
        return count(state, &request.key_range(), at);
    };
    probe!("count: a page continues the count of an earlier page");
    let skipped = KeyRange::Between(earlier.from.clone(), request.key.clone());
    earlier.count.saturating_sub(count(state, &skipped, at))
}

fn count(state: &(impl StateRef + ?Sized), range: &KeyRange, at: Option<u64>) -> u64 {
    // The keys of a later range tombstone are counted: the history does not have their deletions yet.
    let rows = range.rows(RECORD);
    let now = Visible::at(state, at).count(&rows.start[..]..&rows.end);
    match at {
        None => now,
        Some(at) => corrected(state, range, at, now).unwrap_or_else(|| visited(state, range, at)),
    }
}

/// Undoes the changes after a revision; `None` if they outnumber the keys that the range has `now`.
fn corrected(state: &(impl StateRef + ?Sized), range: &KeyRange, at: u64, now: u64) -> Option<u64> {
    // Every revision has a change.
    now.checked_sub(revision(state).saturating_sub(at))?;
    let mut changes = 0;
    let mut created = 0;
    let mut deleted = 0;
    let first = change_row(Revision { main: at + 1, sub: 0 });
    state.range_values(Bound::Included(&first), Bound::Unbounded, &mut |_, row| {
        if let Some(change) = HistoryEntry::decode(row).filter(|change| range.contains(&change.key)) {
            created += u64::from(!matches!(change.before, Previous::Record(_)));
            deleted += u64::from(change.deletes);
        }
        changes += 1;
        changes <= now
    });
    probe!("count: later creations and deletions are undone", changes <= now && created > 0 && deleted > 0);
    probe!("count: undoing is abandoned for a scan", changes > now);
    (changes <= now).then(|| now + deleted - created)
}

fn visited(state: &(impl StateRef + ?Sized), range: &KeyRange, at: u64) -> u64 {
    let mut keys = KeyCursor::of(range, at, usize::MAX);
    let mut count = 0;
    while let Some((_, now)) = keys.next(state) {
        let is_as_old = matches!(&now, Previous::Record(now) if now.create_revision <= at);
        count += u64::from(is_as_old || record_as_of(state, at, now).is_some());
    }
    count
}

impl RangeRequest {
    /// The sort target and order, unless the result is in key order.
    pub(crate) fn sort(&self) -> Option<(SortTarget, SortOrder)> {
        match (self.sort_target(), self.sort_order()) {
            (SortTarget::Key, SortOrder::None | SortOrder::Ascend) => None,
            (target, SortOrder::None) => Some((target, SortOrder::Ascend)),
            sort => Some(sort),
        }
    }

    /// Whether the request neither sorts nor filters, so that its response is a prefix of the range.
    pub fn is_in_key_order(&self) -> bool {
        let filters =
            [self.min_mod_revision, self.max_mod_revision, self.min_create_revision, self.max_create_revision];
        filters == [0; 4] && self.sort().is_none()
    }
}

/// The number of keys after a page of a list. It stays valid while the list's revision is readable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemainingCount {
    revision: i64,
    /// The first key after the page.
    from: Bytes,
    range_end: Bytes,
    count: u64,
}

impl RemainingCount {
    /// `None` after the last page, and if the request sorts or filters.
    pub fn after(request: &RangeRequest, response: &RangeResponse) -> Option<Self> {
        let last = response.kvs.last().filter(|_| response.more && request.is_in_key_order())?;
        let count = response.count.unsigned_abs().checked_sub(response.kvs.len() as u64)?;
        Self::new(request, response.header?.revision, &last.key, count)
    }

    /// The count after a page read at `current` that ends with `last`; `None` if `range_end` is longer than any key.
    pub(crate) fn new(request: &RangeRequest, current: i64, last: &[u8], count: u64) -> Option<Self> {
        (request.range_end.len() <= KEY_BYTES_MAX).then(|| Self {
            revision: if request.revision > 0 { request.revision } else { current },
            from: [last, &[0]].concat().into(),
            range_end: Bytes::copy_from_slice(&request.range_end),
            count,
        })
    }

    /// Whether a request is for a later page of the same list. Pages in between may have been read from other nodes.
    pub fn applies_to(&self, request: &RangeRequest) -> bool {
        (self.revision, &self.range_end) == (request.revision, &request.range_end)
            && KeyRange::new(&self.from, &self.range_end).contains(&request.key)
    }

    /// The key at which the next page begins.
    pub fn next_key(&self) -> &[u8] {
        &self.from
    }
}
