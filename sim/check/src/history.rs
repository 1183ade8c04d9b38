//! The history of client operations on the key-value store.
//!
//! A client is sequential: it invokes an operation, waits for the outcome, then invokes the next. Every value is unique
//! (it contains a serial number), so a value that is read identifies the operation that wrote it.
//!
//! The model has one global revision. It starts at a base (0 for an empty store), and every write that takes effect
//! increments it. Deleting a missing key is not a write.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Write as _};

/// A key and its value, as returned by the store at some revision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Item {
    /// The key.
    pub key: String,
    /// The value.
    pub value: String,
    /// The revision of the put that wrote `value`.
    pub mod_revision: u64,
    /// The revision of the put that last created the key, if the store reports it.
    pub create_revision: Option<u64>,
    /// The number of puts since the key was created, including the first, if the store reports it.
    pub version: Option<u64>,
}

impl Item {
    /// An item with only a mod revision.
    pub fn new(key: impl Into<String>, value: impl Into<String>, mod_revision: u64) -> Self {
        Self { key: key.into(), value: value.into(), mod_revision, create_revision: None, version: None }
    }
}

/// The consistency that a read requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Consistency {
    /// The read sees everything that was acknowledged before it was invoked.
    Linearizable,
    /// The read sees some state that the store has had by then.
    Stale,
}

/// The precondition of a write, as it is sent to the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Condition {
    /// The revision of the key's last put; `None` means that the key is missing.
    pub mod_revision: Option<u64>,
    /// Whether the key must be in that state (`true`), or in any other (`false`).
    pub is: bool,
}

impl Condition {
    /// Whether the condition holds for a key that was last put at `mod_revision`, or is missing (`None`).
    pub fn holds(self, mod_revision: Option<u64>) -> bool {
        (self.mod_revision == mod_revision) == self.is
    }
}

/// A condition, and the value that the client saw at that revision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Guard {
    /// The condition.
    pub condition: Condition,
    /// The value; `None` for a missing key.
    pub value: Option<String>,
}

/// A client request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Op {
    /// Sets `key` to `value`; no other put of the history has this value.
    Put {
        /// The key.
        key: String,
        /// The value.
        value: String,
        /// The precondition.
        guard: Option<Guard>,
    },
    /// Deletes `key`.
    Delete {
        /// The key.
        key: String,
        /// The precondition.
        guard: Option<Guard>,
    },
    /// Reads `key`.
    Get {
        /// The key.
        key: String,
        /// The requested consistency.
        consistency: Consistency,
        /// Whether the client only revalidates a cached copy.
        revalidates: bool,
    },
    /// Reads all keys that start with `prefix`.
    List {
        /// The prefix; the empty one reads the whole store.
        prefix: String,
        /// The requested consistency.
        consistency: Consistency,
        /// How the keys are fetched.
        via: ListVia,
    },
}

/// How a client reads many keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ListVia {
    /// In pages of at most this many items; `None` leaves the page size to the store.
    Pages(Option<u32>),
    /// From a backup that the client downloads.
    Backup,
}

impl Op {
    /// Whether the operation may change the store.
    pub fn is_write(&self) -> bool {
        matches!(self, Self::Put { .. } | Self::Delete { .. })
    }

    /// The condition of a write, with its value.
    pub fn guard(&self) -> Option<&Guard> {
        match self {
            Self::Put { guard, .. } | Self::Delete { guard, .. } => guard.as_ref(),
            Self::Get { .. } | Self::List { .. } => None,
        }
    }

    /// The condition of a write, as it is sent to the store.
    pub fn condition(&self) -> Option<Condition> {
        self.guard().map(|guard| guard.condition)
    }

    /// Whether the operation is a read that may return a stale state.
    pub fn is_stale_read(&self) -> bool {
        matches!(
            self,
            Self::Get { consistency: Consistency::Stale, .. } | Self::List { consistency: Consistency::Stale, .. }
        )
    }
}

