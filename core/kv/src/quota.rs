//! The space quota, the transaction limits, and the alarms that reject writes.
//!
//! If the store ever had settings or an alarm, the [`Quota`] is appended to the row of `HistoryState`, which every
//! command reads.
//!
//! ```text
//! quota u64 | freed u64 | exempt u64 | operations u32, 0 without settings | flags u8 |
//! the work budget, unless it is the default: rows u64 | bytes u64
//! ```
//!
//! A value [counts](weight) from its put until compaction removes it. Usage is the difference of two growing sums, both
//! in rows that are written anyway: `added` in the revision counter, and `freed` here.

use bytes::{Buf, BufMut, Bytes};
use quorate_core::Work;

use crate::rows::RevisionCounter;
use crate::{KvError, KvResult};

/// The replicated limits of a store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Settings {
    /// Puts and lease grants are rejected while keys, values and history take this many bytes; 0 for no limit.
    pub quota_bytes: u64,
    /// The limit on a transaction's comparisons, and on its operations. A nested one gets what its parent leaves.
    pub txn_ops_max: u32,
    /// The [work](crate::txn_work) budget of a writing transaction, from version
    /// [`V4_WORK_BUDGET`](crate::V4_WORK_BUDGET) on. From version 7 on, a transaction gets this budget for each 128
    /// operations that it needs of [`txn_ops_max`](Self::txn_ops_max), rounded up.
    pub work_max: Work,
}

impl Settings {
    /// The default of [`work_max`](Self::work_max).
    pub const WORK_MAX: Work = Work { rows: 100_000, bytes: 128 << 20 };

    /// Settings with the default work budget. `txn_ops_max` is raised to 1.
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

/// The limits, usage counters and alarms of a store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Quota {
    pub(crate) settings: Option<Settings>,
    pub(crate) freed: u64,
    /// The weight of the values that the compacted revision replaced. They stay for watches but do not count: otherwise
    /// a delete and a compaction would free nothing.
    pub(crate) exempt: u64,
    pub(crate) no_space: bool,
    pub(crate) corrupt: bool,
    /// Whether `added` still lacks the data that predates the first settings.
    pub(crate) is_counting: bool,
    /// Whether the size limit of the history stays below the quota. The first write of machine version 9 sets it, so
    /// that readers of the state need not know the version.
    pub(crate) bounds_history: bool,
}

impl Quota {
    pub(crate) fn encode(self, bytes: &mut Vec<u8>) {
        if self != Self::default() {
            bytes.put_u64_le(self.settings.map_or(0, |settings| settings.quota_bytes));
            bytes.put_u64_le(self.freed);
            bytes.put_u64_le(self.exempt);
            bytes.put_u32_le(self.settings.map_or(0, |settings| settings.txn_ops_max));
            let alarms = u8::from(self.no_space) | u8::from(self.corrupt) << 1;
            bytes.put_u8(alarms | u8::from(self.is_counting) << 2 | u8::from(self.bounds_history) << 3);
            if self.work_max() != Settings::WORK_MAX {
                bytes.put_u64_le(self.work_max().rows);
                bytes.put_u64_le(self.work_max().bytes);
            }
        }
    }

    pub(crate) fn decode(mut bytes: Bytes) -> Option<Self> {
        let quota_bytes = bytes.try_get_u64_le().ok()?;
        let freed = bytes.try_get_u64_le().ok()?;
        let exempt = bytes.try_get_u64_le().ok()?;
        let txn_ops_max = bytes.try_get_u32_le().ok()?;
        let flags = bytes.try_get_u8().ok()?;
        let work_max = bytes.try_get_u64_le().ok().zip(bytes.try_get_u64_le().ok());
        let work_max = work_max.map_or(Settings::WORK_MAX, |(rows, bytes)| Work { rows, bytes });
        let settings = (txn_ops_max > 0).then_some(Settings { quota_bytes, txn_ops_max, work_max });
        let no_space = flags & 1 != 0;
        let corrupt = flags & 2 != 0;
        let is_counting = flags & 4 != 0;
        let bounds_history = flags & 8 != 0;
        Some(Self { settings, freed, exempt, no_space, corrupt, is_counting, bounds_history })
    }

    pub(crate) fn txn_ops_max(self) -> u32 {
        self.settings.unwrap_or_default().txn_ops_max
    }

    pub(crate) fn work_max(self) -> Work {
        self.settings.unwrap_or_default().work_max
    }

    /// Accounts for a removed history row. Exempt rows are removed first.
    pub(crate) fn free(&mut self, weight: u64) {
        if self.settings.is_some() {
            self.freed += weight;
            self.exempt = self.exempt.saturating_sub(weight);
        }
    }

    pub(crate) fn used_bytes(self, current: RevisionCounter) -> Option<u64> {
        Some(current.added.filter(|_| !self.is_counting)?.saturating_sub(self.freed + self.exempt))
    }

    pub(crate) fn is_over_quota(self, current: RevisionCounter) -> bool {
        let quota = self.settings.unwrap_or_default().quota_bytes;
        quota > 0 && self.used_bytes(current).is_some_and(|used| used >= quota)
    }

    /// Checks the alarms, and the quota if the write `grows` the store.
    pub(crate) fn check_write(self, current: RevisionCounter, grows: bool) -> KvResult<()> {
        if self.corrupt {
            Err(KvError::Corrupt)
        } else if grows && (self.no_space || self.is_over_quota(current)) {
            Err(KvError::NoSpace)
        } else {
            Ok(())
        }
    }
}

/// What a value counts against the quota: its length, its key's, and an estimate of the row overhead.
pub(crate) fn weight(key: &[u8], value: &quorate_core::Value) -> u64 {
    (key.len() + value.len()) as u64 + 64
}
