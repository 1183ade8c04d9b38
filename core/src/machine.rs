//! The state machine that a user implements.
//!
//! A state machine is a deterministic function from (state, command) to (new state, response). Its state is an ordered
//! map of byte strings that Quorate stores and replicates. So a user writes only [`StateMachine::apply`]; durability,
//! snapshots, catch-up and recovery come with the map.
//!
//! ```
//! use bytes::Bytes;
//! use quorate_core::{Context, StateMachine, StateMut, StateRef};
//!
//! /// A counter: every command adds to it, the response is the new sum.
//! struct Counter;
//!
//! impl StateMachine for Counter {
//!     fn apply(&self, _: &Context, command: &Bytes, state: &mut dyn StateMut) -> Bytes {
//!         let old = state.get(b"sum").map_or(0, |v| u64::from_be_bytes(v[..].try_into().unwrap_or([0; 8])));
//!         let sum = Bytes::copy_from_slice(&(old + command.len() as u64).to_be_bytes());
//!         state.put(Bytes::from_static(b"sum"), sum.clone());
//!         sum
//!     }
//! }
//! ```

use std::collections::BTreeMap;
use std::ops::Bound;
use std::time::Duration;

use bytes::Bytes;

use crate::types::LogId;
use crate::value::{Layout, Value};

/// Reads the replicated state: an ordered map of byte strings.
pub trait StateRef {
    /// The value at `key`, if there is one.
    fn get(&self, key: &[u8]) -> Option<Bytes>;

    /// Calls `each` for the pairs from `from` to `to` in key order, until it returns `false`.
    fn range(&self, from: Bound<&[u8]>, to: Bound<&[u8]>, each: &mut dyn FnMut(&Bytes, &Bytes) -> bool);

    /// As [`range`](Self::range), in reverse order. A node reads only the pairs that `each` consumes; this default
    /// implementation reads the whole range.
    fn range_back(&self, from: Bound<&[u8]>, to: Bound<&[u8]>, each: &mut dyn FnMut(&Bytes, &Bytes) -> bool) {
        let mut pairs = Vec::new();
        self.range(from, to, &mut |key, value| {
            pairs.push((key.clone(), value.clone()));
            true
        });
        let _ = pairs.iter().rev().all(|(key, value)| each(key, value));
    }

    /// As [`get`](Self::get), but a node reads the bytes only when they are needed.
    fn get_value(&self, key: &[u8]) -> Option<Value> {
        self.get(key).map(Value::from)
    }

    /// As [`range`](Self::range), but a node reads the bytes of each value only when they are needed.
    fn range_values(&self, from: Bound<&[u8]>, to: Bound<&[u8]>, each: &mut dyn FnMut(&Bytes, Value) -> bool) {
        self.range(from, to, &mut |key, value| each(key, value.clone().into()));
    }

    /// The last key from `from` to `to`. A node does not read its value.
    fn last_key(&self, from: Bound<&[u8]>, to: Bound<&[u8]>) -> Option<Bytes> {
        let mut last = None;
        self.range_back(from, to, &mut |key, _| {
            last = Some(key.clone());
            false
        });
        last
    }

    /// The number of keys from `from` to `to`. Scans them, unless they are within a [counted prefix](Layout::counted).
    fn count(&self, from: Bound<&[u8]>, to: Bound<&[u8]>) -> u64 {
        let mut count = 0;
        self.range_values(from, to, &mut |_, _| {
            count += 1;
            true
        });
        count
    }
}

/// Changes the replicated state. The changes of one `apply` take effect together.
pub trait StateMut: StateRef {
    /// Sets `key` to `value`.
    fn put(&mut self, key: Bytes, value: Bytes);

    /// As [`put`](Self::put). If a value of 512 bytes or more is from this state, a node neither reads nor rewrites its
    /// tail.
    fn put_value(&mut self, key: Bytes, value: Value) {
        self.put(key, value.read().unwrap_or_default());
    }

    /// Removes `key`, if it is there.
    fn delete(&mut self, key: &[u8]);

    /// Reports that this binary cannot apply the command, for instance because a later version wrote it. This `apply`
    /// has no effect. The node logs `why` and the entry, and stops. A newer binary resumes at that entry.
    fn fail(&mut self, why: String);
}

