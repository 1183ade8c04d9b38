//! A watch that resumes at another endpoint. Each has a gRPC stream of its own, so a slow consumer delays no other.

use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use quorate_core::wire::Reason;

use super::call::frame;
use super::channel::Channel;
use super::connection::{Connection, OpenCall, Rpc};
use super::failure::Failure;
use crate::handle::Error;
use crate::handle::backend::{Batch, Items, WatchStart};
use crate::handle::time::{RETRY_DELAY, retry, timeout, unless};
use crate::messages::{WatchCreate, WatchKind, WatchProgress, WatchRequest, WatchResponse};
use crate::runtime;

const WATCH: Rpc = Rpc::duplex("/etcdserverpb.Watch/Watch");
/// A watch without events asks for progress at this interval, so that it can resume within the history.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

struct RemoteWatch {
    channel: Arc<Channel>,
    /// It follows the batches.
    start: WatchStart,
    open: OpenCall,
}

pub(super) async fn open(channel: Arc<Channel>, start: WatchStart) -> Result<Items<Batch>, Error> {
    let open = channel.read(|connection| create(connection, &start)).await?;
    let batches = stream::try_unfold(RemoteWatch { channel, start, open }, |mut watch| async move {
        let batch = unless(watch.channel.stopped(), watch.next()).await;
        Ok(Some((batch.map_err(|()| Error::NotApplied(Reason::Stopping))??, watch)))
    });
    Ok(batches.boxed())
}

/// Where the history begins, given that it no longer has `start`. Only a watch tells that in etcd's API.
pub(super) async fn oldest_revision(connection: Arc<Connection>, start: &WatchStart) -> Result<u64, Failure> {
    let asking = async { create(connection, start).await?.call.next::<WatchResponse>().await };
    match timeout(PROGRESS_INTERVAL, asking).await {
        Some(Ok(response)) if response.compact_revision > 0 => Ok(response.compact_revision.unsigned_abs()),
        Some(Err(Failure { error: Error::Compacted { oldest }, .. })) => Ok(oldest),
        Some(Err(failure)) => Err(failure),
        // The history has the events of the revision, but not the state before them.
        Some(Ok(_)) | None => Ok(start.after + 2),
    }
}

async fn create(connection: Arc<Connection>, start: &WatchStart) -> Result<OpenCall, Failure> {
    let create = WatchCreate {
        key: start.key.clone(),
        range_end: start.range_end.clone(),
        start_revision: start.after.saturating_add(1).try_into().unwrap_or(i64::MAX),
        prev_kv: start.with_previous,
        // A revision may exceed the size limit of a message. But etcd's limit is 2 GiB, and the time that it takes to
        // build a fragment is quadratic in the events.
        fragment: connection.is_quorate(),
        ..WatchCreate::default()
    };
    let mut open = connection.streaming(WATCH).await?;
    open.call.send(frame(&WatchRequest { kind: Some(WatchKind::Create(create)) }), false);
    let created = open.call.next().await?;
    check(&open, &created)?;
    Ok(open)
}

fn check(open: &OpenCall, response: &WatchResponse) -> Result<(), Failure> {
    if response.compact_revision > 0 {
        return Err(Error::Compacted { oldest: response.compact_revision.unsigned_abs() }.into());
    }
    if response.canceled {
        return Err(open.call.rejection(&response.cancel_reason));
    }
    Ok(())
}

impl RemoteWatch {
    async fn next(&mut self) -> Result<Batch, Error> {
        loop {
            let failure = match self.read_batch().await {
                Ok(batch) => {
                    self.start.after = batch.complete;
                    return Ok(batch);
                }
                Err(failure) => failure,
            };
            if failure.is_final {
                return Err(failure.error);
            }
            self.channel.recover(&self.open.connection, failure.remedy);
            runtime::sleep(RETRY_DELAY).await;
            let Self { channel, start, .. } = &*self;
            let reopened = retry(|| channel.read(|connection| create(connection, start)));
            self.open = reopened.await?;
        }
    }

    /// Joins fragments, so that the watch always resumes between two revisions.
    async fn read_batch(&mut self) -> Result<Batch, Failure> {
        let mut events = Vec::new();
        loop {
            let mut response = self.read_response().await?;
            check(&self.open, &response)?;
            events.append(&mut response.events);
            if response.fragment {
                continue;
            }
            // With events, etcd's header has the store's revision, and not that of the watch.
            let of_last_event = events.last().and_then(|event| event.kv.as_ref()).map(|kv| kv.mod_revision);
            let complete = of_last_event.unwrap_or(response.header.unwrap_or_default().revision).unsigned_abs();
            // A member that lags may report less progress than another has.
            if complete > self.start.after {
                // Some versions of etcd send earlier events if the watch begins beyond the member's revision.
                let after = self.start.after;
                events.retain(|event| event.kv.as_ref().is_none_or(|kv| kv.mod_revision.unsigned_abs() > after));
                return Ok(Batch { events, complete });
            }
            events.clear();
        }
    }

    async fn read_response(&mut self) -> Result<WatchResponse, Failure> {
        loop {
            let wants_progress = timeout(PROGRESS_INTERVAL, self.start.progress.take());
            if let Err(response) = unless(self.open.call.next(), wants_progress).await {
                return response;
            }
            let request = frame(&WatchRequest { kind: Some(WatchKind::Progress(WatchProgress {})) });
            if self.open.call.can_send(&request) {
                self.open.call.send(request, false);
            }
        }
    }
}
