//! Transactions. A read-only one is a scan. Any other is applied by every replica while all other writes wait, so its
//! work is measured before it is proposed.

use std::sync::Arc;
use std::time::Duration;

use openraft_rt::AsyncRuntime;
use quorate::inside::Runtime;
use quorate::{Bytes, Consistency, Reason, StateRef, View, Work};
use quorate_core::probe;
use quorate_kv::api::{Request, RequestOp, TxnRequest, TxnResponse};
use quorate_kv::{DroppedResponse, KvCommand, KvError, KvOutcome, Reserve, WRITE_RESPONSE_BYTES_MAX};

use crate::service::memory::{MemoryKind, Reservation, Reserved, Shortage};
use crate::service::{Error, Executed, Idempotency, IdempotencyError, Result, Service};
use crate::tuning::REJECTION;

/// How long a node waits to apply a write whose response it has to read from the history.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(60);

/// How a transaction reads: [`quorate_kv::read_txn_within`], or with a further limit.
type TxnReadFn = fn(&dyn StateRef, &TxnRequest, Reserve<'_>) -> Result<TxnResponse, KvError>;

/// What a writing transaction costs, as far as this node knows.
struct TxnCost {
    is_heavy: bool,
    response_bytes: usize,
}

impl Service {
    /// A transaction of etcd's API.
    pub(crate) async fn txn_reserved(&self, request: TxnRequest) -> Result<Reserved<TxnResponse>> {
        self.idempotent_txn(request, Idempotency::NONE).await
    }

    pub(crate) async fn idempotent_txn(
        &self,
        request: TxnRequest,
        idempotency: &Idempotency,
    ) -> Result<Reserved<TxnResponse>> {
        self.run_txn(request, idempotency, |state, txn, reserve| quorate_kv::read_txn_within(state, txn, reserve)).await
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
        let returned_bytes =
            if has_only_single_keys(&request) { Some(self.returned_bytes(&request).await) } else { None };
        let (TxnCost { is_heavy, response_bytes }, request) = match returned_bytes {
            Some(response_bytes @ ..=WRITE_RESPONSE_BYTES_MAX) => {
                (TxnCost { is_heavy: false, response_bytes }, request)
            }
            _ => Box::pin(self.measure(request, idempotency)).await?,
        };
        let command = Arc::new(KvCommand::Txn(request));
        let Reserved { value: Executed { revision, outcome, .. }, memory } = if is_heavy {
            Box::pin(self.execute_heavy(command.clone(), response_bytes, idempotency)).await?
        } else {
            self.execute_reserving(&command, response_bytes, idempotency).await?
        };
        let response = match outcome {
            KvOutcome::Txn(value) => Reserved { value, memory },
            KvOutcome::ResponseTooLarge { succeeded } => {
                let dropped = DroppedResponse { revision, succeeded, bytes_min: WRITE_RESPONSE_BYTES_MAX + 1 };
                // Whatever prevents the read, the client must learn that the write was applied.
                let found = Box::pin(self.read_dropped(command, dropped, memory)).await;
                found.map_err(|_| IdempotencyError::ResponseDropped { revision, succeeded: Some(succeeded) })?
            }
            _ => return Err(Error::unexpected_response()),
        };
        Ok(response.map(|response| TxnResponse { header: Some(self.header(revision)), ..response }))
    }

    /// Reads the response to an applied transaction from the history, with the memory that was reserved for it. The
    /// state machine has already checked the caller's permissions for these keys.
    async fn read_dropped(
        &self,
        command: Arc<KvCommand>,
        dropped: DroppedResponse,
        memory: Option<Reservation>,
    ) -> Result<Reserved<TxnResponse>> {
        // A follower may not have applied the transaction yet. It is committed, so the read needs no quorum.
        let caught_up = Runtime::timeout(CATCH_UP_TIMEOUT, self.view_with_revision(dropped.revision)).await;
        let view = caught_up.map_err(|_| Error::NotApplied(Reason::Timeout))??;
        let bytes_max = self.result_bytes_max();
        let read = move |_: &View, state: &dyn StateRef, reserve: Reserve<'_>| {
            let KvCommand::Txn(txn) = &*command else { return Err(Error::unexpected_response()) };
            let found = quorate_kv::replay_txn(state, txn, dropped, reserve);
            if found == Err(KvError::TooLarge) {
                // The estimate was too low, and the size is unknown.
                reserve(bytes_max);
            }
            found?.ok_or_else(Error::unexpected_response)
        };
        self.query_holding(view.into(), self.options.budgets.skip_inline(), memory, read).await
    }

    /// Waits until this node has applied `revision`.
    async fn view_with_revision(&self, revision: u64) -> Result<View> {
        let mut applied = self.node.applied();
        while applied.changed().await.is_some() {
            let view = self.node.read(Consistency::Stale).await?;
            if view.query(|state| quorate_kv::revision(state))? >= revision {
                return Ok(view);
            }
        }
        Err(Error::NotApplied(Reason::Stopping))
    }

    async fn read_txn(&self, request: TxnRequest, read: TxnReadFn) -> Result<Reserved<TxnResponse>> {
        let is_stale = |op: &RequestOp| matches!(&op.request, Some(Request::Range(range)) if range.serializable);
        let all_stale = !request.success.is_empty() && request.success.iter().chain(&request.failure).all(is_stale);
        let view = self.view(if all_stale { Consistency::Stale } else { Consistency::Linearizable }).await?;
        // This rejects a caller before its read waits for a thread.
        self.permissions(&view)?;
        let size = request.size();
        let store = self.clone();
        let read = move |view: &View, state: &dyn StateRef, reserve: Reserve<'_>| {
            store.permissions(view)?.txn(state, &request)?;
            let mut is_denied = false;
            let found = read(state, &request, &mut |bytes| {
                is_denied |= !reserve(bytes);
                !is_denied
            });
            if is_denied {
                reserve(quorate_kv::txn_bytes(state, &request, store.result_bytes_max()));
            }
            Ok(TxnResponse { header: Some(store.header_of(view)?), ..found? })
        };
        self.query_reserving(view.into(), size, read).await
    }

    /// Estimates the response to a transaction that returns only single keys.
    async fn returned_bytes(&self, txn: &TxnRequest) -> usize {
        if !returns_keys(txn) {
            return 0;
        }
        let view = self.node.read(Consistency::Stale).await;
        // A node that cannot read rejects the write, too.
        view.and_then(|view| view.query(|state| quorate_kv::txn_bytes(state, txn, usize::MAX))).unwrap_or(0)
    }

    /// Estimates the response to any transaction. Fails if it can never fit: such a write must not be applied.
    async fn scan_returned_bytes(
        &self,
        txn: &Arc<TxnRequest>,
        idempotency: &Idempotency,
        read: Consistency,
    ) -> Result<usize> {
        if !returns_keys(txn) {
            return Ok(0);
        }
        let view = self.node.read(read).await?;
        let txn = txn.clone();
        let store = self.clone();
        let record_key = self.idempotency_record_key(idempotency).await?;
        let size = txn.size();
        let measure = move |view: &View, state: &dyn StateRef, _: Reserve<'_>| {
            // The state machine reports a missing permission.
            let is_permitted = store.permissions(view).is_ok_and(|permissions| permissions.txn(state, &txn).is_ok());
            if !is_permitted || is_retry(state, record_key.as_ref()) {
                return Ok(0);
            }
            let bytes_max = store.result_bytes_max().max(WRITE_RESPONSE_BYTES_MAX);
            let bytes = quorate_kv::txn_bytes(state, &txn, bytes_max + 1);
            if bytes > bytes_max {
                return Err(Error::WriteResponseTooLarge { bytes_max });
            }
            Ok(bytes.min(store.result_bytes_max()))
        };
        Ok(self.query_reserving(view.into(), size, measure).await?.value)
    }

    /// Rejects a transaction that exceeds the work budget, even if the cluster's state machine does not do so yet.
    async fn measure(&self, request: TxnRequest, idempotency: &Idempotency) -> Result<(TxnCost, TxnRequest)> {
        let request = Arc::new(request);
        let mut cost = self.cost_in(&request, idempotency, Consistency::Stale).await;
        // Limits, keys or permissions may have changed at another node a moment ago.
        if cost.as_ref().is_err_and(depends_on_state) {
            probe!("txn: a node measures a transaction again in the newest state");
            cost = self.cost_in(&request, idempotency, Consistency::Linearizable).await;
        }
        if let Err(Error::WriteResponseTooLarge { .. }) = cost {
            self.memory().pool().record(MemoryKind::Responses, Shortage::TooLarge);
        }
        Ok((cost?, Arc::unwrap_or_clone(request)))
    }

    async fn cost_in(&self, txn: &Arc<TxnRequest>, idempotency: &Idempotency, read: Consistency) -> Result<TxnCost> {
        let is_heavy = !txn.is_small() && self.is_heavy(txn, idempotency, read).await?;
        let response_bytes = self.scan_returned_bytes(txn, idempotency, read).await?;
        Ok(TxnCost { is_heavy, response_bytes })
    }

    /// Returns whether a transaction is heavy. Fails if it exceeds the work budget or lacks a permission.
    async fn is_heavy(&self, txn: &Arc<TxnRequest>, idempotency: &Idempotency, read: Consistency) -> Result<bool> {
        let view = self.view(read).await?;
        let store = self.clone();
        let request = txn.clone();
        let record_key = self.idempotency_record_key(idempotency).await?;
        let size = request.size();
        let measure = move |view: &View, state: &dyn StateRef| -> Result<Work> {
            store.permissions(view)?.txn(state, &request)?;
            if is_retry(state, record_key.as_ref()) { Ok(size) } else { Ok(quorate_kv::txn_work(state, &request)?) }
        };
        let work_max = view.query(|state| quorate_kv::usage(state).settings.unwrap_or_default().work_max)?;
        let removed_max = work_max.rows.saturating_mul(REJECTION.tombstones_percent.get()) / 100;
        let measured = self.query_within(view, size, removed_max, measure).await?;
        REJECTION.tombstones_percent.record(measured.is_none());
        if let Some((work, is_long)) = measured {
            return Ok(work.exceeds(self.options.budgets.batch()) || is_long);
        }
        // An idle node would not commit, and would reject every retry.
        self.node.start_commit().await;
        Err(Error::NotApplied(Reason::Overloaded))
    }
}

