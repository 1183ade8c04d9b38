//! Watches: etcd's `Watch` stream, and `GET /watch`. A request is a client's script for one stream.

use super::bytes::KeyRange;
use super::kv::Event;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WatchRequest {
    pub stream: WatchStream,
    pub until: Until,
    /// A slow client pauses for this long after each response.
    pub read_pause_ms: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WatchStream {
    Etcd(EtcdWatch),
    Rest(RestWatch),
}

/// When a client closes a stream before its timeout. It also does when no watcher is left.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Until {
    Timeout,
    Event,
    /// A progress notification, or with REST the revision at which the store was at first.
    CaughtUp,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EtcdWatch {
    /// Each request, after a pause in milliseconds.
    pub requests: Vec<(u64, StreamRequest)>,
    /// Afterwards, the client requests progress at this interval. Otherwise it closes its sending side.
    pub progress_interval_ms: Option<u64>,
    /// The metadata `hasleader`.
    pub requires_leader: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StreamRequest {
    Create(Create),
    Cancel { id: i64 },
    Progress,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Create {
    pub range: KeyRange,
    pub start_revision: i64,
    pub progress_notify: bool,
    pub no_put: bool,
    pub no_delete: bool,
    pub prev_kv: bool,
    pub watch_id: i64,
    pub fragment: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RestWatch {
    /// A key or a prefix.
    pub range: KeyRange,
    pub from_revision: Option<i64>,
    pub prev: Option<bool>,
    pub last_event_id: Option<EventId>,
    /// Server-sent events, instead of lines of JSON.
    pub is_event_stream: bool,
    pub malformed: Option<Malformed>,
}

/// An addition that makes a REST request invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Malformed {
    Parameter(&'static str, &'static str),
    LastEventId(&'static str),
}

/// The id of a server-sent event: `42` after that revision, and `42.3` after three of its events.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EventId {
    pub revision: i64,
    /// 0 for all.
    pub events: usize,
}

/// The transcript of a stream. The only watcher of a REST stream has the id 0.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WatchResponse {
    /// The client sent this request.
    Sent(StreamRequest),
    Created {
        id: i64,
        revision: i64,
    },
    /// The watcher was not created. The stream stays open.
    Refused(super::Rejection),
    /// Without events, it ends a fragmented revision, or else is a progress notification.
    Events {
        id: i64,
        revision: i64,
        events: Vec<Event>,
        is_fragment: bool,
    },
    /// The response to a progress request, which is valid for all watchers.
    Progress {
        revision: i64,
    },
    /// Where a REST client would resume now.
    Position(EventId),
    Compacted {
        id: i64,
        compact_revision: i64,
    },
    /// `why` is `None` in the response to a cancel request.
    Canceled {
        id: i64,
        why: Option<super::Rejection>,
    },
    /// The outcome of a stream that its client closed because of [`Until`].
    Done,
}

impl EventId {
    /// The first revision of which the client lacks events.
    pub fn next_revision(self) -> i64 {
        self.revision + i64::from(self.events == 0)
    }
}

impl RestWatch {
    /// Where the watch starts; `None` for after the current revision.
    pub fn start(&self) -> Option<EventId> {
        self.last_event_id.or(self.from_revision.map(|from| EventId { revision: from - 1, events: 0 }))
    }
}

impl WatchRequest {
    pub fn requires_leader(&self) -> bool {
        matches!(&self.stream, WatchStream::Etcd(watch) if watch.requires_leader)
    }

    pub(super) fn semantics(&self) -> super::Semantics {
        super::Semantics::Compound { is_write: false }
    }
}
