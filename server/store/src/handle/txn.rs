//! Transactions: comparisons, and the operations to apply if they hold.

use bytes::Bytes;
use quorate_kv::api::{
    self, CompareResult, CompareTarget, DeleteRangeRequest, Operand, PutRequest, RangeRequest, Request, RequestOp,
    Response, TxnRequest,
};

use super::Store;
use super::backend::WriteKey;
use super::entry::{Entry, IntoValue, LeaseId, bytes_of, value_of};
use super::error::{Error, Result};
use super::range::{Range, RangeResult};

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

/// A condition of a [`Txn`]. The constructors that take an operand test for equality; [`less`](Self::less),
/// [`greater`](Self::greater) and [`not_equal`](Self::not_equal) change that.
#[derive(Clone, Debug)]
pub struct Compare(Result<api::Compare>);

/// An operation of a [`Txn`].
#[derive(Clone, Debug)]
pub struct Op {
    request: Result<Request>,
    /// For a read into [`TxnResult::ranges`].
    range: Option<Range>,
}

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
    /// What each [`Op::range`] of the applied branch has read, in order.
    pub ranges: Vec<RangeResult>,
    /// The entries that the operations [with their previous values](Op::with_previous) have replaced or deleted.
    pub previous: Vec<Entry>,
}

impl Store {
    /// Applies a transaction. A failed comparison is no error: see [`TxnResult::succeeded`].
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// let claim = Txn::new().when(Compare::absent("owner")).then(Op::put("owner", "ada")).otherwise(Op::get("owner"));
    /// assert!(store.txn(claim.clone()).await?.succeeded);
    /// assert!(!store.txn(claim).await?.succeeded);
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn txn(&self, txn: Txn) -> Result<TxnResult> {
        self.txn_with_key(txn, None).await
    }

    pub(super) async fn txn_with_key(&self, txn: Txn, key: Option<&WriteKey>) -> Result<TxnResult> {
        let compare = txn.when.into_iter().map(|compare| compare.0).collect::<Result<_>>()?;
        let (success, success_ranges) = Op::split(txn.then)?;
        let (failure, failure_ranges) = Op::split(txn.otherwise)?;
        let response = self.written(self.backend.txn(TxnRequest { compare, success, failure }, key).await)?;
        let ranges = if response.succeeded { success_ranges } else { failure_ranges };
        Ok(TxnResult::new(response, ranges))
    }
}

impl TxnResult {
    fn new(response: api::TxnResponse, ranges: Vec<Option<Range>>) -> Self {
        let revision = response.header.unwrap_or_default().revision.unsigned_abs();
        let mut result = Self {
            succeeded: response.succeeded,
            revision,
            entries: Vec::new(),
            deleted: 0,
            ranges: Vec::new(),
            previous: Vec::new(),
        };
        for (op, range) in response.responses.into_iter().zip(ranges) {
            match (op.response, range) {
                (Some(Response::Range(read)), Some(range)) => result.ranges.push(range.result(read, revision)),
                (Some(Response::Range(mut read)), None) => result.entries.push(read.kvs.pop().map(Entry::new)),
                (Some(Response::Put(put)), _) => result.previous.extend(put.prev_kv.map(Entry::new)),
                (Some(Response::DeleteRange(delete)), _) => {
                    result.deleted += delete.deleted.unsigned_abs();
                    result.previous.extend(delete.prev_kvs.into_iter().map(Entry::new));
                }
                _ => {}
            }
        }
        result
    }
}

impl Txn {
    /// A transaction without comparisons or operations.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// let both = store.txn(Txn::new().then(Op::get("a")).then(Op::get("b"))).await?;
    /// assert_eq!(both.entries, [None, None]);
    /// # Ok(()) }
    /// ```
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a comparison.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// let neither = Txn::new().when(Compare::absent("a")).when(Compare::absent("b"));
    /// assert!(store.txn(neither).await?.succeeded);
    /// # Ok(()) }
    /// ```
    pub fn when(mut self, compare: Compare) -> Self {
        self.when.push(compare);
        self
    }

