//! Reads and writes of keys, and the start and the compaction of the history.

mod etcd;
mod rest;
mod validate;

use self::etcd::TxnChecks;
pub use self::validate::KEY_BYTES_MAX;
use super::cluster::Cluster;
use super::mvcc::RESTORE_JUMP;
use super::{Context, State};
use crate::api::Rejection;
use crate::api::kv::{Format, KvRequest, KvResponse, Set};

/// The first machine version with a history.
pub(crate) const HISTORY_VERSION: u32 = 1;
/// The first version with any value or a lease in a REST put, and with etcd's rules for revisions below 2.
const RAW_VALUES_VERSION: u32 = 2;
/// The machine version from which a transaction reports a put's missing key before its missing lease.
const KEY_FIRST_VERSION: u32 = 6;
/// From this version on, a watch can start at the revision to which a restore has jumped.
const WATCHABLE_JUMP_VERSION: u32 = 7;
/// From this version on, the first write starts the history, which stays below the quota, and a change of the settings
/// is atomic.
pub(crate) const COMPLETE_HISTORY_VERSION: u32 = 9;

impl State {
    pub(super) fn execute_kv(&mut self, context: &Context, request: &KvRequest) -> Result<KvResponse, Rejection> {
        request.validate()?;
        match first_version(request) {
            0 => {}
            version if context.version < version => return Err(Rejection::UnsupportedVersion),
            _ if self.mvcc.cluster.is_none() => return Err(Rejection::NoHistory),
            _ => {}
        }
        let revision = self.mvcc.revision;
        let response = match request {
            KvRequest::Range(range) | KvRequest::RangeStream { range, .. } => self.range(range),
            KvRequest::Put(put) => self.put(put),
            KvRequest::Delete(delete) => Ok(self.delete(delete)),
            KvRequest::Txn(txn) => {
                let is_strict = context.version >= RAW_VALUES_VERSION || txn.only_reads();
                self.txn(txn, TxnChecks { is_strict, is_key_first: context.version >= KEY_FIRST_VERSION })
            }
            KvRequest::Compact { revision, physical: _ } => self.compact(context, *revision),
            KvRequest::Get(get) => self.get(get),
            KvRequest::Set(set) => self.set(context, set),
            KvRequest::Remove { key, condition } => Ok(self.remove(key, condition.as_ref())),
            KvRequest::List(list) => self.list(list),
            KvRequest::History(history) => self.history(history),
            KvRequest::Malformed(_) => Err(Rejection::Malformed),
        };
        if context.version >= COMPLETE_HISTORY_VERSION && !self.mvcc.keeps_history() && self.mvcc.revision > revision {
            self.mvcc.began = revision;
            self.mvcc.compacted = revision.max(1);
        }
        response
    }

    /// Starts the history, or takes over that of another cluster. Revision 0 means "now" to clients, so it is skipped.
    pub(crate) fn init(&mut self, context: &Context, cluster: u64) {
        let mvcc = &mut self.mvcc;
        let before = mvcc.cluster.replace(cluster);
        let is_started_by_write = before.is_none() && mvcc.keeps_history() && !mvcc.is_restored;
        if before == Some(cluster) || is_started_by_write {
            return;
        }
        // The old cluster may have started its history after the backup.
        if mvcc.is_restored {
            mvcc.revision = mvcc.revision.max(1) + RESTORE_JUMP;
            self.cluster = Cluster::default();
        }
        // The revision of a jump has no events, so none is missing.
        let is_complete = mvcc.is_restored && context.version >= WATCHABLE_JUMP_VERSION;
        mvcc.began = mvcc.revision - i64::from(is_complete);
        mvcc.revision = mvcc.revision.max(1);
        mvcc.compacted = mvcc.revision;
    }

    fn compact(&mut self, context: &Context, revision: i64) -> Result<KvResponse, Rejection> {
        let mvcc = &mut self.mvcc;
        let last = if context.version >= RAW_VALUES_VERSION { mvcc.last_compaction() } else { mvcc.compacted };
        match revision {
            _ if revision <= last => return Err(Rejection::Compacted),
            _ if revision > mvcc.revision => return Err(Rejection::FutureRevision),
            0 | 1 => mvcc.early_compaction = Some(revision),
            _ => mvcc.compacted = revision,
        }
        Ok(KvResponse::Compact { revision: mvcc.revision })
    }
}

/// The first machine version that supports a request. Exactly those of version 0 need no history.
fn first_version(request: &KvRequest) -> u32 {
    match request {
        KvRequest::Set(Set { format: Format::Json | Format::RawJson, lease: 0, ttl_s: 0, .. }) => 0,
        KvRequest::Set(_) => RAW_VALUES_VERSION,
        KvRequest::Get(get) if get.revision.is_none() => 0,
        KvRequest::List(list) if list.revision.is_none() => 0,
        KvRequest::Remove { .. } => 0,
        _ => HISTORY_VERSION,
    }
}
