//! Reads and writes of keys, transactions, and reads and compactions of the history.

mod flow;
mod invalid;
mod memory;
mod plain;
mod requests;
mod txn;

use model::api::kv::{Get, History, KvRequest, List, Range, Set};

pub(crate) use self::flow::Flow;
pub(super) use self::memory::Memory;
pub(super) use self::plain::draw_plain;
pub(super) use self::txn::draw_txn;
use super::{Draw, Task};

impl From<KvRequest> for Task {
    fn from(request: KvRequest) -> Self {
        Self::Send(request.into())
    }
}

pub(super) fn draw_history(draw: &mut Draw<'_>) -> Option<Task> {
    let memory = &draw.memory.kv;
    let revision = draw.past_revision();
    let compact = |revision, physical| KvRequest::Compact { revision, physical }.into();
    let pages = |request| Task::Kv(Flow::Pages(request));
    Some(match (draw.rng.below(20), draw.is_rest()) {
        (0 | 1, _) => Task::Kv(Flow::Compaction(memory.compaction_claim)),
        // The events of exactly the compacted revision must remain, also those of a delete.
        (2, _) if memory.deleted > memory.compacted => compact(memory.deleted, draw.chance(200)),
        (2 | 3, _) if draw.chance(200) => compact(draw.one_of(&[-1, 0, 1]), false),
        (2 | 3, _) => compact(revision, draw.chance(200)),
        (4..11, true) => {
            let latest = memory.keys.iter().max_by_key(|(_, kv)| kv.mod_revision).filter(|_| draw.chance(600));
            let key = latest.map_or_else(|| draw.key(), |(key, _)| key.clone());
            let limit = draw.page_size();
            let stale = draw.is_stale();
            pages(KvRequest::History(History { key, limit, before: draw.chance(300).then_some(revision), stale }))
        }
        (11..15, true) => KvRequest::Get(Get { revision: Some(revision), ..draw.get() }).into(),
        (_, true) => pages(KvRequest::List(List { revision: Some(draw.one_of(&[0, revision])), ..draw.list() })),
        (_, false) => {
            let range = Range { revision, ..draw.any_range() };
            draw.read_range(range)
        }
    })
}

/// Only the state machine rejects a put for the quota or an alarm, so it passes through the log even then.
pub(super) fn probe_write(draw: &mut Draw<'_>) -> Task {
    let value = format!("\"{}\"", draw.unique_name()).into();
    KvRequest::Set(Set { key: "alive".into(), value, ..Set::default() }).into()
}

pub(super) fn probe_read(_draw: &mut Draw<'_>) -> Task {
    Task::Kv(Flow::Pages(KvRequest::List(List { limit: Some(1000), ..List::default() })))
}
