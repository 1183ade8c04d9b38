//! What the clients did, and what the answers said. Nothing here knows how the server works.

use std::collections::BTreeMap;
use std::fmt;

/// The bytes of a key.
pub type Key = Vec<u8>;

/// One request, and what is known after its answer.
#[derive(Clone, Debug)]
pub struct Operation {
    /// The request, for the text of a complaint.
    pub name: String,
    /// When it was sent, in nanoseconds on the clock that all clients share.
    pub started: u64,
    /// When its answer was there, or when the client gave up.
    pub ended: u64,
    /// What it was to change.
    pub write: Option<Write>,
    /// What the answer says about the store at one revision. A successful write says what it has made of its key.
    pub view: Option<ObservedState>,
    /// What it read where answers have no revision.
    pub unversioned: Option<UnversionedRead>,
    /// What is wrong with the form of the answer.
    pub malformed: Option<String>,
}

/// A key's value, or that it is not there, at an unknown revision.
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
    /// Whether it makes a revision if this is there. To delete what is not there makes none.
    pub fn changes(&self, before: Option<&Document>) -> bool {
        self.condition.holds(before) && (self.value.is_some() || before.is_some())
    }

    /// What it makes of its key at `revision`.
    pub fn result(&self, before: Option<&Document>, revision: u64) -> Option<Document> {
        let (created, version) = before.map_or((revision, 1), |before| (before.created, before.version + 1));
        self.value.as_ref().map(|value| Document { value: value.clone(), created, modified: revision, version })
    }
}

/// What became of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriteOutcome {
    /// It made this revision.
    Applied(u64),
    /// It was applied, but the answer has no revision: the interfaces of other systems have none.
    Acknowledged,
    /// A delete found that the key is not there.
    NothingToDelete,
    /// 412: the condition did not hold.
    ConditionFailed,
    /// It did not happen, and it will not happen.
    NotApplied,
    /// It may have happened, or may still happen.
    Unknown,
}

/// The condition of a write. A tag is the revision that changed the key last. No key has the tag 0.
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

/// A key's value, and the three numbers that the server keeps of it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Document {
    pub value: String,
    /// The revision that created the key.
    pub created: u64,
    /// The revision that changed it last.
    pub modified: u64,
    /// How many writes it had since it was created.
    pub version: u64,
}

/// What an answer says about a part of the store.
#[derive(Clone, Debug)]
pub struct ObservedState {
    pub revision: u64,
    /// The client allowed an older state.
    pub stale: bool,
    pub scope: ViewScope,
    /// Every key of that part that is there.
    pub found: BTreeMap<Key, SeenKey>,
}

/// The keys that an answer is about.
#[derive(Clone, Debug)]
pub enum ViewScope {
    Key(Key),
    /// The keys with a prefix that come after one key, up to another one, or to the end.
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

/// What an answer says about a key that is there.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SeenKey {
    /// Only its tag, as 304 and 412 do.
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

/// What is there, or "nothing".
pub fn or_nothing(found: Option<impl fmt::Display>) -> String {
    found.map_or("nothing".to_owned(), |found| found.to_string())
}

/// A key in a complaint.
pub struct KeyLabel<'a>(pub &'a Key);

impl fmt::Display for KeyLabel<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shown = &self.0[..self.0.len().min(40)];
        write!(f, "'{}'", shown.escape_ascii())
    }
}
