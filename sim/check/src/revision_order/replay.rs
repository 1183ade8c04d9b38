//! Replays the writes on a sequential store, and compares every response with it.

use std::collections::BTreeMap;

use super::timeline::{WriteOrder, WriteSlot};
use super::{CONDITION, READ_STATE, REPLAY};
use crate::history::{Condition, Item, Op, Outcome, Violation};
use crate::text::numbered;

/// What is known of a key at some revision.
#[derive(Clone, Copy, Debug)]
struct KeyState<'a> {
    /// `None` if the key is missing.
    value: Option<&'a str>,
    /// The last revision that changed it. For a missing key: the last revision at which it is known to be missing.
    mod_revision: u64,
    /// `None` if a hidden write may have changed it.
    create_revision: Option<u64>,
    /// `None` if a hidden write may have changed it.
    version: Option<u64>,
    /// The operation that wrote or deleted it.
    operation: Option<usize>,
}

impl KeyState<'_> {
    /// A key that is known to be missing at `revision`, while no delete of it is known.
    const fn missing(revision: u64) -> Self {
        Self { value: None, mod_revision: revision, create_revision: None, version: None, operation: None }
    }
}

/// Replays all known writes in the order of revisions and compares every response with the state at its revision.
pub(super) fn replay(timeline: &mut WriteOrder<'_>) -> Result<(), Violation> {
    let slots = std::mem::take(&mut timeline.slots);
    let history = timeline.history;
    let mut responses: Vec<(u64, usize)> = (history.iter().enumerate())
        .filter(|(_, operation)| operation.written_revision().is_none())
        .filter_map(|(index, operation)| Some((operation.outcome.revision()?, index)))
        .collect();
    responses.sort_unstable();
    let mut store = ReplayedStore { timeline, keys: BTreeMap::new() };
    let mut writes = slots.into_iter().peekable();
    for (revision, index) in responses {
        while let Some((revision, slot)) = writes.next_if(|(written, _)| *written <= revision) {
            store.write(revision, &slot)?;
        }
        store.read(revision, index)?;
    }
    writes.try_for_each(|(revision, slot)| store.write(revision, &slot))
}

struct ReplayedStore<'t, 'a> {
    timeline: &'t mut WriteOrder<'a>,
    keys: BTreeMap<&'a str, KeyState<'a>>,
}

