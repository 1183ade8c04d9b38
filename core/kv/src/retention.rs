//! How much of the history is kept: that of a time, but not more than so many bytes.
//!
//! ```text
//! 'm' "retention"   seconds u64 | bytes u64; 0 is without a limit. Missing: the default
//! 's' time          a mark: the store's counter at this time of the cluster, in ns, big-endian
//! ```
//!
//! Marks are made by writes. When a mark is older than the time that is kept, or more than the bytes that are kept were written since, the history is
//! compacted to it. There are at most some [`PARTS`] of them for each limit, so the history goes in parts of that size.

use std::ops::Bound;
use std::time::Duration;

use bytes::{Buf, Bytes};

use quorate_core::{Context, StateMut, StateRef};

use crate::beginning::Beginning;
use crate::compaction::{self, Step};
use crate::rows::{Counter, nanos};

const RETENTION: &[u8] = b"mretention";
const MARK: u8 = b's';
/// Into so many parts each limit is divided.
const PARTS: u32 = 32;

/// How much of the history is kept. What is more is compacted by the store itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    /// What the store was up to this long ago can be read; 0: without a limit.
    pub seconds: u64,
    /// The history has not more than about so many bytes, however young it is; 0: without a limit.
    pub bytes: u64,
}

impl Default for Retention {
    /// An hour, and 1 GiB: a client that compacts by itself, as Kubernetes does every five minutes, never finds it done.
    fn default() -> Self {
        Self { seconds: 3_600, bytes: 1 << 30 }
    }
}

impl Retention {
    /// Keeps everything until somebody compacts it.
    pub const UNLIMITED: Self = Self { seconds: 0, bytes: 0 };

    /// What the store keeps.
    pub fn read(state: &(impl StateRef + ?Sized)) -> Self {
        let limits = |mut bytes: Bytes| {
            Some(Self { seconds: bytes.try_get_u64_le().ok()?, bytes: bytes.try_get_u64_le().ok()? })
        };
        state.get(RETENTION).and_then(limits).unwrap_or_default()
    }

    pub(crate) fn write(self, state: &mut (impl StateMut + ?Sized)) {
        let bytes = [self.seconds.to_le_bytes(), self.bytes.to_le_bytes()].concat();
        state.put(Bytes::from_static(RETENTION), bytes.into());
    }

    fn time(&self) -> Duration {
        if self.seconds == 0 { NEVER } else { Duration::from_secs(self.seconds).min(NEVER) }
    }

    fn bytes(&self) -> u64 {
        if self.bytes == 0 { u64::MAX } else { self.bytes }
    }
}

/// The latest time that can be stored: 584 years.
const NEVER: Duration = Duration::from_nanos(u64::MAX);

/// Keeps the history within its limits, and removes some rows that nothing needs any more. Returns its beginning, if there is a history.
pub(crate) fn limit_history(
    state: &mut dyn StateMut,
    context: &Context,
    current: Counter,
    step: Step,
) -> Option<Beginning> {
    let now = context.time;
    let mut beginning = Beginning::read(state)?;
    let before = beginning;
    if beginning.due.is_now(now, current.written) {
        mark(state, now, current, &mut beginning);
    }
    if beginning.is_behind() {
        compaction::step(state, context.version, &mut beginning, step);
    }
    if beginning != before {
        beginning.write(state);
    }
    Some(beginning)
}

/// Makes a mark if it is time, and compacts to those that are over a limit.
fn mark(state: &mut dyn StateMut, now: Duration, current: Counter, beginning: &mut Beginning) {
    let limits = Retention::read(state);
    if now >= beginning.due.mark || current.written >= beginning.due.written {
        put_mark(state, now, current);
        beginning.due.mark = now.saturating_add(limits.time() / PARTS).min(NEVER);
        beginning.due.written = current.written.saturating_add((limits.bytes() / u64::from(PARTS)).max(1));
    }
    beginning.due.expires = NEVER;
    while let Some((time, then)) = first_mark(state) {
        let expires = time.saturating_add(limits.time()).min(NEVER);
        if expires > now && current.written.saturating_sub(then.written) <= limits.bytes() {
            beginning.due.expires = expires;
            break;
        }
        state.delete(&mark_row(time));
        beginning.compacted = beginning.compacted.max(then.revision);
    }
}

fn mark_row(time: Duration) -> [u8; 9] {
    let mut row = [MARK; 9];
    row[1..].copy_from_slice(&nanos(time).to_be_bytes());
    row
}

fn put_mark(state: &mut dyn StateMut, now: Duration, at: Counter) {
    let bytes = [at.revision.to_le_bytes(), at.written.to_le_bytes()].concat();
    state.put(Bytes::copy_from_slice(&mark_row(now)), bytes.into());
}

/// The oldest mark, and its time.
fn first_mark(state: &dyn StateMut) -> Option<(Duration, Counter)> {
    let mut first = None;
    state.range(Bound::Included(&[MARK]), Bound::Excluded(&[MARK + 1]), &mut |row, value| {
        let time = row.get(1..).and_then(|time| Some(u64::from_be_bytes(time.try_into().ok()?)));
        first = time.map(Duration::from_nanos).zip(Counter::decode(value.clone()));
        false
    });
    first
}
