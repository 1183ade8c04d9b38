//! Checks a history against the guarantees of `docs/src/reference/rest.md` and `docs/src/concepts/faults.md`.
//!
//! The revision counts the successful writes of the whole store. So the writes have an order that clients can see, and
//! the state at each revision follows from the writes up to it. The checker replays them once, and compares every
//! response with the state at the response's revision.
//!
//! A write with an unknown outcome has a revision if a client saw its value. Otherwise it may have any revision that no
//! other write has. After such a revision a key has several *possible* states, until the next response about the key.

use std::collections::{BTreeMap, BTreeSet};

use super::history::{
    Document, Key, KeyLabel, ObservedState, Operation, SeenKey, ViewScope, Write, WriteOutcome, or_nothing,
};
use super::unversioned::check_unversioned;

/// The operation that created each revision.
pub type WritesByRevision<'a> = BTreeMap<u64, &'a Operation>;

/// Statistics of a valid history.
#[derive(Debug, PartialEq, Eq)]
pub struct CheckSummary {
    /// The last revision.
    pub revisions: u64,
    /// Revisions whose values no client saw.
    pub guessed: usize,
    /// Responses that were compared with the state.
    pub views: usize,
}

/// Returns the first violation as text.
pub fn check(history: &[Operation]) -> Result<CheckSummary, String> {
    if let Some((operation, malformed)) =
        history.iter().find_map(|operation| Some((operation, operation.malformed.as_ref()?)))
    {
        return Err(format!("{malformed}: {}", operation.name));
    }
    let writers = writers(history)?;
    check_real_time(history, &writers)?;
    check_unversioned(history, &writers)?;
    replay(history, &writers)
}

/// Assigns a writer to each revision, from the responses to writes and from the values that clients saw.
fn writers(history: &[Operation]) -> Result<WritesByRevision<'_>, String> {
    let mut writers = WritesByRevision::new();
    let mut by_value = BTreeMap::new();
    for operation in history {
        let Some(write) = &operation.write else { continue };
        if let Some(value) = &write.value
            && let Some(other) = by_value.insert(value, (operation, write))
        {
            return Err(format!("the test is wrong: {} and {} write the same", operation.name, other.0.name));
        }
        if let WriteOutcome::Applied(revision) = write.outcome
            && let Some(other) = writers.insert(revision, operation)
        {
            return Err(format!("revision {revision} was given twice: {}, and {}", other.name, operation.name));
        }
    }
    let mut seen_at = BTreeMap::new();
    for operation in history {
        for (key, observed) in operation.view.iter().flat_map(|view| &view.found) {
            let SeenKey::Document(document) = observed else { continue };
            let (key, at, value) = (KeyLabel(key), document.modified, &document.value);
            let Some((writer, write)) = by_value.get(value) else {
                return Err(format!("no client wrote the value {value} of {key}: {}", operation.name));
            };
            let seen = format!("{} saw {key} = {value} of revision {at}", operation.name);
            match write.outcome {
                WriteOutcome::Applied(revision) if revision == at => {}
                WriteOutcome::Applied(revision) => return Err(format!("{seen}, but it was written at {revision}")),
                WriteOutcome::Unknown | WriteOutcome::Acknowledged => {
                    let first = *seen_at.entry(value).or_insert(at);
                    if first != at {
                        return Err(format!("one write took effect twice, at {first} and {at}: {}", writer.name));
                    }
                    let other = *writers.entry(at).or_insert(writer);
                    if !std::ptr::eq(other, *writer) {
                        return Err(format!("{seen}, but that revision is another write: {}", other.name));
                    }
                }
                outcome => return Err(format!("{seen}, but the outcome of that write was {outcome:?}")),
            }
        }
    }
    Ok(writers)
}

