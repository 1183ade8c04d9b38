//! Transactions: comparisons, and the operations to apply if they hold.

use quorate::Bytes;
use quorate_kv::api::{
    self, CompareResult, CompareTarget, DeleteRangeRequest, Operand, PutRequest, RangeRequest, Request, RequestOp,
    Response, TxnRequest,
};

use super::Store;
use super::entry::{Entry, IntoValue, LeaseId, bytes_of, value_of};
use super::error::Result;
use crate::util::prefix::prefix_bounds;

/// An atomic step: if all comparisons hold, apply one list of operations, and otherwise another. All its changes have
/// one revision. It may write a key only once, and by default has at most 128 comparisons and 128 operations.
///
/// ```
/// use quorate_store::{Compare, Json, Op, Txn};
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let store = quorate_store::Store::builder(quorate_store::NodeConfig::in_memory("n1")).start().await?;
/// store.put("visits", Json(41)).await?;
/// loop {
///     let entry = store.get("visits").await?.ok_or("no counter")?;
///     let add = Op::put("visits", Json(entry.json::<u64>()? + 1));
///     if store.txn(Txn::new().when(Compare::unchanged(&entry)).then(add)).await?.succeeded {
///         break;
///     }
/// }
/// # assert_eq!(store.get("visits").await?.ok_or("no counter")?.value, "42");
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug, Default)]
#[must_use = "a transaction does nothing until it is passed to Store::txn"]
pub struct Txn {
    when: Vec<Compare>,
    then: Vec<Op>,
    otherwise: Vec<Op>,
}

/// A condition of a [`Txn`].
#[derive(Clone, Debug)]
pub struct Compare(Result<api::Compare>);

/// An operation of a [`Txn`].
#[derive(Clone, Debug)]
pub struct Op(Result<Request>);

/// The result of a [`Txn`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[must_use = "the comparisons may have failed: check `succeeded`"]
pub struct TxnResult {
    /// Whether all comparisons held.
    pub succeeded: bool,
    /// The store's revision after the transaction.
    pub revision: u64,
    /// What each [`Op::get`] of the applied branch has read, in order.
    pub entries: Vec<Option<Entry>>,
    /// The number of deleted keys.
    pub deleted: u64,
}

impl Store {
    /// Applies a transaction. A failed comparison is no error: see [`TxnResult::succeeded`].
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn txn(&self, txn: Txn) -> Result<TxnResult> {
        let ops = |ops: Vec<Op>| ops.into_iter().map(|op| op.0.map(RequestOp::from)).collect::<Result<_>>();
        let compare = txn.when.into_iter().map(|compare| compare.0).collect::<Result<_>>()?;
        let request = TxnRequest { compare, success: ops(txn.then)?, failure: ops(txn.otherwise)? };
        let response = self.backend.txn(request).await?;
        let revision = response.header.unwrap_or_default().revision.unsigned_abs();
        let mut result = TxnResult { succeeded: response.succeeded, revision, entries: Vec::new(), deleted: 0 };
        for op in response.responses {
            match op.response {
                Some(Response::Range(mut range)) => result.entries.push(range.kvs.pop().map(Entry::new)),
                Some(Response::DeleteRange(delete)) => result.deleted += delete.deleted.unsigned_abs(),
                _ => {}
            }
        }
        Ok(result)
    }
}

impl Txn {
    /// A transaction without comparisons or operations.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a comparison.
    pub fn when(mut self, compare: Compare) -> Self {
        self.when.push(compare);
        self
    }

    /// Adds an operation that is applied if all comparisons hold.
    pub fn then(mut self, op: Op) -> Self {
        self.then.push(op);
        self
    }

    /// Adds an operation that is applied if a comparison fails.
    pub fn otherwise(mut self, op: Op) -> Self {
        self.otherwise.push(op);
        self
    }
}

impl Compare {
    /// The key exists.
    pub fn exists(key: impl AsRef<[u8]>) -> Self {
        Self::new(bytes_of(key), CompareResult::Greater, Operand::CreateRevision(0))
    }

    /// The key does not exist.
    pub fn absent(key: impl AsRef<[u8]>) -> Self {
        Self::create_revision(key, 0)
    }

    /// The key has been neither written nor deleted since this entry was read.
    pub fn unchanged(entry: &Entry) -> Self {
        Self::mod_revision(&entry.key, entry.mod_revision)
    }

    /// The key was last written at this revision; 0 means that it does not exist.
    pub fn mod_revision(key: impl AsRef<[u8]>, revision: u64) -> Self {
        Self::new(bytes_of(key), CompareResult::Equal, Operand::ModRevision(revision.cast_signed()))
    }

    /// The key was created at this revision; 0 means that it does not exist.
    pub fn create_revision(key: impl AsRef<[u8]>, revision: u64) -> Self {
        Self::new(bytes_of(key), CompareResult::Equal, Operand::CreateRevision(revision.cast_signed()))
    }

    /// The key exists and has this value.
    pub fn value(key: impl AsRef<[u8]>, value: impl IntoValue) -> Self {
        match value_of(key.as_ref(), value) {
            Ok(value) => Self::new(bytes_of(key), CompareResult::Equal, Operand::Value(value)),
            Err(error) => Self(Err(error)),
        }
    }

    fn new(key: Bytes, result: CompareResult, operand: Operand) -> Self {
        let target = match operand {
            Operand::Version(_) => CompareTarget::Version,
            Operand::CreateRevision(_) => CompareTarget::Create,
            Operand::ModRevision(_) => CompareTarget::Mod,
            Operand::Value(_) => CompareTarget::Value,
            Operand::Lease(_) => CompareTarget::Lease,
        };
        Self(Ok(api::Compare {
            result: result.into(),
            target: target.into(),
            key,
            operand: Some(operand),
            range_end: Bytes::new(),
        }))
    }
}

impl Op {
    /// Reads a key into [`TxnResult::entries`].
    pub fn get(key: impl AsRef<[u8]>) -> Self {
        Self(Ok(Request::Range(RangeRequest { key: bytes_of(key), ..RangeRequest::default() })))
    }

    /// Writes a key.
    pub fn put(key: impl AsRef<[u8]>, value: impl IntoValue) -> Self {
        Self::put_with_lease(key, value, LeaseId(0))
    }

    /// Writes a key that is deleted when the lease ends.
    pub fn put_with_lease(key: impl AsRef<[u8]>, value: impl IntoValue, LeaseId(lease): LeaseId) -> Self {
        let put = |value| Request::Put(PutRequest { key: bytes_of(&key), value, lease, ..PutRequest::default() });
        Self(value_of(key.as_ref(), value).map(put))
    }

    /// Deletes a key.
    pub fn delete(key: impl AsRef<[u8]>) -> Self {
        Self::delete_range((bytes_of(key), Bytes::new()))
    }

    /// Deletes all keys with a prefix.
    pub fn delete_prefix(prefix: impl AsRef<[u8]>) -> Self {
        Self::delete_range(prefix_bounds(&bytes_of(prefix)))
    }

    fn delete_range((key, range_end): (Bytes, Bytes)) -> Self {
        Self(Ok(Request::DeleteRange(DeleteRangeRequest { key, range_end, ..DeleteRangeRequest::default() })))
    }
}