/// The outcome of an operation, as its client sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Outcome {
    /// The put took effect.
    Put {
        /// The revision of the put.
        revision: u64,
        /// The key's create revision, if the store reports it.
        create_revision: Option<u64>,
        /// The key's version, if the store reports it.
        version: Option<u64>,
    },
    /// The delete took effect, or there was nothing to delete.
    Delete {
        /// The revision of the delete; if nothing was deleted, the store's revision at that moment.
        revision: u64,
        /// Whether the key existed.
        deleted: bool,
    },
    /// The write's condition did not hold: it had no effect and never will have.
    Missed {
        /// The store's revision at that moment.
        revision: u64,
        /// The revision of the key's last put; `None` if the key was missing.
        mod_revision: Option<u64>,
    },
    /// The response to a get.
    Get {
        /// The store's revision at the read.
        revision: u64,
        /// The key's value, if the key existed.
        item: Option<Item>,
    },
    /// The response to a list.
    List {
        /// The store's revision at the read.
        revision: u64,
        /// All matching items, in ascending key order.
        items: Vec<Item>,
    },
    /// A write had no effect and never will have; or a read failed.
    NotApplied,
    /// A write may take effect at any time after its invocation, or never; or a read failed.
    #[default]
    Unknown,
}

impl Outcome {
    /// The revision in the response, if there was a response.
    pub fn revision(&self) -> Option<u64> {
        match self {
            Self::Put { revision, .. }
            | Self::Delete { revision, .. }
            | Self::Missed { revision, .. }
            | Self::Get { revision, .. }
            | Self::List { revision, .. } => Some(*revision),
            Self::NotApplied | Self::Unknown => None,
        }
    }

    /// Whether the store reported that the write has no effect.
    pub fn is_rejected(&self) -> bool {
        matches!(self, Self::NotApplied | Self::Missed { .. })
    }

    /// The items that a successful read returned.
    pub fn items(&self) -> &[Item] {
        match self {
            Self::Get { item, .. } => item.as_slice(),
            Self::List { items, .. } => items,
            _ => &[],
        }
    }
}

/// One operation of one client: by default, on the key-value store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Operation<Q = Op, A = Outcome> {
    /// The client.
    pub client: u64,
    /// When the operation was invoked, in nanoseconds.
    pub invoke_ns: u64,
    /// When the client learned the outcome or gave up, in nanoseconds; `None` if the history ended first.
    pub complete_ns: Option<u64>,
    /// The request.
    pub op: Q,
    /// The outcome.
    pub outcome: A,
}

impl Operation {
    /// The time by which the operation took effect, if it did, in nanoseconds. `None` if the outcome is unknown: it may
    /// then take effect at any time after its invocation.
    pub fn effect_before_ns(&self) -> Option<u64> {
        if self.outcome == Outcome::Unknown { None } else { self.complete_ns }
    }

    /// The revision of the write, if this is a write that was acknowledged and changed the store.
    pub fn written_revision(&self) -> Option<u64> {
        match self.outcome {
            Outcome::Put { revision, .. } | Outcome::Delete { revision, deleted: true } => Some(revision),
            _ => None,
        }
    }

    /// Whether this is a write of unknown outcome.
    pub fn is_unknown_write(&self) -> bool {
        self.op.is_write() && self.outcome == Outcome::Unknown
    }
}

/// `c3 [100..250] put k=v -> revision 7 version 2`, times in nanoseconds.
impl<Q: fmt::Display, A: fmt::Display> fmt::Display for Operation<Q, A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "c{} [{}..", self.client, self.invoke_ns)?;
        if let Some(complete_ns) = self.complete_ns {
            write!(f, "{complete_ns}")?;
        }
        write!(f, "] {} -> {}", self.op, self.outcome)
    }
}

