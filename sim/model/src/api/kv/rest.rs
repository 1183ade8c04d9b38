//! The requests under `/kv` and `/history` that etcd's API does not have.

use super::etcd::KeyValue;
use crate::api::ByteString;

/// `GET /kv/{key}`.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Get {
    pub key: ByteString,
    pub revision: Option<i64>,
    pub stale: bool,
    /// At most one of each kind, `If-Match` first.
    pub conditions: Vec<Condition>,
}

/// `PUT /kv/{key}`.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Set {
    pub key: ByteString,
    pub value: ByteString,
    pub format: Format,
    pub condition: Option<Condition>,
    /// With a TTL, this is 0 in a client's request, and the id of the new lease in the log.
    pub lease: i64,
    pub ttl_s: i64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Format {
    /// A document. White space around it is not stored.
    #[default]
    Json,
    /// `application/octet-stream` that is exactly a document.
    RawJson,
    /// Any other `application/octet-stream`.
    Raw,
}

/// A header with its tags; none stands for `*`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Condition {
    IfMatch(Vec<Tag>),
    IfNoneMatch(Vec<Tag>),
}

/// An entity tag, with the `mod_revision` that it names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tag {
    /// As the server sends it.
    Strong(i64),
    /// Without the cluster.
    Bare(i64),
    Weak(i64),
    /// Of another cluster.
    Foreign(i64),
}

/// `GET /kv`.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct List {
    pub prefix: ByteString,
    /// `usize::MAX` is `all`.
    pub limit: Option<usize>,
    pub after: Option<ByteString>,
    /// 0 is `now`.
    pub revision: Option<i64>,
    /// The `next` of the previous page. It is sent instead of `after` and `revision`, which say what it must mean.
    pub cursor: Option<String>,
    pub keys_only: bool,
    pub delimiter: ByteString,
    pub stale: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Page {
    pub revision: i64,
    pub kvs: Vec<KeyValue>,
    pub prefixes: Vec<ByteString>,
    /// An opaque cursor. The model's is empty.
    pub next: Option<String>,
}

/// `GET /history/{key}`.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct History {
    pub key: ByteString,
    pub limit: Option<usize>,
    pub before: Option<i64>,
    pub stale: bool,
}

terse_debug!(Get: key revision stale conditions);
terse_debug!(Set: key value format condition lease ttl_s);
terse_debug!(List: prefix limit after revision cursor keys_only delimiter stale);
terse_debug!(History: key limit before stale);

impl Condition {
    /// `If-Match` compares strongly, and `If-None-Match` weakly (RFC 9110 §13.1).
    pub(crate) fn holds(&self, kv: Option<&KeyValue>) -> bool {
        let (Self::IfMatch(tags) | Self::IfNoneMatch(tags)) = self;
        let is_if_match = matches!(self, Self::IfMatch(_));
        let names = |tag: &Tag, kv: &KeyValue| match *tag {
            Tag::Strong(revision) | Tag::Bare(revision) => revision == kv.mod_revision,
            Tag::Weak(revision) => revision == kv.mod_revision && !is_if_match,
            Tag::Foreign(_) => false,
        };
        kv.is_some_and(|kv| tags.is_empty() || tags.iter().any(|tag| names(tag, kv))) == is_if_match
    }
}

impl Page {
    /// The last key or prefix.
    pub fn last(&self) -> Option<&ByteString> {
        self.kvs.last().map(|kv| &kv.key).max(self.prefixes.last())
    }

    pub(super) fn allows(&self, received: &Self) -> bool {
        let last = received.last();
        let has_more = self.next.is_some() || self.last() > last;
        received.revision == self.revision
            && received.next.is_some() == has_more
            && (last.is_some() || !has_more)
            && self.kvs.iter().take_while(|kv| Some(&kv.key) <= last).eq(&received.kvs)
            && self.prefixes.iter().take_while(|prefix| Some(*prefix) <= last).eq(&received.prefixes)
    }
}
