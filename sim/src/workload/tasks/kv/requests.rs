//! Draws the fields of requests. All of them are written out, so that a new one does not compile until it is drawn.

use model::api::kv::{
    Condition, Delete, Format, Get, KeyValue, KvRequest, List, Put, Range, Set, SortOrder, SortTarget, Tag,
};
use model::api::{ByteString, KeyRange};
use model::call::Protocol;

use super::flow::Flow;
use crate::workload::features::Feature;
use crate::workload::tasks::{Draw, Task};

/// The page size of Kubernetes.
const PAGE_ITEMS: usize = 500;

impl Draw<'_> {
    /// Whether the run may send requests that need a history. Plain writes alone are a mode of their own.
    pub(crate) fn allows_history(&self) -> bool {
        self.features.has_etcd() || self.has(Feature::History)
    }

    pub(super) fn is_stale(&mut self) -> bool {
        self.chance(self.workload.stale_per_mille)
    }

    pub(super) fn page_size(&self) -> Option<usize> {
        (self.workload.page_items > 0).then_some(self.workload.page_items as usize)
    }

    /// A positive revision: usually one that the client has seen, or one at an edge of the history.
    pub(crate) fn past_revision(&mut self) -> i64 {
        let memory = &self.memory.kv;
        let [any, recent] = [memory.newest, 8].map(|span| memory.newest - self.rng.below(span as u64 + 1) as i64);
        let edges = [memory.compacted, memory.compacted - 1, memory.deleted, memory.deleted - 1, memory.newest + 1];
        let edge = self.one_of(&edges);
        self.one_of(&[any, recent, recent, if edge > 0 { edge } else { any }]).max(1)
    }

    /// The record of a key as the client last saw it; all 0 if it was missing.
    pub(super) fn seen(&mut self, key: &ByteString) -> KeyValue {
        self.memory.kv.keys.get(key).filter(|_| self.chance(900)).cloned().unwrap_or_default()
    }

    /// Mostly a unique document; sometimes one with white space, one that parsers reject, or no document.
    fn any_value(&mut self) -> (ByteString, Format) {
        let value = self.value();
        let spaced = || [b" ", &value[..], b"\n"].concat().into();
        match self.rng.below(60) {
            0 => (spaced(), Format::Json),
            1 => (value, Format::RawJson),
            2 => (self.one_of(&["1e400", "null", "{\"a\":[]}"]).into(), Format::Json),
            3 if self.allows_history() => (spaced(), Format::Raw),
            4 if self.allows_history() => (ByteString::default(), Format::Raw),
            5 if self.allows_history() => ([b"\xff\0", &value[..]].concat().into(), Format::Raw),
            _ => (value, Format::Json),
        }
    }

    /// Mostly that of counters and locks: the key is as the client last saw it.
    pub(super) fn condition(&mut self, key: &ByteString) -> Condition {
        let seen = self.seen(key).mod_revision;
        let kinds = [Tag::Strong, Tag::Strong, Tag::Strong, Tag::Bare, Tag::Bare, Tag::Weak, Tag::Foreign];
        let mut tags: Vec<_> = (seen > 0).then(|| self.one_of(&kinds)(seen)).into_iter().collect();
        if seen > 0 && self.chance(150) {
            tags.insert(self.rng.below(2) as usize, self.one_of(&kinds)(self.past_revision()));
        }
        if self.chance(850) == (seen > 0) { Condition::IfMatch(tags) } else { Condition::IfNoneMatch(tags) }
    }

    pub(super) fn get(&mut self) -> Get {
        let key = self.key();
        let count = self.one_of(&[0, 0, 0, 0, 0, 0, 1, 2]);
        let mut conditions: Vec<_> = (0..count).map(|_| self.condition(&key)).collect();
        conditions.sort_by_key(|it| matches!(it, Condition::IfNoneMatch(_)));
        conditions.dedup_by_key(|it| std::mem::discriminant(it));
        Get { key, revision: None, stale: self.is_stale(), conditions }
    }

    pub(super) fn set(&mut self) -> Set {
        let key = self.key();
        let (value, format) = self.any_value();
        let condition = self.chance(self.workload.conditional_per_mille).then(|| self.condition(&key));
        let (lease, ttl_s) = match self.rng.below(8) {
            0 if self.has(Feature::Leases) => (0, self.one_of(&[1, 2, 3, 60])),
            1 => (self.lease(), 0),
            _ => (0, 0),
        };
        Set { key, value, format, condition, lease, ttl_s }
    }

    pub(super) fn list(&mut self) -> List {
        // A long listing starts the history, which version 0 does not have.
        let is_all = self.chance(200) && self.allows_history() && self.features.first_version != Some(0);
        List {
            prefix: if self.chance(200) { ByteString::default() } else { self.prefix() },
            limit: if is_all { Some(usize::MAX) } else { self.page_size() },
            after: self.chance(150).then(|| if self.chance(700) { self.key() } else { self.prefix() }),
            revision: None,
            cursor: None,
            keys_only: self.chance(150),
            delimiter: if self.chance(250) { self.one_of(&["/", "0", "/0"]).into() } else { ByteString::default() },
            stale: self.is_stale(),
        }
    }

    /// A range as Kubernetes reads it, or one with any options.
    pub(super) fn any_range(&mut self) -> Range {
        let range = self.range();
        let serializable = self.is_stale();
        let limit = if range.is_single_key() { 0 } else { self.page_size().unwrap_or(PAGE_ITEMS) as i64 };
        if self.is_rest() || self.chance(550) {
            return Range { limit, serializable: serializable && !self.is_rest(), ..Range::of(range) };
        }
        let mut filter = || match self.rng.below(50) {
            0 => -1,
            1..7 => self.past_revision(),
            _ => 0,
        };
        let [min_mod_revision, max_mod_revision, min_create_revision, max_create_revision] = [(); 4].map(|()| filter());
        let from_key = KeyRange { key: self.key(), end: "\0".into() };
        let is_sorted = self.chance(600);
        Range {
            range: self.one_of(&[range.clone(), range, from_key, KeyRange::all()]),
            limit: self.one_of(&[-1, 0, 0, 1, 1, 2, 3]),
            revision: if self.chance(30) { self.one_of(&[-1, -2]) } else { 0 },
            sort_order: if is_sorted { self.one_of(&SortOrder::ALL) } else { SortOrder::None },
            sort_target: if is_sorted { self.one_of(&SortTarget::ALL) } else { SortTarget::Key },
            serializable,
            keys_only: self.chance(250),
            count_only: self.chance(150),
            min_mod_revision,
            max_mod_revision,
            min_create_revision,
            max_create_revision,
        }
    }

    /// Reads a range in pages, or as a stream.
    pub(super) fn read_range(&mut self, range: Range) -> Task {
        if self.protocol == Protocol::Grpc && self.chance(350) && (range.is_in_key_order() || self.is_invalid()) {
            // Only a long result has several chunks.
            let keys = self.one_of(&[range.range, KeyRange::prefix("a"), KeyRange::all()]);
            let range = Range { range: keys, limit: self.one_of(&[0, 0, range.limit]), ..range };
            return KvRequest::RangeStream { range, pause_ms: self.one_of(&[0, 5, 200]) }.into();
        }
        Task::Kv(Flow::Pages(KvRequest::Range(range)))
    }

    pub(super) fn put(&mut self) -> Put {
        let [prev_kv, ignore_value, ignore_lease] = [400, 60, 60].map(|share| !self.is_rest() && self.chance(share));
        Put {
            key: self.key(),
            value: if ignore_value { ByteString::default() } else { self.any_value().0 },
            lease: if !ignore_lease && self.chance(250) { self.lease() } else { 0 },
            prev_kv,
            ignore_value,
            ignore_lease,
        }
    }

    pub(super) fn delete(&mut self) -> Delete {
        let range = match self.rng.below(50) {
            0 => KeyRange::all(),
            1..20 => self.range(),
            _ => KeyRange::key(self.key()),
        };
        Delete { range, prev_kv: !self.is_rest() && self.chance(500) }
    }
}
