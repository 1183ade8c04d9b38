//! Transactions. One that only reads is a scan. One that may write is applied by every replica while all other writes wait, so its work is measured
//! before it is proposed.

use std::sync::Arc;
use std::time::Duration;

use openraft_rt::AsyncRuntime;
use prost::Message as _;
use quorate::inside::Platform;
use quorate::{Consistency, Reason, StateRef, Work};
use quorate_kv::api::{Request, RequestOp, TxnRequest, TxnResponse};
use quorate_kv::{Action, Done, KvError, Reserve};

use super::scans::ScanConsumer;
use crate::service::memory::Reserved;
use crate::service::uncancellable::uncancellable;
use crate::service::{Error, Idempotency, IdempotencyError, Store};

/// So long a heavy transaction waits for those before it.
const PERMIT_TIMEOUT: Duration = Duration::from_secs(5);
/// A scan also passes over rows that were removed since the store's last commit. They differ between replicas, so only the node can count them: it
/// allows so many times the rows of the budget.
const TOMBSTONE_FACTOR: u64 = 10;
/// A small transaction that returns more is a heavy one.
const LIGHT_RESPONSE_BYTES: usize = 256 << 10;

/// How a transaction reads: [`quorate_kv::read_txn_within`], or with a further limit.
type TxnReadFn = fn(&dyn StateRef, &TxnRequest, Reserve<'_>) -> Result<TxnResponse, KvError>;

impl<P: Platform> Store<P> {
    /// A transaction of etcd's API.
    pub(crate) async fn txn_reserved(&self, request: TxnRequest) -> Result<Reserved<TxnResponse>, Error> {
        self.run_txn(request, &Idempotency::default(), |state, txn, reserve| {
            quorate_kv::read_txn_within(state, txn, reserve)
        })
        .await
    }

    /// A transaction that may read no more than one that writes, even if it only reads.
    pub(crate) async fn short_txn(
        &self,
        request: TxnRequest,
        idempotency: &Idempotency,
    ) -> Result<Reserved<TxnResponse>, Error> {
        self.run_txn(request, idempotency, |state, txn, reserve| quorate_kv::read_short_txn_within(state, txn, reserve))
            .await
    }

    /// A transaction whose response is small.
    pub(crate) async fn txn(&self, request: TxnRequest) -> Result<TxnResponse, Error> {
        Ok(self.txn_reserved(request).await?.value)
    }

    /// The same for one that may be a retry.
    pub(crate) async fn txn_idempotent(
        &self,
        request: TxnRequest,
        idempotency: &Idempotency,
    ) -> Result<TxnResponse, Error> {
        Ok(self.short_txn(request, idempotency).await?.value)
    }

    async fn run_txn(
        &self,
        mut request: TxnRequest,
        idempotency: &Idempotency,
        read: TxnReadFn,
    ) -> Result<Reserved<TxnResponse>, Error> {
        request.normalize();
        // A large one is checked on a thread. The store may allow more operations than the default.
        if request.is_small() || !request.size().exceeds(self.options.budgets.step) {
            request.check().or_else(|error| if error == KvError::TooManyOps { Ok(()) } else { Err(error) })?;
        }
        self.record_txn_key(&request);
        // Only a write can keep its response.
        if request.only_reads() && !idempotency.has_key() {
            return Box::pin(self.read_txn(request, read)).await;
        }
        match request.is_small() {
            true if self.has_small_response(&request).await => {
                self.write_txn(request, idempotency).await.map(Reserved::from)
            }
            true => Box::pin(self.write_heavy(request, idempotency)).await,
            false => Box::pin(self.write_measured(request, idempotency)).await,
        }
    }

    /// Whether the values of single keys that a small transaction may return are short, as far as this node knows.
    async fn has_small_response(&self, txn: &TxnRequest) -> bool {
        let returned = |op: &RequestOp| match op.request.as_ref()? {
            Request::Range(range) => Some(range.key.clone()),
            Request::Put(put) if put.prev_kv => Some(put.key.clone()),
            Request::DeleteRange(delete) if delete.prev_kv => Some(delete.key.clone()),
            _ => None,
        };
        let keys = Vec::from_iter(txn.success.iter().chain(&txn.failure).filter_map(returned));
        if keys.is_empty() {
            return true;
        }
        let view = self.node.read(Consistency::Stale).await;
        let bytes = view.and_then(|view| {
            view.query(|state| keys.iter().filter_map(|key| quorate_kv::value_len(state, key)).sum::<usize>())
        });
        // A node that cannot read refuses the write, too.
        bytes.unwrap_or(0) <= LIGHT_RESPONSE_BYTES
    }

    async fn read_txn(&self, request: TxnRequest, read: TxnReadFn) -> Result<Reserved<TxnResponse>, Error> {
        let is_stale = |op: &RequestOp| matches!(&op.request, Some(Request::Range(range)) if range.serializable);
        let all_stale = !request.success.is_empty() && request.success.iter().chain(&request.failure).all(is_stale);
        let view = self.view(if all_stale { Consistency::Stale } else { Consistency::Linearizable }).await?;
        let (permissions, size, header) = (self.permissions(&view)?, request.size(), Some(self.header_of(&view)?));
        let read = move |state: &dyn StateRef, reserve: Reserve<'_>| {
            permissions.txn(state, &request)?;
            Ok(TxnResponse { header, ..read(state, &request, reserve)? })
        };
        self.query_reserving(ScanConsumer::Request, size, &view, read).await
    }

    /// Refuses a transaction that exceeds the work budget, also in a cluster whose machine does not do that yet.
    async fn write_measured(
        &self,
        request: TxnRequest,
        idempotency: &Idempotency,
    ) -> Result<Reserved<TxnResponse>, Error> {
        let request = Arc::new(request);
        let is_heavy = match self.is_heavy(&request, idempotency, Consistency::Stale).await {
            // Limits, keys or permissions may have changed at another node a moment ago.
            Err(Error::Kv(KvError::TooManyOps | KvError::TooMuchWork) | Error::Permission(_)) => {
                self.is_heavy(&request, idempotency, Consistency::Linearizable).await
            }
            is_heavy => is_heavy,
        }?;
        let request = Arc::unwrap_or_clone(request);
        match is_heavy {
            true => self.write_heavy(request, idempotency).await,
            false => self.write_txn(request, idempotency).await.map(Reserved::from),
        }
    }

    /// A node proposes one of these at a time: other writes wait for few of them, and few of their responses are in memory without a reservation.
    async fn write_heavy(
        &self,
        request: TxnRequest,
        idempotency: &Idempotency,
    ) -> Result<Reserved<TxnResponse>, Error> {
        let permit = P::Runtime::timeout(PERMIT_TIMEOUT, self.heavy_txns.acquire::<P>()).await;
        let (permit, store, idempotency) =
            (permit.map_err(|_| Error::NotApplied(Reason::Overloaded))?, self.clone(), idempotency.clone());
        uncancellable::<P, _>(async move {
            let _permit = permit;
            let response = store.write_txn(request, &idempotency).await?;
            let len = response.encoded_len();
            let memory = if len > LIGHT_RESPONSE_BYTES { store.reserve_response(len).await } else { None };
            Ok(Reserved { value: response, memory })
        })
        .await
    }

    /// Returns whether a transaction is heavy. Fails if it exceeds the work budget or lacks a permission.
    async fn is_heavy(
        &self,
        request: &Arc<TxnRequest>,
        idempotency: &Idempotency,
        consistency: Consistency,
    ) -> Result<bool, Error> {
        let view = self.view(consistency).await?;
        let (permissions, request, record_key) =
            (self.permissions(&view)?, request.clone(), idempotency.key(self.caller()));
        let size = request.size();
        let measure = move |state: &dyn StateRef| -> Result<Work, Error> {
            permissions.txn(state, &request)?;
            // A retry of a transaction that was applied gets its response, whatever it would cost now.
            match record_key.as_ref().is_some_and(|key| quorate_kv::IdempotentCommand::has_record(state, key)) {
                true => Ok(size),
                false => Ok(quorate_kv::txn_work(state, &request)?),
            }
        };
        let work_max = view.query(|state| quorate_kv::usage(state).settings.unwrap_or_default().work_max)?;
        let removed_max = work_max.rows.saturating_mul(TOMBSTONE_FACTOR);
        if let Some((work, is_long)) = self.query_within(size, removed_max, &view, measure).await? {
            return Ok(work?.exceeds(self.options.budgets.batch()) || is_long);
        }
        // A quiet node would not commit, and would refuse every retry.
        self.node.start_commit().await;
        Err(Error::NotApplied(Reason::Overloaded))
    }

    async fn write_txn(&self, request: TxnRequest, idempotency: &Idempotency) -> Result<TxnResponse, Error> {
        match self.execute_idempotent(&Action::Txn(request), idempotency, 0).await? {
            (header, Done::Txn(response), _) => Ok(TxnResponse { header: Some(header), ..response }),
            (header, Done::Unanswered { succeeded }, _) => {
                let (revision, succeeded) = (header.revision.unsigned_abs(), Some(succeeded));
                Err(IdempotencyError::ResponseDropped { revision, succeeded }.into())
            }
            _ => Err(Error::unexpected_response()),
        }
    }
}
