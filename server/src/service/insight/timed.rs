//! Writes and reads that tell the [witness](Witness) how long they took, also if their client gives up. Without a witness no clock is read.

use std::time::Duration;

use openraft_rt::Instant;
use quorate::inside::{Moment, Platform, Stopwatch};
use quorate::{Bytes, Consistency, ReadError, View, WriteError, Written};
use quorate_kv::api::{Request, Response, TxnRequest, TxnResponse};
use quorate_kv::{self as kv, Action, Done, Outcome};

use super::part::Part;
use super::witness::{Change, Witness};
use crate::service::Store;

impl<P: Platform> Store<P> {
    /// As [`Node::write`](quorate::Node::write).
    pub(crate) async fn write_timed(&self, command: Bytes) -> Result<Written, WriteError> {
        let timer = self.timer(Part::Writes);
        let stopwatch = timer.running.map_or_else(Stopwatch::default, |(_, begun)| Stopwatch::since(begun));
        let mut write = TimedWrite { store: self, stopwatch, timer };
        self.node.write_timed(command, &mut write.stopwatch).await
    }

    /// As [`Node::read`](quorate::Node::read).
    pub(crate) async fn read_timed(&self, consistency: Consistency) -> Result<View, ReadError> {
        let _timer = (consistency == Consistency::Linearizable).then(|| self.timer(Part::ReadIndex));
        self.node.read(consistency).await
    }

    /// A write is taken apart if it alone takes this long, since that needs a lock.
    pub(super) fn taken_apart_from(&self) -> Option<Duration> {
        Some(self.witness()?.slow_after() / 4).filter(|from| !from.is_zero())
    }

    /// The time until the result is dropped counts for this part.
    pub(crate) fn timer(&self, part: Part) -> Timer<'_, P> {
        Timer { part, running: self.witness().map(|witness| (witness, Moment::<P>::now())) }
    }

    /// Says which key the request is about. Only the first one counts.
    pub(crate) fn tell_key(&self, key: &[u8]) {
        if let Some(witness) = self.witness() {
            witness.about(key);
        }
    }

    /// Says which key a transaction is about.
    pub(crate) fn tell_key_of(&self, txn: &TxnRequest) {
        match txn.success.iter().chain(&txn.failure).find_map(|op| op.request.as_ref()) {
            Some(Request::Range(range)) => self.tell_key(&range.key),
            Some(Request::Put(put)) => self.tell_key(&put.key),
            Some(Request::DeleteRange(delete)) => self.tell_key(&delete.key),
            Some(Request::Txn(inner)) => self.tell_key_of(inner),
            None => {}
        }
    }

    /// Says what a command about a key has done.
    pub(crate) fn tell_response(&self, key: &[u8], response: &kv::Response) {
        let Some(witness) = self.witness() else { return };
        let changes = matches!(response.outcome, Outcome::Put { .. } | Outcome::Delete { deleted: true });
        witness.wrote(changes.then_some(Change::Made { revision: response.revision, key }));
    }

    /// Says what an action has done. The store was at `revision` after it.
    pub(crate) fn tell_done(&self, action: &Action, revision: u64, done: Option<&Done>) {
        let Some(witness) = self.witness() else { return };
        witness.wrote(match (action, done) {
            (Action::Txn(request), Some(Done::Txn(response))) => {
                first_changed(request, response).map(|key| Change::Made { revision, key })
            }
            (Action::Txn(request), Some(Done::Unanswered { succeeded })) => {
                certainly_changed(request, *succeeded).map(|key| Change::Made { revision, key })
            }
            (Action::Put(put), Some(Done::Put { .. })) => Some(Change::Made { revision, key: &put.key }),
            (Action::Revoke { id }, Some(_)) => Some(Change::Revoked { revision, lease: *id }),
            _ => None,
        });
    }
}

/// `None` if the transaction has changed nothing: then its revision is that of another write.
fn first_changed<'a>(request: &'a TxnRequest, response: &TxnResponse) -> Option<&'a [u8]> {
    let ops = if response.succeeded { &request.success } else { &request.failure };
    ops.iter().zip(&response.responses).find_map(|(op, done)| match (op.request.as_ref()?, done.response.as_ref()?) {
        (Request::Put(put), _) => Some(&put.key[..]),
        (Request::DeleteRange(delete), Response::DeleteRange(done)) if done.deleted > 0 => Some(&delete.key[..]),
        (Request::Txn(inner), Response::Txn(done)) => first_changed(inner, done),
        _ => None,
    })
}

/// The same without a response. A delete that is alone must have found keys, or the response would not be too large.
fn certainly_changed(request: &TxnRequest, succeeded: bool) -> Option<&[u8]> {
    let ops = if succeeded { &request.success } else { &request.failure };
    ops.iter().find_map(|op| match op.request.as_ref()? {
        Request::Put(put) => Some(&put.key[..]),
        Request::DeleteRange(delete) if ops.len() == 1 => Some(&delete.key[..]),
        _ => None,
    })
}

/// See [`Store::timer`].
pub(crate) struct Timer<'a, P: Platform> {
    part: Part,
    running: Option<(&'a dyn Witness, Moment<P>)>,
}

impl<'a, P: Platform> Timer<'a, P> {
    fn stop(&mut self) -> Option<(&'a dyn Witness, Duration)> {
        self.running.take().map(|(witness, begun)| (witness, begun.elapsed()))
    }
}

impl<P: Platform> Drop for Timer<'_, P> {
    fn drop(&mut self) {
        if let Some((witness, time)) = self.stop() {
            witness.spent(self.part, time);
        }
    }
}

struct TimedWrite<'a, P: Platform> {
    store: &'a Store<P>,
    stopwatch: Stopwatch<P>,
    timer: Timer<'a, P>,
}

impl<P: Platform> Drop for TimedWrite<'_, P> {
    fn drop(&mut self) {
        let Some((witness, time)) = self.timer.stop() else { return };
        if self.store.taken_apart_from().is_none_or(|from| time < from) {
            return witness.spent(Part::Writes, time);
        }
        for (part, time) in Part::of_write(self.store.node.write_times(&self.stopwatch)) {
            witness.spent(part, time);
        }
        if let Some(index) = self.stopwatch.forwarded_index() {
            witness.forwarded(index);
        }
    }
}