impl<'a> ReplayedStore<'_, 'a> {
    /// Applies one write and checks its response, if there is one.
    fn write(&mut self, revision: u64, slot: &WriteSlot<'a>) -> Result<(), Violation> {
        let old = self.keys.get(slot.key).copied();
        if slot.condition.is_some_and(|condition| !self.can_hold(condition, slot.key, revision - 1)) {
            let explanation = format!("revision {revision} is a write to {} whose condition did not hold", slot.key);
            let operations = slot.operation.into_iter().chain(old.and_then(|state| state.operation));
            return Err(Violation::new(CONDITION, explanation, operations));
        }
        let alive = old.filter(|state| state.value.is_some());
        let since = old.map_or(self.timeline.base_revision(), |state| state.mod_revision);
        let hidden_put = self.timeline.can_hide_put(slot.key, since, revision - 1);
        let hidden = hidden_put || self.timeline.can_hide_delete(slot.key, since, revision - 1);
        let mut state = KeyState {
            value: slot.value,
            mod_revision: revision,
            create_revision: None,
            version: None,
            operation: slot.operation,
        };
        if slot.value.is_none() {
            if alive.is_none() && !hidden_put {
                let explanation = format!("revision {revision} deletes {}, which did not exist", slot.key);
                let operations = slot.operation.into_iter().chain(old.and_then(|state| state.operation));
                return Err(Violation::new(REPLAY, explanation, operations));
            }
        } else {
            if !hidden {
                state.create_revision = alive.map_or(Some(revision), |state| state.create_revision);
                state.version = alive.map_or(Some(1), |state| state.version.and_then(|version| version.checked_add(1)));
            }
            let outcome = slot.operation.map(|index| &self.timeline.history[index].outcome);
            if let Some(Outcome::Put { create_revision, version, .. }) = outcome {
                let created = agree("create revision", &mut state.create_revision, *create_revision);
                created.and_then(|()| agree("version", &mut state.version, *version)).map_err(|explanation| {
                    let operations = slot.operation.into_iter().chain(old.and_then(|state| state.operation));
                    Violation::new(REPLAY, format!("put of {} at {revision}: {explanation}", slot.key), operations)
                })?;
            }
        }
        self.keys.insert(slot.key, state);
        Ok(())
    }

    /// Checks the response of an operation that wrote nothing.
    fn read(&mut self, revision: u64, index: usize) -> Result<(), Violation> {
        let history = self.timeline.history;
        match (&history[index].op, &history[index].outcome) {
            (Op::Put { key, .. } | Op::Delete { key, .. }, Outcome::Missed { mod_revision, .. }) => {
                self.missed(revision, key, *mod_revision, index)
            }
            (Op::Get { key, .. }, Outcome::Get { item: Some(item), .. }) => self.present(revision, key, item, index),
            (Op::Delete { guard: Some(guard), .. }, _) if !guard.condition.holds(None) => {
                let explanation = format!("#{index} deleted nothing, but its condition requires the key to exist");
                Err(Violation::new(CONDITION, explanation, [index]))
            }
            (Op::Get { key, .. } | Op::Delete { key, .. }, _) => self.missing(revision, key, index),
            (Op::List { prefix, .. }, Outcome::List { items, .. }) => self.list(revision, prefix, items, index),
            _ => Ok(()),
        }
    }

    /// Checks that the last put to `key` was at the `reported` revision, and that the condition did not hold.
    fn missed(&mut self, revision: u64, key: &'a str, reported: Option<u64>, index: usize) -> Result<(), Violation> {
        if self.timeline.history[index].op.condition().is_none_or(|condition| condition.holds(reported)) {
            let explanation = format!("#{index} failed at revision {revision}, although its condition held");
            return Err(Violation::new(CONDITION, explanation, self.involved(key, index)));
        }
        if reported.is_none() {
            return self.missing(revision, key, index);
        }
        if self.can_be(reported, key, revision) {
            return Ok(());
        }
        let reported = numbered("revision", reported);
        let explanation = format!("#{index} got {reported} as the last put to {key} at {revision}, which had another");
        Err(Violation::new(READ_STATE, explanation, self.involved(key, index)))
    }

    /// Whether `key` may have been last put at `mod_revision`, or missing (`None`), when the store was at `revision`.
    fn can_be(&self, mod_revision: Option<u64>, key: &str, revision: u64) -> bool {
        let (present, since) = self.last_put(key);
        present == mod_revision
            || match mod_revision {
                None => self.timeline.can_hide_delete(key, since, revision),
                Some(at) => since < at && at <= revision && self.timeline.can_hide_put(key, at - 1, at),
            }
    }

    /// Whether a condition may have held of `key` when the store was at `revision`.
    fn can_hold(&self, condition: Condition, key: &str, revision: u64) -> bool {
        if condition.is {
            return self.can_be(condition.mod_revision, key, revision);
        }
        let (present, since) = self.last_put(key);
        let hidden =
            || self.timeline.can_hide_put(key, since, revision) || self.timeline.can_hide_delete(key, since, revision);
        present != condition.mod_revision || hidden()
    }

    /// The revision of the last put to `key`, if the key is known to exist, and the revision of its last known state.
    fn last_put(&self, key: &str) -> (Option<u64>, u64) {
        let state = self.keys.get(key);
        let present = state.filter(|state| state.value.is_some()).map(|state| state.mod_revision);
        (present, state.map_or(self.timeline.base_revision(), |state| state.mod_revision))
    }

    fn list(&mut self, revision: u64, prefix: &'a str, items: &'a [Item], index: usize) -> Result<(), Violation> {
        let mut listed: BTreeMap<&str, &Item> = BTreeMap::new();
        for item in items {
            let ascends = listed.last_key_value().is_none_or(|(last, _)| *last < item.key.as_str());
            if !ascends || !item.key.starts_with(prefix) {
                let explanation = format!("{item} is out of order or does not start with {prefix:?}");
                return Err(Violation::new(READ_STATE, explanation, [index]));
            }
            listed.insert(&item.key, item);
            self.present(revision, &item.key, item, index)?;
        }
        let matching = self.keys.range(prefix..).take_while(|(key, _)| key.starts_with(prefix));
        let unlisted = matching.filter(|(key, state)| state.value.is_some() && !listed.contains_key(*key));
        let unlisted: Vec<&'a str> = unlisted.map(|(key, _)| *key).collect();
        unlisted.into_iter().try_for_each(|key| self.missing(revision, key, index))
    }

    /// Checks that `key` held `item`.
    fn present(&mut self, revision: u64, key: &str, item: &Item, index: usize) -> Result<(), Violation> {
        let state = self.keys.get_mut(key);
        let Some(state) = state.filter(|state| item.key == key && state.value == Some(item.value.as_str())) else {
            let state = self.keys.get(key);
            let actual = match state {
                Some(KeyState { value: Some(value), mod_revision, .. }) => format!("{key}={value}@{mod_revision}"),
                Some(KeyState { value: None, mod_revision, .. }) => format!("no such key, as of {mod_revision}"),
                None => "no such key".to_owned(),
            };
            let explanation = format!("#{index} saw {item} at revision {revision}, which had {actual}");
            return Err(Violation::new(READ_STATE, explanation, self.involved(key, index)));
        };
        // The key existed at `mod_revision` and has not changed since, so no hidden write explains a difference.
        let created = agree("create revision", &mut state.create_revision, item.create_revision);
        let agreed = created.and_then(|()| agree("version", &mut state.version, item.version));
        agreed.map_err(|explanation| {
            let explanation = format!("#{index} saw {item} at revision {revision}: {explanation}");
            Violation::new(READ_STATE, explanation, self.involved(key, index))
        })
    }

    /// Checks that `key` was missing.
    fn missing(&mut self, revision: u64, key: &'a str, index: usize) -> Result<(), Violation> {
        let state = self.keys.entry(key).or_insert(KeyState::missing(revision));
        let Some(value) = state.value else {
            state.mod_revision = revision;
            return Ok(());
        };
        if !self.timeline.can_hide_delete(key, state.mod_revision, revision) {
            let actual = format!("{key}={value}@{}", state.mod_revision);
            let explanation = format!("#{index} found no {key} at revision {revision}, which had {actual}");
            return Err(Violation::new(READ_STATE, explanation, self.involved(key, index)));
        }
        self.timeline.use_hidden_delete(key);
        *state = KeyState::missing(revision);
        Ok(())
    }

    fn involved(&self, key: &str, index: usize) -> impl Iterator<Item = usize> + use<> {
        self.keys.get(key).and_then(|state| state.operation).into_iter().chain([index])
    }
}

/// Compares a known number with the reported one. If none is known yet, adopts the reported one.
fn agree(name: &str, known: &mut Option<u64>, reported: Option<u64>) -> Result<(), String> {
    match (*known, reported) {
        (Some(known), Some(reported)) if known != reported => Err(format!("{name} {reported} instead of {known}")),
        (None, Some(_)) => {
            *known = reported;
            Ok(())
        }
        _ => Ok(()),
    }
}
