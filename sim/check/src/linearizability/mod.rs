//! The second check of a client history: a search for a linearization of each key that ignores revisions.
//!
//! It shares nothing with [`revision_order`](crate::revision_order) but the history, so that neither hides a bug of the
//! other. A history is linearizable if and only if it is linearizable for each object alone (Herlihy & Wing 1990,
//! "locality"), so each key is a separate register. The search is that of Wing & Gong (1993) with the cache of Lowe
//! (2017, "Testing for linearizability"), as in Knossos and porcupine: depth first over the orders of operations. It
//! never visits a pair (set of ordered operations, state) twice.
//!
//! A list counts as one read of every key under its prefix, which is weaker than its guarantee. Stale reads are
//! ignored. A write of unknown outcome may be ordered anywhere after its invocation, or nowhere. A condition requires
//! the value that its client saw. A write whose condition did not hold is a read of any other value.

mod search;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use crate::history::{Consistency, Guard, Item, Op, Operation, Outcome, Violation, well_formed};
use search::{DeadEnd, Predicate, RegisterCall, RegisterOp, RegisterValue, Search, SearchResult};

/// Some order of the operations on a key explains all responses.
pub const LINEARIZABLE: &str = "linearizability";

/// The result of the search.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// There is a linearization of every key.
    Linearizable,
    /// Some key has no linearization.
    Violation(Violation),
    /// The search ran out of steps for these keys, and no other key has a violation. This is not a success.
    Inconclusive {
        /// The keys.
        keys: Vec<String>,
    },
}

/// Searches for a linearization of each key's operations, with at most `steps_max` steps per key.
///
/// A step is one attempt to order one operation next, and takes from tens of nanoseconds to a microsecond. Histories
/// with little concurrency need a few steps per operation; the worst case is exponential in the concurrency.
pub fn check(history: &[Operation], steps_max: u64) -> Verdict {
    if let Err(violation) = well_formed(history) {
        return Verdict::Violation(violation);
    }
    let mut inconclusive = Vec::new();
    for (key, calls) in calls_by_key(history) {
        match Search::new(&calls).run(steps_max) {
            SearchResult::Linearized => {}
            SearchResult::NoOrder(dead_end) => return Verdict::Violation(no_order(key, &calls, &dead_end)),
            SearchResult::BudgetSpent => inconclusive.push(key.to_owned()),
        }
    }
    if inconclusive.is_empty() { Verdict::Linearizable } else { Verdict::Inconclusive { keys: inconclusive } }
}

fn no_order(key: &str, calls: &[RegisterCall], dead_end: &DeadEnd) -> Violation {
    let operation = |call: usize| calls[call].operation;
    let before = match dead_end.last_write {
        Some(call) => format!("the last write among them #{}", operation(call)),
        None => "no write among them".to_owned(),
    };
    let reader =
        dead_end.reader.map_or(String::new(), |call| format!(", as #{} is still to read that write", operation(call)));
    let explanation = format!(
        "no order explains {key}: at best {} of {} operations come first, {before}, and then #{} can neither come next \
         nor wait{reader}",
        dead_end.ordered,
        calls.len(),
        operation(dead_end.blocked),
    );
    let involved =
        dead_end.pending.iter().copied().chain(dead_end.last_write).chain([dead_end.blocked]).chain(dead_end.reader);
    Violation::new(LINEARIZABLE, explanation, involved.map(operation))
}