    /// Adds an operation that is applied if all comparisons hold.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// let written = store.txn(Txn::new().then(Op::put("a", "1")).then(Op::put("b", "2"))).await?;
    /// assert_eq!(store.get("a").await?.ok_or("no a")?.mod_revision, written.revision);
    /// # Ok(()) }
    /// ```
    pub fn then(mut self, op: Op) -> Self {
        self.then.push(op);
        self
    }

    /// Adds an operation that is applied if a comparison fails.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// let initialize = Txn::new().when(Compare::exists("mode")).otherwise(Op::put("mode", "off"));
    /// assert!(!store.txn(initialize).await?.succeeded);
    /// assert!(store.get("mode").await?.is_some());
    /// # Ok(()) }
    /// ```
    pub fn otherwise(mut self, op: Op) -> Self {
        self.otherwise.push(op);
        self
    }
}

impl Compare {
    /// The key exists.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// let add_cart = Txn::new().when(Compare::exists("users/ada")).then(Op::put("carts/ada", ""));
    /// assert!(!store.txn(add_cart).await?.succeeded);
    /// # Ok(()) }
    /// ```
    pub fn exists(key: impl AsRef<[u8]>) -> Self {
        Self::new(bytes_of(key), CompareResult::Greater, Operand::CreateRevision(0))
    }

    /// The key does not exist.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// assert!(store.txn(Txn::new().when(Compare::absent("owner")).then(Op::put("owner", "ada"))).await?.succeeded);
    /// # Ok(()) }
    /// ```
    pub fn absent(key: impl AsRef<[u8]>) -> Self {
        Self::create_revision(key, 0)
    }

    /// The key has been neither written nor deleted since this entry was read.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// store.put("color", "red").await?;
    /// let color = store.get("color").await?.ok_or("no color")?;
    /// store.put("color", "red").await?;
    /// assert!(!store.txn(Txn::new().when(Compare::unchanged(&color))).await?.succeeded);
    /// # Ok(()) }
    /// ```
    pub fn unchanged(entry: &Entry) -> Self {
        Self::mod_revision(&entry.key, entry.mod_revision)
    }

    /// The key was last written at this revision; 0 means that it does not exist.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// let revision = store.put("color", "red").await?;
    /// assert!(store.txn(Txn::new().when(Compare::mod_revision("color", revision))).await?.succeeded);
    /// # Ok(()) }
    /// ```
    pub fn mod_revision(key: impl AsRef<[u8]>, revision: u64) -> Self {
        Self::new(bytes_of(key), CompareResult::Equal, Operand::ModRevision(signed(revision)))
    }

    /// The key was created at this revision; 0 means that it does not exist.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// let created = store.put("color", "red").await?;
    /// store.put("color", "amber").await?;
    /// assert!(store.txn(Txn::new().when(Compare::create_revision("color", created))).await?.succeeded);
    /// # Ok(()) }
    /// ```
    pub fn create_revision(key: impl AsRef<[u8]>, revision: u64) -> Self {
        Self::new(bytes_of(key), CompareResult::Equal, Operand::CreateRevision(signed(revision)))
    }

    /// The key exists and has this value.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// store.put("color", "red").await?;
    /// assert!(store.txn(Txn::new().when(Compare::value("color", "red"))).await?.succeeded);
    /// # Ok(()) }
    /// ```
    pub fn value(key: impl AsRef<[u8]>, value: impl IntoValue) -> Self {
        match value_of(key.as_ref(), value) {
            Ok(value) => Self::new(bytes_of(key), CompareResult::Equal, Operand::Value(value)),
            Err(error) => Self(Err(error)),
        }
    }

    /// The key has been written this often since it was created; 0 means that it does not exist.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// store.put("color", "red").await?;
    /// assert!(store.txn(Txn::new().when(Compare::version("color", 1))).await?.succeeded);
    /// # Ok(()) }
    /// ```
    pub fn version(key: impl AsRef<[u8]>, version: u64) -> Self {
        Self::new(bytes_of(key), CompareResult::Equal, Operand::Version(signed(version)))
    }

