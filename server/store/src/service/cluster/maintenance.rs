//! etcd's Maintenance operations: alarms, defragmentation and the hash of the state.
//!
//! A manually raised alarm stays until it is disarmed. Other alarms last as long as their cause.

use std::collections::BTreeSet;

use quorate::{Consistency, DefragmentError, StateRef, View};
use quorate_kv::Alarm;
use quorate_kv::api::ResponseHeader;

use crate::service::{Error, MemberTable, Result, Service};

impl Service {
    /// All alarms known to this node.
    pub(crate) fn alarms(&self, view: &View) -> Result<BTreeSet<Alarm>> {
        let table = MemberTable::of(view)?;
        let cluster = self.node.cluster();
        let mut full = cluster.disk_full;
        if view.query(|state| quorate_kv::usage(state).is_over_quota)? {
            full.extend(table.membership.members.keys());
        }
        let full = full.into_iter().map(|node| Alarm { member: table.public_id(node), kind: Alarm::NO_SPACE });
        Ok(full.chain(table.registry.alarms.iter().copied()).collect())
    }

    /// Returns the alarm, if its kind is known.
    pub(crate) async fn raise_alarm(&self, alarm: Alarm) -> Result<(ResponseHeader, Option<Alarm>)> {
        if !matches!(alarm.kind, Alarm::NO_SPACE | Alarm::CORRUPT) {
            return Ok((self.current_header().await?, None));
        }
        let raise = |alarms: &mut Vec<Alarm>| {
            if !alarms.contains(&alarm) {
                alarms.push(alarm);
            }
            Some(alarm)
        };
        self.change_alarms(raise).await
    }

    /// Returns the alarm, if it had been raised manually.
    pub(crate) async fn disarm_alarm(&self, alarm: Alarm) -> Result<(ResponseHeader, Option<Alarm>)> {
        self.change_alarms(|alarms| alarms.extract_if(.., |raised| *raised == alarm).last()).await
    }

    /// The header has the revision of the read before the change. A read after it could fail, and hide the success.
    async fn change_alarms<T>(&self, change: impl Fn(&mut Vec<Alarm>) -> T) -> Result<(ResponseHeader, T)> {
        let change = |table: &mut MemberTable| Ok((table.revision, change(&mut table.registry.alarms)));
        let (revision, result) = self.set_members(change).await?;
        Ok((self.header(revision), result))
    }

    /// Returns this node's unused disk space to the file system.
    pub(crate) async fn defragment(&self) -> Result<()> {
        // Scripts compact, defragment, and then expect the space to be free.
        self.wait_until_compacted().await;
        self.node.defragment().await.map_err(|error| match error {
            DefragmentError::Commit(error) => error.into(),
            other => Error::NotReady(other.to_string()),
        })
    }

    /// Returns the hash of this node's state at `revision`, and the revision of the last compaction.
    pub(crate) async fn hash(&self, revision: i64) -> Result<(ResponseHeader, u32, i64)> {
        let view = self.freshest_view().await?;
        self.permissions(&view)?.root()?;
        let store = self.clone();
        let read = move |view: &View, state: &dyn StateRef| {
            store.permissions(view)?.root()?;
            Ok((store.header_of(view)?, quorate_kv::hash(state, revision)?, quorate_kv::last_compaction(state)))
        };
        self.full_scan(view, read).await?
    }

    /// A linearizable view if possible, otherwise a stale one. Operators request alarms during outages.
    pub(crate) async fn freshest_view(&self) -> Result<View> {
        if self.node.health().ready.is_ok()
            && let Ok(view) = self.view(Consistency::Linearizable).await
        {
            return Ok(view);
        }
        self.view(Consistency::Stale).await
    }
}
