//! Requests of etcd's API: decoded, checked, and applied to the key-value machine, as the server does it.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use prost::{DecodeError, Message};
use quorate_core::{Context, LogId, StateMachine, Work};
use quorate_kv::api::{Event, EventType, KeyValue, PutRequest, RangeRequest, Request, TxnRequest};
use quorate_kv::{
    self as kv, IdempotentCommand, IdempotentResponse, Kv, KvCommand, KvOutcome, KvResponse, PutCommand, Retention,
    Settings,
};

use super::input::Input;

/// With this budget a command deletes two keys directly, and leaves a range tombstone for the rest.
const SMALL_BUDGET: Work = Work { rows: 64, ..Settings::WORK_MAX };

type Keys = BTreeMap<Bytes, KeyValue>;

/// Runs a script of requests, each a kind, a length and that many bytes. Nothing panics, a rejected request changes no
/// key, a request creates at most one revision, its events lead from the old keys to the new ones, and the old keys
/// stay readable.
pub fn etcd_request(data: &[u8]) {
    let mut input = Input(data);
    let mut store = FuzzStore::new();
    while !input.is_empty() {
        let kind = input.u8();
        let len = usize::from(input.u16());
        // The server rejects requests that do not decode.
        let _ = store.step(kind, input.bytes(len));
    }
}

/// The machine's state, and its clock.
pub struct FuzzStore {
    state: BTreeMap<Bytes, Bytes>,
    context: Context,
}

impl FuzzStore {
    /// An empty store with a history.
    pub fn new() -> Self {
        let mut state = BTreeMap::new();
        let context = Context::new(LogId::default()).as_version(Kv.version());
        Kv.apply(&context, &KvCommand::Init { cluster: 1 }.encode(), &mut state);
        Self { state, context }
    }

    /// Applies a transaction if it is valid. A read-only transaction has the same response without the log.
    pub fn txn(&mut self, txn: TxnRequest) {
        if txn.check().is_err() {
            return;
        }
        let outcome = self.execute(&KvCommand::Txn(txn.clone())).outcome;
        if txn.only_reads() && outcome.is_ok() {
            assert_eq!(kv::read_txn(&self.state, &txn).map(KvOutcome::Txn), outcome);
        }
    }

    fn step(&mut self, kind: u8, bytes: &[u8]) -> Result<(), DecodeError> {
        let single = |request: Request| TxnRequest { success: vec![request.into()], ..TxnRequest::default() };
        let mut numbers = Input(bytes);
        let first = numbers.u64();
        let second = numbers.u64();
        let id = first.cast_signed();
        match kind % 13 {
            0 => self.txn(single(Request::Range(Message::decode(bytes)?))),
            1 => drop(self.execute(&KvCommand::Put(PutRequest::decode(bytes)?.into()))),
            2 => self.txn(single(Request::DeleteRange(Message::decode(bytes)?))),
            3 => self.txn(Message::decode(bytes)?),
            4 => drop(self.execute(&KvCommand::Compact { revision: id })),
            5 => drop(self.execute(&KvCommand::LeaseGrant { id, ttl_s: second.cast_signed() })),
            6 => drop(self.execute(&KvCommand::LeaseRenew { ids: vec![id, second.cast_signed()] })),
            7 => drop(self.execute(&KvCommand::LeaseRevoke { id })),
            8 => drop(self.execute(&KvCommand::SetRetention(Retention { seconds: first, bytes: second }))),
            10 => {
                let key = Bytes::copy_from_slice(numbers.bytes(2));
                let value = Bytes::copy_from_slice(bytes);
                let mut put = PutCommand::from(PutRequest { key, value, lease: id, ..Default::default() });
                put.ttl_s = second.cast_signed();
                self.execute(&KvCommand::Put(put));
            }
            11 => self.apply_twice(Message::decode(bytes)?),
            12 => drop(self.execute(&KvCommand::SetLimits(Settings::default().with_work_max(SMALL_BUDGET)))),
            _ => self.wait(Duration::from_secs(first % 10_000)),
        }
        Ok(())
    }

    fn execute(&mut self, command: &KvCommand) -> KvResponse {
        let revision = kv::revision(&self.state);
        let keys = self.keys(0);
        let response = Kv.apply(&self.context, &command.encode(), &mut self.state);
        let response = KvResponse::decode(&response).expect("a response");
        assert_eq!(response.revision, kv::revision(&self.state));
        assert!((revision..=revision + u64::from(response.outcome.is_ok())).contains(&response.revision));
        self.check_since(revision, keys);
        response
    }

    /// Applies arbitrary bytes as an idempotent write, on a copy of the state. If they got a record, their retry
    /// changes nothing.
    fn apply_twice(&self, request: IdempotentCommand) {
        let mut state = self.state.clone();
        let command = request.into_command();
        let first =
            IdempotentResponse::from_response(&Kv.apply(&self.context, &command, &mut state)).expect("a response");
        let before = state.clone();
        match IdempotentResponse::from_response(&Kv.apply(&self.context, &command, &mut state)).expect("a response") {
            IdempotentResponse::Repeated(cached) => {
                assert!(state == before && (cached.is_cut || first == IdempotentResponse::First(cached.answer)))
            }
            again => assert!(
                matches!(again, IdempotentResponse::First(_)) && kv::revision(&state) == kv::revision(&self.state)
            ),
        }
    }

    fn wait(&mut self, time: Duration) {
        let revision = kv::revision(&self.state);
        let keys = self.keys(0);
        self.context.time += time;
        Kv.on_deadline(&self.context, &mut self.state);
        self.check_since(revision, keys);
    }

    /// `keys` are the keys at `revision`.
    fn check_since(&self, revision: u64, mut keys: Keys) {
        assert_eq!(self.keys(revision), keys);
        for event in self.events_after(revision) {
            let new = event.kv.clone().expect("an event has a key");
            let old = match event.r#type() {
                EventType::Put => keys.insert(new.key.clone(), new),
                EventType::Delete => keys.remove(&new.key),
            };
            assert_eq!(event.prev_kv, old);
        }
        assert_eq!(self.keys(0), keys);
        for KeyValue { key, lease, .. } in keys.values().filter(|one| one.lease != 0) {
            assert!(kv::lease(&self.state, *lease).is_some() && kv::attached(&self.state, *lease).contains(key));
        }
    }

    /// Sweeps only a copy, so that later requests meet the range tombstones. At time 0 nothing else is due.
    fn events_after(&self, revision: u64) -> Vec<Event> {
        let mut swept = self.state.clone();
        let context = Context::new(LogId::default()).as_version(Kv.version());
        // Each range tombstone may pass the fragments of all later ones.
        let mut steps = 0..swept.len().pow(2);
        while !kv::pending_deletes(&swept, 0).is_empty() {
            steps.next().expect("the sweep ends");
            Kv.on_deadline(&context, &mut swept);
        }
        kv::events(&swept, revision + 1, usize::MAX).expect("they are the newest").events
    }

    fn keys(&self, revision: u64) -> Keys {
        let revision = revision.cast_signed();
        let all = RangeRequest { key: "\0".into(), range_end: "\0".into(), revision, ..RangeRequest::default() };
        let found = kv::range(&self.state, &all).expect("the revision can be read");
        found.kvs.into_iter().map(|one| (one.key.clone(), one)).collect()
    }
}