    /// The key has this lease; `None` means that it has none, or does not exist.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// store.put("color", "red").await?;
    /// assert!(store.txn(Txn::new().when(Compare::lease("color", None))).await?.succeeded);
    /// # Ok(()) }
    /// ```
    pub fn lease(key: impl AsRef<[u8]>, lease: Option<LeaseId>) -> Self {
        Self::new(bytes_of(key), CompareResult::Equal, Operand::Lease(lease.map_or(0, |lease| lease.0)))
    }

    /// Holds if the key's revision, version or value is less than the operand.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// let attempt = Txn::new().when(Compare::version("attempts", 3).less()).then(Op::put("attempts", ""));
    /// assert!(store.txn(attempt).await?.succeeded);
    /// # Ok(()) }
    /// ```
    #[must_use]
    pub fn less(self) -> Self {
        self.with_result(CompareResult::Less)
    }

    /// Holds if the key's revision, version or value is greater than the operand.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// store.put("release", "2027-02").await?;
    /// assert!(store.txn(Txn::new().when(Compare::value("release", "2027-01").greater())).await?.succeeded);
    /// # Ok(()) }
    /// ```
    #[must_use]
    pub fn greater(self) -> Self {
        self.with_result(CompareResult::Greater)
    }

    /// Holds if the key's revision, version, lease or value differs from the operand. Every comparison of a value
    /// fails if the key does not exist.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// store.put("state", "running").await?;
    /// assert!(store.txn(Txn::new().when(Compare::value("state", "done").not_equal())).await?.succeeded);
    /// # Ok(()) }
    /// ```
    #[must_use]
    pub fn not_equal(self) -> Self {
        self.with_result(CompareResult::NotEqual)
    }

    /// Takes the key as a prefix: the comparison must hold for all keys that have it. If there are none, it is made
    /// with a key that does not exist.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// let users = store.list("users/").await?;
    /// store.put("users/ada", "admin").await?;
    /// let none_written_since = Compare::mod_revision("users/", users.revision + 1).less().for_prefix();
    /// assert!(!store.txn(Txn::new().when(none_written_since)).await?.succeeded);
    /// # Ok(()) }
    /// ```
    #[must_use]
    pub fn for_prefix(self) -> Self {
        let Ok(compare) = &self.0 else { return self };
        let range = Range::prefix(&compare.key);
        self.for_range(range)
    }

    /// As [`for_prefix`](Self::for_prefix), for the keys of a range in place of the comparison's own key.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// let is_free = Compare::absent("").for_range(Range::new("slots/09".."slots/17"));
    /// assert!(store.txn(Txn::new().when(is_free).then(Op::put("slots/09", "ada"))).await?.succeeded);
    /// # Ok(()) }
    /// ```
    #[must_use]
    pub fn for_range(self, range: Range) -> Self {
        Self(self.0.map(|compare| api::Compare { key: range.key, range_end: range.range_end, ..compare }))
    }

