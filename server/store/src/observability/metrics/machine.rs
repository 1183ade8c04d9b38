//! Counts operations where etcd does: on apply, and so on every member, including each operation of a transaction.

use std::fmt;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use quorate::{Bytes, Context, StateMachine, StateMut, StateRef};
use quorate_kv::api::{Request, Response, TxnResponse};
use quorate_kv::auth::Caller;
use quorate_kv::{IdempotentCommand, KvCommand, KvOutcome, KvResponse};

use super::page::MetricsPage;
use crate::service::CachingKv;

/// [`CachingKv`] with counters for the operations in its responses. The state does not depend on the counts.
#[derive(Debug, Default)]
pub(crate) struct CountingKv {
    kv: CachingKv,
    puts: AtomicU64,
    deletes: AtomicU64,
    ranges: AtomicU64,
    txns: AtomicU64,
}

// A method left at its default would make this machine behave differently from `Kv`.
#[deny(clippy::missing_trait_methods)]
impl StateMachine for CountingKv {
    fn apply(&self, context: &Context, command: &Bytes, state: &mut dyn StateMut) -> Bytes {
        let response = self.kv.apply(context, command, state);
        self.count(command, &response);
        response
    }

    fn next_deadline(&self, context: &Context, state: &dyn StateRef) -> Option<Duration> {
        self.kv.next_deadline(context, state)
    }

    fn on_deadline(&self, context: &Context, state: &mut dyn StateMut) {
        self.kv.on_deadline(context, state);
    }

    fn version(&self) -> u32 {
        self.kv.version()
    }

    fn layout(&self) -> quorate::Layout {
        self.kv.layout()
    }

    fn archive_revisions(&self) -> Option<&'static dyn quorate_core::Revisions> {
        self.kv.archive_revisions()
    }

    fn authentication(&self) -> Option<&'static dyn quorate_core::Authentication> {
        self.kv.authentication()
    }
}

impl CountingKv {
    /// `reads` counts the reads that did not go through the log.
    pub(super) fn write(&self, page: &mut MetricsPage<'_>, reads: u64) -> fmt::Result {
        let [puts, deletes, ranges, txns] =
            [&self.puts, &self.deletes, &self.ranges, &self.txns].map(|count| count.load(Relaxed));
        page.counter(&["quorate_puts_total", "etcd_mvcc_put_total"], "Puts applied.", puts)?;
        page.counter(&["quorate_deletes_total", "etcd_mvcc_delete_total"], "Deletes applied.", deletes)?;
        page.counter(&["quorate_ranges_total", "etcd_mvcc_range_total"], "Reads of a key or a range.", ranges + reads)?;
        let names = ["quorate_txns_total", "etcd_mvcc_txn_total"];
        page.counter(&names, "Applied transactions of several operations.", txns)
    }

    fn count(&self, command: &Bytes, response: &Bytes) {
        let counter = match KvResponse::of_applied(response).and_then(|response| response.outcome.ok()) {
            Some(KvOutcome::Put { .. }) => Some(&self.puts),
            Some(KvOutcome::Delete { .. }) => Some(&self.deletes),
            Some(KvOutcome::Txn(txn)) => (self.count_each(&txn) > 1).then_some(&self.txns),
            Some(KvOutcome::ResponseTooLarge { succeeded }) => {
                self.count_requested(command, succeeded).is_some_and(|ops| ops > 1).then_some(&self.txns)
            }
            _ => None,
        };
        if let Some(counter) = counter {
            counter.fetch_add(1, Relaxed);
        }
    }

    /// Counts the operations of a transaction, and returns their number.
    fn count_each(&self, txn: &TxnResponse) -> usize {
        let count = |response: &Response| {
            let counter = match response {
                Response::Put(_) => &self.puts,
                Response::DeleteRange(_) => &self.deletes,
                Response::Range(_) => &self.ranges,
                Response::Txn(inner) => return self.count_each(inner),
            };
            counter.fetch_add(1, Relaxed);
            1
        };
        txn.responses.iter().filter_map(|op| op.response.as_ref()).map(count).sum()
    }

