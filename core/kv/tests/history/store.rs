//! A store of any machine version that counts the rows it visits.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Bound, Range};
use std::time::Duration;

use bytes::Bytes;
use quorate_core::{Context, LogId, StateMachine, StateMut, StateRef, Work};
use quorate_kv::api::{DeleteRangeRequest, PutRequest, RangeRequest, Request, TxnRequest};
use quorate_kv::auth::{
    AuthCommand, AuthResponse, Caller, Password, Permission, PermissionError, Proof, RolePermission, UserRole,
};
use quorate_kv::{Document, Kv, KvCommand, KvError, KvOutcome, KvResponse, PutCommand, Retention, Settings, revision};

/// As in a node, a scan also passes over the rows that were removed.
#[derive(Clone, Default)]
pub struct CountingState {
    pub rows: BTreeMap<Bytes, Bytes>,
    removed: BTreeSet<Bytes>,
    visited: Cell<usize>,
}

impl CountingState {
    /// The rows that were read or written since the last call.
    pub fn take_visited(&self) -> usize {
        self.visited.take()
    }

    fn visit(&self, rows: usize) {
        self.visited.set(self.visited.get() + rows);
    }
}

impl StateRef for CountingState {
    fn get(&self, key: &[u8]) -> Option<Bytes> {
        self.visit(1);
        self.rows.get(key).cloned()
    }

    fn range(&self, from: Bound<&[u8]>, to: Bound<&[u8]>, each: &mut dyn FnMut(&Bytes, &Bytes) -> bool) {
        let mut rows = self.rows.range::<[u8], _>((from, to)).inspect(|_| self.visit(1));
        let end = rows.find(|(key, value)| !each(key, value)).map_or(to, |(key, _)| Bound::Included(key));
        self.visit(self.removed.range::<[u8], _>((from, end)).count());
    }

    /// A node counts without visiting.
    fn count(&self, from: Bound<&[u8]>, to: Bound<&[u8]>) -> u64 {
        self.visit(1);
        self.rows.range::<[u8], _>((from, to)).count() as u64
    }

    fn range_back(&self, from: Bound<&[u8]>, to: Bound<&[u8]>, each: &mut dyn FnMut(&Bytes, &Bytes) -> bool) {
        let mut rows = self.rows.range::<[u8], _>((from, to)).rev().inspect(|_| self.visit(1));
        let start = rows.find(|(key, value)| !each(key, value)).map_or(from, |(key, _)| Bound::Included(key));
        self.visit(self.removed.range::<[u8], _>((start, to)).count());
    }
}

impl StateMut for CountingState {
    fn put(&mut self, key: Bytes, value: Bytes) {
        self.visit(1);
        self.removed.remove(&key);
        self.rows.insert(key, value);
    }

    fn delete(&mut self, key: &[u8]) {
        self.visit(1);
        self.removed.extend(self.rows.remove_entry(key).map(|(key, _)| key));
    }

    fn fail(&mut self, why: String) {
        panic!("{why}");
    }
}

#[derive(Clone)]
pub struct TestStore {
    pub state: CountingState,
    pub version: u32,
    pub now: Duration,
}

const OPS_MAX: u32 = 10_000;

impl TestStore {
    /// A store at revision 1 that counts its usage and keeps its whole history.
    pub fn new(version: u32) -> Self {
        let mut store = Self::without_settings(version);
        store.execute(KvCommand::SetLimits(Settings::new(0, OPS_MAX))).expect("settings");
        store
    }

    /// At revision 0, without a history.
    pub fn empty(version: u32) -> Self {
        Self { state: CountingState::default(), version, now: Duration::ZERO }
    }

    pub fn without_settings(version: u32) -> Self {
        let mut store = Self::empty(version);
        store.execute(KvCommand::SetRetention(Retention::UNLIMITED)).expect("a retention");
        store
    }

    pub fn apply(&mut self, caller: &Caller, command: Bytes) -> Result<Bytes, PermissionError> {
        let response = Kv.apply(&self.context(), &caller.sign(command), &mut self.state);
        PermissionError::from_response(&response).map_or(Ok(response), Err)
    }

    pub fn execute(&mut self, command: KvCommand) -> Result<KvOutcome, KvError> {
        self.propose(&command, self.version).outcome
    }