/// The calls on each key, sorted by invocation.
fn calls_by_key(history: &[Operation]) -> BTreeMap<&str, Vec<RegisterCall>> {
    let mut keys = BTreeSet::new();
    for operation in history {
        match &operation.op {
            Op::Put { key, .. } | Op::Delete { key, .. } | Op::Get { key, .. } => keys.insert(key.as_str()),
            Op::List { .. } => false,
        };
        keys.extend(operation.outcome.items().iter().map(|item| item.key.as_str()));
    }
    let mut by_key: BTreeMap<&str, Vec<RegisterCall>> = keys.into_iter().map(|key| (key, Vec::new())).collect();
    let values = ValueIds::new(history);
    for (operation, record) in history.iter().enumerate() {
        let complete_ns = record.effect_before_ns();
        let call = |action| RegisterCall { operation, invoke_ns: record.invoke_ns, complete_ns, action };
        let mut add = |key: &str, action| {
            if let Some(calls) = by_key.get_mut(key) {
                calls.push(call(action));
            }
        };
        let test = |key: &str, guard: &Guard| Predicate {
            state: guard.value.as_ref().map_or(RegisterValue::MISSING, |value| values.state(key, value)),
            is: guard.condition.is,
        };
        match (&record.op, &record.outcome) {
            (_, Outcome::NotApplied) => {}
            (
                Op::Put { key, guard: Some(guard), .. } | Op::Delete { key, guard: Some(guard) },
                Outcome::Missed { .. },
            ) => {
                let Predicate { state, is } = test(key, guard);
                add(key, RegisterOp::Read(Predicate { state, is: !is }));
            }
            (Op::Put { key, value, guard }, _) => {
                let guard = guard.as_ref().map(|guard| test(key, guard));
                add(key, RegisterOp::Put { state: values.state(key, value), guard });
            }
            (Op::Delete { key, guard }, outcome) => {
                let guard = guard.as_ref().map(|guard| test(key, guard));
                let found = if let Outcome::Delete { deleted, .. } = outcome { Some(*deleted) } else { None };
                add(key, RegisterOp::Delete { found, guard });
            }
            (Op::Get { key, consistency: Consistency::Linearizable, .. }, Outcome::Get { item, .. }) => {
                let state = item.as_ref().map_or(RegisterValue::MISSING, |item| values.of(item));
                add(key, RegisterOp::Read(Predicate { state, is: true }));
            }
            (Op::List { prefix, consistency: Consistency::Linearizable, .. }, Outcome::List { items, .. }) => {
                let items: BTreeMap<&str, &Item> = items.iter().map(|item| (item.key.as_str(), item)).collect();
                let listed = items.keys().filter(|key| !key.starts_with(prefix.as_str()));
                let matching =
                    by_key.range::<str, _>((Bound::Included(prefix.as_str()), Bound::Unbounded)).map(|(key, _)| key);
                let matching = matching.take_while(|key| key.starts_with(prefix.as_str()));
                let read: Vec<&str> = matching.chain(listed).copied().collect();
                for key in read {
                    let state = items.get(key).map_or(RegisterValue::MISSING, |item| values.of(item));
                    if let Some(calls) = by_key.get_mut(key) {
                        calls.push(call(RegisterOp::Read(Predicate { state, is: true })));
                    }
                }
            }
            _ => {}
        }
    }
    for calls in by_key.values_mut() {
        calls.sort_by_key(|call| (call.invoke_ns, call.operation));
        drop_useless(calls);
    }
    by_key
}

/// Interns values. Values that no read returns and no condition names are indistinguishable, and share one id.
struct ValueIds<'a> {
    observed: BTreeMap<(&'a str, &'a str), u32>,
}

impl<'a> ValueIds<'a> {
    fn new(history: &'a [Operation]) -> Self {
        let reads = history.iter().filter(|operation| !operation.op.is_stale_read());
        let items = reads.flat_map(|operation| operation.outcome.items());
        let named = history.iter().filter_map(|operation| match &operation.op {
            Op::Put { key, guard: Some(guard), .. } | Op::Delete { key, guard: Some(guard) } => {
                Some((key.as_str(), guard.value.as_deref()?))
            }
            _ => None,
        });
        let observed: BTreeSet<_> = items.map(|item| (item.key.as_str(), item.value.as_str())).chain(named).collect();
        Self { observed: observed.into_iter().zip(RegisterValue::FIRST_OBSERVED..).collect() }
    }

    fn state(&self, key: &str, value: &str) -> RegisterValue {
        self.observed.get(&(key, value)).map_or(RegisterValue::UNOBSERVED, |number| RegisterValue(*number))
    }

    fn of(&self, item: &Item) -> RegisterValue {
        self.state(&item.key, &item.value)
    }
}

/// Drops the writes of unknown outcome that no response depends on: omitting them is as good as any position.
fn drop_useless(calls: &mut Vec<RegisterCall>) {
    let tests = || calls.iter().filter_map(|call| call.action.test());
    let deletes =
        |wanted| calls.iter().any(|call| matches!(call.action, RegisterOp::Delete { found, .. } if found == wanted));
    let found = deletes(Some(true)) || tests().any(|test| !test.is);
    let missed = deletes(Some(false)) || tests().any(|test| test.passes(RegisterValue::MISSING));
    calls.retain(|call| match call.action {
        _ if call.complete_ns.is_some() => true,
        RegisterOp::Put { state: RegisterValue::UNOBSERVED, .. } => found,
        RegisterOp::Put { .. } => true,
        RegisterOp::Delete { .. } => missed,
        RegisterOp::Read(_) => false,
    });
}
