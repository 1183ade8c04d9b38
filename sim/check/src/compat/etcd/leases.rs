//! A lease lives for its TTL after the last renewal, and not much longer. The rule uses cluster time, which advances
//! only while there is a leader; [`cluster_time`](crate::cluster_time) checks that it never runs fast.

use std::collections::BTreeMap;
use std::time::Duration;

use super::request::{Step, Write, WriteOutput};
use super::store::NO_LEASE;
use super::{Logged, Operation};
use crate::history::Violation;
use crate::log_order::LogPosition;

/// A client relies on its lease until the TTL has elapsed.
pub const NEVER_EARLY: &str = "a lease lives for its time after each renewal";
/// Other clients wait for the keys of a dead client's lease.
pub const NOT_LATE: &str = "a lease that nobody renews ends soon";

/// Once a leader has applied a command after a lease's expiry, it must revoke the lease within this time.
const EXPIRY_DELAY_MAX: Duration = Duration::from_secs(2);

/// The state of the leases at some log position.
#[derive(Default)]
struct LeaseModel {
    /// When each lease expires.
    expiry: BTreeMap<i64, Duration>,
    /// The first command that was applied while an expired lease still existed, and when its client got the response.
    overdue: Option<(LogPosition, u64)>,
}

/// Checks the lease responses in the log. `ticks` are the entries at which leases expire, and `written` maps operations
/// to log indexes.
///
/// # Errors
/// The first lease that expired early or late.
pub fn check(
    log: &[Logged],
    ticks: &[LogPosition],
    history: &[Operation],
    written: &[(usize, u64)],
) -> Result<(), Violation> {
    let mut model = LeaseModel::default();
    let mut ticks = ticks.iter().peekable();
    let operations: BTreeMap<u64, &Operation> =
        written.iter().filter_map(|(operation, index)| Some((*index, history.get(*operation)?))).collect();
    for entry in log {
        while let Some(tick) = ticks.next_if(|tick| tick.index < entry.at.index) {
            model.expiry.retain(|_, expiry| *expiry > tick.time);
            model.overdue = None;
        }
        if let Some(operation) = operations.get(&entry.at.index) {
            model.check_overdue(entry.at, operation)?;
        }
        model.apply(entry)?;
    }
    Ok(())
}

impl LeaseModel {
    fn check_overdue(&mut self, at: LogPosition, operation: &Operation) -> Result<(), Violation> {
        let first = self.expiry.iter().min_by_key(|(_, expiry)| **expiry);
        let Some((id, expiry)) = first.filter(|(_, expiry)| **expiry <= at.time) else {
            self.overdue = None;
            return Ok(());
        };
        // A new leader has to detect the expiry itself.
        let Some((known, done_ns)) = self.overdue.filter(|(known, _)| known.term == at.term) else {
            self.overdue = operation.complete_ns.map(|done_ns| (at, done_ns));
            return Ok(());
        };
        // While a slow command is applied, others queue behind it.
        if operation.invoke_ns <= done_ns || at.time <= known.time + EXPIRY_DELAY_MAX {
            return Ok(());
        }
        let explanation = format!(
            "lease {id} expired at {expiry:?}; {known} was applied at {:?}, but the lease still existed at {at}, {:?}",
            known.time, at.time
        );
        Err(Violation::new(NOT_LATE, explanation, []))
    }

    fn apply(&mut self, entry: &Logged) -> Result<(), Violation> {
        let time = entry.at.time;
        match (&entry.command, &entry.response.outcome) {
            (Write::Grant { id, .. }, Ok(WriteOutput::Ttls(ttls))) => self.renewed(*id, ttls[0], entry)?,
            (Write::Renew(ids), Ok(WriteOutput::Ttls(ttls))) => {
                ids.iter().zip(ttls).try_for_each(|(id, ttl_s)| self.renewed(*id, *ttl_s, entry))?;
            }
            (Write::Revoke(id), Ok(_)) => _ = self.expiry.remove(id),
            (Write::Txn(txn), Err(why)) if why == NO_LEASE => {
                let puts = txn.then.iter().chain(&txn.otherwise).filter_map(|step| match step {
                    Step::Put(put) if put.lease != 0 => Some(put.lease),
                    _ => None,
                });
                let mut known = puts.map(|id| self.expiry.get(&id));
                if known.all(|expiry| expiry.is_some_and(|expiry| *expiry > time)) {
                    return Err(early_expiry(entry, "none of its leases has expired"));
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Records a grant or a renewal. A TTL of 0 means that the lease was not found.
    fn renewed(&mut self, id: i64, ttl_s: i64, entry: &Logged) -> Result<(), Violation> {
        if ttl_s > 0 {
            self.expiry.insert(id, entry.at.time + Duration::from_secs(ttl_s.unsigned_abs()));
            return Ok(());
        }
        match self.expiry.remove(&id) {
            Some(expiry) if expiry > entry.at.time => {
                Err(early_expiry(entry, &format!("lease {id} lives until {expiry:?}")))
            }
            _ => Ok(()),
        }
    }
}

fn early_expiry(entry: &Logged, what: &str) -> Violation {
    let command = &entry.command;
    let at = entry.at;
    let response = &entry.response;
    let explanation = format!("{command} at {at}, {:?}, returned {response:?}, but {what}", at.time);
    Violation::new(NEVER_EARLY, explanation, [])
}
