//! Typed state machines: commands, responses and stored values are serde types.
//!
//! The state consists of [`Table`]s and [`Cell`]s: constants that each name a part of the replicated map. So a state
//! may be larger than memory, and a snapshot sends only what changed.
//!
//! ```
//! use std::collections::BTreeMap;
//!
//! use quorate_core::typed::{Cell, State, StateMachine, Table};
//! use quorate_core::{Context, LogId};
//! use serde::{Deserialize, Serialize};
//!
//! #[derive(Serialize, Deserialize)]
//! enum Command {
//!     Add { task: String, priority: u8 },
//!     Take,
//! }
//!
//! /// By priority, and then by age.
//! const TASKS: Table<(u8, u64), String> = Table::new("tasks");
//! const ADDED: Cell<u64> = Cell::new("added");
//!
//! struct Queue;
//!
//! impl StateMachine for Queue {
//!     type Command = Command;
//!     type Response = Option<String>;
//!
//!     fn apply(&self, _: &Context, command: Command, state: &mut State<'_>) -> Option<String> {
//!         match command {
//!             Command::Add { task, priority } => {
//!                 let number = ADDED.get(state).unwrap_or(0);
//!                 ADDED.set(state, &(number + 1));
//!                 TASKS.insert(state, &(priority, number), &task);
//!                 None
//!             }
//!             Command::Take => {
//!                 let (place, task) = TASKS.first(state)?;
//!                 TASKS.remove(state, &place);
//!                 Some(task)
//!             }
//!         }
//!     }
//! }
//!
//! // A test of a machine needs no cluster.
//! let mut pairs = BTreeMap::new();
//! let context = Context::new(LogId::default());
//! let mut state = State::new(&mut pairs);
//! for (task, priority) in [("sweep", 2), ("cook", 1)] {
//!     Queue.apply(&context, Command::Add { task: task.to_owned(), priority }, &mut state);
//! }
//! assert_eq!(Queue.apply(&context, Command::Take, &mut state), Some("cook".to_owned()));
//! ```
//!
//! # Expiry
//!
//! Locks, sessions and caches need time, but `apply` must not read a clock. [`Context::time`] is the cluster time,
//! which is the same on every replica. For a TTL of ten seconds, store `context.time + 10 s` as the expiry. Time stops
//! while there is no leader, since no client can renew then. [`on_deadline`](StateMachine::on_deadline) is called
//! shortly after the expiry, and a command can come first, so `apply` must check the expiry itself.
//!
//! ```
//! # use std::time::Duration;
//! # use quorate_core::typed::{State, StateMachine, Table};
//! # use quorate_core::Context;
//! /// The holder and the expiry of each lock.
//! const LOCKS: Table<String, (String, Duration)> = Table::new("locks");
//! /// The locks ordered by expiry.
//! const ENDS: Table<(Duration, String), ()> = Table::new("ends");
//!
//! struct Locks;
//!
//! impl StateMachine for Locks {
//!     type Command = (String, String);
//!     type Response = bool;
//!
//!     /// Takes a lock, or renews it.
//!     fn apply(&self, context: &Context, (lock, holder): Self::Command, state: &mut State<'_>) -> bool {
//!         let held = LOCKS.get(state, &lock);
//!         if held.as_ref().is_some_and(|(other, ends)| *other != holder && *ends > context.time) {
//!             return false;
//!         }
//!         if let Some((_, ends)) = held {
//!             ENDS.remove(state, &(ends, lock.clone()));
//!         }
//!         let ends = context.time + Duration::from_secs(10);
//!         ENDS.insert(state, &(ends, lock.clone()), &());
//!         LOCKS.insert(state, &lock, &(holder, ends));
//!         true
//!     }
//!
//!     fn next_deadline(&self, _: &Context, state: &State<'_>) -> Option<Duration> {
//!         ENDS.first(state).map(|((ends, _), ())| ends)
//!     }
//!
//!     fn on_deadline(&self, context: &Context, state: &mut State<'_>) {
//!         while let Some(((ends, lock), ())) = ENDS.first(state).filter(|((ends, _), ())| *ends <= context.time) {
//!             ENDS.remove(state, &(ends, lock.clone()));
//!             LOCKS.remove(state, &lock);
//!         }
//!     }
//! }
//! ```
//!
//! # Changing types
//!
//! Commands in the log and values in the state outlive upgrades. Both are MessagePack with field names, so you may add
//! a variant, or a field with `#[serde(default)]`. A renamed or removed item can no longer be decoded: the node logs
//! the entry and the error, and stops. A binary that knows the type resumes there. Propose a new variant only once
//! every node supports it.
//!
//! Values and responses must encode to the same bytes on every replica, whatever its version. So make a new field of a
//! value or response an `Option` with `#[serde(default, skip_serializing_if = "Option::is_none")]`, and set it only in
//! a new version of `apply`.
//!
//! # Changing `apply`
//!
//! If you change the behaviour of `apply`, give it a new [version](StateMachine::version). The change takes effect on
//! all replicas at the same entry, once all members are upgraded. This allows rolling upgrades:
//!
//! ```
//! # use quorate_core::typed::{Cell, State, StateMachine};
//! # use quorate_core::Context;
//! const SUM: Cell<u64> = Cell::new("sum");
//!
//! struct Counter;
//!
//! impl StateMachine for Counter {
//!     type Command = u64;
//!     type Response = u64;
//!
//!     fn apply(&self, context: &Context, step: u64, state: &mut State<'_>) -> u64 {
//!         // Since version 1 every step counts twice.
//!         let step = if context.version >= 1 { 2 * step } else { step };
//!         SUM.update(state, |sum| sum.unwrap_or(0) + step)
//!     }
//!
//!     fn version(&self) -> u32 {
//!         1
//!     }
//! }
//! ```
//!
//! You may delete the code of an old version once no log has its entries: after the next snapshot of every node. If
//! `apply` changes without a new version, replicas with different binaries diverge, and report that. Replicas that all
//! restart with the new binary agree, but replayed commands may have a different effect.
//!
//! For the same reason, store sets and maps as `BTreeSet` and `BTreeMap`, not as hash tables.

