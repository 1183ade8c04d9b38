//! Keys, values, and the requests for them.

use std::fmt::{self, Display, Formatter};

use super::{joined, labeled, list, nonempty, nonzero, or_none, when};
use crate::api::kv::{
    Compare, CompareResult, Condition, Delete, Event, Format, Get, History, KeyValue, KvRequest, KvResponse, List,
    Malformed, Operand, Page, Put, Range, RangeResult, Set, SortOrder, SortTarget, Tag, Txn, TxnOp,
};
use crate::api::{ByteString, KeyRange};

/// Of a longer byte string, only the start, the end and the length are shown.
const SHOWN_BYTES_MAX: usize = 48;
/// Long keys often differ only at their end.
const SHOWN_END_BYTES: usize = 12;

impl Display for ByteString {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        if self.len() <= SHOWN_BYTES_MAX {
            return write!(f, "\"{}\"", self.escape_ascii());
        }
        let start = self[..SHOWN_BYTES_MAX - SHOWN_END_BYTES].escape_ascii();
        let end = self[self.len() - SHOWN_END_BYTES..].escape_ascii();
        write!(f, "\"{start}…{end}\" ({} B)", self.len())
    }
}

impl Display for KeyRange {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Self { key, end } = self;
        match self.as_prefix() {
            _ if self.is_single_key() => key.fmt(f),
            Some(prefix) if prefix.is_empty() => f.write_str("all keys"),
            Some(prefix) => write!(f, "the prefix {prefix}"),
            None if **end == [0] => write!(f, "the keys from {key} on"),
            None => write!(f, "the keys from {key} to before {end}"),
        }
    }
}

impl Display for KeyValue {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Self { key, value, create_revision, mod_revision, version, lease } = self;
        let lease = nonzero(", lease", *lease);
        write!(
            f,
            "{key} = {value} (created at {create_revision}, modified at {mod_revision}, version {version}{lease})"
        )
    }
}

impl Display for Event {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Self { key, revision, kv, prev_kv } = self;
        let previous = labeled(", previously", prev_kv.as_ref());
        match kv {
            Some(kv) => write!(f, "put {kv} at revision {revision}{previous}"),
            None => write!(f, "delete {key} at revision {revision}{previous}"),
        }
    }
}

impl Display for KvRequest {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Range(range) => range.fmt(f),
            Self::RangeStream { range, pause_ms: 0 } => write!(f, "{range}, as a stream"),
            Self::RangeStream { range, pause_ms } => write!(f, "{range}, as a stream with pauses of {pause_ms} ms"),
            Self::Put(put) => put.fmt(f),
            Self::Delete(delete) => delete.fmt(f),
            Self::Txn(txn) => txn.fmt(f),
            Self::Compact { revision, physical } => {
                write!(f, "compact to revision {revision}{}", when(*physical, ", physically"))
            }
            Self::Get(Get { key, revision, stale, conditions }) => {
                let revision = labeled(" at revision", *revision);
                write!(f, "get {key}{revision}{}{}", nonempty(",", conditions), when(*stale, ", stale"))
            }
            Self::Set(set) => set.fmt(f),
            Self::Remove { key, condition } => write!(f, "delete {key}{}", labeled(",", condition.as_ref())),
            Self::List(list) => list.fmt(f),
            Self::History(History { key, limit, before, stale }) => {
                let before = labeled(" before revision", *before);
                write!(f, "get the history of {key}{before}{}{}", page_limit(*limit), when(*stale, ", stale"))
            }
            Self::Malformed(malformed) => malformed.fmt(f),
        }
    }
}

impl Display for Range {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let target = match self.sort_target {
            SortTarget::Key => "key",
            SortTarget::Version => "version",
            SortTarget::Create => "create_revision",
            SortTarget::Mod => "mod_revision",
            SortTarget::Value => "value",
        };
        write!(f, "get {}{}{}", self.range, nonzero(" at revision", self.revision), nonzero(", limit", self.limit))?;
        match self.sort_order {
            SortOrder::None if self.sort_target == SortTarget::Key => {}
            SortOrder::None => write!(f, ", by {target}")?,
            SortOrder::Ascend => write!(f, ", ascending by {target}")?,
            SortOrder::Descend => write!(f, ", descending by {target}")?,
        }
        let options = [
            &nonzero(", mod_revision >=", self.min_mod_revision),
            &nonzero(", mod_revision <=", self.max_mod_revision),
            &nonzero(", create_revision >=", self.min_create_revision),
            &nonzero(", create_revision <=", self.max_create_revision),
            when(self.keys_only, ", keys only"),
            when(self.count_only, ", count only"),
            when(self.serializable, ", serializable"),
        ];
        f.write_str(&options.concat())
    }
}

impl Display for Put {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Self { key, value, lease, prev_kv, ignore_value, ignore_lease } = self;
        let options = [
            &nonzero(" with lease", *lease),
            when(*ignore_value, ", keeping the value"),
            when(*ignore_lease, ", keeping the lease"),
            when(*prev_kv, ", returning the previous value"),
        ];
        write!(f, "put {key} = {value}{}", options.concat())
    }
}

impl Display for Delete {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "delete {}{}", self.range, when(self.prev_kv, ", returning the previous values"))
    }
}

impl Display for Txn {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let branch = |ops: &[TxnOp]| if ops.is_empty() { "nothing".to_owned() } else { joined(ops, "; ") };
        f.write_str("txn (")?;
        if !self.compare.is_empty() {
            write!(f, "if {} then ", list(&self.compare))?;
        }
        f.write_str(&branch(&self.success))?;
        if !self.failure.is_empty() {
            write!(f, " else {}", branch(&self.failure))?;
        }
        f.write_str(")")
    }
}

