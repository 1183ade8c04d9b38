//! Puts, deletes, paged listings and history reads. Only operations that need the MVCC history start it.

use quorate::{Consistency, View};
use quorate_core::StateRef;
use quorate_kv::api::{DeleteRangeRequest, DeleteRangeResponse, Request, Response, TxnRequest, TxnResponse};
use quorate_kv::{KeyRange, KvCommand, KvError, ListPage, Listing, PutCommand};

use crate::service::{Error, Executed, Idempotency, Result, Service};

impl Service {
    /// Puts one key. A new lease gets its id here.
    pub(crate) async fn put(&self, mut put: PutCommand, idempotency: &Idempotency) -> Result<Executed> {
        put.request.check()?;
        if put.ttl_s != 0 {
            put.request.lease = Self::new_lease_id();
        }
        if put.request.prev_kv && self.has_large_values(std::slice::from_ref(&put.request.key)).await {
            return Ok(Box::pin(self.execute_heavy(KvCommand::Put(put), idempotency)).await?.value);
        }
        self.execute(&KvCommand::Put(put), idempotency).await
    }

    /// Deletes a range, as a transaction with one operation.
    pub(crate) async fn delete_range(
        &self,
        request: DeleteRangeRequest,
        idempotency: &Idempotency,
    ) -> Result<DeleteRangeResponse> {
        let txn = TxnRequest { success: vec![Request::DeleteRange(request).into()], ..TxnRequest::default() };
        let TxnResponse { header, mut responses, .. } = self.short_txn(txn, idempotency).await?.value;
        match responses.pop().and_then(|op| op.response) {
            Some(Response::DeleteRange(response)) => Ok(DeleteRangeResponse { header, ..response }),
            _ => Err(Error::unexpected_response()),
        }
    }

    /// Like [`Self::scan_keys`], but the `CORRUPT` alarm rejects it.
    pub(crate) async fn read_history<T: Send + 'static>(
        &self,
        consistency: Consistency,
        range: &KeyRange,
        read: impl Fn(&dyn StateRef) -> Result<T, KvError> + Send + Sync + 'static,
    ) -> Result<(u64, T)> {
        self.scan_keys(consistency, range, move |state| quorate_kv::check_readable(state).and_then(|()| read(state)))
            .await
    }

    /// Reads keys of `range` in a state that keeps a history. Also returns the state's revision.
    pub(crate) async fn scan_keys<T: Send + 'static>(
        &self,
        consistency: Consistency,
        range: &KeyRange,
        read: impl Fn(&dyn StateRef) -> Result<T, KvError> + Send + Sync + 'static,
    ) -> Result<(u64, T)> {
        let view = self.view(consistency).await?;
        self.permissions(&view)?.read(range)?;
        self.scan(&view, read).await
    }

    /// Reads the next page at a revision that this node has applied. It runs on a blocking thread: back-to-back pages
    /// in the caller's task would delay other requests.
    pub(crate) async fn continue_listing(&self, range: &KeyRange, listing: Listing) -> Result<ListPage> {
        let view = self.view(Consistency::Stale).await?;
        self.permissions(&view)?.read(range)?;
        let read = move |state: &dyn StateRef| listing.page(state);
        let found = self.query_within(self.options.budgets.skip_inline(), u64::MAX, &view, read).await?;
        Ok(found.expect("the number of tombstones is not limited").0?)
    }

    /// Runs `read`, on a blocking thread if it takes long. Also returns the state's revision.
    pub(crate) async fn scan<T: Send + 'static>(
        &self,
        view: &View,
        read: impl Fn(&dyn StateRef) -> Result<T, KvError> + Send + Sync + 'static,
    ) -> Result<(u64, T)> {
        let read = move |state: &dyn StateRef| match read(state) {
            Ok(found) => Ok((quorate_kv::revision(state), found)),
            Err(KvError::Compacted) => Err(Error::Compacted { oldest: quorate_kv::compacted(state) }),
            Err(error) => Err(error.into()),
        };
        self.query(view, read).await?
    }
}
