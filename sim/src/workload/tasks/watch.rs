//! Watches, by either API. A client resumes where it stopped, usually at another node.

use std::collections::BTreeMap;
use std::time::Duration;

use model::api::kv::{KvRequest, List, Put, Range, Set};
use model::api::watch::{
    Create, EtcdWatch, EventId, Malformed, RestWatch, StreamRequest, Until, WatchRequest, WatchResponse, WatchStream,
};
use model::api::{KeyRange, Request, Response};
use model::call::{Call, Outcome};
use model::state::KEY_BYTES_MAX;

use super::{Draw, Task};
use crate::workload::client::Session;
use crate::workload::features::Feature;
use crate::workload::options;
use crate::workload::server::Server;

/// The longest watch. An idle REST watch reports its progress after three seconds.
const DURATION_MS_MAX: u64 = 3_300;
/// How long a watch may take to catch up, or to receive an event. It is shorter than a REST watch's progress interval,
/// whose timer would hide a lost wakeup.
const TIMEOUT_MS: u64 = 2_800;
/// Kubernetes requests progress at this interval.
const PROGRESS_REQUEST_MS: u64 = 100;
const MALFORMED: [Malformed; 6] = [
    Malformed::Parameter("from_revision", "0"),
    Malformed::Parameter("prev", "yes"),
    Malformed::Parameter("revision", "1"),
    Malformed::Parameter("key", "a&prefix=a"),
    Malformed::LastEventId("0.1"),
    Malformed::LastEventId("now"),
];

#[derive(Clone, Debug)]
pub(crate) enum Flow {
    /// Lists a range, and watches it for some milliseconds from the next revision on.
    ListAndWatch { range: KeyRange, is_rest: bool, ms: u64 },
    /// Watches all keys from the oldest revision on, until it has caught up.
    CatchUp { is_rest: bool },
    /// Waits for a periodic progress notification, if the node sends them often enough.
    AwaitNotification,
}

impl Flow {
    pub(super) async fn run(&self, session: &Session) {
        let watch = |request, ms| session.send_for(Request::Watch(request), Duration::from_millis(ms));
        match self {
            Self::ListAndWatch { range, is_rest, ms } => {
                let prefix = range.as_prefix().unwrap_or_else(|| range.key.clone());
                let list = if *is_rest {
                    KvRequest::List(List { prefix, revision: Some(0), ..List::default() })
                } else {
                    KvRequest::Range(Range::of(range.clone()))
                };
                if let Outcome::Ok(Response::Kv(list)) = session.send(list.into()).await {
                    watch(plain(*is_rest, range.clone(), list.revision() + 1, Until::Timeout), *ms).await;
                }
            }
            Self::CatchUp { is_rest } => {
                let mut from = Some(1);
                while let Some(start) = from {
                    let call = watch(plain(*is_rest, KeyRange::all(), start, Until::CaughtUp), TIMEOUT_MS).await;
                    from = call.and_then(|call| compact_revision(&call)).filter(|oldest| *oldest > start);
                }
            }
            Self::AwaitNotification if progress_interval(&session.server) <= Duration::from_secs(1) => {
                let create = Create { range: KeyRange::key("idle"), progress_notify: true, ..Create::default() };
                watch(request(etcd([create], None), Until::CaughtUp), TIMEOUT_MS).await;
            }
            Self::AwaitNotification => {}
        }
    }

    pub(super) fn may_write(&self) -> bool {
        false
    }
}

fn progress_interval(server: &Server) -> Duration {
    options::of_node(&server.setup, server.node.node_id().0).1.progress_interval
}

#[derive(Debug, Default)]
pub(super) struct Memory {
    /// The newest revision, and the newest compaction, that the client knows.
    revision: i64,
    compacted: i64,
    /// The first revision that the client has not seen, for each range that it has watched.
    next: BTreeMap<KeyRange, i64>,
    /// The last server-sent event that did not end its revision. A connection may break there.
    interrupted: Option<(KeyRange, EventId)>,
}

impl Memory {
    pub(super) fn remember(&mut self, call: &Call) {
        match (&call.request, call.response()) {
            (Request::Kv(KvRequest::Compact { revision, .. }), Some(_)) => self.compacted = *revision,
            (_, Some(Response::Kv(response))) => self.revision = self.revision.max(response.revision()),
            (Request::Watch(watch), _) => self.remember_watch(call, &watch.stream),
            _ => {}
        }
    }

