//! etcd's KV service. The structs have all fields of its messages.

use std::fmt;

use crate::api::bytes::{ByteString, KeyRange};

#[derive(Clone, Default, PartialEq, Eq)]
pub struct KeyValue {
    pub key: ByteString,
    pub value: ByteString,
    pub create_revision: i64,
    pub mod_revision: i64,
    pub version: i64,
    pub lease: i64,
}

/// A change of one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    pub key: ByteString,
    pub revision: i64,
    /// `None` for a delete.
    pub kv: Option<KeyValue>,
    pub prev_kv: Option<KeyValue>,
}

#[derive(Clone, Default, PartialEq, Eq)]
pub struct Range {
    pub range: KeyRange,
    pub limit: i64,
    pub revision: i64,
    pub sort_order: SortOrder,
    pub sort_target: SortTarget,
    pub serializable: bool,
    pub keys_only: bool,
    pub count_only: bool,
    pub min_mod_revision: i64,
    pub max_mod_revision: i64,
    pub min_create_revision: i64,
    pub max_create_revision: i64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SortOrder {
    #[default]
    None,
    Ascend,
    Descend,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SortTarget {
    #[default]
    Key,
    Version,
    Create,
    Mod,
    Value,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RangeResult {
    pub revision: i64,
    pub kvs: Vec<KeyValue>,
    pub more: bool,
    pub count: i64,
}

#[derive(Clone, Default, PartialEq, Eq)]
pub struct Put {
    pub key: ByteString,
    pub value: ByteString,
    pub lease: i64,
    pub prev_kv: bool,
    pub ignore_value: bool,
    pub ignore_lease: bool,
}

#[derive(Clone, Default, PartialEq, Eq)]
pub struct Delete {
    pub range: KeyRange,
    pub prev_kv: bool,
}

#[derive(Clone, Default, PartialEq, Eq)]
pub struct Txn {
    pub compare: Vec<Compare>,
    pub success: Vec<TxnOp>,
    pub failure: Vec<TxnOp>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TxnOp {
    Range(Range),
    Put(Put),
    Delete(Delete),
    Txn(Txn),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Compare {
    pub range: KeyRange,
    pub result: CompareResult,
    pub operand: Operand,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CompareResult {
    Equal,
    Greater,
    Less,
    NotEqual,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Operand {
    Version(i64),
    CreateRevision(i64),
    ModRevision(i64),
    Value(ByteString),
    Lease(i64),
}

terse_debug!(Range: range limit revision sort_order sort_target serializable keys_only count_only min_mod_revision
    max_mod_revision min_create_revision max_create_revision);
terse_debug!(Put: key value lease prev_kv ignore_value ignore_lease);
terse_debug!(Delete: range prev_kv);
terse_debug!(Txn: compare success failure);

impl fmt::Debug for KeyValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { key, value, create_revision, mod_revision, version, lease } = self;
        write!(f, "{key:?}={value:?} (create {create_revision}, mod {mod_revision}, version {version}")?;
        if *lease == 0 { f.write_str(")") } else { write!(f, ", lease {lease})") }
    }
}

impl SortOrder {
    /// In the order of their numbers, as for the other enums.
    pub const ALL: [Self; 3] = [Self::None, Self::Ascend, Self::Descend];
}

impl SortTarget {
    pub const ALL: [Self; 5] = [Self::Key, Self::Version, Self::Create, Self::Mod, Self::Value];
}

impl CompareResult {
    pub const ALL: [Self; 4] = [Self::Equal, Self::Greater, Self::Less, Self::NotEqual];
}

impl Range {
    /// The current keys of a range, in order.
    pub fn of(range: KeyRange) -> Self {
        Self { range, ..Self::default() }
    }

    /// Whether it neither sorts nor filters.
    pub fn is_in_key_order(&self) -> bool {
        [self.min_mod_revision, self.max_mod_revision, self.min_create_revision, self.max_create_revision] == [0; 4]
            && self.sort_target == SortTarget::Key
            && self.sort_order != SortOrder::Descend
    }

    /// Whether `RangeStream` accepts it: a sort target counts only with a sort order.
    pub fn can_stream(&self) -> bool {
        let sort_target = if self.sort_order == SortOrder::None { SortTarget::Key } else { self.sort_target };
        Self { sort_target, ..self.clone() }.is_in_key_order()
    }
}

impl Txn {
    /// A transaction without comparisons.
    pub fn of(success: impl IntoIterator<Item = TxnOp>) -> Self {
        Self { success: success.into_iter().collect(), ..Self::default() }
    }

    /// The operations of both branches.
    pub fn ops(&self) -> impl Iterator<Item = &TxnOp> {
        self.success.iter().chain(&self.failure)
    }

    /// Whether it needs no log entry.
    pub fn only_reads(&self) -> bool {
        self.ops().all(|op| matches!(op, TxnOp::Range(_)))
    }
}

impl TxnOp {
    /// This operation and, if it is a transaction, those of all its branches at any depth.
    pub fn flattened(&self) -> Vec<&Self> {
        let nested = if let Self::Txn(txn) = self { txn.ops().flat_map(Self::flattened).collect() } else { Vec::new() };
        [vec![self], nested].concat()
    }
}