impl Display for TxnOp {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Range(range) => range.fmt(f),
            Self::Put(put) => put.fmt(f),
            Self::Delete(delete) => delete.fmt(f),
            Self::Txn(txn) => txn.fmt(f),
        }
    }
}

impl Display for Compare {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let (target, operand): (_, &dyn Display) = match &self.operand {
            Operand::Version(version) => ("version", version),
            Operand::CreateRevision(revision) => ("create_revision", revision),
            Operand::ModRevision(revision) => ("mod_revision", revision),
            Operand::Value(value) => ("value", value),
            Operand::Lease(lease) => ("lease", lease),
        };
        let sign = match self.result {
            CompareResult::Equal => "=",
            CompareResult::Greater => ">",
            CompareResult::Less => "<",
            CompareResult::NotEqual => "!=",
        };
        write!(f, "{target} of {} {sign} {operand}", self.range)
    }
}

impl Display for Set {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Self { key, value, format, condition, lease, ttl_s } = self;
        let format = match format {
            Format::Json => "a document",
            Format::RawJson => "the bytes of a document",
            Format::Raw => "bytes",
        };
        write!(f, "put {key} = {value} as {format}{}", nonzero(" with lease", *lease))?;
        if *ttl_s != 0 {
            write!(f, " for {ttl_s} s")?;
        }
        f.write_str(&labeled(",", condition.as_ref()))
    }
}

impl Display for Condition {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::IfMatch(tags) if tags.is_empty() => f.write_str("if it exists"),
            Self::IfNoneMatch(tags) if tags.is_empty() => f.write_str("unless it exists"),
            Self::IfMatch(tags) => write!(f, "if it matches {}", joined(tags, " or ")),
            Self::IfNoneMatch(tags) => write!(f, "unless it matches {}", joined(tags, " or ")),
        }
    }
}

impl Display for Tag {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Strong(revision) => write!(f, "the tag of revision {revision}"),
            Self::Bare(revision) => write!(f, "revision {revision}"),
            Self::Weak(revision) => write!(f, "the weak tag of revision {revision}"),
            Self::Foreign(revision) => write!(f, "another cluster's tag of revision {revision}"),
        }
    }
}

impl Display for List {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Self { prefix, limit, after, revision, cursor, keys_only, delimiter, stale } = self;
        let options = [
            &labeled(" after", after.as_ref()),
            &labeled(" at revision", revision.filter(|revision| *revision != 0)),
            when(*revision == Some(0), " at the current revision"),
            when(cursor.is_some(), ", from a cursor"),
            &page_limit(*limit),
            &labeled(", delimiter", Some(delimiter).filter(|delimiter| !delimiter.is_empty())),
            when(*keys_only, ", keys only"),
            when(*stale, ", stale"),
        ];
        write!(f, "list the prefix {prefix}{}", options.concat())
    }
}

impl Display for Malformed {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Rest { line, headers, body, problem } => {
                write!(f, "send the malformed request `{line}`")?;
                for (name, value) in *headers {
                    write!(f, ", header `{name}: {value}`")?;
                }
                write!(f, ", body `{body}`, expecting the problem {problem}")
            }
            Self::UnknownSortOrder => f.write_str("get a key in an unknown sort order"),
            Self::UnknownSortTarget => f.write_str("get a key by an unknown sort target"),
            Self::EmptyTxnOp => f.write_str("txn with an empty operation"),
        }
    }
}

impl Display for KvResponse {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "revision {}", self.revision())?;
        match self {
            Self::Range(RangeResult { kvs, more, count, .. }) => {
                write!(f, ", count {count}{}{}", when(*more, ", more to come"), nonempty(":", kvs))
            }
            Self::Put { prev_kv, .. } => f.write_str(&labeled(", previously", prev_kv.as_ref())),
            Self::Delete { deleted, prev_kvs, .. } => write!(f, ", {deleted} deleted{}", nonempty(":", prev_kvs)),
            Self::Txn { succeeded, responses, .. } => {
                let branch = if *succeeded { "succeeded" } else { "comparison failed" };
                write!(f, ", {branch} (responses: {})", joined(responses, "; "))
            }
            Self::Compact { .. } => Ok(()),
            Self::Get { kv: Some(kv), .. } => write!(f, ": {kv}"),
            Self::Get { kv: None, .. } => f.write_str(", no such key"),
            Self::NotModified { kv, .. } => write!(f, ", not modified: {kv}"),
            Self::ConditionFailed { mod_revision, .. } => {
                write!(f, ", condition failed (the key's mod_revision is {})", or_none(*mod_revision))
            }
            Self::Set { create_revision, version, lease, .. } => {
                write!(f, ", created at {create_revision}, version {version}{}", nonzero(", lease", *lease))
            }
            Self::Page(Page { kvs, prefixes, next, .. }) => {
                let page = if next.is_some() { "a page with a cursor" } else { "the last page" };
                write!(f, ", {page}: {}{}", list(kvs), nonempty("; prefixes", prefixes))
            }
            Self::History { begins, changes, next, .. } => {
                let next = labeled(", next page before", *next);
                write!(f, ", history since revision {begins}{next}: {}", list(changes))
            }
        }
    }
}

/// The `limit` of a REST page, if it has one.
pub(super) fn page_limit(limit: Option<usize>) -> String {
    if limit == Some(usize::MAX) { ", no limit".to_owned() } else { labeled(", limit", limit) }
}
