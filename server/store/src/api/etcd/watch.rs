//! etcd's `Watch` service. One stream multiplexes many watchers, and sends their responses in order.
//!
//! etcd authorizes a watcher only when it is created, so its clients expect a denial only then. A running watcher that
//! is denied therefore ends its stream with `UNAVAILABLE`. The client resumes on a new stream, for which the Go client
//! authenticates again. If the denial persists, the create request is rejected with a reason that clients act on.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use futures_util::{FutureExt, Stream, StreamExt, TryStreamExt, stream};
use openraft_rt::{AsyncRuntime, Instant, Select3};
use prost::Message;
use quorate::inside::{Moment, Runtime};
use quorate::{Bytes, Consistency};
use quorate_kv::api::{Event, ResponseHeader};
use quorate_kv::auth::PermissionError;
use quorate_kv::{KeyRange, KvError};
use tonic::Status;

use super::messages::{WatchCreate, WatchKind, WatchRequest, WatchResponse};
use super::method::{CallMetadata, MessageStream};
use super::routes::GrpcRoutes;
use super::status::no_leader;
use crate::service::memory::Reserved;
use crate::service::{
    Authz, Error, EventFilter, Service, ServiceError, WatchSpec, WatchStream, WatchSync, WatchUpdate, WatchWakeup,
};
use crate::tuning::WATCH;

/// The minimum interval between checks for due progress notifications.
const TICK_MIN: Duration = Duration::from_millis(10);
/// The watch id of responses that concern no watcher, or all of them.
const NO_WATCHER: i64 = -1;
const NOPUT: i32 = 0;
const NODELETE: i32 = 1;

pub(super) fn add(routes: GrpcRoutes) -> GrpcRoutes {
    routes.service("etcdserverpb.Watch").streaming("Watch", &["watch"], Authz::Permission, serve)
}

struct WatchSession {
    watch: WatchStream,
    requests: MessageStream<WatchRequest>,
    /// Responses waiting to be sent.
    ready: VecDeque<Reserved<WatchResponse>>,
    wants_progress: bool,
    /// How many requests were handled since the watchers last had a turn.
    requests_in_a_row: u32,
    /// For each watcher with `progress_notify`, the ticks since its last response.
    idle_ticks: BTreeMap<i64, u32>,
    /// Watchers that accept fragments.
    fragmented: BTreeSet<i64>,
    metadata: CallMetadata,
    /// When to check for idle watchers next.
    next_tick: Moment,
    tick: Duration,
}

fn serve(
    store: Service,
    metadata: CallMetadata,
    requests: MessageStream<WatchRequest>,
) -> impl Stream<Item = Result<Reserved<WatchResponse>, Status>> + Send {
    let tick = (store.options().progress_interval / WATCH.progress_ticks.get()).max(TICK_MIN);
    let session = WatchSession {
        watch: WatchStream::new(store),
        metadata,
        // A client that has closed its send side still receives events.
        requests: requests.chain(stream::pending()).boxed(),
        ready: VecDeque::new(),
        wants_progress: false,
        requests_in_a_row: 0,
        idle_ticks: BTreeMap::new(),
        fragmented: BTreeSet::new(),
        next_tick: Moment::now() + tick,
        tick,
    };
    stream::try_unfold(session, |mut session| async move { Ok(Some((session.next().await?, session))) })
}

impl WatchSession {
    async fn next(&mut self) -> Result<Reserved<WatchResponse>, Status> {
        loop {
            if let Some(response) = self.ready.pop_front() {
                return Ok(response);
            }
            // Clients join fragments only if no other response comes between them.
            if self.watch.is_urgent() {
                self.send_update().await?;
            } else {
                self.wait().await?;
            }
            if self.wants_progress && !self.watch.is_urgent() {
                self.send_progress().await?;
            }
        }
    }

    /// Handles the next request, tick or wakeup.
    async fn wait(&mut self) -> Result<(), Status> {
        // Requests go first, but a client that always has one queued must still get its events.
        if WATCH.requests_in_a_row_max.is_reached_by(self.requests_in_a_row) {
            self.requests_in_a_row = 0;
            if let Some(wakeup) = self.watch.wait(self.metadata.needs_leader).now_or_never() {
                return self.handle_wakeup(wakeup).await;
            }
        }
        let timer = Runtime::sleep_until(self.next_tick);
        let next = Runtime::select3(self.requests.try_next(), timer, self.watch.wait(self.metadata.needs_leader)).await;
        self.requests_in_a_row = if matches!(next, Select3::First(_)) { self.requests_in_a_row + 1 } else { 0 };
        match next {
            Select3::First(request) => match request?.and_then(|request| request.kind) {
                Some(WatchKind::Create(create)) => self.create(create).await?,
                Some(WatchKind::Cancel(cancel)) => self.cancel(cancel.watch_id),
                Some(WatchKind::Progress(_)) => {
                    self.wants_progress = true;
                    self.watch.reset_progress();
                }
                None => {}
            },
            Select3::Second(()) => {
                self.next_tick = Moment::now() + self.tick;
                self.notify_idle_watchers().await?;
            }
            Select3::Third(wakeup) => self.handle_wakeup(wakeup).await?,
        }
        Ok(())
    }