    /// Applies a command in the encoding of a machine version.
    pub fn propose(&mut self, command: &KvCommand, encoding: u32) -> KvResponse {
        let response = self.apply(&Caller::Node, command.encode_for(encoding)).expect("a node has all permissions");
        KvResponse::decode_for(command, &response).expect("a response")
    }

    pub fn write(&mut self, requests: impl IntoIterator<Item = Request>) {
        self.execute(KvCommand::Txn(txn(requests))).expect("the transaction is applied");
    }

    /// A write that changes nothing, and so only makes a step of the compaction.
    pub fn write_nothing(&mut self) {
        self.execute(KvCommand::LeaseRenew { ids: Vec::new() }).expect("a renewal");
    }

    pub fn limit_work(&mut self, work_max: Work) {
        self.execute(KvCommand::SetLimits(Settings::new(0, OPS_MAX).with_work_max(work_max))).expect("settings");
    }

    pub fn revision(&self) -> i64 {
        revision(&self.state.rows).cast_signed()
    }

    /// Calls `on_deadline` if a deadline has come.
    pub fn tick(&mut self) -> bool {
        let is_due = Kv.next_deadline(&self.context(), &self.state).is_some_and(|deadline| deadline <= self.now);
        if is_due {
            Kv.on_deadline(&self.context(), &mut self.state);
        }
        is_due
    }

    /// Advances the time, and handles all deadlines that are due.
    pub fn pass(&mut self, seconds: u64) {
        self.now += Duration::from_secs(seconds);
        for _ in 0..10_000 {
            if quorate_kv::delayed_revision(&self.state).is_some() {
                self.now += Duration::from_millis(100);
            }
            if !self.tick() {
                return;
            }
        }
        panic!("the deadline never moves");
    }

    /// Enables authentication. Returns the user `ann`, who has these permissions.
    pub fn add_user(&mut self, permissions: impl IntoIterator<Item = Permission>) -> Caller {
        let password = |name: &str| Password { name: name.to_owned(), hash: "h".to_owned(), secret: "s".into() };
        let commands = [
            AuthCommand::BeginWithRoot(password("root")),
            AuthCommand::AddUser(password("ann")),
            AuthCommand::AddRole("app".to_owned()),
            AuthCommand::GrantRole(UserRole { user: "ann".to_owned(), role: "app".to_owned() }),
        ];
        let grant =
            |one| AuthCommand::GrantPermission(RolePermission { role: "app".to_owned(), permission: Some(one) });
        for command in commands.into_iter().chain(permissions.into_iter().map(grant)) {
            let response = self.apply(&Caller::Node, command.into_command()).expect("a node has all permissions");
            AuthResponse::from_response(&response).expect("a response").accepted().expect("the edit is valid");
        }
        Caller::User { name: "ann".to_owned(), proof: Proof::Certificate(()) }
    }

    fn context(&self) -> Context {
        Context::new(LogId::new(1, 1)).as_version(self.version).at(self.now)
    }
}

pub fn txn(success: impl IntoIterator<Item = Request>) -> TxnRequest {
    TxnRequest { success: success.into_iter().map(Into::into).collect(), ..TxnRequest::default() }
}

pub fn bytes(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

/// `k0000`, `k0001`, and so on.
pub fn key(number: usize) -> String {
    format!("k{number:04}")
}

pub fn put(key: &str, len: usize) -> Request {
    Request::Put(PutRequest { key: bytes(key), value: vec![b'v'; len].into(), ..PutRequest::default() })
}

pub fn put_document(key: Bytes, json: &str) -> KvCommand {
    KvCommand::Put(PutCommand::document(key, Document::parse(&bytes(json)).expect("JSON"), None))
}

pub fn puts(numbers: Range<usize>, len: usize) -> impl Iterator<Item = Request> {
    numbers.map(move |number| put(&key(number), len))
}

pub fn delete(key: &str, end: &str) -> Request {
    Request::DeleteRange(DeleteRangeRequest { key: bytes(key), range_end: bytes(end), prev_kv: false })
}

pub fn get(key: &str, end: &str) -> RangeRequest {
    RangeRequest { key: bytes(key), range_end: bytes(end), ..RangeRequest::default() }
}
