//! The limits that members ask for with their flags. As in etcd, a restart with another value changes a limit.
//!
//! ```text
//! 'm' "flags"   the MemberFlags with which each member last started, oldest first, as protobuf
//! ```
//!
//! The limits are replicated, and the API changes them too. So a flag cannot count at every start: a member that still
//! has the old value would undo a change. Each limit follows this table on its own:
//!
//! | the member | the limit |
//! |---|---|
//! | has the same value as at its last start | stays |
//! | has another value than at its last start | gets that value |
//! | is new, and the limit is no member's value (the API set it, or nothing is recorded yet) | stays |
//! | is new, and another member has its value | stays: the limit was changed after that member started |
//! | is new otherwise | gets its value if that is [safe](Limit::is_safe_change) |
//!
//! The last row serves deployments that roll out flags by replacing members. Members are identified by name, which
//! outlasts a wiped disk and a restore.

use bytes::Bytes;
use prost::Message as _;
use quorate_core::{StateMut, StateRef};

use crate::tuning::APPLY;
use crate::{Retention, Settings};

pub(crate) const FLAGS: &[u8] = b"mflags";

/// The values of a member's flags for the replicated limits.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct MemberFlags {
    /// The member's name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// See [`Settings::quota_bytes`].
    #[prost(uint64, tag = "2")]
    pub quota_bytes: u64,
    /// See [`Settings::txn_ops_max`].
    #[prost(uint32, tag = "3")]
    pub txn_ops_max: u32,
    /// See [`Retention::seconds`].
    #[prost(uint64, tag = "4")]
    pub retention_s: u64,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Records {
    #[prost(message, repeated, tag = "1")]
    all: Vec<MemberFlags>,
}

impl MemberFlags {
    /// The flags that ask for these limits. No flag sets the work budget or the size of the history.
    pub fn new(name: impl Into<String>, settings: Settings, retention: Retention) -> Self {
        let Settings { quota_bytes, txn_ops_max, .. } = settings;
        Self { name: name.into(), quota_bytes, txn_ops_max, retention_s: retention.seconds }
    }

    /// Whether the member last started with these flags, so that proposing them would change nothing.
    pub fn is_recorded(&self, state: &(impl StateRef + ?Sized)) -> bool {
        read(state).contains(self)
    }

    /// Records the flags, and returns the limits that follow from them and from the current ones.
    pub(crate) fn record(
        self,
        state: &mut dyn StateMut,
        settings: Settings,
        retention: Retention,
    ) -> (Settings, Retention) {
        let mut all = read(state);
        let current = Self::new("", settings, retention);
        let winner = |limit: Limit| if limit.follows(&self, &current, &all) { &self } else { &current };
        let settings = Settings::new(winner(Limit::Quota).quota_bytes, winner(Limit::TxnOps).txn_ops_max)
            .with_work_max(settings.work_max);
        let retention = Retention { seconds: winner(Limit::Retention).retention_s, ..retention };
        all.retain(|record| record.name != self.name);
        all.push(self);
        all.drain(..all.len() - APPLY.flag_records_max.limit(all.len()));
        state.put(Bytes::from_static(FLAGS), Records { all }.encode_to_vec().into());
        (settings, retention)
    }
}

fn read(state: &(impl StateRef + ?Sized)) -> Vec<MemberFlags> {
    state.get(FLAGS).and_then(|bytes| Records::decode(bytes).ok()).unwrap_or_default().all
}

#[derive(Clone, Copy)]
enum Limit {
    Quota,
    TxnOps,
    Retention,
}

impl Limit {
    /// Whether the limit gets the value in `flags`.
    fn follows(self, flags: &MemberFlags, current: &MemberFlags, records: &[MemberFlags]) -> bool {
        let value = self.of(flags);
        let current = self.of(current);
        let is_recorded = |value| records.iter().any(|record| self.of(record) == value);
        match records.iter().find(|record| record.name == flags.name) {
            Some(last) => self.of(last) != value,
            None => is_recorded(current) && !is_recorded(value) && self.is_safe_change(current, value),
        }
    }

    /// A new member's flag may simply be missing. That must neither stop writes nor end compaction.
    fn is_safe_change(self, from: u64, to: u64) -> bool {
        match self {
            Self::Quota | Self::TxnOps => to > from,
            Self::Retention => to != u64::MAX,
        }
    }

    /// `u64::MAX` for no limit.
    fn of(self, flags: &MemberFlags) -> u64 {
        match self {
            Self::Quota if flags.quota_bytes > 0 => flags.quota_bytes,
            Self::TxnOps => flags.txn_ops_max.into(),
            Self::Retention if flags.retention_s > 0 => flags.retention_s,
            Self::Quota | Self::Retention => u64::MAX,
        }
    }
}
