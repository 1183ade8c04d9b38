//! Puts, deletes, paged listings and history reads.

use std::sync::Arc;

use quorate::{Bytes, Consistency, ReadError, Reason, View, Work};
use quorate_core::StateRef;
use quorate_kv::api::{DeleteRangeRequest, DeleteRangeResponse, Request, Response, TxnRequest, TxnResponse};
use quorate_kv::{KeyRange, KvCommand, KvError, ListPage, Listing, PutCommand, Reserve, StoredValue};

use crate::service::memory::{MemoryKind, Reserved, with_encoding};
use crate::service::{Error, Executed, Idempotency, Result, Service};
use crate::tuning::REJECTION;

impl Service {
    /// Puts one key. A new lease gets its id here.
    pub(crate) async fn put(&self, mut put: PutCommand, idempotency: &Idempotency) -> Result<Reserved<Executed>> {
        put.request.check()?;
        if put.ttl_s != 0 {
            put.request.lease = Self::new_lease_id();
        }
        if !put.request.prev_kv {
            return Ok(self.execute(&KvCommand::Put(put), idempotency).await?.into());
        }
        let view = self.node.read(Consistency::Stale).await;
        let len = view.and_then(|view| view.query(|state| quorate_kv::value_len(state, &put.request.key)));
        // A node that cannot read rejects the write, too.
        let response_bytes = put.request.key.len() + len.ok().flatten().unwrap_or(0);
        let command = KvCommand::Put(put);
        // Every replica reads the previous value while other writes wait.
        if REJECTION.light_put_response_bytes.is_exceeded_by(response_bytes) {
            return Box::pin(self.execute_heavy(Arc::new(command), response_bytes, idempotency)).await;
        }
        Box::pin(self.execute_reserving(&command, response_bytes, idempotency)).await
    }

    /// Deletes a range, as a transaction with one operation.
    pub(crate) async fn delete_range(
        &self,
        request: DeleteRangeRequest,
        idempotency: &Idempotency,
    ) -> Result<Reserved<DeleteRangeResponse>> {
        let txn = TxnRequest { success: vec![Request::DeleteRange(request).into()], ..TxnRequest::default() };
        let Reserved { value: TxnResponse { header, mut responses, .. }, memory } =
            self.short_txn(txn, idempotency).await?;
        match responses.pop().and_then(|op| op.response) {
            Some(Response::DeleteRange(response)) => {
                Ok(Reserved { value: DeleteRangeResponse { header, ..response }, memory })
            }
            _ => Err(Error::unexpected_response()),
        }
    }

    /// Like [`Self::scan_keys`], but the `CORRUPT` alarm rejects it.
    pub(crate) async fn read_history<T: Send + 'static>(
        &self,
        consistency: Consistency,
        range: &KeyRange,
        read: impl Fn(&dyn StateRef, Reserve<'_>) -> Result<T, KvError> + Send + Sync + 'static,
    ) -> Result<Reserved<(u64, T)>> {
        let read = move |state: &dyn StateRef, reserve: Reserve<'_>| {
            quorate_kv::check_readable(state)?;
            read(state, reserve)
        };
        self.scan_keys(consistency, range, read).await
    }

    /// Like [`Self::scan`], in a state that keeps a history.
    pub(crate) async fn scan_keys<T: Send + 'static>(
        &self,
        consistency: Consistency,
        range: &KeyRange,
        read: impl Fn(&dyn StateRef, Reserve<'_>) -> Result<T, KvError> + Send + Sync + 'static,
    ) -> Result<Reserved<(u64, T)>> {
        self.scan(self.view(consistency).await?, range, read).await
    }

    /// Reads the next page at a revision that this node has applied. It runs on a blocking thread: back-to-back pages
    /// in the caller's task would delay other requests.
    pub(crate) async fn continue_listing(&self, range: &KeyRange, listing: Listing) -> Result<Reserved<ListPage>> {
        let view = self.view(Consistency::Stale).await?;
        let store = self.clone();
        let range = range.clone();
        let read = move |view: &View, state: &dyn StateRef, reserve: Reserve<'_>| {
            store.permissions(view)?.read(&range)?;
            Ok(listing.page_within(state, reserve)?)
        };
        self.query_reserving(view.into(), self.options.budgets.skip_inline(), read).await
    }

    /// Reads keys of `range`, in `view` or in a later state. Also returns that state's revision.
    pub(crate) async fn scan<T: Send + 'static>(
        &self,
        view: View,
        range: &KeyRange,
        read: impl Fn(&dyn StateRef, Reserve<'_>) -> Result<T, KvError> + Send + Sync + 'static,
    ) -> Result<Reserved<(u64, T)>> {
        let store = self.clone();
        let range = range.clone();
        let read = move |view: &View, state: &dyn StateRef, reserve: Reserve<'_>| {
            store.permissions(view)?.read(&range)?;
            match read(state, reserve) {
                Ok(found) => Ok((quorate_kv::revision(state), found)),
                Err(KvError::Compacted) => Err(Error::Compacted { oldest: quorate_kv::compacted(state) }),
                Err(error) => Err(error.into()),
            }
        };
        self.query_reserving(view.into(), Work::default(), read).await
    }

    /// Reads the current value of a key in `view`, in which the caller may read it, or in a later state. Also returns
    /// that state's revision.
    pub(crate) async fn get_stored(&self, view: View, key: &Bytes) -> Result<Reserved<(u64, Option<StoredValue>)>> {
        let mut memory = self.memory().empty(MemoryKind::Responses);
        let found = view.query(|state| {
            let found = quorate_kv::stored_within(state, key, None, &mut |bytes| memory.try_grow(with_encoding(bytes)));
            found.map(|found| (quorate_kv::revision(state), found))
        });
        // A scan can wait, for memory or for a repair.
        if !matches!(found, Ok(Err(KvError::TooLarge)) | Err(ReadError(Reason::Corrupt(_)))) {
            return Ok(Reserved { value: found??, memory: Some(memory) });
        }
        let range = KeyRange::Key(key.clone());
        let key = key.clone();
        Box::pin(self.scan(view, &range, move |state, reserve| quorate_kv::stored_within(state, &key, None, reserve)))
            .await
    }
}