/// Whether a newer state may not give this rejection.
fn depends_on_state(error: &Error) -> bool {
    matches!(
        error,
        Error::Kv(KvError::TooManyOps | KvError::TooMuchWork)
            | Error::Permission(_)
            | Error::WriteResponseTooLarge { .. }
    )
}

/// A retry of a transaction that was applied gets its response, whatever it would cost now.
fn is_retry(state: &dyn StateRef, record_key: Option<&Bytes>) -> bool {
    record_key.is_some_and(|key| quorate_kv::IdempotentCommand::has_record(state, key))
}

/// Whether a transaction is small, and returns no range of deleted keys.
fn has_only_single_keys(txn: &TxnRequest) -> bool {
    let returns_range = |op: &RequestOp| match &op.request {
        Some(Request::DeleteRange(delete)) => delete.prev_kv && !delete.range_end.is_empty(),
        _ => false,
    };
    txn.is_small() && !txn.success.iter().chain(&txn.failure).any(returns_range)
}

fn returns_keys(txn: &TxnRequest) -> bool {
    txn.success.iter().chain(&txn.failure).filter_map(|op| op.request.as_ref()).any(|request| match request {
        Request::Range(_) => true,
        Request::Put(put) => put.prev_kv,
        Request::DeleteRange(delete) => delete.prev_kv,
        Request::Txn(inner) => returns_keys(inner),
    })
}