mod key;
mod table;

use std::cell::OnceCell;
use std::ops::Bound;
use std::time::Duration;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

pub use key::{EncodeKey, Key};
pub use table::{Cell, Iter, Table};

use crate::machine::{self, Context, StateMut, StateRef};

/// A deterministic state machine of your own types. The rules for `apply` of
/// [`quorate_core::StateMachine`](crate::StateMachine) hold here, too.
pub trait StateMachine: Send + Sync + 'static {
    /// What is proposed, replicated and applied.
    type Command: Serialize + DeserializeOwned;
    /// The response to the client that proposed the command.
    type Response: Serialize + DeserializeOwned;

    /// Applies one committed command.
    ///
    /// Its changes take effect atomically. For an invalid command, return an error response: a committed entry can no
    /// longer be rejected.
    ///
    /// # Panics
    /// Must not: a command that makes one replica panic makes all of them panic.
    fn apply(&self, context: &Context, command: Self::Command, state: &mut State<'_>) -> Self::Response;

    /// The [time](Context::time) at which to call [`on_deadline`](Self::on_deadline); `None` if no deadline is pending.
    /// See [`quorate_core::StateMachine::next_deadline`](crate::StateMachine::next_deadline).
    fn next_deadline(&self, context: &Context, state: &State<'_>) -> Option<Duration> {
        let _ = (context, state);
        None
    }

    /// Does the work that is due at [`Context::time`]. The [module](self) has an example, and
    /// [`quorate_core::StateMachine::on_deadline`](crate::StateMachine::on_deadline) the details.
    fn on_deadline(&self, context: &Context, state: &mut State<'_>) {
        let _ = (context, state);
    }

    /// The newest version of [`apply`](Self::apply) in this binary, from 0: see
    /// [`quorate_core::StateMachine::version`](crate::StateMachine::version), and the [module](self) for an example.
    fn version(&self) -> u32 {
        0
    }
}

/// The replicated state, for [`Table`]s and [`Cell`]s.
pub struct State<'a> {
    pairs: &'a mut dyn StateMut,
    /// The first encoding or decoding error. Later errors may be consequences of it.
    failure: OnceCell<String>,
}

impl<'a> State<'a> {
    /// Wraps a map: the replicated one, or a test's.
    ///
    /// ```
    /// # use quorate_core::typed::{Cell, State};
    /// const SUM: Cell<u64> = Cell::new("sum");
    ///
    /// let mut pairs = std::collections::BTreeMap::new();
    /// SUM.set(&mut State::new(&mut pairs), &7);
    /// assert_eq!(pairs.len(), 1);
    /// ```
    pub fn new(pairs: &'a mut dyn StateMut) -> Self {
        Self { pairs, failure: OnceCell::new() }
    }