    async fn handle_wakeup(&mut self, wakeup: WatchWakeup) -> Result<(), Status> {
        match wakeup {
            WatchWakeup::Events => self.send_update().await,
            WatchWakeup::NoLeader => Err(no_leader()),
            // The client resumes on another node.
            WatchWakeup::Stopped => Err(Status::unavailable("etcdserver: server stopped")),
        }
    }

    fn send(&mut self, response: WatchResponse) {
        self.ready.push_back(response.into());
    }

    async fn send_update(&mut self) -> Result<(), Status> {
        match self.watch.next().await? {
            Some(WatchUpdate::Events { id, header, mut events, is_fragment }) => {
                if let Some(compacted) = self.watch.compacted_start(id) {
                    drop_prev_kvs(&mut events.value, compacted);
                }
                self.idle_ticks.entry(id).and_modify(|ticks| *ticks = 0);
                let empty = WatchResponse { fragment: is_fragment, ..response(id, header) };
                let response = events.map(|events| WatchResponse { events, ..empty });
                if self.fragmented.contains(&id) {
                    let parts = fragments(response.value, WATCH.fragment_bytes.get());
                    WATCH.fragment_bytes.record(parts.len() > 1);
                    for part in parts {
                        self.send(part);
                    }
                    self.ready.back_mut().expect("there is a fragment").memory = response.memory;
                } else {
                    self.ready.push_back(response)
                }
            }
            Some(WatchUpdate::Compacted { id, oldest }) => {
                self.forget(id);
                let header = ResponseHeader { revision: 0, ..self.watch.header() };
                self.send(WatchResponse { compact_revision: oldest.cast_signed(), ..canceled(id, header) });
            }
            // The Go client ignores the reason of a cancellation, and closes the watcher's channel without an error.
            Some(WatchUpdate::Canceled { why: Error::Permission(why), .. })
                if why != PermissionError::NotPermitted || self.metadata.is_go_client =>
            {
                return Err(must_resume(why));
            }
            Some(WatchUpdate::Canceled { id, why }) => {
                self.forget(id);
                self.send(WatchResponse { cancel_reason: cancel_reason_of(why), ..canceled(id, self.watch.header()) });
            }
            None => {}
        }
        Ok(())
    }

    /// Responds to a progress request, but only after all events up to that revision were sent.
    async fn send_progress(&mut self) -> Result<(), Status> {
        let progress = self.watch.progress().await?;
        if let WatchSync::All(header) = progress {
            self.send(response(NO_WATCHER, header));
        }
        self.wants_progress = progress == WatchSync::Behind;
        Ok(())
    }

    async fn create(&mut self, create: WatchCreate) -> Result<(), Status> {
        let key = if create.key.is_empty() { Bytes::from_static(b"\0") } else { create.key };
        let range = KeyRange::new(&key, &create.range_end);
        let denial = self.denial();
        let error = match &range {
            _ if create.start_revision < 0 => Some(format!("etcdserver: {}", KvError::Compacted)),
            _ if denial.is_some() => denial.map(|why| cancel_reason_of(why.into())),
            KeyRange::Between(first, end) if first >= end => Some("mvcc: watcher range is empty".to_owned()),
            _ if create.watch_id != 0 && self.watch.has(create.watch_id) => {
                Some("mvcc: duplicate watch ID provided on the WatchStream".to_owned())
            }
            _ => None,
        };
        if let Some(why) = error {
            return self.reject(why).await;
        }
        let puts = !create.filters.contains(&NOPUT);
        let deletes = !create.filters.contains(&NODELETE);
        let filter = EventFilter { puts, deletes, prev_kv: create.prev_kv };
        let next = create.start_revision.unsigned_abs();
        let watcher = WatchSpec { range, next, filter, takes_fragments: create.fragment };
        let (id, header) = match self.watch.add(Some(create.watch_id).filter(|id| *id != 0), watcher).await {
            // The other watchers are about to end. A client that resumes them also retries this request.
            Err(Error::Permission(why)) if why != PermissionError::NotPermitted && !self.watch.is_empty() => {
                return Err(must_resume(why));
            }
            Err(
                why @ (Error::Permission(_)
                | Error::Kv(KvError::KeyTooLong)
                | Error::Service(ServiceError::TooManyWatchers)),
            ) => return self.reject(cancel_reason_of(why)).await,
            added => added?,
        };
        if create.progress_notify {
            self.idle_ticks.insert(id, 0);
        }
        if create.fragment {
            self.fragmented.insert(id);
        }
        self.send(WatchResponse { created: true, ..response(id, header) });
        Ok(())
    }

    /// Why the credentials with which the stream was opened were rejected, unless it needs none any more.
    fn denial(&self) -> Option<PermissionError> {
        self.metadata.denial.filter(|_| self.watch.store().requires_authentication())
    }

