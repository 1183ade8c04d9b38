//! The messages of a watch, as server-sent events or as lines of JSON.

use quorate_kv::api::{Event, EventType};
use serde::Serialize;

use crate::api::rest::item::{self, KvJson};
use crate::api::watch_format::WatchFormat;
use crate::service::FeedCursor;
use crate::util::percent;

#[derive(Serialize)]
#[serde(tag = "type", rename_all = "lowercase")]
pub(super) enum WatchMessage<'a> {
    /// Events after `revision` follow. The store is at `current`.
    Watching {
        revision: u64,
        current: u64,
    },
    Put {
        #[serde(flatten)]
        item: KvJson<'a>,
        #[serde(flatten)]
        context: EventContext<'a>,
    },
    Delete {
        key: String,
        mod_revision: i64,
        #[serde(flatten)]
        context: EventContext<'a>,
    },
    Progress {
        revision: u64,
    },
}

/// The fields that put and delete events share.
#[derive(Serialize)]
pub(super) struct EventContext<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    prev: Option<KvJson<'a>>,
    /// Whether this is the last event of its revision.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    last: bool,
}

impl<'a> WatchMessage<'a> {
    /// `position` is the cursor after the event.
    pub(super) fn of(event: &'a Event, position: FeedCursor) -> Option<Self> {
        let kv = event.kv.as_ref()?;
        let context =
            EventContext { prev: event.prev_kv.as_ref().map(KvJson::on_one_line), last: position.events == 0 };
        Some(match event.r#type() {
            EventType::Put => Self::Put { item: KvJson::on_one_line(kv), context },
            EventType::Delete => Self::Delete { key: percent::encode(&kv.key), mod_revision: kv.mod_revision, context },
        })
    }

    /// `position` is the cursor after the message.
    pub(super) fn write(&self, format: WatchFormat, out: &mut Vec<u8>, position: Option<FeedCursor>) {
        let mut line = serde_json::to_vec(self).expect("a message has no map with keys other than strings");
        item::one_line(&mut line);
        format.frame(out, &line, position.map(id));
    }
}

/// `42` after all events of that revision, and `42.3` after three of them, if there are more.
fn id(FeedCursor { revision, events }: FeedCursor) -> String {
    if events == 0 { revision.to_string() } else { format!("{}.{events}", revision + 1) }
}

/// The inverse of [`id`].
pub(super) fn position(id: &str) -> Option<FeedCursor> {
    let Some((revision, events)) = id.split_once('.') else {
        return Some(FeedCursor { revision: id.parse().ok()?, events: 0 });
    };
    Some(FeedCursor { revision: revision.parse::<u64>().ok()?.checked_sub(1)?, events: events.parse().ok()? })
}
