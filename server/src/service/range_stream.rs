//! A range of any size as a stream of chunks. A chunk is read when the one before it has been taken, so a slow client holds only that.

use futures_util::{Stream, stream};
use quorate::inside::Platform;
use quorate::{Consistency, StateRef, Work};
use quorate_kv::api::{RangeRequest, RangeResponse, ResponseHeader};
use quorate_kv::{RangeStream, Reserve};

use super::scans::Reader;
use super::{Error, Store};
use crate::memory::Reserved;

impl<P: Platform> Store<P> {
    /// # Errors
    /// The request is not valid, sorts or filters.
    pub(crate) fn range_stream(
        self,
        mut request: RangeRequest,
    ) -> Result<impl Stream<Item = Result<Reserved<RangeResponse>, Error>> + Send, Error> {
        request.normalize();
        request.check()?;
        self.tell_key(&request.key);
        let span = request.span();
        let consistency = if request.serializable { Consistency::Stale } else { Consistency::Linearizable };
        let unsupported =
            Error::Unsupported("RangeStream does not support custom sort orders or revision filters: use Range");
        let first = (RangeStream::new(request).ok_or(unsupported)?, consistency);
        Ok(stream::try_unfold(Some(first), move |next| {
            let (store, span) = (self.clone(), span.clone());
            async move {
                let Some((rest, consistency)) = next else { return Ok(None) };
                let view = store.view(consistency).await?;
                store.rights(&view)?.read(&span)?;
                let (header, bytes_max) = (store.header(0), store.options.budgets.piece().bytes as usize);
                let read = move |state: &dyn StateRef, reserve: Reserve<'_>| {
                    quorate_kv::check_readable(state)?;
                    Ok(rest.next(state, bytes_max, reserve)?)
                };
                let found = Box::pin(store.query_reserving(Reader::Stream, Work::default(), &view, read)).await?;
                let Reserved { value: (mut chunk, rest), memory } = found;
                chunk.header = chunk.header.map(|at| ResponseHeader { revision: at.revision, ..header });
                // This node has applied the revision of the first chunk.
                Ok(Some((Reserved { value: chunk, memory }, rest.map(|rest| (rest, Consistency::Stale)))))
            }
        }))
    }
}