/// A state for tests of a state machine.
impl StateRef for BTreeMap<Bytes, Bytes> {
    fn get(&self, key: &[u8]) -> Option<Bytes> {
        self.get(key).cloned()
    }

    fn range(&self, from: Bound<&[u8]>, to: Bound<&[u8]>, each: &mut dyn FnMut(&Bytes, &Bytes) -> bool) {
        let _ = self.range::<[u8], _>((from, to)).all(|(key, value)| each(key, value));
    }

    fn range_back(&self, from: Bound<&[u8]>, to: Bound<&[u8]>, each: &mut dyn FnMut(&Bytes, &Bytes) -> bool) {
        let _ = self.range::<[u8], _>((from, to)).rev().all(|(key, value)| each(key, value));
    }
}

impl StateMut for BTreeMap<Bytes, Bytes> {
    fn put(&mut self, key: Bytes, value: Bytes) {
        self.insert(key, value);
    }

    fn delete(&mut self, key: &[u8]) {
        self.remove(key);
    }

    /// # Panics
    /// Always: the test has failed.
    fn fail(&mut self, why: String) {
        panic!("{why}");
    }
}

/// The context of `apply`, `next_deadline` and `on_deadline`. It is the same on every replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Context {
    /// The log id of the entry. Unique until the cluster is [restored](Self::restores).
    pub log_id: LogId,
    /// The [version](StateMachine::version) of `apply` to use for this command.
    pub version: u32,
    /// The [cluster time](crate::cluster_time): how long the cluster has had a leader. It is monotonic and never jumps.
    /// It stops while there is no leader, and until every member runs a version that supports it.
    pub time: Duration,
    /// How often the state moved to a new cluster, by a restore or `--force-new-cluster`. The old cluster's last writes
    /// may then be lost, and its log ids recur. Counted from [feature level](crate::FEATURE_LEVEL) 3 on.
    pub restores: u64,
}

/// Log indexes and terms fit into this many bits.
const NUMBER_BITS: u32 = 48;

/// Combines `number` with the count of [restores](Context::restores), so that it exceeds all numbers from before them.
pub fn fenced(restores: u64, number: u64) -> u64 {
    restores << NUMBER_BITS | number
}

impl Context {
    /// A context with version 0 at time 0, for tests.
    pub fn new(log_id: LogId) -> Self {
        Self { log_id, version: 0, time: Duration::ZERO, restores: 0 }
    }

    /// A fencing token or unique id: greater than that of every earlier entry, even one lost in a
    /// [restore](Self::restores).
    ///
    /// ```
    /// use quorate_core::{Context, LogId};
    ///
    /// let lost = Context::new(LogId::new(7, 1_000));
    /// let restored = Context::new(LogId::new(1, 900)).after_restores(1);
    /// assert!(restored.token() > lost.token());
    /// ```
    pub fn token(&self) -> u64 {
        fenced(self.restores, self.log_id.index)
    }

    /// The same context with another count of restores.
    #[must_use]
    pub fn after_restores(self, restores: u64) -> Self {
        Self { restores, ..self }
    }

    /// The same context at another time.
    #[must_use]
    pub fn at(self, time: Duration) -> Self {
        Self { time, ..self }
    }

    /// The same context with another version.
    #[must_use]
    pub fn as_version(self, version: u32) -> Self {
        Self { version, ..self }
    }
}

