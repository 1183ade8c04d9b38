//! An oracle for `Kv::apply`: a copy of all keys for every revision. Unlike the reference model in `sim/model`, it
//! uses this crate's types, so the property tests compare responses directly, without a node or an API.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use quorate_kv::api::{
    Compare, CompareResult, CompareTarget, DeleteRangeResponse, Event, EventType, KeyValue, Operand, PutRequest,
    PutResponse, RangeRequest, RangeResponse, Request, RequestOp, Response, ResponseHeader, SortOrder, SortTarget,
    TxnRequest, TxnResponse,
};
use quorate_kv::{
    Condition, KeyRange, KvCommand, KvError, KvOutcome, KvResponse, PutCommand, TTL_S_MIN, V6_ETCD_MIGRATION,
    V9_COMPLETE_HISTORY,
};

type Keys = BTreeMap<Bytes, KeyValue>;

#[derive(Clone, Debug, Default)]
pub struct Model {
    /// The machine version of the next command.
    pub version: u32,
    pub revision: i64,
    /// The first revision that can be read; `None` as long as there is no history.
    pub compacted: Option<i64>,
    /// The keys after each revision.
    pub keys: BTreeMap<i64, Keys>,
    pub events: BTreeMap<i64, Vec<Event>>,
    /// The TTL and the expiry of each lease.
    pub leases: BTreeMap<i64, (i64, Duration)>,
}

pub fn header(revision: i64) -> Option<ResponseHeader> {
    Some(ResponseHeader { revision, ..ResponseHeader::default() })
}

fn flat(ops: &[(bool, Vec<RequestOp>)]) -> impl Iterator<Item = &RequestOp> {
    ops.iter().flat_map(|(_, ops)| ops)
}

impl Model {
    pub fn now(&self) -> Keys {
        self.keys.get(&self.revision).cloned().unwrap_or_default()
    }

    /// Commits a revision, if anything changed.
    fn commit(&mut self, keys: Keys, events: Vec<Event>) {
        if events.is_empty() {
            return;
        }
        if self.version >= V9_COMPLETE_HISTORY {
            self.compacted.get_or_insert(self.revision.max(1));
        }
        self.revision += 1;
        self.keys.insert(self.revision, keys);
        if self.compacted.is_some() {
            self.events.insert(self.revision, events);
        }
    }

