//! Requests to the store, and its answers.

use std::fmt;

/// A key with its value, at some revision.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct KeyValue {
    /// The key.
    pub key: String,
    /// The value.
    pub value: String,
    /// The revision that created it.
    pub created: u64,
    /// The revision that wrote this value.
    pub changed: u64,
    /// Writes since it was created.
    pub version: u64,
    /// The lease that it is attached to; 0: none.
    pub lease: i64,
}

/// Keys from the first one up to the end. An empty end: only the first; a single 0 byte: all from the first on.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Span {
    /// The first key.
    pub first: String,
    /// The end, which does not belong to it.
    pub end: String,
}

impl Span {
    /// A single key.
    pub fn key(key: impl Into<String>) -> Self {
        Self { first: key.into(), end: String::new() }
    }

    /// All keys that begin with a text, which ends with an ASCII character.
    pub fn prefix(prefix: &str) -> Self {
        let mut end = prefix.to_owned();
        let last = end.pop().map_or('\0', |last| char::from(last as u8 + 1));
        end.push(last);
        Self { first: prefix.to_owned(), end }
    }

    /// All keys.
    pub fn all() -> Self {
        Self { first: "\0".to_owned(), end: "\0".to_owned() }
    }

    /// Whether a key is in it.
    pub fn contains(&self, key: &str) -> bool {
        match self.end.as_str() {
            "" => key == self.first,
            "\0" => key >= self.first.as_str(),
            end => (self.first.as_str()..end).contains(&key),
        }
    }
}

/// What must be so for a transaction to succeed. A key that is missing has the numbers 0, and no value.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Condition {
    /// The key's version.
    Version(u64),
    /// The revision that created it.
    Created(u64),
    /// The revision that last changed it.
    Changed(u64),
    /// Its value.
    Value(String),
    /// Its lease.
    Lease(i64),
}

/// To read keys.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Range {
    /// Which.
    pub span: Span,
    /// At this revision; 0: now.
    pub revision: u64,
    /// At most so many; 0: all.
    pub limit: u64,
    /// Without their values.
    pub keys_only: bool,
    /// Only how many there are.
    pub count_only: bool,
    /// The one that was created last comes first.
    pub newest_first: bool,
}

/// To set a key.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Put {
    /// The key.
    pub key: String,
    /// Its new value.
    pub value: String,
    /// Its lease; 0: none.
    pub lease: i64,
    /// Whether the client wants to know what was there before.
    pub wants_before: bool,
    /// The key stays attached to the lease that it has.
    pub keeps_lease: bool,
}

/// To remove keys.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Delete {
    /// Which.
    pub span: Span,
    /// Whether the client wants to know what was there before.
    pub wants_before: bool,
}

/// One operation of a transaction.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Step {
    /// Reads.
    Range(Range),
    /// Sets a key.
    Put(Put),
    /// Removes keys.
    Delete(Delete),
}

/// Operations that take effect together.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Txn {
    /// If all of these hold, each for its key,
    pub conditions: Vec<(String, Condition)>,
    /// this is done,
    pub then: Vec<Step>,
    /// and otherwise this.
    pub otherwise: Vec<Step>,
}

/// A change of the store.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Write {
    /// The store begins to keep its history, as that of the cluster with this id. No client asks for it.
    Begin(u64),
    /// A transaction. A single put or deletion is one without conditions.
    Txn(Txn),
    /// Nobody needs the time before this revision any more.
    Compact(u64),
    /// A new lease.
    Grant {
        /// Its number.
        id: i64,
        /// How long it lives without a renewal, in seconds.
        ttl_s: i64,
    },
    /// Leases live on.
    Renew(Vec<i64>),
    /// A lease ends now, with its keys.
    Revoke(i64),
    /// From now on the store forgets what is older than so many seconds.
    Retain(u64),
}

/// What was read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Found {
    /// The store's revision when it was read.
    pub revision: u64,
    /// The keys.
    pub items: Vec<KeyValue>,
    /// Whether the limit has cut some off.
    pub more: bool,
    /// How many keys there are in the range.
    pub count: u64,
}

