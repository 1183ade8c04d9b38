//! Alarms. One that was raised by hand stays until it is ended by hand; the others last as long as their cause.

use std::collections::BTreeSet;

use quorate::inside::Platform;
use quorate::{Consistency, View};
use quorate_kv::Alarm;

use super::{Error, Roster, Store};

impl<P: Platform> Store<P> {
    /// All that this node knows of.
    pub(crate) fn alarms(&self, view: &View) -> Result<BTreeSet<Alarm>, Error> {
        let (roster, cluster) = (Roster::of(view)?, self.node.cluster());
        let mut full = cluster.disk_full;
        if view.query(|state| quorate_kv::usage(state).is_over_quota)? {
            full.extend(roster.membership.members.keys());
        }
        let full = full.into_iter().map(|node| Alarm { member: roster.public_id(node), kind: Alarm::NO_SPACE });
        Ok(full.chain(roster.roll.alarms.iter().copied()).collect())
    }

    /// Returns the alarm, if there is such a kind.
    pub(crate) async fn raise(&self, alarm: Alarm) -> Result<Option<Alarm>, Error> {
        if !matches!(alarm.kind, Alarm::NO_SPACE | Alarm::CORRUPT) {
            return Ok(None);
        }
        let raise = |Roster { roll, .. }: &mut Roster| {
            if !roll.alarms.contains(&alarm) {
                roll.alarms.push(alarm);
            }
            Ok(Some(alarm))
        };
        self.enrol(raise).await
    }

    /// Returns the alarm, if it was raised by hand.
    pub(crate) async fn disarm(&self, alarm: Alarm) -> Result<Option<Alarm>, Error> {
        self.enrol(|roster| Ok(roster.roll.alarms.extract_if(.., |raised| *raised == alarm).last())).await
    }

    /// The state of this node, with all changes so far if a leader can say which these are. Operators ask for alarms when there is trouble.
    pub(crate) async fn best_view(&self) -> Result<View, Error> {
        if self.node.health().ready.is_ok()
            && let Ok(view) = self.view(Consistency::Linearizable).await
        {
            return Ok(view);
        }
        self.view(Consistency::Stale).await
    }
}
