//! Transactions. A read-only one is a scan. Any other is applied by every replica while all other writes wait, so its
//! work is measured before it is proposed.

use std::sync::Arc;

use quorate::{Bytes, Consistency, Reason, StateRef, Work};
use quorate_core::probe;
use quorate_kv::api::{Request, RequestOp, TxnRequest, TxnResponse};
use quorate_kv::{KvCommand, KvError, KvOutcome, Reserve};

use super::scans::ScanConsumer;
use crate::service::memory::Reserved;
use crate::service::{Error, Executed, Idempotency, Result, Service};
use crate::tuning::REJECTION;

/// How a transaction reads: [`quorate_kv::read_txn_within`], or with a further limit.
type TxnReadFn = fn(&dyn StateRef, &TxnRequest, Reserve<'_>) -> Result<TxnResponse, KvError>;

impl Service {
    /// A transaction of etcd's API.
    pub(crate) async fn txn_reserved(&self, request: TxnRequest) -> Result<Reserved<TxnResponse>> {
        self.run_txn(request, Idempotency::NONE, |state, txn, reserve| quorate_kv::read_txn_within(state, txn, reserve))
            .await
    }

    /// A transaction that is limited to the read budget of a write, even if it is read-only.
    pub(crate) async fn short_txn(&self, txn: TxnRequest, idempotency: &Idempotency) -> Result<Reserved<TxnResponse>> {
        self.run_txn(txn, idempotency, |state, txn, reserve| quorate_kv::read_short_txn_within(state, txn, reserve))
            .await
    }

    /// A transaction whose response is small.
    pub(crate) async fn txn(&self, request: TxnRequest) -> Result<TxnResponse> {
        Ok(self.txn_reserved(request).await?.value)
    }

    async fn run_txn(
        &self,
        mut request: TxnRequest,
        idempotency: &Idempotency,
        read: TxnReadFn,
    ) -> Result<Reserved<TxnResponse>> {
        request.normalize();
        // A large transaction is checked on a thread. The store may allow more operations than the default.
        if request.is_small() || !request.size().exceeds(self.options.budgets.step) {
            request.check().or_else(|error| if error == KvError::TooManyOps { Ok(()) } else { Err(error) })?;
        }
        self.record_txn_key(&request);
        // Only a write can cache its response for retries.
        if request.only_reads() && !idempotency.has_key() {
            return Box::pin(self.read_txn(request, read)).await;
        }
        let (is_heavy, request) = if request.is_small() {
            (self.has_large_values(&returned_keys(&request)).await, request)
        } else {
            Box::pin(self.measure(request, idempotency)).await?
        };
        let Reserved { value: Executed { revision, outcome, .. }, memory } = if is_heavy {
            Box::pin(self.execute_heavy(KvCommand::Txn(request), idempotency)).await?
        } else {
            self.execute(&KvCommand::Txn(request), idempotency).await?.into()
        };
        let KvOutcome::Txn(response) = outcome else { return Err(Error::unexpected_response()) };
        Ok(Reserved { value: TxnResponse { header: Some(self.header(revision)), ..response }, memory })
    }

    async fn read_txn(&self, request: TxnRequest, read: TxnReadFn) -> Result<Reserved<TxnResponse>> {
        let is_stale = |op: &RequestOp| matches!(&op.request, Some(Request::Range(range)) if range.serializable);
        let all_stale = !request.success.is_empty() && request.success.iter().chain(&request.failure).all(is_stale);
        let view = self.view(if all_stale { Consistency::Stale } else { Consistency::Linearizable }).await?;
        let permissions = self.permissions(&view)?;
        let size = request.size();
        let header = Some(self.header_of(&view)?);
        let read = move |state: &dyn StateRef, reserve: Reserve<'_>| {
            permissions.txn(state, &request)?;
            Ok(TxnResponse { header, ..read(state, &request, reserve)? })
        };
        self.query_reserving(ScanConsumer::Request, size, &view, read).await
    }

    /// Rejects a transaction that exceeds the work budget, even if the cluster's state machine does not do so yet.
    /// Returns whether it is heavy.
    async fn measure(&self, request: TxnRequest, idempotency: &Idempotency) -> Result<(bool, TxnRequest)> {
        let request = Arc::new(request);
        let is_heavy = match self.is_heavy(&request, idempotency, Consistency::Stale).await {
            // Limits, keys or permissions may have changed at another node a moment ago.
            Err(Error::Kv(KvError::TooManyOps | KvError::TooMuchWork) | Error::Permission(_)) => {
                probe!("txn: a node measures a transaction again in the newest state");
                self.is_heavy(&request, idempotency, Consistency::Linearizable).await
            }
            is_heavy => is_heavy,
        }?;
        Ok((is_heavy, Arc::unwrap_or_clone(request)))
    }

    /// Returns whether a transaction is heavy. Fails if it exceeds the work budget or lacks a permission.
    async fn is_heavy(&self, txn: &Arc<TxnRequest>, idempotency: &Idempotency, read: Consistency) -> Result<bool> {
        let view = self.view(read).await?;
        let permissions = self.permissions(&view)?;
        let request = txn.clone();
        let record_key = idempotency.key(self.caller());
        let size = request.size();
        let measure = move |state: &dyn StateRef| -> Result<Work> {
            permissions.txn(state, &request)?;
            // A retry of a transaction that was applied gets its response, whatever it would cost now.
            if record_key.as_ref().is_some_and(|key| quorate_kv::IdempotentCommand::has_record(state, key)) {
                Ok(size)
            } else {
                Ok(quorate_kv::txn_work(state, &request)?)
            }
        };
        let work_max = view.query(|state| quorate_kv::usage(state).settings.unwrap_or_default().work_max)?;
        let removed_max = work_max.rows.saturating_mul(REJECTION.tombstones_percent.get()) / 100;
        let measured = self.query_within(size, removed_max, &view, measure).await?;
        REJECTION.tombstones_percent.record(measured.is_none());
        if let Some((work, is_long)) = measured {
            return Ok(work?.exceeds(self.options.budgets.batch()) || is_long);
        }
        // An idle node would not commit, and would reject every retry.
        self.node.start_commit().await;
        Err(Error::NotApplied(Reason::Overloaded))
    }
}

/// The single keys whose values a small transaction may return.
fn returned_keys(txn: &TxnRequest) -> Vec<Bytes> {
    let returned = |op: &RequestOp| match op.request.as_ref()? {
        Request::Range(range) => Some(range.key.clone()),
        Request::Put(put) if put.prev_kv => Some(put.key.clone()),
        Request::DeleteRange(delete) if delete.prev_kv => Some(delete.key.clone()),
        _ => None,
    };
    txn.success.iter().chain(&txn.failure).filter_map(returned).collect()
}
