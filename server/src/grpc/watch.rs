//! The service `Watch`. One stream of a client has many watchers; their answers come in order.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use futures_util::{Stream, StreamExt, TryStreamExt, stream};
use openraft_rt::{AsyncRuntime, Instant, Select3};
use prost::Message;
use quorate::Bytes;
use quorate::inside::{Moment, Platform};
use quorate_kv::api::{Event, ResponseHeader};
use quorate_kv::{Refusal, Span};
use tonic::Status;

use super::messages::{WatchCreate, WatchKind, WatchRequest, WatchResponse};
use super::method::{Messages, Metadata};
use super::routes::Routes;
use super::status::no_leader;
use crate::memory::Reserved;
use crate::service::{Call, Denial, Error, Filter, Progress, Right, Store, Watch, Watched, Watcher};

/// A stream checks no more often whether one of its clients has to hear that nothing happened.
const LOOKS_EVERY_MIN: Duration = Duration::from_millis(10);
/// A client that wants to know that nothing happened hears it after so many checks without an event.
const PROGRESS_AFTER: u32 = 10;
/// Longer answers are sent in fragments to those who ask for them.
const FRAGMENT_BYTES: usize = 1536 << 10;
/// The id in answers that are about no watcher, or about all of them.
const NO_WATCHER: i64 = -1;

pub(super) fn add<P: Platform>(routes: Routes<P>) -> Routes<P> {
    routes.service("etcdserverpb.Watch").streaming("Watch", &["watch"], Right::Permission, serve)
}

struct Session<P: Platform> {
    watch: Watch<P>,
    requests: Messages<WatchRequest>,
    /// What is to be sent.
    ready: VecDeque<Reserved<WatchResponse>>,
    wants_progress: bool,
    /// Watchers that are told when nothing has happened for long, each with the checks since then.
    notified: BTreeMap<i64, u32>,
    /// Watchers whose long answers are sent in fragments.
    fragmented: BTreeSet<i64>,
    needs_leader: bool,
    /// When it looks for quiet watchers next.
    looks_at: Moment<P>,
    looks_every: Duration,
}

fn serve<P: Platform>(
    store: Store<P>,
    metadata: Metadata,
    requests: Messages<WatchRequest>,
) -> impl Stream<Item = Result<Reserved<WatchResponse>, Status>> + Send {
    let looks_every = (store.options().progress_every / PROGRESS_AFTER).max(LOOKS_EVERY_MIN);
    let session = Session {
        watch: Watch::new(store),
        needs_leader: metadata.needs_leader,
        // A client that has nothing more to ask still listens.
        requests: requests.chain(stream::pending()).boxed(),
        ready: VecDeque::new(),
        wants_progress: false,
        notified: BTreeMap::new(),
        fragmented: BTreeSet::new(),
        looks_at: Moment::<P>::now() + looks_every,
        looks_every,
    };
    stream::try_unfold(session, |mut session| async move { Ok(Some((session.next().await?, session))) })
}

impl<P: Platform> Session<P> {
    async fn next(&mut self) -> Result<Reserved<WatchResponse>, Status> {
        loop {
            if let Some(response) = self.ready.pop_front() {
                return Ok(response);
            }
            // Clients join fragments only if no other response comes between them.
            if self.watch.is_urgent() {
                self.tell_news().await?;
            } else {
                self.wait().await?;
            }
            if self.wants_progress && !self.watch.is_urgent() {
                self.tell_progress().await?;
            }
        }
    }

    /// Does what comes first.
    async fn wait(&mut self) -> Result<(), Status> {
        let looks = P::Runtime::sleep_until(self.looks_at);
        match P::Runtime::select3(self.requests.try_next(), looks, self.watch.called(self.needs_leader)).await {
            Select3::First(request) => match request?.and_then(|request| request.kind) {
                Some(WatchKind::Create(create)) => self.create(create).await?,
                Some(WatchKind::Cancel(cancel)) => self.cancel(cancel.watch_id),
                Some(WatchKind::Progress(_)) => {
                    self.wants_progress = true;
                    self.watch.forget_progress();
                }
                None => {}
            },
            Select3::Second(()) => {
                self.looks_at = Moment::<P>::now() + self.looks_every;
                self.tell_quiet_ones().await?;
            }
            Select3::Third(Call::Events) => self.tell_news().await?,
            Select3::Third(Call::NoLeader) => return Err(no_leader()),
            // The client goes on at another node, from where it is.
            Select3::Third(Call::Ended) => return Err(Status::unavailable("etcdserver: server stopped")),
        }
        Ok(())
    }

    fn send(&mut self, response: WatchResponse) {
        self.ready.push_back(response.into());
    }

