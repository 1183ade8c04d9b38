//! The properties of a migration, and those of them that are checked on the log of a run.

use std::collections::BTreeMap;

use model::api::Request;
use model::api::kv::KvRequest;
use model::call::Call;
use model::coverage::{Coverage, Goal, PROBE};
use model::log::{Entry, ModelCommand};
use quorate_check::history::Violation;
use quorate_sim::plan::RunPlan;
use quorate_sim::subject::RunLog;

use super::history::LEASE;
use crate::workload::log::describe_command;

pub(super) const SEALS_FIRST: &str = "no client's write is applied while etcd could get a quorum";
pub(super) const KEEPS_ETCD_USABLE: &str = "etcd's files stay usable until a client writes or a lease is due";
pub(super) const ALL_SEAL: &str = "every member seals etcd's files after the first write";
pub(super) const LEASE_EXPIRES: &str = "a lease of etcd expires although no client writes";
pub(super) const KEEPS_IDS: &str = "a migrated cluster keeps etcd's cluster id and member ids";
pub(super) const CONTINUES_TERM: &str = "under etcd's cluster id, the term and the index continue from etcd's";
pub(super) const FORCED_JUMPS: &str = "a cluster that is forced on etcd's files has a new id, and its revision jumps";
pub(super) const NEEDS_EQUAL_STATES: &str = "members of etcd that have diverged form no cluster";
pub(super) const SERVES_EARLIER_DATA: &str = "a migrated cluster serves etcd's last revision";
pub(super) const NEEDS_ONE_BACKUP: &str = "members with different backups form no cluster";
pub(super) const REMOVES_BACKUP: &str = "a member removes its copy of the backup";
pub(super) const BOOTSTRAPS_ONCE: &str = "a member that has lost its data bootstraps no second cluster";

const CUT_OVER: Goal = ("migrations from etcd that a write completed", PROBE);
pub(super) const WIPED_AFTER_SEAL: Goal = ("sealed members that lost their data", PROBE);
pub(super) const RESTORED_AGAIN: Goal = ("backups restored beside their own cluster", PROBE);
const ONLY_READ: Goal = ("migrations that left etcd's files usable", PROBE);
const EXPIRED: Goal = ("migrations from etcd that a lease completed", PROBE);
const SEALED_LATE: Goal = ("members that sealed etcd's files after the first write", PROBE);
pub(crate) const GOALS: &[Goal] = &[CUT_OVER, WIPED_AFTER_SEAL, RESTORED_AGAIN, ONLY_READ, EXPIRED, SEALED_LATE];

/// A finished migration from etcd.
pub(super) struct EtcdRun<'a> {
    pub(super) plan: &'a RunPlan,
    pub(super) log: &'a RunLog,
    /// The same log for the model, without etcd's writes.
    pub(super) entries: &'a [Entry],
    pub(super) calls: &'a [Call],
    /// By machine: when its seal was first seen on the medium.
    pub(super) sealed_ns: &'a BTreeMap<u32, u64>,
    /// The TTL of etcd's lease, if there is one.
    pub(super) ttl_s: Option<u64>,
    /// Whether the nodes themselves propose settings and compactions.
    pub(super) has_options: bool,
}

impl EtcdRun<'_> {
    pub(super) fn check(&self, coverage: &mut Coverage) -> Result<(), Violation> {
        let first_write_ns = self.calls.iter().filter(|call| call.request.is_write()).map(|call| call.sent_ns).min();
        self.check_first_seal(first_write_ns)?;
        let Some(change) = self.entries.iter().find(|entry| self.outdates_etcd(entry)) else {
            coverage.add(ONLY_READ, self.sealed_ns.is_empty().into());
            return Ok(());
        };
        let sealed = self.sealed_ns.iter().filter(|(_, sealed_ns)| **sealed_ns <= change.applied_ns);
        let sealed: Vec<_> = sealed.map(|(machine, _)| format!("n{machine}")).collect();
        if 2 * sealed.len() <= self.plan.nodes as usize {
            let who = if sealed.is_empty() { "none".to_owned() } else { format!("only {}", sealed.join(" and ")) };
            let what = format!(
                "{} was applied at index {} and {}, when {who} of {} members had durably sealed etcd's files",
                self.describe(change),
                change.index,
                seconds(change.applied_ns),
                self.plan.nodes
            );
            return Err(Violation::new(SEALS_FIRST, what, []));
        }
        coverage.count(if first_write_ns.is_some() { CUT_OVER } else { EXPIRED });
        coverage.add(SEALED_LATE, (self.sealed_ns.len() - sealed.len()) as u64);
        Ok(())
    }

    /// A lease has its full TTL after the migration. Only a clock step can make it due sooner.
    fn check_first_seal(&self, first_write_ns: Option<u64>) -> Result<(), Violation> {
        let due_ns = self.ttl_s.map(|ttl_s| if self.plan.has_clock_steps() { 0 } else { ttl_s * 1_000_000_000 });
        let allowed_ns = first_write_ns.into_iter().chain(due_ns).min().unwrap_or(u64::MAX);
        let Some((machine, sealed_ns)) = self.sealed_ns.iter().find(|(_, sealed_ns)| **sealed_ns < allowed_ns) else {
            return Ok(());
        };
        let when = seconds(*sealed_ns);
        let what = format!("n{machine} had sealed etcd's files at {when}, before any write and with no lease due");
        Err(Violation::new(KEEPS_ETCD_USABLE, what, []))
    }

    /// Whether etcd would lack the effect of an entry.
    fn outdates_etcd(&self, entry: &Entry) -> bool {
        match &entry.command {
            ModelCommand::Request(Request::Settings(_) | Request::Kv(KvRequest::Compact { .. }), _) => {
                !self.has_options
            }
            ModelCommand::Request(..) => true,
            ModelCommand::Tick => self.ttl_s.is_some() && !entry.observed.leases.contains(&LEASE),
            _ => false,
        }
    }

    fn describe(&self, entry: &Entry) -> String {
        let committed = self.log.applied.commands.iter().find(|committed| committed.at.index == entry.index);
        committed.map_or_else(|| "the expiry of etcd's lease".to_owned(), |it| describe_command(&it.command))
    }
}

fn seconds(ns: u64) -> String {
    format!("{:.3} s", ns as f64 / 1e9)
}
