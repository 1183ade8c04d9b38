//! A client's view of the store.

use std::collections::BTreeMap;

use quorate_check::etcd::request::{
    KeyRange, KeyValue, Range, RangeResult, Step, StepResult, Txn, Write, WriteOutput, WriteResponse,
};
use quorate_check::etcd::store::NO_LEASE;
use quorate_check::etcd::watches::{Event, MessageKind, Watch};
use quorate_check::etcd::{Op, Outcome, Page};

/// The key through which clients elect the one that compacts.
pub(super) const COMPACTED_KEY: &str = "compact_rev_key";

/// A client's view of the store: keys, watch positions, leases and compactions.
#[derive(Debug, Default)]
pub struct ClientState {
    /// The last seen mod revision of each key.
    pub(super) keys: BTreeMap<String, u64>,
    /// The first unseen revision of each range that was listed or watched.
    pub(super) next: BTreeMap<KeyRange, u64>,
    pub(super) leases: Vec<i64>,
    /// The highest revision seen.
    pub(super) newest: u64,
    /// The last revision known to have deleted a key.
    pub(super) removed: u64,
    /// The last known compaction revision; 0 if there is none.
    pub(super) compacted: u64,
    /// The last seen version of [`COMPACTED_KEY`], and the store's revision at that time.
    pub(super) compactions: (u64, u64),
    /// The revision to compact, if this client has won the claim.
    pub(super) compact_next: Option<u64>,
}

impl ClientState {
    pub(super) fn update(&mut self, op: &Op, outcome: &Outcome) {
        match (op, outcome) {
            (Op::Write(write), Outcome::Written(response)) => self.on_write(write, response),
            (Op::Write(Write::Txn(_)), Outcome::Refused(why)) if why == NO_LEASE => self.leases.clear(),
            (Op::Write(Write::Compact(_)), Outcome::Refused(_)) => self.compact_next = None,
            (Op::Read { range, .. }, Outcome::Read(pages)) => self.on_read(range, pages),
            // A watch's messages count, however it ended.
            (Op::Watch(watch), _) => self.on_watch(watch),
            _ => {}
        }
    }

    fn on_write(&mut self, write: &Write, response: &WriteResponse) {
        self.newest = self.newest.max(response.revision);
        match (write, &response.outcome) {
            (Write::Txn(txn), Ok(WriteOutput::Txn(succeeded, results))) => {
                self.on_txn(txn, *succeeded, results, response.revision)
            }
            (Write::Grant { id, .. }, _) => self.leases.push(*id),
            (Write::Renew(ids), Ok(WriteOutput::Ttls(ttls))) if ttls[..] == [0] => {
                self.leases.retain(|id| !ids.contains(id))
            }
            (Write::Revoke(id), _) => self.leases.retain(|lease| lease != id),
            (Write::Compact(revision), _) => (self.compact_next, self.compacted) = (None, *revision),
            _ => {}
        }
    }

    fn on_txn(&mut self, txn: &Txn, succeeded: bool, results: &[StepResult], revision: u64) {
        let steps = if succeeded { &txn.then } else { &txn.otherwise };
        for (step, results) in steps.iter().zip(results) {
            match (step, results) {
                (Step::Put(put), _) => _ = self.keys.insert(put.key.clone(), revision),
                (Step::Delete(delete), StepResult::Delete { deleted, .. }) => {
                    self.keys.retain(|key, _| !delete.span.contains(key));
                    self.removed = if *deleted > 0 { revision } else { self.removed };
                }
                (Step::Range(range), StepResult::Range(found)) => {
                    self.keys.retain(|key, _| !range.span.contains(key));
                    self.record_keys(&found.items);
                }
                _ => {}
            }
        }
        if txn.conditions.first().is_some_and(|(key, _)| key == COMPACTED_KEY) {
            self.on_compaction_claim(succeeded, results, revision);
        }
    }

    /// As in `k8s.io/apiserver/pkg/storage/etcd3/compact.go`: the client whose transaction succeeds compacts to the
    /// revision that it saw in its previous attempt.
    fn on_compaction_claim(&mut self, succeeded: bool, results: &[StepResult], revision: u64) {
        let (time, before) = self.compactions;
        if succeeded {
            self.compact_next = Some(before).filter(|before| *before > 0);
            self.compactions = (time + 1, revision);
            return;
        }
        let version = match results.first() {
            Some(StepResult::Range(found)) => found.items.first().map_or(0, |item| item.version),
            _ => 0,
        };
        self.compactions = (version, revision);
    }

    /// After a list, the client watches from the list's revision on.
    fn on_read(&mut self, range: &Range, pages: &[Page]) {
        let found: Vec<&RangeResult> = pages.iter().filter_map(|page| page.found.as_ref().ok()).collect();
        let Some(first) = found.first() else { return };
        self.newest = self.newest.max(first.revision);
        let is_list = range.revision == 0 && !range.count_only && !range.newest_first;
        if is_list && found.len() == pages.len() {
            self.next.insert(range.span.clone(), first.revision + 1);
            self.keys.retain(|key, _| !range.span.contains(key));
            found.iter().for_each(|found| self.record_keys(&found.items));
        }
    }

    fn record_keys(&mut self, items: &[KeyValue]) {
        self.keys.extend(items.iter().map(|item| (item.key.clone(), item.changed)));
    }

    fn on_watch(&mut self, watch: &Watch) {
        match watch.next() {
            Some(next) => _ = self.next.insert(watch.span.clone(), next),
            None => _ = self.next.remove(&watch.span),
        }
        for message in watch.told.messages() {
            match message.says {
                MessageKind::Changes(events) => events.into_iter().for_each(|event| self.on_event(event)),
                MessageKind::Compacted(compacted) => self.compacted = compacted,
                MessageKind::Begun | MessageKind::Progress | MessageKind::Ended(_) => {}
            }
        }
    }

    fn on_event(&mut self, event: Event) {
        match event.after {
            Some(item) => _ = self.keys.insert(item.key, item.changed),
            None => {
                self.keys.remove(&event.key);
                self.removed = event.revision;
            }
        }
    }
}
