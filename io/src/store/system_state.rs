//! Quorate's own replicated state. It is applied with the state machine's pairs and stored in rows with every snapshot:
//! see [`quorate_core::state_keys`].

use std::sync::Arc;

use bytes::{Buf, Bytes};
use quorate_core::cluster_time::ClusterTime;
use quorate_core::exactly_once::AppliedWrites;
use quorate_core::state_keys as keys;
use quorate_core::{Context, LogId, Stamp, StoredMembership};

use super::base::{ApplyState, BaseView};
use super::{Result, StoreError};

/// From this [feature level](quorate_core::FEATURE_LEVEL) on, all members count
/// [restores](quorate_core::Context::restores).
const RESTORES_LEVEL: u32 = 3;

/// The decoded system rows.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct SystemState {
    /// The applied client writes, for deduplication.
    pub(super) writes: Arc<AppliedWrites>,
    /// The cluster's time.
    pub(crate) time: ClusterTime,
    /// How often the state was restored into a new cluster.
    pub(crate) restores: u64,
}

fn unreadable(what: &str, row: &Bytes) -> StoreError {
    StoreError::Refused(format!("the stored record of {what} is unreadable: {row:?}"))
}

/// Whether all members count restores.
fn counts_restores(membership: &StoredMembership) -> bool {
    membership.membership.feature_level() >= RESTORES_LEVEL
}

impl SystemState {
    /// Decodes the system rows of a base.
    pub(super) fn read(base: &BaseView) -> Result<Self> {
        let mut writes = AppliedWrites::default();
        let (from, to) = keys::all_writes();
        for pair in base.range(from, to) {
            let (key, row) = pair?;
            let restored = keys::origin(&key).and_then(|origin| writes.restore(origin, &row));
            restored.ok_or_else(|| unreadable("applied writes", &row))?;
        }
        let time = match base.get(&keys::TIME)? {
            Some(row) => ClusterTime::decode(&row).ok_or_else(|| unreadable("the cluster's time", &row))?,
            None => ClusterTime::default(),
        };
        let restores = match base.get(&keys::RESTORES)? {
            Some(row) => row.clone().try_get_u64_le().map_err(|_| unreadable("restores", &row))?,
            None => 0,
        };
        Ok(Self { writes: Arc::new(writes), time, restores })
    }

    /// Adjusts the state to its durable position. A restored backup is positioned before its new cluster's first term.
    pub(super) fn at(self, position: &ApplyState) -> Self {
        let (term, index) = position.applied.map_or((0, 0), |last| (last.term, last.index));
        let is_restored = term == 0 && index > 0 && counts_restores(&position.membership);
        Self { time: self.time.in_term(term), restores: self.restores + u64::from(is_restored), ..self }
    }

    /// Records a write. Returns whether it is not a duplicate, and so must be applied.
    pub(super) fn is_first(&mut self, stamp: &Stamp, membership: &StoredMembership) -> bool {
        let is_member = membership.membership.members.contains_key(&stamp.origin);
        Arc::make_mut(&mut self.writes).begin(stamp, is_member)
    }

    pub(super) fn change_membership(&mut self, old: &StoredMembership, new: &StoredMembership) {
        // A node that was just removed may still complete its writes in flight.
        let known = [&old.membership, &new.membership];
        Arc::make_mut(&mut self.writes).retain(|id| known.iter().any(|it| it.members.contains_key(&id)));
        if counts_restores(new) && !old.membership.leads_to(&new.membership) {
            self.restores += 1;
        }
    }

    /// The context that the state machine gets for an entry.
    pub(crate) fn context(&self, at: LogId, membership: &StoredMembership) -> Context {
        let version = membership.membership.machine_version();
        Context::new(at).as_version(version).at(self.time.now()).after_restores(self.restores)
    }

    /// The rows that differ from `before`.
    pub(super) fn changes(&self, before: &Self) -> Vec<(Bytes, Option<Bytes>)> {
        let writes = self.writes.changes(&before.writes).map(|(origin, row)| (keys::of_writes(origin), row));
        let mut changes: Vec<_> = writes.collect();
        if self.time != before.time {
            changes.push((Bytes::from_static(&keys::TIME), Some(self.time.encode())));
        }
        if self.restores != before.restores {
            let row = Bytes::copy_from_slice(&self.restores.to_le_bytes());
            changes.push((Bytes::from_static(&keys::RESTORES), Some(row)));
        }
        changes
    }
}