    /// Counts from the command, if the response was too large. The branch that a nested transaction took is unknown.
    fn count_requested(&self, command: &Bytes, succeeded: bool) -> Option<usize> {
        let (_, command) = Caller::of(command).ok()?;
        let write = IdempotentCommand::from_command(&command).map_or(command, |idempotency| idempotency.write);
        let KvCommand::Txn(txn) = KvCommand::decode(&write).ok()? else { return None };
        let ops = if succeeded { &txn.success } else { &txn.failure };
        for request in ops.iter().filter_map(|op| op.request.as_ref()) {
            let counter = match request {
                Request::Put(_) => &self.puts,
                Request::DeleteRange(_) => &self.deletes,
                Request::Range(_) => &self.ranges,
                Request::Txn(_) => continue,
            };
            counter.fetch_add(1, Relaxed);
        }
        Some(ops.len())
    }
}

#[cfg(test)]
mod tests {
    use quorate::{Node, NodeConfig};
    use quorate_kv::IdempotentResponse;
    use quorate_kv::api::{DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest};

    use super::*;

    #[tokio::test]
    async fn only_executed_operations_are_counted() {
        let machine = std::sync::Arc::new(CountingKv::default());
        let node = Node::start(NodeConfig::in_memory("n1"), machine.clone()).await.expect("it starts");
        node.ready().await.expect("it leads");
        let put = |lease| Request::Put(PutRequest { key: "a".into(), lease, ..PutRequest::default() });
        let delete = Request::DeleteRange(DeleteRangeRequest { key: "b".into(), ..DeleteRangeRequest::default() });
        let range = Request::Range(RangeRequest { key: "a".into(), ..RangeRequest::default() });
        let txn = |ops: Vec<Request>| TxnRequest {
            success: ops.into_iter().map(RequestOp::from).collect(),
            failure: vec![range.clone().into()],
            ..TxnRequest::default()
        };
        let nested = Request::Txn(txn(vec![put(0), delete, range.clone()]));
        for (op, expected) in [(put(0), [1, 0, 0, 0]), (put(7), [1, 0, 0, 0]), (nested, [2, 1, 1, 1])] {
            node.write(KvCommand::Txn(txn(vec![op])).encode()).await.expect("it is applied");
            let counts = [&machine.puts, &machine.deletes, &machine.ranges, &machine.txns];
            assert_eq!(counts.map(|count| count.load(Relaxed)), expected);
        }
    }

    #[test]
    fn a_transaction_whose_response_is_too_large_counts() {
        let machine = CountingKv::default();
        let put = RequestOp::from(Request::Put(PutRequest { key: "a".into(), ..PutRequest::default() }));
        let range = RequestOp::from(Request::Range(RangeRequest { key: "a".into(), ..RangeRequest::default() }));
        let txn = TxnRequest { success: vec![put, range.clone()], failure: vec![range], ..TxnRequest::default() };
        let write = KvCommand::Txn(txn).encode();
        let response =
            |succeeded| KvResponse { revision: 2, outcome: Ok(KvOutcome::ResponseTooLarge { succeeded }) }.encode();
        let idempotent = IdempotentCommand { key: "name".into(), write: write.clone(), ..IdempotentCommand::default() }
            .into_command();
        for (command, response, expected) in [
            (write.clone(), response(true), [1, 1, 1]),
            (write, response(false), [1, 2, 1]),
            (Caller::Node.sign(idempotent), IdempotentResponse::First(response(true)).into_response(), [2, 3, 2]),
        ] {
            machine.count(&command, &response);
            assert_eq!([&machine.puts, &machine.ranges, &machine.txns].map(|count| count.load(Relaxed)), expected);
        }
    }

    #[tokio::test]
    async fn raw_put_is_counted_and_its_idempotent_retry_is_not() {
        let machine = std::sync::Arc::new(CountingKv::default());
        let node = Node::start(NodeConfig::in_memory("n1"), machine.clone()).await.expect("it starts");
        node.ready().await.expect("it leads");
        let put =
            KvCommand::Put(PutRequest { key: "a".into(), value: "x".into(), ..PutRequest::default() }.into()).encode();
        let idempotent =
            IdempotentCommand { key: "name".into(), write: put.clone(), ..IdempotentCommand::default() }.into_command();
        for (command, expected) in [(put, 1), (idempotent.clone(), 2), (idempotent, 2)] {
            node.write(command).await.expect("it is applied");
            assert_eq!(machine.puts.load(Relaxed), expected);
        }
    }
}