    fn with_result(self, result: CompareResult) -> Self {
        Self(self.0.map(|compare| api::Compare { result: result.into(), ..compare }))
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
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// assert_eq!(store.txn(Txn::new().then(Op::get("color"))).await?.entries, [None]);
    /// # Ok(()) }
    /// ```
    pub fn get(key: impl AsRef<[u8]>) -> Self {
        Self::first_of(RangeRequest { key: bytes_of(key), ..RangeRequest::default() })
    }

    /// Reads a range into [`TxnResult::ranges`]. Its revision is that after the transaction, so put it after the
    /// writes.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// let add = Txn::new().then(Op::put("users/ada", "")).then(Op::range(Range::prefix("users/").limit(0)));
    /// assert_eq!(store.txn(add).await?.ranges[0].count, 1);
    /// # Ok(()) }
    /// ```
    pub fn range(range: Range) -> Self {
        Self { request: Ok(Request::Range(range.request())), range: Some(range) }
    }

    /// Writes a key.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// assert!(store.txn(Txn::new().then(Op::put("ports", Json([80, 443])))).await?.succeeded);
    /// # Ok(()) }
    /// ```
    pub fn put(key: impl AsRef<[u8]>, value: impl IntoValue) -> Self {
        Self::put_with_lease(key, value, LeaseId(0))
    }

    /// Writes a key that is deleted when the lease ends.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// let lease = store.grant_lease(Duration::from_secs(60)).await?;
    /// assert!(store.txn(Txn::new().then(Op::put_with_lease("results/7", "ok", lease.id))).await?.succeeded);
    /// # Ok(()) }
    /// ```
    pub fn put_with_lease(key: impl AsRef<[u8]>, value: impl IntoValue, LeaseId(lease): LeaseId) -> Self {
        let put = |value| Request::Put(PutRequest { key: bytes_of(&key), value, lease, ..PutRequest::default() });
        Self { request: value_of(key.as_ref(), value).map(put), range: None }
    }

    /// Deletes a key.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// store.put("jobs/7", "").await?;
    /// assert_eq!(store.txn(Txn::new().then(Op::delete("jobs/7")).then(Op::put("done/7", ""))).await?.deleted, 1);
    /// # Ok(()) }
    /// ```
    pub fn delete(key: impl AsRef<[u8]>) -> Self {
        Self::delete_range(Range::key(key))
    }

    /// Deletes all keys with a prefix.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// store.put("jobs/7", "").await?;
    /// assert_eq!(store.txn(Txn::new().then(Op::delete_prefix("jobs/"))).await?.deleted, 1);
    /// # Ok(()) }
    /// ```
    pub fn delete_prefix(prefix: impl AsRef<[u8]>) -> Self {
        Self::delete_range(Range::prefix(prefix))
    }

    /// Deletes all keys of a range. A range with a limit or a revision is [rejected](Error::Rejected).
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// store.put("logs/2026-12", "").await?;
    /// assert_eq!(store.txn(Txn::new().then(Op::delete_range(Range::new("logs/".."logs/2027")))).await?.deleted, 1);
    /// # Ok(()) }
    /// ```
    pub fn delete_range(range: Range) -> Self {
        let RangeRequest { key, range_end, limit, revision, count_only, .. } = range.request();
        if limit != 0 || revision != 0 || count_only {
            let why = "a deletion cannot have a limit or a revision; read the keys, and delete each of them";
            return Self { request: Err(Error::Rejected(why.to_owned())), range: None };
        }
        Self { request: Ok(Request::DeleteRange(DeleteRangeRequest { key, range_end, prev_kv: false })), range: None }
    }

    /// Makes a put or a deletion return what it replaces, in [`TxnResult::previous`].
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// store.put("color", "red").await?;
    /// let swapped = store.txn(Txn::new().then(Op::put("color", "amber").with_previous())).await?;
    /// assert_eq!(swapped.previous[0].value, "red");
    /// # Ok(()) }
    /// ```
    #[must_use]
    pub fn with_previous(mut self) -> Self {
        match &mut self.request {
            Ok(Request::Put(put)) => put.prev_kv = true,
            Ok(Request::DeleteRange(delete)) => delete.prev_kv = true,
            _ => {}
        }
        self
    }

    /// Reads the only key that a request returns into [`TxnResult::entries`].
    pub(super) fn first_of(request: RangeRequest) -> Self {
        Self { request: Ok(Request::Range(request)), range: None }
    }

    fn split(ops: Vec<Self>) -> Result<(Vec<RequestOp>, Vec<Option<Range>>)> {
        ops.into_iter().map(|op| Ok((RequestOp::from(op.request?), op.range))).collect()
    }
}

fn signed(number: u64) -> i64 {
    number.try_into().unwrap_or(i64::MAX)
}