/// What a step of a transaction did.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StepResult {
    /// It read.
    Range(Found),
    /// It set a key.
    Put {
        /// The store's revision afterwards.
        revision: u64,
        /// What was there before, if the client wants to know.
        before: Option<KeyValue>,
    },
    /// It removed keys.
    Delete {
        /// The store's revision afterwards.
        revision: u64,
        /// How many.
        deleted: u64,
        /// What was there before, if the client wants to know.
        before: Vec<KeyValue>,
    },
}

/// What a write did.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WriteOutput {
    /// What was asked for.
    Done,
    /// Whether the conditions held, and what each step did.
    Txn(bool, Vec<StepResult>),
    /// How long the leases live from now on, in seconds; 0 if there is no such lease.
    Ttls(Vec<i64>),
}

/// The answer to a write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WriteResponse {
    /// The store's revision afterwards.
    pub revision: u64,
    /// What it did, or why it changed nothing: in etcd's words, which clients compare.
    pub outcome: Result<WriteOutput, String>,
}

impl fmt::Display for Span {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.end.as_str() {
            "" => f.write_str(&self.first),
            end => write!(f, "{}..{}", self.first.escape_debug(), end.escape_debug()),
        }
    }
}

impl fmt::Display for Range {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", if self.count_only { "count" } else { "get" }, self.span)?;
        let number = |name: &str, number: u64| if number > 0 { format!(" {name} {number}") } else { String::new() };
        let flag = |name: &'static str, is_set: bool| if is_set { name } else { "" };
        write!(f, "{}{}", number("at", self.revision), number("limit", self.limit))?;
        write!(f, "{}{}", flag(" without values", self.keys_only), flag(" newest first", self.newest_first))
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Range(range) => write!(f, "{range}"),
            Self::Put(put) => {
                write!(f, "put {}={}", put.key, put.value)?;
                if put.lease == 0 { Ok(()) } else { write!(f, " with lease {}", put.lease) }
            }
            Self::Delete(delete) => write!(f, "delete {}", delete.span),
        }
    }
}

impl fmt::Display for Txn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let steps = |steps: &[Step]| steps.iter().map(Step::to_string).collect::<Vec<_>>().join(", ");
        let conditions: Vec<_> =
            self.conditions.iter().map(|(key, condition)| format!("{key} {condition:?}")).collect();
        if conditions.is_empty() {
            return f.write_str(&steps(&self.then));
        }
        write!(f, "if {}: {}; else: {}", conditions.join(" and "), steps(&self.then), steps(&self.otherwise))
    }
}

impl fmt::Display for Write {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Begin(cluster) => write!(f, "begin the history of cluster {cluster:x}"),
            Self::Txn(txn) => write!(f, "{txn}"),
            Self::Compact(revision) => write!(f, "compact {revision}"),
            Self::Grant { id, ttl_s } => write!(f, "grant lease {id} for {ttl_s} s"),
            Self::Renew(ids) => write!(f, "renew leases {ids:?}"),
            Self::Revoke(id) => write!(f, "revoke lease {id}"),
            Self::Retain(seconds) => write!(f, "keep a history of {seconds} s"),
        }
    }
}

/// `k=v@5`: changed at revision 5.
impl fmt::Display for KeyValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}={}@{}", self.key, self.value, self.changed)
    }
}

impl fmt::Display for Found {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let items: Vec<_> = self.items.iter().map(KeyValue::to_string).collect();
        let more = if self.more { " and more" } else { "" };
        write!(f, "[{}{more}] of {} at revision {}", items.join(", "), self.count, self.revision)
    }
}

impl fmt::Display for WriteResponse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.outcome {
            Ok(WriteOutput::Done) => write!(f, "done")?,
            Ok(WriteOutput::Txn(true, _)) => write!(f, "succeeded")?,
            Ok(WriteOutput::Txn(false, did)) => write!(f, "missed {did:?}")?,
            Ok(WriteOutput::Ttls(ttls)) => write!(f, "for {ttls:?} s")?,
            Err(why) => write!(f, "refused: {why}")?,
        }
        write!(f, " at revision {}", self.revision)
    }
}