impl fmt::Display for Op {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let stale = if self.is_stale_read() { "stale " } else { "" };
        match self {
            Self::Put { key, value, .. } => write!(f, "put {key}={value}")?,
            Self::Delete { key, .. } => write!(f, "delete {key}")?,
            Self::Get { key, revalidates: false, .. } => write!(f, "{stale}get {key}")?,
            Self::Get { key, revalidates: true, .. } => write!(f, "{stale}get {key} if it has changed")?,
            Self::List { prefix, via: ListVia::Pages(None), .. } => write!(f, "{stale}list {prefix}*")?,
            Self::List { prefix, via: ListVia::Pages(Some(items)), .. } => {
                write!(f, "{stale}list {prefix}* by {items}")?
            }
            Self::List { prefix, via: ListVia::Backup, .. } => write!(f, "{stale}list {prefix}* of a backup")?,
        }
        self.guard().map_or(Ok(()), |guard| write!(f, " {guard}"))
    }
}

/// `if v@5`, `unless v@5`; `if missing`, `unless missing` for a condition on the key's absence.
impl fmt::Display for Guard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.condition.is { "if " } else { "unless " })?;
        match (&self.value, self.condition.mod_revision) {
            (Some(value), Some(mod_revision)) => write!(f, "{value}@{mod_revision}"),
            _ => f.write_str("missing"),
        }
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Put { revision, create_revision, version } => {
                write!(f, "revision {revision}")?;
                create_revision.map_or(Ok(()), |r| write!(f, " created {r}"))?;
                version.map_or(Ok(()), |v| write!(f, " version {v}"))
            }
            Self::Delete { revision, deleted: true } => write!(f, "revision {revision}"),
            Self::Delete { revision, deleted: false } => write!(f, "no such key at revision {revision}"),
            Self::Missed { revision, mod_revision: None } => {
                write!(f, "condition failed: no key at revision {revision}")
            }
            Self::Missed { revision, mod_revision: Some(at) } => {
                write!(f, "condition failed: the key is @{at} at revision {revision}")
            }
            Self::Get { revision, item: None } => write!(f, "nothing at revision {revision}"),
            Self::Get { revision, item: Some(item) } => write!(f, "{item} at revision {revision}"),
            Self::List { revision, items } => {
                let items: Vec<String> = items.iter().map(Item::to_string).collect();
                write!(f, "[{}] at revision {revision}", items.join(", "))
            }
            Self::NotApplied => write!(f, "not applied"),
            Self::Unknown => write!(f, "unknown"),
        }
    }
}

/// `k=v@5`: put at revision 5.
impl fmt::Display for Item {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}={}@{}", self.key, self.value, self.mod_revision)
    }
}

/// A violation of this property means that the history itself is invalid: a bug in the recorder, not in the store.
pub const WELL_FORMED: &str = "well-formed history";

/// A property that does not hold.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The property. Two violations of one property count as the same failure.
    pub property: &'static str,
    /// A description of the contradiction.
    pub explanation: String,
    /// The history indexes of the conflicting operations; empty if no client is involved.
    pub operations: Vec<usize>,
}

impl Violation {
    /// A violation in which `operations` are in conflict.
    pub fn new(property: &'static str, explanation: String, operations: impl IntoIterator<Item = usize>) -> Self {
        let operations = operations.into_iter().collect::<BTreeSet<_>>().into_iter().collect();
        Self { property, explanation, operations }
    }

    /// The explanation and the conflicting operations, one per line.
    pub fn render<O: fmt::Display>(&self, history: &[O]) -> String {
        let mut text = format!("{}\n", self.explanation);
        for &index in &self.operations {
            if let Some(operation) = history.get(index) {
                let _ = writeln!(text, "  #{index} {operation}");
            }
        }
        text
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.property, self.explanation)
    }
}

impl std::error::Error for Violation {}

/// Renders a history with one line per operation, in order of invocation.
pub fn render(history: &[Operation]) -> String {
    let mut order: Vec<usize> = (0..history.len()).collect();
    order.sort_by_key(|&index| (history[index].invoke_ns, index));
    let mut text = String::new();
    for index in order {
        let _ = writeln!(text, "#{index} {}", history[index]);
    }
    text
}

