//! Single keys with conditions, pages of keys, and their past. Only what needs a history lets it begin.

use quorate::inside::Platform;
use quorate::{Consistency, View};
use quorate_core::StateRef;
use quorate_kv::{Action, Command, Done, KeyRange, KvError, ListPage, Listing, Outcome, Put, Response};

use crate::service::{Error, Idempotency, Store};

impl<P: Platform> Store<P> {
    /// Has a command committed, and returns what it did.
    pub(crate) async fn command(&self, command: &Command, idempotency: &Idempotency) -> Result<Response, Error> {
        self.adopt_history().await?;
        if idempotency.has_key() {
            Box::pin(self.check_version(quorate_kv::IdempotentCommand::VERSION)).await?;
        }
        let written = self.write(idempotency.wrap(command.encode(), 0, self.caller())).await?;
        let response = Response::decode(&idempotency.unwrap_reply(written.response, 0)?.0)?;
        self.record_command(command.key(), &response);
        Ok(response)
    }

    /// Puts any bytes, or with a lease; a new lease gets its id here. Answers as to a command, and with the lease.
    pub(crate) async fn put_if(&self, mut put: Put, idempotency: &Idempotency) -> Result<(Response, i64), Error> {
        if put.ttl_s != 0 {
            put.lease = Self::new_lease_id();
        }
        let lease = put.lease;
        let (header, done, lease) = self.execute_idempotent(&Action::Put(put), idempotency, lease).await?;
        let outcome = match done {
            Done::Put { create_revision, version } => Outcome::Put { create_revision, version },
            Done::Missed { mod_revision } => Outcome::Missed { mod_revision },
            _ => return Err(Error::unexpected_response()),
        };
        Ok((Response { revision: header.revision.unsigned_abs(), outcome }, lease))
    }

    /// Reads keys of `span` in a state that keeps its history. Returns its revision, too.
    pub(crate) async fn read_history<T: Send + 'static>(
        &self,
        consistency: Consistency,
        range: &KeyRange,
        read: impl Fn(&dyn StateRef) -> Result<T, KvError> + Send + Sync + 'static,
    ) -> Result<(u64, T), Error> {
        let view = self.view(consistency).await?;
        self.permissions(&view)?.read(range)?;
        self.scan(&view, move |state| quorate_kv::check_readable(state).and_then(|()| read(state))).await
    }

    /// Reads a further page at a revision that this node has applied. It runs on a thread: in the caller's task, pages that follow each other
    /// without a wait would delay other requests.
    pub(crate) async fn continue_listing(&self, range: &KeyRange, listing: Listing) -> Result<ListPage, Error> {
        let view = self.view(Consistency::Stale).await?;
        self.permissions(&view)?.read(range)?;
        let read = move |state: &dyn StateRef| quorate_kv::check_readable(state).and_then(|()| listing.page(state));
        Ok(self.query_charged(self.options.budgets.skip_inline(), &view, read).await??)
    }

    /// Reads a state, on another thread if that takes long. Returns its revision, too.
    pub(crate) async fn scan<T: Send + 'static>(
        &self,
        view: &View,
        read: impl Fn(&dyn StateRef) -> Result<T, KvError> + Send + Sync + 'static,
    ) -> Result<(u64, T), Error> {
        let read = move |state: &dyn StateRef| match read(state) {
            Ok(found) => Ok((quorate_kv::revision(state), found)),
            Err(KvError::Compacted) => Err(Error::Compacted { oldest: quorate_kv::compacted(state) }),
            Err(error) => Err(error.into()),
        };
        self.query(view, read).await?
    }
}