    fn remember_watch(&mut self, call: &Call, stream: &WatchStream) {
        let range = match stream {
            WatchStream::Rest(watch) => &watch.range,
            WatchStream::Etcd(watch) => match watch.requests.first() {
                Some((_, StreamRequest::Create(create))) => &create.range,
                _ => return,
            },
        };
        for (_, message) in &call.messages {
            match message {
                Response::Watch(WatchResponse::Position(id)) if id.events > 0 => {
                    self.interrupted = Some((range.clone(), *id));
                }
                Response::Watch(
                    WatchResponse::Created { revision, .. }
                    | WatchResponse::Events { revision, .. }
                    | WatchResponse::Progress { revision },
                ) => {
                    self.revision = self.revision.max(*revision);
                    self.next.insert(range.clone(), revision + 1);
                }
                _ => {}
            }
        }
        self.compacted = compact_revision(call).unwrap_or(self.compacted);
    }
}

fn compact_revision(call: &Call) -> Option<i64> {
    call.messages.iter().rev().find_map(|(_, message)| match message {
        Response::Watch(WatchResponse::Compacted { compact_revision, .. }) => Some(*compact_revision),
        _ => None,
    })
}

pub(super) fn draw(draw: &mut Draw<'_>) -> Option<Task> {
    let ms = if draw.is_rest() && draw.chance(150) { DURATION_MS_MAX } else { draw.rng.skewed(5, DURATION_MS_MAX) };
    let watch = match draw.rng.below(10) {
        0..2 => Task::Watch(Flow::ListAndWatch { range: draw.range(), is_rest: draw.is_rest(), ms }),
        // The watch must not report the client's own write.
        2 if !draw.is_rest() => {
            let (put, range) = put(draw);
            let watch = request(etcd([Create { range, ..Create::default() }], None), Until::Timeout);
            Task::Sequence(vec![put, Task::SendFor(Request::Watch(watch), ms.min(200))])
        }
        _ => {
            let stream = if draw.is_rest() { draw_rest(draw) } else { draw_etcd(draw, ms) };
            let until = if draw.chance(150) { Until::CaughtUp } else { Until::Timeout };
            Task::SendFor(Request::Watch(WatchRequest { stream, until, read_pause_ms: read_pause_ms(draw) }), ms)
        }
    };
    if draw.chance(500) {
        return Some(watch);
    }
    // The client itself causes events, compactions and revocations meanwhile.
    let others = (0..draw.rng.between(1, 3)).map(|_| {
        let pause = Task::Sleep { ms: draw.rng.below(ms.min(500)) };
        Task::Sequence(vec![pause, draw.any_task()])
    });
    Some(Task::Concurrent([watch].into_iter().chain(others).collect()))
}

/// A thundering herd: watchers that resume together on one stream, at most `lag_max` revisions behind their client.
pub(super) fn herd(draw: &mut Draw<'_>, ranges: Vec<KeyRange>, lag_max: u64) -> Task {
    let interval_ms = draw.rng.between(20, 200);
    let creates = ranges.into_iter().map(|range| {
        let start_revision = (draw.memory.watch.revision - draw.rng.below(lag_max).cast_signed()).max(1);
        Create { range, start_revision, prev_kv: draw.chance(500), fragment: draw.chance(500), ..Create::default() }
    });
    Task::SendFor(Request::Watch(request(etcd(creates, Some(interval_ms)), Until::CaughtUp)), TIMEOUT_MS)
}

/// A watch catches up, is woken by a write through another node, and gets a periodic progress notification.
pub(super) fn final_tasks(draw: &mut Draw<'_>) -> Vec<Task> {
    if !draw.has(Feature::Watches) {
        return Vec::new();
    }
    let (put, range) = put(draw);
    let is_rest = draw.is_rest();
    let mut watch = plain(is_rest, range, 0, Until::Event);
    if let WatchStream::Etcd(watch) = &mut watch.stream {
        watch.progress_interval_ms = None;
    }
    let mut tasks = vec![
        Task::SendFor(Request::Watch(watch), TIMEOUT_MS),
        Task::Sequence(vec![Task::Sleep { ms: 200 }, put]),
        Task::Watch(Flow::CatchUp { is_rest }),
    ];
    tasks.extend((!is_rest).then_some(Task::Watch(Flow::AwaitNotification)));
    tasks
}

/// A put, and the range of its key.
fn put(draw: &mut Draw<'_>) -> (Task, KeyRange) {
    let key = draw.key();
    let value = draw.value();
    let range = KeyRange::key(key.clone());
    let put = if draw.is_rest() {
        KvRequest::Set(Set { key, value, ..Set::default() })
    } else {
        KvRequest::Put(Put { key, value, ..Put::default() })
    };
    (Task::Send(put.into()), range)
}

fn request(stream: WatchStream, until: Until) -> WatchRequest {
    WatchRequest { stream, until, read_pause_ms: 0 }
}