/// Checks that the revision order respects real time.
fn check_real_time(history: &[Operation], writers: &WritesByRevision<'_>) -> Result<(), String> {
    // After each response: the highest revision so far, and the operation that saw it.
    let mut ends: Vec<_> =
        history.iter().filter_map(|one| Some((one.ended, one.view.as_ref()?.revision, one))).collect();
    let acknowledged =
        |one: &Operation| one.write.as_ref().is_some_and(|write| write.outcome == WriteOutcome::Acknowledged);
    let placed = writers.iter().filter(|(_, writer)| acknowledged(writer));
    ends.extend(placed.map(|(revision, writer)| (writer.ended, *revision, *writer)));
    ends.sort_by_key(|(ended, ..)| *ended);
    for index in 1..ends.len() {
        if ends[index - 1].1 > ends[index].1 {
            (ends[index].1, ends[index].2) = (ends[index - 1].1, ends[index - 1].2);
        }
    }
    // For each revision: the write up to that revision that started last.
    let mut last: Option<&Operation> = None;
    let started_last: WritesByRevision<'_> = writers
        .iter()
        .map(|(revision, writer)| {
            let latest = last.filter(|last| last.started > writer.started).unwrap_or(writer);
            last = Some(latest);
            (*revision, latest)
        })
        .collect();
    for operation in history {
        let Some(view) = &operation.view else { continue };
        let before = ends.partition_point(|(ended, ..)| *ended < operation.started);
        if let Some((_, revision, earlier)) = before.checked_sub(1).map(|index| ends[index])
            && view.revision < revision
            && !view.stale
        {
            let (name, at) = (&operation.name, view.revision);
            return Err(format!("{name} went back to revision {at} after the end of {}, at {revision}", earlier.name));
        }
        if let Some((_, writer)) = started_last.range(..=view.revision).next_back()
            && writer.started > operation.ended
        {
            let (name, at) = (&operation.name, view.revision);
            return Err(format!("{name} ended at revision {at} before an included write started: {}", writer.name));
        }
    }
    Ok(())
}

/// Replays the writes in revision order, and compares every response with the state at its revision.
fn replay(history: &[Operation], writers: &WritesByRevision<'_>) -> Result<CheckSummary, String> {
    let mut views: BTreeMap<u64, Vec<_>> = BTreeMap::new();
    for operation in history {
        if let Some(view) = &operation.view {
            views.entry(view.revision).or_default().push((operation, view));
        }
    }
    let last = views.keys().chain(writers.keys()).max().copied().unwrap_or(0);
    // Writes without a revision and revisions without a write belong together, but no client saw how.
    let lacks_revision = |write: &Write| matches!(write.outcome, WriteOutcome::Unknown | WriteOutcome::Acknowledged);
    let open = history.iter().filter(|one| one.write.as_ref().is_some_and(lacks_revision));
    let is_free = |operation: &&Operation| !writers.values().any(|writer| std::ptr::eq(*writer, *operation));
    let free: Vec<(&Operation, &Write)> =
        open.filter(is_free).filter_map(|one| Some((one, one.write.as_ref()?))).collect();
    let gaps: Vec<u64> = (1..=last).filter(|revision| !writers.contains_key(revision)).collect();
    if gaps.len() > free.len() {
        let count = free.len();
        return Err(format!(
            "{} revisions have no writer, and only {count} writes are candidates: {gaps:?}",
            gaps.len()
        ));
    }
    // A delete may have found nothing.
    let needs_revision =
        |(_, write): &&(&Operation, &Write)| write.outcome == WriteOutcome::Acknowledged && write.value.is_some();
    let unplaced = free.iter().filter(needs_revision).count();
    if unplaced > gaps.len() {
        return Err(format!("{unplaced} acknowledged writes have no revision, and only {} are left", gaps.len()));
    }
    let mut store = ModelStore::default();
    for revision in 0..=last {
        match writers.get(&revision) {
            Some(writer) => store.apply(writer, revision)?,
            None if revision > 0 => {
                let was_in_flight = was_in_flight(history, revision);
                store.guess(
                    free.iter().filter(|(one, write)| was_in_flight(one, write)).map(|(_, write)| *write),
                    revision,
                )?;
            }
            None => {}
        }
        for (operation, view) in views.get(&revision).into_iter().flatten() {
            store.compare(operation, view)?;
        }
    }
    Ok(CheckSummary { revisions: last, guessed: gaps.len(), views: views.values().map(Vec::len).sum() })
}