/// A deterministic state machine.
///
/// `apply` must be a pure function of its arguments: no clock, no randomness, no hash-map iteration order, no static
/// state. Every replica runs it on the same commands in the same order and must reach the same state; the simulator
/// checks this by comparing the replicas.
pub trait StateMachine: Send + Sync + 'static {
    /// Applies one committed command and returns the response for the client that proposed it.
    ///
    /// For an invalid command, return an error response: a committed entry can no longer be rejected.
    ///
    /// # Panics
    /// Must not: a command that makes one replica panic makes all of them panic, and again after every restart.
    fn apply(&self, context: &Context, command: &Bytes, state: &mut dyn StateMut) -> Bytes;

    /// The [time](Context::time) at which to call [`on_deadline`](Self::on_deadline); `None` if no deadline is pending.
    ///
    /// It is called often, so read only one key, such as the first of a table sorted by time. If a new version adds
    /// deadlines, return `None` while [`Context::version`] is lower.
    fn next_deadline(&self, context: &Context, state: &dyn StateRef) -> Option<Duration> {
        let _ = (context, state);
        None
    }

    /// Does the work that is due at [`Context::time`], such as deleting expired keys.
    ///
    /// Every replica calls it at the same log entry, about two heartbeats after [`next_deadline`](Self::next_deadline)
    /// if the quorum and the disk keep up. A command can come first, so `apply` must check expiry itself. It is called
    /// again while a deadline is overdue, so it can work in small batches: after a pause as long as the call if that
    /// wrote to the state, and otherwise after a heartbeat. It may also be called when nothing is due. The rules for
    /// `apply` hold here, too.
    fn on_deadline(&self, context: &Context, state: &mut dyn StateMut) {
        let _ = (context, state);
    }

    /// The newest version of [`apply`](Self::apply) in this binary, from 0. Increment it with every change of
    /// behaviour, and keep the old behaviour for commands with a lower [`Context::version`].
    ///
    /// Nodes are upgraded one at a time, and a restarted node replays old entries. So no entry is applied with a
    /// version that some member lacks. When the last member is upgraded, the cluster records that in its log, and every
    /// replica applies the new version from that entry on. The version never decreases: a node whose binary lacks the
    /// current one is rejected.
    fn version(&self) -> u32 {
        0
    }

    /// Hints that make a large state faster. A node reads them once, at startup.
    fn layout(&self) -> Layout {
        Layout::default()
    }

    /// The store's revisions, for continuous backup. Without them, an archive uses log indexes.
    #[doc(hidden)]
    fn archive_revisions(&self) -> Option<&'static dyn Revisions> {
        None
    }

    /// The authentication of a machine that has users.
    #[doc(hidden)]
    fn authentication(&self) -> Option<&'static dyn Authentication> {
        None
    }
}

/// The authentication of a state machine. While it is enabled, a node joins only with a peer credential, and a restore
/// to an earlier state keeps it enabled.
#[doc(hidden)]
pub trait Authentication: Sync {
    /// Whether it is enabled in a state.
    fn is_enabled(&self, state: &dyn StateRef) -> bool;

    /// Whether this row of a state shows that it is enabled.
    fn is_enabled_by_row(&self, row: &[u8], value: &Bytes) -> bool;

    /// Whether this command of the log shows that it is enabled.
    fn is_enabled_by_command(&self, command: &Bytes) -> bool;

    /// The row, and its value, that enables it in a copy of a state.
    fn enabling_row(&self, state: &dyn StateRef) -> (Bytes, Bytes);
}

/// The revisions of a state machine. They never decrease.
#[doc(hidden)]
pub trait Revisions: Sync {
    /// The revision of a state.
    fn current(&self, state: &dyn StateRef) -> u64;

    /// Prepares a state for a new cluster with this count of [`restores`](Context::restores), whose revisions must be
    /// far above `used`.
    fn skip_past(&self, state: &dyn StateRef, used: u64, restores: u64) -> RevisionSkip;
}

/// The result of [`Revisions::skip_past`].
#[doc(hidden)]
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RevisionSkip {
    /// The new cluster's own revisions start here.
    pub first_revision: u64,
    /// The rows to put into the state.
    pub rows: Vec<(Bytes, Bytes)>,
}

impl<M: StateMachine + ?Sized> StateMachine for std::sync::Arc<M> {
    fn apply(&self, context: &Context, command: &Bytes, state: &mut dyn StateMut) -> Bytes {
        (**self).apply(context, command, state)
    }

    fn next_deadline(&self, context: &Context, state: &dyn StateRef) -> Option<Duration> {
        (**self).next_deadline(context, state)
    }

    fn on_deadline(&self, context: &Context, state: &mut dyn StateMut) {
        (**self).on_deadline(context, state);
    }

    fn version(&self) -> u32 {
        (**self).version()
    }

    fn layout(&self) -> Layout {
        (**self).layout()
    }

    fn archive_revisions(&self) -> Option<&'static dyn Revisions> {
        (**self).archive_revisions()
    }

    fn authentication(&self) -> Option<&'static dyn Authentication> {
        (**self).authentication()
    }
}