    async fn tell_news(&mut self) -> Result<(), Status> {
        match self.watch.next().await? {
            Some(Watched::Events { id, header, events, is_fragment }) => {
                self.notified.entry(id).and_modify(|quiet| *quiet = 0);
                let response = events.map(|events| WatchResponse {
                    header: Some(header),
                    watch_id: id,
                    events,
                    fragment: is_fragment,
                    ..WatchResponse::default()
                });
                match self.fragmented.contains(&id) {
                    true => fragments(response.value, FRAGMENT_BYTES).into_iter().for_each(|part| self.send(part)),
                    false => self.ready.push_back(response),
                }
            }
            Some(Watched::Compacted { id, begins }) => {
                self.forget(id);
                self.send(WatchResponse {
                    header: Some(ResponseHeader { revision: 0, ..self.watch.header() }),
                    watch_id: id,
                    canceled: true,
                    compact_revision: begins.cast_signed(),
                    ..WatchResponse::default()
                });
            }
            Some(Watched::Ended { id, why }) => {
                self.forget(id);
                let (header, cancel_reason) = (Some(self.watch.header()), reason(why));
                self.send(WatchResponse {
                    header,
                    watch_id: id,
                    canceled: true,
                    cancel_reason,
                    ..WatchResponse::default()
                });
            }
            None => {}
        }
        Ok(())
    }

    /// Answers a request for progress. Nothing is said before all events up to that revision were sent.
    async fn tell_progress(&mut self) -> Result<(), Status> {
        let progress = self.watch.progress().await?;
        if let Progress::All(header) = progress {
            self.send(WatchResponse { header: Some(header), watch_id: NO_WATCHER, ..WatchResponse::default() });
        }
        self.wants_progress = progress == Progress::Behind;
        Ok(())
    }

    async fn create(&mut self, create: WatchCreate) -> Result<(), Status> {
        let key = if create.key.is_empty() { Bytes::from_static(b"\0") } else { create.key };
        let span = Span::new(&key, &create.range_end);
        let refusal = match &span {
            _ if create.start_revision < 0 => Some(format!("etcdserver: {}", Refusal::Compacted)),
            Span::Between(first, end) if first >= end => Some("mvcc: watcher range is empty".to_owned()),
            _ if create.watch_id != 0 && self.watch.has(create.watch_id) => {
                Some("mvcc: duplicate watch ID provided on the WatchStream".to_owned())
            }
            _ => None,
        };
        if let Some(why) = refusal {
            return self.refuse(why).await;
        }
        let watcher = Watcher {
            span,
            next: create.start_revision.unsigned_abs(),
            filter: Filter {
                puts: !create.filters.contains(&0),
                deletes: !create.filters.contains(&1),
                prev_kv: create.prev_kv,
            },
            takes_fragments: create.fragment,
        };
        let (id, header) = match self.watch.add(Some(create.watch_id).filter(|id| *id != 0), watcher).await {
            Err(
                why @ (Error::Barred(_) | Error::Refused(Refusal::KeyTooLong) | Error::Denied(Denial::TooManyWatchers)),
            ) => return self.refuse(reason(why)).await,
            added => added?,
        };
        if create.progress_notify {
            self.notified.insert(id, 0);
        }
        if create.fragment {
            self.fragmented.insert(id);
        }
        self.send(WatchResponse { header: Some(header), watch_id: id, created: true, ..WatchResponse::default() });
        Ok(())
    }

    /// A watcher is not made. The stream goes on.
    async fn refuse(&mut self, cancel_reason: String) -> Result<(), Status> {
        let header = Some(self.watch.now().await?);
        self.send(WatchResponse {
            header,
            watch_id: NO_WATCHER,
            created: true,
            canceled: true,
            cancel_reason,
            ..WatchResponse::default()
        });
        Ok(())
    }

    /// A watcher has ended.
    fn forget(&mut self, id: i64) {
        self.notified.remove(&id);
        self.fragmented.remove(&id);
    }

    fn cancel(&mut self, id: i64) {
        self.forget(id);
        if self.watch.remove(id) {
            let header = Some(self.watch.header());
            self.send(WatchResponse { header, watch_id: id, canceled: true, ..WatchResponse::default() });
        }
    }

    /// Tells watchers that want it that nothing has happened for long.
    async fn tell_quiet_ones(&mut self) -> Result<(), Status> {
        self.notified.values_mut().for_each(|quiet| *quiet += 1);
        if self.notified.values().all(|quiet| *quiet < PROGRESS_AFTER) {
            return Ok(());
        }
        self.watch.forget_progress();
        let (Progress::All(header) | Progress::Begun(header)) = self.watch.progress().await? else { return Ok(()) };
        for (id, quiet) in &mut self.notified {
            if *quiet < PROGRESS_AFTER || !self.watch.has_begun(*id) {
                continue;
            }
            *quiet = 0;
            let header = Some(header);
            self.ready.push_back(WatchResponse { header, watch_id: *id, ..WatchResponse::default() }.into());
        }
        Ok(())
    }
}

/// As Go prints a status. Its client compares this text, and logs in again.
fn reason(why: Error) -> String {
    let status = Status::from(why);
    format!("rpc error: code = {:?} desc = {}", status.code(), status.message())
}

/// Cuts an answer into parts of about this many bytes; each but the last says that it is not complete.
fn fragments(mut response: WatchResponse, bytes_max: usize) -> Vec<WatchResponse> {
    if response.encoded_len() < bytes_max {
        return vec![response];
    }
    let (mut parts, mut events, mut bytes) = (Vec::new(), Vec::<Event>::new(), 0);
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
    fn a_long_answer_is_cut_between_events() {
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
