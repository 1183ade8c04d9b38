//! The history: the clients' requests and what the responses said. Independent of the server's implementation.

use std::collections::BTreeMap;
use std::fmt;

/// The bytes of a key.
pub type Key = Vec<u8>;

/// One request, and what its response revealed.
#[derive(Clone, Debug)]
pub struct Operation {
    /// A description of the request, for violation reports.
    pub name: String,
    /// When the request was sent, in nanoseconds on the clock that all clients share.
    pub started: u64,
    /// When the response arrived or the client timed out.
    pub ended: u64,
    /// The requested change.
    pub write: Option<Write>,
    /// What the response says about the store at one revision. For a successful write, the key's new state.
    pub view: Option<ObservedState>,
    /// The result of a read whose response has no revision.
    pub unversioned: Option<UnversionedRead>,
    /// Why the response is malformed, if it is.
    pub malformed: Option<String>,
}

/// A key's value or absence at an unknown revision.
#[derive(Clone, Debug)]
pub struct UnversionedRead {
    pub key: Key,
    pub value: Option<String>,
}

/// A change of one key.
#[derive(Clone, Debug)]
pub struct Write {
    pub key: Key,
    /// The new value, which no other write has. `None` deletes the key.
    pub value: Option<String>,
    pub condition: Condition,
    pub outcome: WriteOutcome,
}

impl Write {
    /// Whether the write creates a revision in this state. Deleting a missing key creates none.
    pub fn changes(&self, before: Option<&Document>) -> bool {
        self.condition.holds(before) && (self.value.is_some() || before.is_some())
    }

    /// The key's state after the write is applied at `revision`.
    pub fn result(&self, before: Option<&Document>, revision: u64) -> Option<Document> {
        let (created, version) = before.map_or((revision, 1), |before| (before.created, before.version + 1));
        self.value.as_ref().map(|value| Document { value: value.clone(), created, modified: revision, version })
    }
}

/// The outcome of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriteOutcome {
    /// Applied at this revision.
    Applied(u64),
    /// Applied, but the response has no revision, as in the dialect APIs.
    Acknowledged,
    /// A delete of a missing key.
    NothingToDelete,
    /// 412: the condition did not hold.
    ConditionFailed,
    /// Not applied, and never will be.
    NotApplied,
    /// May have been applied, or may be applied later.
    Unknown,
}

/// The condition of a write. A tag is a key's mod revision. No key has the tag 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    None,
    Exists,
    Absent,
    Tag(u64),
    NotTag(u64),
}

impl Condition {
    pub fn holds(self, state: Option<&Document>) -> bool {
        match self {
            Self::None => true,
            Self::Exists => state.is_some(),
            Self::Absent => state.is_none(),
            Self::Tag(tag) => state.is_some_and(|document| document.modified == tag),
            Self::NotTag(tag) => state.is_none_or(|document| document.modified != tag),
        }
    }
}

/// A key's value and metadata.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Document {
    pub value: String,
    /// The revision that created the key.
    pub created: u64,
    /// The revision that last changed the key.
    pub modified: u64,
    /// The number of writes since the key was created.
    pub version: u64,
}

/// What a response says about a part of the store.
#[derive(Clone, Debug)]
pub struct ObservedState {
    pub revision: u64,
    /// The client allowed a stale read.
    pub stale: bool,
    pub scope: ViewScope,
    /// Every existing key in the scope.
    pub found: BTreeMap<Key, SeenKey>,
}

/// The keys that a response covers.
#[derive(Clone, Debug)]
pub enum ViewScope {
    Key(Key),
    /// The keys with `prefix`, from after `after` up to `to` or the end.
    Page {
        prefix: Key,
        after: Option<Key>,
        to: Option<Key>,
    },
}

impl ViewScope {
    pub fn contains(&self, key: &Key) -> bool {
        match self {
            Self::Key(one) => one == key,
            Self::Page { prefix, after, to } => {
                key.starts_with(prefix)
                    && after.as_ref().is_none_or(|after| key > after)
                    && to.as_ref().is_none_or(|to| key <= to)
            }
        }
    }
}

/// What a response says about an existing key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SeenKey {
    /// Only the tag, as with 304 and 412.
    Tag(u64),
    Document(Document),
}

impl SeenKey {
    pub fn tag(&self) -> u64 {
        match self {
            Self::Tag(tag) => *tag,
            Self::Document(document) => document.modified,
        }
    }

    pub fn matches(&self, document: &Document) -> bool {
        match self {
            Self::Tag(tag) => *tag == document.modified,
            Self::Document(seen) => seen == document,
        }
    }
}

impl fmt::Display for Document {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { value, created, modified, version } = self;
        write!(f, "{value} (created at {created}, modified at {modified}, version {version})")
    }
}

impl fmt::Display for SeenKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Tag(tag) => write!(f, "the tag {tag}"),
            Self::Document(document) => document.fmt(f),
        }
    }
}

/// Formats `found`, or "nothing".
pub fn or_nothing(found: Option<impl fmt::Display>) -> String {
    found.map_or("nothing".to_owned(), |found| found.to_string())
}

/// Formats a key for a violation report.
pub struct KeyLabel<'a>(pub &'a Key);

impl fmt::Display for KeyLabel<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shown = &self.0[..self.0.len().min(40)];
        write!(f, "'{}'", shown.escape_ascii())
    }
}