fn etcd(creates: impl IntoIterator<Item = Create>, progress_interval_ms: Option<u64>) -> WatchStream {
    let requests = creates.into_iter().map(|create| (0, StreamRequest::Create(create))).collect();
    WatchStream::Etcd(EtcdWatch { requests, progress_interval_ms, requires_leader: true })
}

/// A watch as Kubernetes opens it, or its equivalent in REST.
fn plain(is_rest: bool, range: KeyRange, start_revision: i64, until: Until) -> WatchRequest {
    let stream = if is_rest {
        let from_revision = Some(start_revision).filter(|from| *from > 0);
        WatchStream::Rest(RestWatch { range, from_revision, prev: Some(true), ..RestWatch::default() })
    } else {
        let create = Create { range, start_revision, prev_kv: true, ..Create::default() };
        etcd([create], Some(PROGRESS_REQUEST_MS))
    };
    request(stream, until)
}

fn draw_rest(draw: &mut Draw<'_>) -> WatchStream {
    let mut range = range(draw);
    let from = Some(start_revision(draw, &range)).filter(|from| *from > 0);
    let (from_revision, last_event_id) = match (draw.rng.below(10), &draw.memory.watch.interrupted) {
        (0..3, Some((watched, id))) => {
            range = watched.clone();
            (from, Some(*id))
        }
        (3, _) => (None, from.map(|revision| EventId { revision, events: draw.rng.between(1, 2) as usize })),
        (4..6, _) => (None, from.map(|from| EventId { revision: from - 1, events: 0 })),
        _ => (from, None),
    };
    let prev = draw.one_of(&[None, Some(false), Some(true), Some(true)]);
    let is_event_stream = draw.chance(600);
    let malformed = (draw.is_invalid() && !range.is_single_key()).then(|| draw.one_of(&MALFORMED));
    WatchStream::Rest(RestWatch { range, from_revision, prev, last_event_id, is_event_stream, malformed })
}

/// The requests are spread over at most `ms`. Ids are few, so that they collide.
fn draw_etcd(draw: &mut Draw<'_>, ms: u64) -> WatchStream {
    let mut requests = vec![(0, StreamRequest::Create(create(draw)))];
    let count = if draw.chance(500) { 0 } else { draw.rng.skewed(1, 12) };
    for _ in 0..count {
        let pause_ms = draw.rng.below(ms / count + 1);
        requests.push(match draw.rng.below(10) {
            0..6 => (pause_ms * draw.rng.below(2), StreamRequest::Create(create(draw))),
            6..9 => (pause_ms, StreamRequest::Cancel { id: draw.rng.below(3).cast_signed() }),
            _ => (pause_ms + 1, StreamRequest::Progress),
        });
    }
    let progress_interval_ms = draw.one_of(&[None, Some(20), Some(PROGRESS_REQUEST_MS), Some(PROGRESS_REQUEST_MS)]);
    WatchStream::Etcd(EtcdWatch { requests, progress_interval_ms, requires_leader: draw.chance(500) })
}

fn create(draw: &mut Draw<'_>) -> Create {
    let range = range(draw);
    Create {
        start_revision: if draw.is_invalid() { -1 } else { start_revision(draw, &range) },
        range,
        progress_notify: draw.chance(500),
        no_put: draw.chance(120),
        no_delete: draw.chance(120),
        prev_kv: draw.chance(600),
        watch_id: if draw.chance(250) { draw.one_of(&[1, 2, 2, 3, -2, i64::MAX]) } else { 0 },
        fragment: draw.chance(400),
    }
}

fn range(draw: &mut Draw<'_>) -> KeyRange {
    match draw.rng.below(20) {
        _ if draw.is_invalid() => KeyRange::key("k".repeat(draw.one_of(&[0, KEY_BYTES_MAX + 1]))),
        0..3 => KeyRange::all(),
        3 if !draw.is_rest() => {
            KeyRange { key: if draw.chance(300) { "".into() } else { draw.key() }, end: "\0".into() }
        }
        _ => draw.range(),
    }
}

/// 0 for the next revision.
fn start_revision(draw: &mut Draw<'_>, range: &KeyRange) -> i64 {
    let Memory { revision, compacted, next, .. } = &draw.memory.watch;
    match draw.rng.below(20) {
        0..4 => 0,
        4..7 if *compacted > 0 => compacted - draw.one_of(&[0, 0, 0, 1]),
        7..9 => draw.rng.between(1, revision.unsigned_abs().max(1)).cast_signed(),
        9..11 => revision + draw.rng.skewed(1, 30).cast_signed(),
        _ => next.get(range).copied().unwrap_or_else(|| (revision - draw.rng.below(10).cast_signed()).max(1)),
    }
}

fn read_pause_ms(draw: &mut Draw<'_>) -> u64 {
    if draw.chance(200) { draw.rng.skewed(1, 1_000) } else { 0 }
}
