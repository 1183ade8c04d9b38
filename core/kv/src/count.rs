//! Counting the keys of a range, now or at an earlier revision. Kubernetes reports the count of each page to its clients, so it is exact.
//!
//! The state counts the current keys without visiting them. For an earlier revision that count is corrected by the creations and deletions
//! since, unless it is shorter to visit the range.

use std::ops::Bound;

use bytes::Bytes;
use quorate_core::StateRef;

use crate::Span;
use crate::api::{RangeRequest, RangeResponse, SortOrder, SortTarget};
use crate::cursor::KeyCursor;
use crate::history::{Before, Change, back_to, change_row};
use crate::record::Place;
use crate::rows::{RECORD, revision};

/// The number of keys in a range that is not a single key. `at` is an earlier revision at which the store can be read.
pub(crate) fn count(state: &(impl StateRef + ?Sized), span: &Span, at: Option<u64>) -> u64 {
    let Some((from, to)) = span.rows(RECORD) else { return 0 };
    let now = state.count(Bound::Included(&from), to.as_ref().map(Vec::as_slice));
    match at {
        None => now,
        Some(at) => corrected(state, span, at, now).unwrap_or_else(|| visited(state, span, at)),
    }
}

/// Undoes the changes after a revision; `None` if they are more than the keys that the range has `now`.
fn corrected(state: &(impl StateRef + ?Sized), span: &Span, at: u64, now: u64) -> Option<u64> {
    // Every revision has a change.
    now.checked_sub(revision(state).saturating_sub(at))?;
    let (mut changes, mut created, mut deleted) = (0, 0, 0);
    let first = change_row(Place { revision: at + 1, sub: 0 });
    state.range_values(Bound::Included(&first), Bound::Unbounded, &mut |_, row| {
        if let Some(change) = Change::decode(row).filter(|change| span.contains(&change.key)) {
            created += u64::from(!matches!(change.before, Before::Record(_)));
            deleted += u64::from(change.deletes);
        }
        changes += 1;
        changes <= now
    });
    (changes <= now).then(|| now + deleted - created)
}

fn visited(state: &(impl StateRef + ?Sized), span: &Span, at: u64) -> u64 {
    let (mut keys, mut count) = (KeyCursor::of(span, usize::MAX), 0);
    while let Some((_, now)) = keys.next(state) {
        let is_as_old = matches!(&now, Before::Record(now) if now.create_revision <= at);
        count += u64::from(is_as_old || back_to(state, at, now).is_some());
    }
    count
}

impl RangeRequest {
    /// Whether its response has the first keys of the range, with none left out.
    pub(crate) fn is_in_key_order(&self) -> bool {
        let filters =
            [self.min_mod_revision, self.max_mod_revision, self.min_create_revision, self.max_create_revision];
        filters == [0; 4] && self.sort_target() == SortTarget::Key && self.sort_order() != SortOrder::Descend
    }
}

/// How many keys a list has after one of its pages. It is true of every later state that can be read at the list's revision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Remaining {
    revision: i64,
    /// The first key after the page.
    from: Bytes,
    range_end: Bytes,
    count: u64,
}

impl Remaining {
    /// `None` after the last page, and if the request sorts or filters.
    pub fn after(request: &RangeRequest, response: &RangeResponse) -> Option<Self> {
        let last = response.kvs.last().filter(|_| response.more && request.is_in_key_order())?;
        Some(Self {
            revision: if request.revision > 0 { request.revision } else { response.header?.revision },
            from: [&last.key[..], &[0]].concat().into(),
            range_end: Bytes::copy_from_slice(&request.range_end),
            count: response.count.unsigned_abs().checked_sub(response.kvs.len() as u64)?,
        })
    }

    /// Whether a request is for a later page of the same list. Pages in between may have been read from other nodes.
    pub fn serves(&self, request: &RangeRequest) -> bool {
        (self.revision, &self.range_end) == (request.revision, &request.range_end)
            && Span::new(&self.from, &self.range_end).contains(&request.key)
    }

    /// The key at which the next page begins.
    pub fn next_key(&self) -> &[u8] {
        &self.from
    }

    /// The count of a request that it serves.
    pub(crate) fn count(&self, state: &(impl StateRef + ?Sized), request: &RangeRequest, at: Option<u64>) -> u64 {
        self.count.saturating_sub(count(state, &Span::Between(self.from.clone(), request.key.clone()), at))
    }
}