/// Records a history as it happens.
///
/// Timestamps are unique: an event in the same nanosecond as its predecessor gets the next nanosecond. This invents no
/// order, since events are recorded as they happen, and preserves order while a simulated clock stands still.
#[derive(Clone, Debug)]
pub struct Recorder<Q = Op, A = Outcome> {
    operations: Vec<Operation<Q, A>>,
    last_ns: u64,
}

impl<Q, A: Default> Default for Recorder<Q, A> {
    fn default() -> Self {
        Self::new()
    }
}

impl<Q, A: Default> Recorder<Q, A> {
    /// An empty history.
    pub fn new() -> Self {
        Self { operations: Vec::new(), last_ns: 0 }
    }

    /// Records that `client` is about to send `op`, and returns the operation's index. Call it before the request can
    /// reach any server. Until the operation completes, it has the default outcome: unknown.
    pub fn invoke(&mut self, client: u64, now_ns: u64, op: Q) -> usize {
        let invoke_ns = self.tick(now_ns);
        self.operations.push(Operation { client, invoke_ns, complete_ns: None, op, outcome: A::default() });
        self.operations.len() - 1
    }

    /// Records the outcome of an operation. Call it after the response has arrived.
    ///
    /// # Panics
    /// If `index` is not an operation in flight.
    pub fn complete(&mut self, index: usize, now_ns: u64, outcome: A) {
        let complete_ns = self.tick(now_ns);
        let operation = &mut self.operations[index];
        assert!(operation.complete_ns.is_none(), "operation #{index} has already completed");
        operation.complete_ns = Some(complete_ns);
        operation.outcome = outcome;
    }

    /// The history so far; operations in flight have an unknown outcome.
    pub fn operations(&self) -> &[Operation<Q, A>] {
        &self.operations
    }

    /// The history; operations still in flight have an unknown outcome.
    pub fn finish(self) -> Vec<Operation<Q, A>> {
        self.operations
    }

    fn tick(&mut self, now_ns: u64) -> u64 {
        self.last_ns = now_ns.max(self.last_ns.saturating_add(1));
        self.last_ns
    }
}

/// Checks that sequential clients with unique values could have recorded this history.
///
/// # Errors
/// A violation of [`WELL_FORMED`].
pub fn well_formed(history: &[Operation]) -> Result<(), Violation> {
    let malformed = |explanation: &str, operations: &[usize]| {
        Err(Violation::new(WELL_FORMED, explanation.to_owned(), operations.iter().copied()))
    };
    let mut writers = BTreeMap::new();
    let mut last_of_client: BTreeMap<u64, usize> = BTreeMap::new();
    let mut order: Vec<usize> = (0..history.len()).collect();
    order.sort_by_key(|&index| (history[index].invoke_ns, history[index].complete_ns, index));
    for index in order {
        let operation = &history[index];
        let is_matching = matches!(
            (&operation.op, &operation.outcome),
            (_, Outcome::NotApplied | Outcome::Unknown)
                | (Op::Put { .. }, Outcome::Put { .. })
                | (Op::Delete { .. }, Outcome::Delete { .. })
                | (Op::Put { guard: Some(_), .. } | Op::Delete { guard: Some(_), .. }, Outcome::Missed { .. })
                | (Op::Get { .. }, Outcome::Get { .. })
                | (Op::List { .. }, Outcome::List { .. })
        );
        if !is_matching {
            return malformed("the outcome does not match the request", &[index]);
        }
        match operation.complete_ns {
            None if operation.outcome != Outcome::Unknown => return malformed("an outcome without a time", &[index]),
            Some(complete_ns) if complete_ns < operation.invoke_ns => {
                return malformed("completed before it was invoked", &[index]);
            }
            _ => {}
        }
        if let Some(last) = last_of_client.insert(operation.client, index)
            && history[last].complete_ns.is_some_and(|complete_ns| complete_ns > operation.invoke_ns)
        {
            return malformed("one client has two operations in flight", &[last, index]);
        }
        if let Op::Put { value, .. } = &operation.op
            && let Some(other) = writers.insert(value, index)
        {
            return malformed("two puts of one value", &[other, index]);
        }
    }
    Ok(())
}