    pub fn put(&self, keys: &mut Keys, events: &mut Vec<Event>, put: &PutRequest) -> Option<KeyValue> {
        let old = keys.get(&put.key).cloned();
        let next = self.revision + 1;
        let kept = old.clone().unwrap_or_default();
        let kv = KeyValue {
            key: put.key.clone(),
            create_revision: if old.is_some() { kept.create_revision } else { next },
            mod_revision: next,
            version: kept.version + 1,
            value: if put.ignore_value { kept.value } else { put.value.clone() },
            lease: if put.ignore_lease { kept.lease } else { put.lease },
        };
        keys.insert(put.key.clone(), kv.clone());
        events.push(Event { r#type: EventType::Put.into(), kv: Some(kv), prev_kv: old.clone() });
        old
    }

    fn delete(&self, keys: &mut Keys, events: &mut Vec<Event>, range: &KeyRange) -> Vec<KeyValue> {
        let gone: Vec<_> = keys.values().filter(|kv| range.contains(&kv.key)).cloned().collect();
        for old in &gone {
            keys.remove(&old.key);
            let kv = KeyValue { key: old.key.clone(), mod_revision: self.revision + 1, ..KeyValue::default() };
            events.push(Event { r#type: EventType::Delete.into(), kv: Some(kv), prev_kv: Some(old.clone()) });
        }
        gone
    }

    pub fn apply(&mut self, command: &KvCommand, time: Duration) -> KvResponse {
        let outcome = self.execute(command, time);
        KvResponse { revision: self.revision.unsigned_abs(), outcome }
    }

    fn execute(&mut self, command: &KvCommand, time: Duration) -> Result<KvOutcome, KvError> {
        let needs_history = match command {
            KvCommand::Put(PutCommand { request, ttl_s: 0, is_document: true, with_version: true, .. }) => {
                request.lease != 0 || request.prev_kv || request.ignore_value || request.ignore_lease
            }
            command => !matches!(command, KvCommand::Delete { .. }),
        };
        if needs_history && self.compacted.is_none() {
            let keys = self.now();
            self.revision = self.revision.max(1);
            self.keys.insert(self.revision, keys);
            self.compacted = Some(self.revision);
        }
        match command {
            KvCommand::Init { .. } => Ok(KvOutcome::Empty),
            KvCommand::Txn(txn) => self.txn(txn).map(KvOutcome::Txn),
            KvCommand::Compact { revision } => match revision {
                revision if *revision <= self.compacted.unwrap_or(self.revision) => Err(KvError::Compacted),
                revision if *revision > self.revision => Err(KvError::FutureRevision),
                revision => {
                    self.compacted = Some(*revision);
                    Ok(KvOutcome::Empty)
                }
            },
            KvCommand::LeaseGrant { id, .. } if *id == 0 || self.leases.contains_key(id) => Err(KvError::LeaseExists),
            KvCommand::LeaseGrant { id, ttl_s } => {
                let ttl_s = (*ttl_s).max(TTL_S_MIN);
                self.leases.insert(*id, (ttl_s, time + Duration::from_secs(ttl_s.unsigned_abs())));
                Ok(KvOutcome::Ttls(vec![ttl_s]))
            }
            KvCommand::LeaseRenew { ids } => {
                let ttls = ids.iter().map(|id| {
                    let Some((ttl_s, expires)) = self.leases.get_mut(id) else { return 0 };
                    *expires = time + Duration::from_secs(ttl_s.unsigned_abs());
                    *ttl_s
                });
                Ok(KvOutcome::Ttls(ttls.collect()))
            }
            KvCommand::LeaseRevoke { id } => {
                self.leases.contains_key(id).then_some(()).ok_or(KvError::LeaseNotFound)?;
                self.revoke(*id);
                Ok(KvOutcome::Empty)
            }
            KvCommand::Put(put) => {
                self.failed(&put.request.key, put.condition.as_ref()).map_or_else(|| self.put_one(put, time), Ok)
            }
            KvCommand::Delete { key, condition } => {
                Ok(self.failed(key, condition.as_ref()).unwrap_or_else(|| self.delete_one(key)))
            }
            _ => unreachable!("the tests generate no other command"),
        }
    }

    /// The outcome of a write whose precondition fails.
    fn failed(&self, key: &Bytes, condition: Option<&Condition>) -> Option<KvOutcome> {
        let mod_revision = self.now().get(key).map(|kv| kv.mod_revision.unsigned_abs());
        (!condition?.holds(mod_revision)).then_some(KvOutcome::ConditionFailed { mod_revision })
    }

    fn put_one(&mut self, put: &PutCommand, time: Duration) -> Result<KvOutcome, KvError> {
        let request = &put.request;
        let mut keys = self.now();
        let mut events = Vec::new();
        if put.ttl_s == 0 && request.lease != 0 && !self.leases.contains_key(&request.lease) {
            return Err(KvError::LeaseNotFound);
        }
        if (request.ignore_value || request.ignore_lease) && !keys.contains_key(&request.key) {
            return Err(KvError::KeyNotFound);
        }
        if put.ttl_s != 0 {
            self.execute(&KvCommand::LeaseGrant { id: request.lease, ttl_s: put.ttl_s }, time)?;
        }
        let prev_kv = self.put(&mut keys, &mut events, request).filter(|_| request.prev_kv);
        let new = if put.with_version { keys[&request.key].clone() } else { KeyValue::default() };
        self.commit(keys, events);
        let [create_revision, version] = [new.create_revision, new.version].map(i64::unsigned_abs);
        Ok(KvOutcome::Put { create_revision, version, prev_kv })
    }

    fn delete_one(&mut self, key: &Bytes) -> KvOutcome {
        let mut keys = self.now();
        let mut events = Vec::new();
        let deleted = !self.delete(&mut keys, &mut events, &KeyRange::Key(key.clone())).is_empty();
        self.commit(keys, events);
        KvOutcome::Delete { deleted }
    }

    fn revoke(&mut self, id: i64) {
        let mut keys = self.now();
        let mut events = Vec::new();
        let attached: Vec<_> = keys.values().filter(|kv| kv.lease == id).map(|kv| kv.key.clone()).collect();
        for key in attached {
            self.delete(&mut keys, &mut events, &KeyRange::Key(key));
        }
        self.commit(keys, events);
        self.leases.remove(&id);
    }

    /// Revokes the expired leases, in the order of their expiry.
    pub fn expire(&mut self, time: Duration) {
        let mut due: Vec<_> = self.leases.iter().map(|(id, (_, expires))| (*expires, *id)).collect();
        due.retain(|(expires, _)| *expires <= time);
        due.sort_unstable();
        for (_, id) in due {
            self.revoke(id);
        }
    }

    pub fn range(&self, working: Option<(&Keys, i64)>, request: &RangeRequest) -> Result<RangeResponse, KvError> {
        let now = self.now();
        let (keys, current) = working.unwrap_or((&now, self.revision));
        let keys = match request.revision {
            revision if revision <= 0 || revision == current => keys,
            revision if revision > current => return Err(KvError::FutureRevision),
            revision if revision < self.compacted.unwrap_or(self.revision) => return Err(KvError::Compacted),
            revision => &self.keys[&revision],
        };
        let all: Vec<_> = keys.values().filter(|kv| request.key_range().contains(&kv.key)).cloned().collect();
        let count = all.len() as i64;
        let is_within = |revision, min, max| (min == 0 || revision >= min) && (max == 0 || revision <= max);
        let mut kvs: Vec<_> = all
            .into_iter()
            .filter(|kv| is_within(kv.mod_revision, request.min_mod_revision, request.max_mod_revision))
            .filter(|kv| is_within(kv.create_revision, request.min_create_revision, request.max_create_revision))
            .filter(|_| !request.count_only)
            .collect();
        let by = |kv: &KeyValue| match request.sort_target() {
            SortTarget::Key => (0, kv.key.clone()),
            SortTarget::Version => (kv.version, Bytes::new()),
            SortTarget::Create => (kv.create_revision, Bytes::new()),
            SortTarget::Mod => (kv.mod_revision, Bytes::new()),
            SortTarget::Value => (0, kv.value.clone()),
        };
        // Ties stay in key order.
        match request.sort_order() {
            SortOrder::Descend => kvs.sort_by_key(|kv| Reverse(by(kv))),
            SortOrder::None | SortOrder::Ascend => kvs.sort_by_key(by),
        }
        let limit = if request.limit > 0 { request.limit as usize } else { usize::MAX };
        let more = kvs.len() > limit;
        kvs.truncate(limit);
        if request.keys_only {
            for kv in &mut kvs {
                kv.value = Bytes::new();
            }
        }
        Ok(RangeResponse { header: header(current), kvs, more, count })
    }

    fn txn(&mut self, txn: &TxnRequest) -> Result<TxnResponse, KvError> {
        txn.check()?;
        let before = self.now();
        let mut path = vec![];
        select_ops(&before, txn, &mut path);
        for op in flat(&path) {
            match op.request.as_ref().expect("it was checked") {
                Request::Range(range) => drop(self.range(None, range)?),
                Request::Put(put) => {
                    let lacks_lease = put.lease != 0 && !self.leases.contains_key(&put.lease);
                    let lacks_key = (put.ignore_value || put.ignore_lease) && !before.contains_key(&put.key);
                    if lacks_key && (self.version >= V6_ETCD_MIGRATION || !lacks_lease) {
                        return Err(KvError::KeyNotFound);
                    }
                    if lacks_lease {
                        return Err(KvError::LeaseNotFound);
                    }
                }
                _ => {}
            }
        }
        let mut keys = before.clone();
        let mut events = Vec::new();
        let done = self.run(&before, txn, &mut keys, &mut events)?;
        self.commit(keys, events);
        Ok(TxnResponse { header: header(self.revision), ..done })
    }

    fn run(
        &self,
        before: &Keys,
        txn: &TxnRequest,
        keys: &mut Keys,
        events: &mut Vec<Event>,
    ) -> Result<TxnResponse, KvError> {
        let succeeded = txn.compare.iter().all(|compare| holds(before, compare));
        let mut responses = vec![];
        for op in if succeeded { &txn.success } else { &txn.failure } {
            let at = |events: &Vec<Event>| self.revision + i64::from(!events.is_empty());
            responses.push(match op.request.as_ref().expect("it was checked") {
                Request::Range(request) => {
                    let mut response = self.range(Some((keys, at(events))), request);
                    if request.revision > 0 && request.revision == self.revision && !events.is_empty() {
                        response = self.range(None, request);
                        response.as_mut().map(|response| response.header = header(at(events))).expect("it can be read");
                    }
                    Response::Range(response?).into()
                }
                Request::Put(put) => {
                    let prev_kv = self.put(keys, events, put).filter(|_| put.prev_kv);
                    Response::Put(PutResponse { header: header(at(events)), prev_kv }).into()
                }
                Request::DeleteRange(delete) => {
                    let gone = self.delete(keys, events, &delete.key_range());
                    let deleted = gone.len() as i64;
                    let prev_kvs = if delete.prev_kv { gone } else { vec![] };
                    Response::DeleteRange(DeleteRangeResponse { header: header(at(events)), deleted, prev_kvs }).into()
                }
                Request::Txn(inner) => {
                    let done = self.run(before, inner, keys, events)?;
                    Response::Txn(TxnResponse { header: header(0), ..done }).into()
                }
            });
        }
        Ok(TxnResponse { header: None, succeeded, responses })
    }
}

/// The operations that a transaction applies.
fn select_ops(before: &Keys, txn: &TxnRequest, path: &mut Vec<(bool, Vec<RequestOp>)>) {
    let succeeded = txn.compare.iter().all(|compare| holds(before, compare));
    let ops = if succeeded { &txn.success } else { &txn.failure };
    for op in ops {
        match &op.request {
            Some(Request::Txn(inner)) => select_ops(before, inner, path),
            _ => path.push((succeeded, vec![op.clone()])),
        }
    }
}

fn holds(keys: &Keys, compare: &Compare) -> bool {
    let range = KeyRange::new(&compare.key, &compare.range_end);
    let found: Vec<_> = keys.values().filter(|kv| range.contains(&kv.key)).collect();
    let fits = |ordering: std::cmp::Ordering| match compare.result() {
        CompareResult::Equal => ordering.is_eq(),
        CompareResult::Greater => ordering.is_gt(),
        CompareResult::Less => ordering.is_lt(),
        CompareResult::NotEqual => !ordering.is_eq(),
    };
    if compare.target() == CompareTarget::Value {
        let wanted = match &compare.operand {
            Some(Operand::Value(value)) => value.clone(),
            _ => Bytes::new(),
        };
        return !found.is_empty() && found.iter().all(|kv| fits(kv.value.cmp(&wanted)));
    }
    let wanted = match (compare.target(), &compare.operand) {
        (CompareTarget::Version, Some(Operand::Version(n)))
        | (CompareTarget::Create, Some(Operand::CreateRevision(n)))
        | (CompareTarget::Mod, Some(Operand::ModRevision(n)))
        | (CompareTarget::Lease, Some(Operand::Lease(n))) => *n,
        _ => 0,
    };
    let number = |kv: &KeyValue| match compare.target() {
        CompareTarget::Version => kv.version,
        CompareTarget::Create => kv.create_revision,
        CompareTarget::Mod => kv.mod_revision,
        _ => kv.lease,
    };
    match &found[..] {
        [] => fits(0.cmp(&wanted)),
        found => found.iter().all(|kv| fits(number(kv).cmp(&wanted))),
    }
}