    /// Checks that every value so far could be read and written as its type.
    ///
    /// ```
    /// # use quorate_core::typed::{Cell, State};
    /// # let mut pairs = std::collections::BTreeMap::new();
    /// # let state = &mut State::new(&mut pairs);
    /// Cell::<u64>::new("sum").set(state, &7);
    /// assert!(state.check().is_ok());
    ///
    /// // The same cell as another type.
    /// assert_eq!(Cell::<String>::new("sum").get(state), None);
    /// assert!(state.check().is_err());
    /// ```
    ///
    /// # Errors
    /// The first encoding or decoding error. Discard everything that was read since.
    pub fn check(&self) -> Result<(), String> {
        self.failure.get().map_or(Ok(()), |why| Err(why.clone()))
    }
}

impl std::fmt::Debug for State<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("State").field("failure", &self.failure).finish_non_exhaustive()
    }
}

/// Runs `query` on a read-only state and returns its result.
///
/// ```
/// # use quorate_core::typed::{Cell, State, query};
/// const SUM: Cell<u64> = Cell::new("sum");
///
/// let mut pairs = std::collections::BTreeMap::new();
/// SUM.set(&mut State::new(&mut pairs), &7);
/// assert_eq!(query(&pairs, |state| SUM.get(state)), Ok(Some(7)));
/// ```
///
/// # Errors
/// The first decoding error.
pub fn query<T>(pairs: &dyn StateRef, query: impl FnOnce(&State<'_>) -> T) -> Result<T, String> {
    let mut pairs = ReadOnly(pairs);
    let state = State::new(&mut pairs);
    let found = query(&state);
    state.check().map(|()| found)
}

/// Adapts a typed state machine to [`quorate_core::StateMachine`](crate::StateMachine), for a node or the simulator.
#[derive(Clone, Copy, Debug, Default)]
pub struct Typed<M>(pub M);

impl<M: StateMachine> machine::StateMachine for Typed<M> {
    fn apply(&self, context: &Context, command: &Bytes, pairs: &mut dyn StateMut) -> Bytes {
        let mut state = State::new(pairs);
        let response = decode(command).map_err(|why| format!("this binary does not know the command: {why}"));
        let response = response.and_then(|command| {
            let response = self.0.apply(context, command, &mut state);
            state.check()?;
            encode(&response).map_err(|why| format!("the response cannot be encoded: {why}"))
        });
        response.unwrap_or_else(|why| {
            pairs.fail(why);
            Bytes::new()
        })
    }

    fn next_deadline(&self, context: &Context, pairs: &dyn StateRef) -> Option<Duration> {
        // On a decoding error, `on_deadline` is called at once and reports it.
        query(pairs, |state| self.0.next_deadline(context, state)).unwrap_or(Some(Duration::ZERO))
    }

    fn on_deadline(&self, context: &Context, pairs: &mut dyn StateMut) {
        let mut state = State::new(pairs);
        self.0.on_deadline(context, &mut state);
        // Surfaces decoding errors of `next_deadline`, which cannot report them itself.
        let _ = self.0.next_deadline(context, &state);
        if let Err(why) = state.check() {
            pairs.fail(why);
        }
    }

    fn version(&self) -> u32 {
        self.0.version()
    }
}

/// Encodes a command, a response or a value.
///
/// ```
/// # use quorate_core::typed::{decode, encode};
/// let bytes = encode(&("pears", 3))?;
/// assert_eq!(decode(&bytes), Ok(("pears".to_owned(), 3)));
/// # Ok::<(), String>(())
/// ```
///
/// # Errors
/// The error of the type's `Serialize` implementation.
pub fn encode<T: Serialize + ?Sized>(value: &T) -> Result<Bytes, String> {
    rmp_serde::to_vec_named(value).map(Bytes::from).map_err(|error| error.to_string())
}

/// Decodes a value, which must fill `bytes` exactly.
///
/// ```
/// # use quorate_core::typed::{decode, encode};
/// let bytes = encode(&300)?;
/// assert_eq!(decode::<u16>(&bytes), Ok(300));
/// assert!(decode::<u8>(&bytes).is_err());
/// # Ok::<(), String>(())
/// ```
///
/// # Errors
/// The bytes are not a value of this type.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    let mut rest = bytes;
    let value = rmp_serde::from_read(&mut rest).map_err(|error| error.to_string())?;
    match rest.len() {
        0 => Ok(value),
        more => Err(format!("{more} bytes too many")),
    }
}

/// A state that is never changed: tables and cells change it only through a `&mut State`.
struct ReadOnly<'a>(&'a dyn StateRef);

