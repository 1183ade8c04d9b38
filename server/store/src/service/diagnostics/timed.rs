//! Writes and reads that report their latency to the [`RequestObserver`], if there is one, even when cancelled.

use std::time::Duration;

use openraft_rt::Instant;
use quorate::inside::{Moment, Stopwatch};
use quorate::{Bytes, Consistency, ReadError, View, WriteError, Written};
use quorate_kv::api::{Request, Response, TxnRequest, TxnResponse};
use quorate_kv::{KvCommand, KvOutcome};

use super::observer::{RequestObserver, WriteEffect};
use super::phase::RequestPhase;
use crate::service::Service;

impl Service {
    /// As [`Node::write`](quorate::Node::write).
    pub(crate) async fn write_timed(&self, command: Bytes) -> Result<Written, WriteError> {
        let timer = self.timer(RequestPhase::Writes);
        let stopwatch = timer.running.map_or_else(Stopwatch::default, |(_, started)| Stopwatch::since(started));
        let mut write = TimedWrite { store: self, stopwatch, timer };
        self.node.write_timed(command, &mut write.stopwatch).await
    }

    /// As [`Node::read`](quorate::Node::read).
    pub(crate) async fn read_timed(&self, consistency: Consistency) -> Result<View, ReadError> {
        let _timer = (consistency == Consistency::Linearizable).then(|| self.timer(RequestPhase::ReadIndex));
        self.node.read(consistency).await
    }

    /// Only a write that takes this long is broken down into phases, because that needs a lock.
    pub(super) fn breakdown_threshold(&self) -> Option<Duration> {
        Some(self.observer()?.slow_threshold() / 4).filter(|from| !from.is_zero())
    }

    /// Attributes the time until the result is dropped to `phase`.
    pub(crate) fn timer(&self, phase: RequestPhase) -> PhaseTimer<'_> {
        PhaseTimer { phase, running: self.observer().map(|observer| (observer, Moment::now())) }
    }

    /// Records the key that the request concerns. Only the first call counts.
    pub(crate) fn record_key(&self, key: &[u8]) {
        if let Some(observer) = self.observer() {
            observer.record_key(key);
        }
    }

    /// Records the first key of a transaction.
    pub(crate) fn record_txn_key(&self, txn: &TxnRequest) {
        match txn.success.iter().chain(&txn.failure).find_map(|op| op.request.as_ref()) {
            Some(Request::Range(range)) => self.record_key(&range.key),
            Some(Request::Put(put)) => self.record_key(&put.key),
            Some(Request::DeleteRange(delete)) => self.record_key(&delete.key),
            Some(Request::Txn(inner)) => self.record_txn_key(inner),
            None => {}
        }
    }

    /// Records a command's effect. `revision` is the store's revision after it.
    pub(crate) fn record_command(&self, command: &KvCommand, revision: u64, outcome: Option<&KvOutcome>) {
        let Some(observer) = self.observer() else { return };
        let modified = |key| WriteEffect::Modified { revision, key };
        let effect = match (command, outcome) {
            (KvCommand::Txn(txn), Some(KvOutcome::Txn(response))) => first_changed(txn, response).map(modified),
            (KvCommand::Txn(txn), Some(KvOutcome::ResponseTooLarge { succeeded })) => {
                certainly_changed(txn, *succeeded).map(modified)
            }
            (KvCommand::Put(put), Some(KvOutcome::Put { .. })) => Some(modified(&put.request.key[..])),
            (KvCommand::Delete { key, .. }, Some(KvOutcome::Delete { deleted: true })) => Some(modified(&key[..])),
            (KvCommand::LeaseRevoke { id }, Some(_)) => Some(WriteEffect::Revoked { revision, lease: *id }),
            // The client whose request happens to initialize the store has not sent these.
            (KvCommand::Init { .. } | KvCommand::SetVolumeSize { .. }, _) => return,
            _ => None,
        };
        observer.record_write(effect, self.shared_caller());
    }
}

/// `None` if the transaction changed nothing: its revision then belongs to another write.
fn first_changed<'a>(request: &'a TxnRequest, response: &TxnResponse) -> Option<&'a [u8]> {
    let ops = if response.succeeded { &request.success } else { &request.failure };
    ops.iter().zip(&response.responses).find_map(|(op, done)| match (op.request.as_ref()?, done.response.as_ref()?) {
        (Request::Put(put), _) => Some(&put.key[..]),
        (Request::DeleteRange(delete), Response::DeleteRange(done)) if done.deleted > 0 => Some(&delete.key[..]),
        (Request::Txn(inner), Response::Txn(done)) => first_changed(inner, done),
        _ => None,
    })
}

/// Like [`first_changed`], without a response. A lone delete found keys, or the response would not be too large.
fn certainly_changed(request: &TxnRequest, succeeded: bool) -> Option<&[u8]> {
    let ops = if succeeded { &request.success } else { &request.failure };
    ops.iter().find_map(|op| match op.request.as_ref()? {
        Request::Put(put) => Some(&put.key[..]),
        Request::DeleteRange(delete) if ops.len() == 1 => Some(&delete.key[..]),
        _ => None,
    })
}

/// See [`Service::timer`].
pub(crate) struct PhaseTimer<'a> {
    phase: RequestPhase,
    running: Option<(&'a dyn RequestObserver, Moment)>,
}

impl<'a> PhaseTimer<'a> {
    fn stop(&mut self) -> Option<(&'a dyn RequestObserver, Duration)> {
        self.running.take().map(|(observer, started)| (observer, started.elapsed()))
    }
}

impl Drop for PhaseTimer<'_> {
    fn drop(&mut self) {
        if let Some((observer, time)) = self.stop() {
            observer.record_phase(self.phase, time);
        }
    }
}

struct TimedWrite<'a> {
    store: &'a Service,
    stopwatch: Stopwatch,
    timer: PhaseTimer<'a>,
}

impl Drop for TimedWrite<'_> {
    fn drop(&mut self) {
        let Some((observer, time)) = self.timer.stop() else { return };
        if self.store.breakdown_threshold().is_none_or(|from| time < from) {
            return observer.record_phase(RequestPhase::Writes, time);
        }
        for (phase, time) in RequestPhase::of_write(self.store.node.write_times(&self.stopwatch)) {
            observer.record_phase(phase, time);
        }
        if let Some(index) = self.stopwatch.forwarded_index() {
            observer.record_forwarded(index);
        }
    }
}
