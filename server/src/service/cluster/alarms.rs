//! Alarms. One that was raised by hand stays until it is ended by hand; the others last as long as their cause.

use std::collections::BTreeSet;

use quorate::inside::Platform;
use quorate::{Consistency, View};
use quorate_kv::Alarm;

use crate::service::{Error, MemberTable, Store};

impl<P: Platform> Store<P> {
    /// All that this node knows of.
    pub(crate) fn alarms(&self, view: &View) -> Result<BTreeSet<Alarm>, Error> {
        let (table, cluster) = (MemberTable::of(view)?, self.node.cluster());
        let mut full = cluster.disk_full;
        if view.query(|state| quorate_kv::usage(state).is_over_quota)? {
            full.extend(table.membership.members.keys());
        }
        let full = full.into_iter().map(|node| Alarm { member: table.public_id(node), kind: Alarm::NO_SPACE });
        Ok(full.chain(table.registry.alarms.iter().copied()).collect())
    }

    /// Returns the alarm, if there is such a kind.
    pub(crate) async fn raise_alarm(&self, alarm: Alarm) -> Result<Option<Alarm>, Error> {
        if !matches!(alarm.kind, Alarm::NO_SPACE | Alarm::CORRUPT) {
            return Ok(None);
        }
        let raise = |MemberTable { registry, .. }: &mut MemberTable| {
            if !registry.alarms.contains(&alarm) {
                registry.alarms.push(alarm);
            }
            Ok(Some(alarm))
        };
        self.set_members(raise).await
    }

    /// Returns the alarm, if it was raised by hand.
    pub(crate) async fn disarm_alarm(&self, alarm: Alarm) -> Result<Option<Alarm>, Error> {
        self.set_members(|table| Ok(table.registry.alarms.extract_if(.., |raised| *raised == alarm).last())).await
    }

    /// The state of this node, with all changes so far if a leader can say which these are. Operators ask for alarms when there is trouble.
    pub(crate) async fn freshest_view(&self) -> Result<View, Error> {
        if self.node.health().ready.is_ok()
            && let Ok(view) = self.view(Consistency::Linearizable).await
        {
            return Ok(view);
        }
        self.view(Consistency::Stale).await
    }
}