    /// Rejects a create request. The stream stays open.
    async fn reject(&mut self, cancel_reason: String) -> Result<(), Status> {
        let store = self.watch.store();
        let header = match self.denial() {
            // A caller that is not authenticated must not start the history.
            Some(_) => store.header_of(&store.node().read(Consistency::Stale).await.map_err(Error::from)?)?,
            None => store.current_header().await?,
        };
        self.send(WatchResponse { created: true, cancel_reason, ..canceled(NO_WATCHER, header) });
        Ok(())
    }

    /// Drops the state of a watcher that has ended.
    fn forget(&mut self, id: i64) {
        self.idle_ticks.remove(&id);
        self.fragmented.remove(&id);
    }

    fn cancel(&mut self, id: i64) {
        self.forget(id);
        if self.watch.remove(id) {
            self.send(canceled(id, self.watch.header()));
        }
    }

    /// Sends the progress notifications that are due.
    async fn notify_idle_watchers(&mut self) -> Result<(), Status> {
        for ticks in self.idle_ticks.values_mut() {
            *ticks += 1;
        }
        if !self.idle_ticks.values().any(|ticks| WATCH.progress_ticks.is_reached_by(*ticks)) {
            return Ok(());
        }
        self.watch.reset_progress();
        let (WatchSync::All(header) | WatchSync::Started(header)) = self.watch.progress().await? else { return Ok(()) };
        for (id, ticks) in &mut self.idle_ticks {
            if WATCH.progress_ticks.is_reached_by(*ticks) && self.watch.has_started(*id) {
                *ticks = 0;
                self.ready.push_back(response(*id, header).into());
            }
        }
        Ok(())
    }
}

fn response(watch_id: i64, header: ResponseHeader) -> WatchResponse {
    WatchResponse { header: Some(header), watch_id, ..WatchResponse::default() }
}

fn canceled(watch_id: i64, header: ResponseHeader) -> WatchResponse {
    WatchResponse { canceled: true, ..response(watch_id, header) }
}

/// etcd reads a previous value at the revision before its event, so it has none for the compacted revision.
///
/// This applies only to a watcher that was created after the compaction. An older one may just not have been served
/// yet, and Kubernetes lists all its objects again if an event lacks its previous value.
fn drop_prev_kvs(events: &mut [Event], compacted: u64) {
    let is_compacted = |event: &Event| event.kv.as_ref().is_some_and(|kv| kv.mod_revision.unsigned_abs() == compacted);
    for event in events.iter_mut().take_while(|event| is_compacted(event)) {
        event.prev_kv = None;
    }
}

/// Ends a stream so that its client resumes the watchers on a new one.
fn must_resume(why: PermissionError) -> Status {
    Status::unavailable(format!("etcdserver: {why}; authenticate again, and resume the watch on a new stream"))
}

/// Formats a status as Go does. jetcd compares this text to decide whether to authenticate again.
fn cancel_reason_of(why: Error) -> String {
    let status = Status::from(why);
    format!("rpc error: code = {:?} desc = {}", status.code(), status.message())
}

/// Splits a response into fragments of about `bytes_max`. All but the last have `fragment` set.
fn fragments(mut response: WatchResponse, bytes_max: usize) -> Vec<WatchResponse> {
    if response.encoded_len() < bytes_max {
        return vec![response];
    }
    let mut parts = Vec::new();
    let mut events = Vec::<Event>::new();
    let mut bytes = 0;
    for event in std::mem::take(&mut response.events) {
        let len = event.encoded_len();
        if bytes + len >= bytes_max && !events.is_empty() {
            parts.push(WatchResponse { events: std::mem::take(&mut events), fragment: true, ..response.clone() });
            bytes = 0;
        }
        bytes += len;
        events.push(event);
    }
    parts.push(WatchResponse { events, ..response });
    parts
}

#[cfg(test)]
mod tests {
    use quorate_kv::api::KeyValue;

    use super::*;

    #[test]
    fn large_response_is_fragmented_between_events() {
        let event = |bytes: usize| {
            let kv = KeyValue { value: vec![0; bytes].into(), ..KeyValue::default() };
            Event { kv: Some(kv), ..Event::default() }
        };
        let whole = |sizes: &[usize]| WatchResponse {
            watch_id: 7,
            events: sizes.iter().map(|bytes| event(*bytes)).collect(),
            ..WatchResponse::default()
        };
        for (sizes, cut) in [
            (&[10, 10][..], &[2][..]),
            (&[40, 40, 40, 40, 40], &[2, 2, 1]),
            (&[500], &[1]),
            (&[500, 10, 500], &[1, 1, 1]),
        ] {
            let parts = fragments(whole(sizes), 100);
            assert_eq!(parts.iter().map(|part| part.events.len()).collect::<Vec<_>>(), cut);
            let (last, others) = parts.split_last().expect("there is a part");
            assert!(!last.fragment && others.iter().all(|part| part.fragment && part.watch_id == 7));
        }
    }
}
