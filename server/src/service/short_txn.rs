//! Transactions with an answer of limited size. In etcd's API one that only reads has no limit.

use quorate::Consistency;
use quorate::inside::Platform;
use quorate_core::StateRef;
use quorate_kv::api::{TxnRequest, TxnResponse};

use super::{Error, Once, Store};

impl<P: Platform> Store<P> {
    /// As [`txn_once`](Self::txn_once), but a transaction that only reads may read no more than one that writes.
    pub(crate) async fn short_txn(&self, request: TxnRequest, once: &Once) -> Result<TxnResponse, Error> {
        if !request.only_reads() || once.is_named() {
            return self.txn_once(request, once).await;
        }
        let view = self.view(Consistency::Linearizable).await?;
        self.check_txn(&view, &request)?;
        let read = move |state: &dyn StateRef| quorate_kv::read_short_txn(state, &request);
        let response = self.scans.query(&self.node, &view, read).await??;
        Ok(TxnResponse { header: Some(self.header_of(&view)?), ..response })
    }
}
