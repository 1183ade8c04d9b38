//! A sequential model of the key-value store, with etcd's revisions, create revisions and versions, counted from 1.

use std::collections::BTreeMap;
use std::convert::Infallible;

use crate::history::Condition;
use crate::log_order::{LogPosition, Model};

/// A command of the store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// Sets a key, if the condition holds.
    Put(String, Option<Condition>),
    /// Deletes a key, if the condition holds.
    Delete(String, Option<Condition>),
}

/// A response of the store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Response {
    /// The key was set.
    Put {
        /// The store's revision after the write.
        revision: u64,
        /// The revision that last created the key.
        create_revision: u64,
        /// The number of puts since then, including this one.
        version: u64,
    },
    /// The key was deleted, or did not exist.
    Delete {
        /// The store's revision afterwards.
        revision: u64,
        /// Whether the key existed.
        deleted: bool,
    },
    /// The condition did not hold.
    Missed {
        /// The store's revision.
        revision: u64,
        /// The revision of the key's last put, if the key exists.
        mod_revision: Option<u64>,
    },
    /// Any other response. A correct store never returns one for a client's command.
    Other(String),
}

/// The store's state.
#[derive(Clone, Debug, Default)]
pub struct State {
    revision: u64,
    keys: BTreeMap<String, KeyMeta>,
}

#[derive(Clone, Copy, Debug, Default)]
struct KeyMeta {
    create_revision: u64,
    mod_revision: u64,
    version: u64,
}

/// The sequential store. It has no reads: [`crate::revision_order`] checks those.
#[derive(Clone, Copy, Debug, Default)]
pub struct KvModel;

impl Model for KvModel {
    type Command = Command;
    type Response = Response;
    type Query = Infallible;
    type Answer = Infallible;
    type State = State;

    fn initial(&self) -> State {
        State::default()
    }

    fn write(&self, state: &mut State, _: LogPosition, command: &Command) -> Response {
        let (Command::Put(key, condition) | Command::Delete(key, condition)) = command;
        let mod_revision = state.keys.get(key).map(|key| key.mod_revision);
        if condition.is_some_and(|condition| !condition.holds(mod_revision)) {
            return Response::Missed { revision: state.revision, mod_revision };
        }
        match command {
            Command::Put(..) => {
                state.revision += 1;
                let revision = state.revision;
                let entry = state.keys.entry(key.clone());
                let new = entry.or_insert(KeyMeta { create_revision: revision, ..KeyMeta::default() });
                new.mod_revision = revision;
                new.version += 1;
                Response::Put { revision, create_revision: new.create_revision, version: new.version }
            }
            Command::Delete(..) => {
                let deleted = state.keys.remove(key).is_some();
                state.revision += u64::from(deleted);
                Response::Delete { revision: state.revision, deleted }
            }
        }
    }

    fn read(&self, _state: &State, query: &Infallible) -> Infallible {
        match *query {}
    }
}