impl StateRef for ReadOnly<'_> {
    fn get(&self, key: &[u8]) -> Option<Bytes> {
        self.0.get(key)
    }

    fn range(&self, from: Bound<&[u8]>, to: Bound<&[u8]>, each: &mut dyn FnMut(&Bytes, &Bytes) -> bool) {
        self.0.range(from, to, each);
    }

    fn range_back(&self, from: Bound<&[u8]>, to: Bound<&[u8]>, each: &mut dyn FnMut(&Bytes, &Bytes) -> bool) {
        self.0.range_back(from, to, each);
    }

    fn get_value(&self, key: &[u8]) -> Option<crate::Value> {
        self.0.get_value(key)
    }

    fn range_values(&self, from: Bound<&[u8]>, to: Bound<&[u8]>, each: &mut dyn FnMut(&Bytes, crate::Value) -> bool) {
        self.0.range_values(from, to, each);
    }

    fn count(&self, from: Bound<&[u8]>, to: Bound<&[u8]>) -> u64 {
        self.0.count(from, to)
    }
}

impl StateMut for ReadOnly<'_> {
    fn put(&mut self, _: Bytes, _: Bytes) {}

    fn delete(&mut self, _: &[u8]) {}

    fn fail(&mut self, _: String) {}
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use serde::Deserialize;

    use super::*;
    use crate::types::LogId;

    const SUM: Cell<i64> = Cell::new("sum");

    struct Counter;

    impl StateMachine for Counter {
        type Command = i64;
        type Response = i64;

        fn apply(&self, _: &Context, step: i64, state: &mut State<'_>) -> i64 {
            SUM.update(state, |sum| sum.unwrap_or(0) + step)
        }
    }

    /// Records why an `apply` failed.
    #[derive(Default)]
    struct Pairs {
        map: BTreeMap<Bytes, Bytes>,
        failure: Option<String>,
    }

    impl machine::StateRef for Pairs {
        fn get(&self, key: &[u8]) -> Option<Bytes> {
            self.map.get(key).cloned()
        }

        fn range(
            &self,
            from: std::ops::Bound<&[u8]>,
            to: std::ops::Bound<&[u8]>,
            each: &mut dyn FnMut(&Bytes, &Bytes) -> bool,
        ) {
            machine::StateRef::range(&self.map, from, to, each);
        }
    }

    impl StateMut for Pairs {
        fn put(&mut self, key: Bytes, value: Bytes) {
            self.map.insert(key, value);
        }

        fn delete(&mut self, key: &[u8]) {
            self.map.remove(key);
        }

        fn fail(&mut self, why: String) {
            self.failure = Some(why);
        }
    }

    fn apply(command: &Bytes, pairs: &mut Pairs) -> Bytes {
        machine::StateMachine::apply(&Typed(Counter), &Context::new(LogId::default()), command, pairs)
    }

    #[test]
    fn typed_adapter_applies_encoded_commands() {
        let mut pairs = Pairs::default();
        for sum in [4, 8, 12] {
            let response = apply(&encode(&4).expect("a number"), &mut pairs);
            assert_eq!(decode(&response), Ok(sum));
        }
        assert_eq!(pairs.failure, None);
    }

    #[test]
    fn an_undecodable_command_or_value_fails_the_apply() {
        let mut pairs = Pairs::default();
        apply(&encode("twelve").expect("a text"), &mut pairs);
        let why = pairs.failure.take().expect("no number");
        assert!(why.contains("does not know the command") && why.contains("Str"), "{why}");

        let key = pairs.map.keys().next().cloned();
        assert_eq!(key, None, "nothing was changed");
        Cell::<String>::new("sum").set(&mut State::new(&mut pairs), &"twelve".to_owned());
        apply(&encode(&1).expect("a number"), &mut pairs);
        let why = pairs.failure.take().expect("no sum");
        assert!(why.contains("sum"), "{why}");
    }

    #[test]
    fn a_field_may_be_added() {
        #[derive(Serialize)]
        struct Before {
            name: String,
        }
        #[derive(Debug, PartialEq, Deserialize)]
        struct After {
            name: String,
            #[serde(default)]
            size: u32,
        }
        let bytes = encode(&Before { name: "a".to_owned() }).expect("plain data");
        assert_eq!(decode(&bytes), Ok(After { name: "a".to_owned(), size: 0 }));
        let longer = [&bytes[..], &[0]].concat();
        assert_eq!(decode::<After>(&longer), Err("1 bytes too many".to_owned()));
    }
}
