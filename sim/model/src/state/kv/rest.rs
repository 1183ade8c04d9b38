//! The requests that only the REST API has: conditional reads and writes, listings, and the changes of a key.

use super::etcd::shown;
use crate::api::kv::{Condition, Delete, Format, Get, History, KeyValue, KvResponse, List, Page, Put, Set};
use crate::api::{ByteString, KeyRange, Rejection};
use crate::state::{Context, State};

/// The size of a page without a `limit`.
const PAGE_ITEMS: usize = 100;

impl State {
    pub(super) fn get(&self, get: &Get) -> Result<KvResponse, Rejection> {
        let revision = get.revision.unwrap_or(self.mvcc.revision);
        let kv = self.readable(revision)?.get(&get.key);
        Ok(match kv.zip(get.conditions.iter().find(|condition| !condition.holds(kv))) {
            Some((kv, Condition::IfMatch(_))) => {
                KvResponse::ConditionFailed { revision, mod_revision: Some(kv.mod_revision) }
            }
            Some((kv, Condition::IfNoneMatch(_))) => KvResponse::NotModified { revision, kv: shown(kv, true) },
            None => KvResponse::Get { revision, kv: kv.cloned() },
        })
    }

    pub(super) fn set(&mut self, context: &Context, set: &Set) -> Result<KvResponse, Rejection> {
        if let Some(failed) = self.failed(&set.key, set.condition.as_ref()) {
            return Ok(failed);
        }
        let lease = if set.ttl_s == 0 { set.lease } else { self.leases.grant(context, set.lease, set.ttl_s)?.id };
        let is_trimmed = set.format == Format::Json && set.value.trim_ascii().len() < set.value.len();
        let value = if is_trimmed { set.value.trim_ascii().into() } else { set.value.clone() };
        self.put(&Put { key: set.key.clone(), value, lease, ..Put::default() })?;
        let KeyValue { mod_revision: revision, create_revision, version, .. } = self.mvcc.keys()[&set.key];
        Ok(KvResponse::Set { revision, create_revision, version, lease })
    }

    pub(super) fn remove(&mut self, key: &ByteString, condition: Option<&Condition>) -> KvResponse {
        let delete = Delete { range: KeyRange::key(key.clone()), prev_kv: false };
        self.failed(key, condition).unwrap_or_else(|| self.delete(&delete))
    }

    /// The response to a write whose condition does not hold.
    fn failed(&self, key: &ByteString, condition: Option<&Condition>) -> Option<KvResponse> {
        let revision = self.mvcc.revision;
        let kv = self.mvcc.keys().get(key);
        let failed = KvResponse::ConditionFailed { revision, mod_revision: kv.map(|kv| kv.mod_revision) };
        (!condition?.holds(kv)).then_some(failed)
    }

    pub(super) fn list(&self, list: &List) -> Result<KvResponse, Rejection> {
        let revision = list.revision.filter(|revision| *revision > 0).unwrap_or(self.mvcc.revision);
        let mut page = Page { revision, ..Page::default() };
        for kv in self.readable(revision)?.values().filter(|kv| kv.key.starts_with(&list.prefix)) {
            let rest = &kv.key[list.prefix.len()..];
            let end =
                (1..=rest.len()).find(|end| !list.delimiter.is_empty() && rest[..*end].ends_with(&list.delimiter));
            let group = end.map(|end| ByteString::from(&kv.key[..list.prefix.len() + end]));
            if Some(group.as_ref().unwrap_or(&kv.key)) <= page.last().max(list.after.as_ref()) {
                continue;
            }
            if page.kvs.len() + page.prefixes.len() == list.limit.unwrap_or(PAGE_ITEMS) {
                page.next = Some(String::new());
                break;
            }
            match group {
                Some(group) => page.prefixes.push(group),
                None => page.kvs.push(shown(kv, list.keys_only)),
            }
        }
        Ok(KvResponse::Page(page))
    }

    /// The changes that the history has, and the put that was current where it begins.
    pub(super) fn history(&self, request: &History) -> Result<KvResponse, Rejection> {
        let mvcc = &self.mvcc;
        let before = request.before.unwrap_or(i64::MAX);
        if before <= mvcc.compacted {
            return Err(Rejection::Compacted);
        }
        let events = mvcc.revisions_from(mvcc.compacted.max(mvcc.began + 1)).flat_map(|revision| &revision.events);
        let events = events.filter(|event| event.key == request.key && event.revision < before);
        let deleted = |mod_revision| KeyValue { key: request.key.clone(), mod_revision, ..KeyValue::default() };
        let first = mvcc.keys_at(mvcc.compacted).get(&request.key).cloned();
        let mut changes: Vec<_> =
            first.into_iter().chain(events.map(|it| it.kv.clone().unwrap_or_else(|| deleted(it.revision)))).collect();
        changes.dedup();
        changes.reverse();
        let limit = request.limit.unwrap_or(PAGE_ITEMS);
        let next = (changes.len() > limit).then(|| changes[limit - 1].mod_revision);
        changes.truncate(limit);
        Ok(KvResponse::History { revision: mvcc.revision, begins: mvcc.compacted, changes, next })
    }
}
