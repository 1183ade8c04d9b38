//! Watches.

use std::fmt::{self, Display, Formatter};

use super::{joined, labeled, nonzero, when};
use crate::api::watch::{
    Create, EtcdWatch, EventId, Malformed, RestWatch, StreamRequest, Until, WatchRequest, WatchResponse, WatchStream,
};

impl Display for WatchRequest {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match &self.stream {
            WatchStream::Etcd(watch) => watch.fmt(f)?,
            WatchStream::Rest(watch) => watch.fmt(f)?,
        }
        if self.read_pause_ms > 0 {
            write!(f, ", pausing {} ms after each response", self.read_pause_ms)?;
        }
        f.write_str(match self.until {
            Until::Timeout => "",
            Until::Event => ", until an event",
            Until::CaughtUp => ", until it has caught up",
        })
    }
}

impl Display for EtcdWatch {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let requests = self.requests.iter().map(|(pause_ms, request)| match pause_ms {
            0 => request.to_string(),
            _ => format!("after {pause_ms} ms {request}"),
        });
        write!(f, "open a watch stream ({})", joined(requests, "; "))?;
        if let Some(interval_ms) = self.progress_interval_ms {
            write!(f, ", requesting progress every {interval_ms} ms")?;
        }
        f.write_str(when(self.requires_leader, ", requiring a leader"))
    }
}

impl Display for RestWatch {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Self { range, from_revision, prev, last_event_id, is_event_stream, malformed } = self;
        let options = [
            &labeled(" from revision", *from_revision),
            &labeled(", resuming after", *last_event_id),
            when(*prev == Some(true), ", with previous values"),
            when(*prev == Some(false), ", without previous values"),
            when(*is_event_stream, ", as server-sent events"),
        ];
        write!(f, "watch {range}{}", options.concat())?;
        match malformed {
            Some(Malformed::Parameter(name, value)) => write!(f, ", with the invalid parameter `{name}={value}`"),
            Some(Malformed::LastEventId(id)) => write!(f, ", with the invalid event id `{id}`"),
            None => Ok(()),
        }
    }
}

impl Display for StreamRequest {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Create(create) => write!(f, "create {create}"),
            Self::Cancel { id } => write!(f, "cancel watcher {id}"),
            Self::Progress => f.write_str("request progress"),
        }
    }
}

/// The watcher that the request creates.
impl Display for Create {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Self { range, start_revision, progress_notify, no_put, no_delete, prev_kv, watch_id, fragment } = self;
        write!(f, "the watcher{} of {range}{}", nonzero("", *watch_id), nonzero(" from revision", *start_revision))?;
        let options = [
            (no_put, "no puts"),
            (no_delete, "no deletes"),
            (prev_kv, "previous values"),
            (progress_notify, "progress notifications"),
            (fragment, "fragments"),
        ];
        let options: Vec<_> = options.into_iter().filter(|(is_set, _)| **is_set).map(|(_, name)| name).collect();
        if options.is_empty() { Ok(()) } else { write!(f, " ({})", options.join(", ")) }
    }
}

impl Display for EventId {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self.events {
            0 => write!(f, "revision {}", self.revision),
            events => write!(f, "event {events} of revision {}", self.revision),
        }
    }
}

impl Display for WatchResponse {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Sent(request) => write!(f, "nothing since its request to {request}"),
            Self::Created { id, revision } => write!(f, "the creation of watcher {id} at revision {revision}"),
            Self::Refused(why) => write!(f, "a refusal with {why}"),
            Self::Events { id, revision, events, is_fragment } => {
                let what = if *is_fragment { "a fragment" } else { "a response" };
                write!(f, "{what} for watcher {id} at revision {revision} (events: {})", joined(events, "; "))
            }
            Self::Progress { revision } => write!(f, "progress to revision {revision}"),
            Self::Position(id) => write!(f, "the position after {id}"),
            Self::Compacted { id, compact_revision } => {
                write!(f, "the end of watcher {id} by a compaction to revision {compact_revision}")
            }
            Self::Canceled { id, why } => write!(f, "the cancellation of watcher {id}{}", labeled(" with", *why)),
            Self::Done => f.write_str("what the client waited for"),
        }
    }
}