/// Whether real time alone allows a write to have created this revision.
fn was_in_flight(history: &[Operation], revision: u64) -> impl Fn(&Operation, &Write) -> bool {
    let views = || history.iter().filter_map(|one| Some((one, one.view.as_ref()?)));
    let with = views().filter(|(_, view)| view.revision >= revision).map(|(one, _)| one.ended).min();
    let without = views().filter(|(_, view)| view.revision < revision && !view.stale).map(|(one, _)| one.started).max();
    move |one, write| {
        Some(one.started) <= with && (write.outcome == WriteOutcome::Unknown || Some(one.ended) >= without)
    }
}

/// The possible states of every key that was ever written.
#[derive(Default)]
struct ModelStore(BTreeMap<Key, PossibleStates>);

type PossibleStates = BTreeSet<Option<Document>>;

impl ModelStore {
    fn possible(&mut self, key: &Key) -> &mut PossibleStates {
        self.0.entry(key.clone()).or_insert_with(|| PossibleStates::from([None]))
    }

    fn apply(&mut self, operation: &Operation, revision: u64) -> Result<(), String> {
        let Some(write) = &operation.write else { return Ok(()) };
        let states = self.possible(&write.key);
        let changed = |state: &&Option<Document>| write.changes(state.as_ref());
        let after = states
            .iter()
            .filter(changed)
            .map(|state| write.result(state.as_ref(), revision))
            .collect::<PossibleStates>();
        if after.is_empty() {
            return Err(format!("{} took effect at {revision}, but there was {}", operation.name, text(states)));
        }
        *states = after;
        Ok(())
    }

    /// One of these writes created this revision, so each key is either unchanged or the result of one of them.
    fn guess<'a>(&mut self, writes: impl Iterator<Item = &'a Write>, revision: u64) -> Result<(), String> {
        let (before, nothing) = (self.0.clone(), PossibleStates::from([None]));
        let mut is_possible = false;
        for write in writes {
            for state in before.get(&write.key).unwrap_or(&nothing).iter().map(Option::as_ref) {
                if write.changes(state) {
                    is_possible = true;
                    self.possible(&write.key).insert(write.result(state, revision));
                }
            }
        }
        if is_possible { Ok(()) } else { Err(format!("no write can have created revision {revision}")) }
    }

    /// Keeps the states that agree with a response. Fails if there is none.
    fn compare(&mut self, operation: &Operation, view: &ObservedState) -> Result<(), String> {
        let rejected = operation.write.as_ref().filter(|write| write.outcome == WriteOutcome::ConditionFailed);
        let requested = match &view.scope {
            ViewScope::Key(key) => Some(key),
            ViewScope::Page { .. } => None,
        };
        let keys = self.0.keys().chain(view.found.keys()).filter(|key| view.scope.contains(key)).chain(requested);
        for key in keys.cloned().collect::<BTreeSet<_>>() {
            let states = self.possible(&key);
            let (found, at) = (view.found.get(&key), view.revision);
            let agrees = |state: &Option<Document>| match (state, found) {
                (None, None) => true,
                (Some(document), Some(observed)) => observed.matches(document),
                _ => false,
            };
            if !states.iter().any(agrees) {
                let (name, key) = (&operation.name, KeyLabel(&key));
                let found = or_nothing(found);
                return Err(format!("{name} saw {key} = {found} at {at}, but there was {}", text(states)));
            }
            states.retain(agrees);
            if let Some(write) = rejected
                && states.iter().all(|state| write.condition.holds(state.as_ref()))
            {
                return Err(format!("{} was rejected at {at}, but there was {}", operation.name, text(states)));
            }
        }
        Ok(())
    }
}

fn text(states: &PossibleStates) -> String {
    states.iter().map(|state| or_nothing(state.as_ref())).collect::<Vec<_>>().join(" or ")
}
