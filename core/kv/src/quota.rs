//! What the store refuses: long transactions, growth beyond a quota, and what an alarm forbids.
//!
//! Every command needs it, so it is the end of the row that every command reads, that of the history's beginning. A store that never had
//! settings or an alarm lacks it.
//!
//! ```text
//! quota u64 | freed u64 | excused u64 | operations u32, 0 without settings | flags u8 | the work budget, unless it is the default: rows u64 | bytes u64
//! ```
//!
//! Each value [weighs](weight) from its put until the history forgets it. So two sums that only grow say what is in use, and both are in rows that
//! are written anyway: the counter has what was added, the guard what was freed.

use bytes::{Buf, BufMut, Bytes};
use quorate_core::Work;

use crate::rows::RevisionCounter;
use crate::{KvError, KvResult};

/// The limits of a store. They are replicated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Settings {
    /// While keys, values and history have so many bytes, nothing can be put and no lease granted; 0: without a limit.
    pub quota_bytes: u64,
    /// The most conditions, and the most operations, that a transaction may have. Each level of inner transactions may have as many fewer as the
    /// level above it has.
    pub txn_ops_max: u32,
    /// The work budget of a transaction that may write, from machine version [`BOUNDED`](crate::BOUNDED) on. [`txn_work`](crate::txn_work) says what
    /// counts.
    pub work_max: Work,
}

impl Settings {
    /// The default of [`work_max`](Self::work_max).
    pub const WORK_MAX: Work = Work { rows: 100_000, bytes: 128 << 20 };

    /// A transaction may always have one operation.
    pub fn new(quota_bytes: u64, txn_ops_max: u32) -> Self {
        Self { quota_bytes, txn_ops_max: txn_ops_max.max(1), work_max: Self::WORK_MAX }
    }

    /// The same settings with another work budget.
    #[must_use]
    pub fn with_work_max(self, work_max: Work) -> Self {
        Self { work_max, ..self }
    }
}

impl Default for Settings {
    /// No quota, and 128 operations.
    fn default() -> Self {
        Self::new(0, 128)
    }
}

/// See the module.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Quota {
    pub(crate) settings: Option<Settings>,
    pub(crate) freed: u64,
    /// What the compacted revision itself replaced. It stays for watches, but does not count: else deleting and compacting would free nothing.
    pub(crate) exempt: u64,
    pub(crate) no_space: bool,
    pub(crate) corrupt: bool,
    /// Whether what the store had before its first settings is still missing in the sum of what was added.
    pub(crate) is_counting: bool,
}

impl Quota {
    pub(crate) fn encode(self, bytes: &mut Vec<u8>) {
        if self != Self::default() {
            bytes.put_u64_le(self.settings.map_or(0, |settings| settings.quota_bytes));
            bytes.put_u64_le(self.freed);
            bytes.put_u64_le(self.exempt);
            bytes.put_u32_le(self.settings.map_or(0, |settings| settings.txn_ops_max));
            bytes.put_u8(u8::from(self.no_space) | u8::from(self.corrupt) << 1 | u8::from(self.is_counting) << 2);
            if self.work_max() != Settings::WORK_MAX {
                bytes.put_u64_le(self.work_max().rows);
                bytes.put_u64_le(self.work_max().bytes);
            }
        }
    }

    pub(crate) fn decode(mut bytes: Bytes) -> Option<Self> {
        let (quota_bytes, freed) = (bytes.try_get_u64_le().ok()?, bytes.try_get_u64_le().ok()?);
        let exempt = bytes.try_get_u64_le().ok()?;
        let (txn_ops_max, flags) = (bytes.try_get_u32_le().ok()?, bytes.try_get_u8().ok()?);
        let work_max = bytes.try_get_u64_le().ok().zip(bytes.try_get_u64_le().ok());
        let work_max = work_max.map_or(Settings::WORK_MAX, |(rows, bytes)| Work { rows, bytes });
        let settings = (txn_ops_max > 0).then_some(Settings { quota_bytes, txn_ops_max, work_max });
        let (no_space, corrupt, is_counting) = (flags & 1 != 0, flags & 2 != 0, flags & 4 != 0);
        Some(Self { settings, freed, exempt, no_space, corrupt, is_counting })
    }

    pub(crate) fn txn_ops_max(self) -> u32 {
        self.settings.unwrap_or_default().txn_ops_max
    }

    pub(crate) fn work_max(self) -> Work {
        self.settings.unwrap_or_default().work_max
    }

    /// A row of the history was removed. Those that were excused go first.
    pub(crate) fn free(&mut self, weight: u64) {
        if self.settings.is_some() {
            (self.freed, self.exempt) = (self.freed + weight, self.exempt.saturating_sub(weight));
        }
    }

    pub(crate) fn used_bytes(self, current: RevisionCounter) -> Option<u64> {
        Some(current.added.filter(|_| !self.is_counting)?.saturating_sub(self.freed + self.exempt))
    }

    pub(crate) fn is_over_quota(self, current: RevisionCounter) -> bool {
        let quota = self.settings.unwrap_or_default().quota_bytes;
        quota > 0 && self.used_bytes(current).is_some_and(|used| used >= quota)
    }

    /// Whether a write may be done. One that `grows` the store needs space.
    pub(crate) fn check_write(self, current: RevisionCounter, grows: bool) -> KvResult<()> {
        match () {
            () if self.corrupt => Err(KvError::Corrupt),
            () if grows && (self.no_space || self.is_over_quota(current)) => Err(KvError::NoSpace),
            () => Ok(()),
        }
    }
}

/// What a value counts against the quota: with its key, and about what its rows need besides.
pub(crate) fn weight(key: &[u8], value: &quorate_core::Value) -> u64 {
    (key.len() + value.len()) as u64 + 64
}
