//! The machine versions of [`Kv`](crate::Kv). A cluster uses the newest one that all of its members support.

/// Machine version 0 has JSON documents with conditional puts and deletes.
pub const V0_DOCUMENTS: u32 = 0;
/// Machine version 1 added the history, transactions and leases.
pub const V1_HISTORY: u32 = 1;
/// Machine version 2 added [`Settings`](crate::Settings), the [`MemberRegistry`](crate::MemberRegistry), idempotency
/// keys, and etcd's revisions below 2.
pub const V2_QUOTAS: u32 = 2;
/// Machine version 3 added [authentication](crate::auth).
pub const V3_AUTH: u32 = 3;
/// Machine version 4 bounded the work of `apply`: transactions have a [budget](crate::Settings::work_max), large
/// deletes are [swept](crate::PendingDelete) in steps, compaction resumes within a revision, revoked leases leave no
/// rows, each user has a share of the idempotency records, and renewing a lease needs a permission.
pub const V4_WORK_BUDGET: u32 = 4;
/// Machine version 5 gave all puts, and all deletes of a key, one encoding.
pub const V5_ONE_PUT_ENCODING: u32 = 5;
/// Machine version 6 added what a migration from etcd needs.
pub const V6_ETCD_MIGRATION: u32 = 6;
/// Machine version 7 made a batch of writes perform the background work that it causes, lets a compaction drop the
/// values that a large compacted revision replaced, scales the work budget of transactions with many operations, and
/// lets a watch start at the revision to which a restore has jumped.
pub const V7_COMPACTION_PACE: u32 = 7;
/// Machine version 8 lets a restore from an archive jump past the revisions of all earlier clusters.
pub const V8_ARCHIVE_RESTORE: u32 = 8;
/// Machine version 9 starts the history with the first write, keeps its size limit below the quota, and
/// [changes single settings](crate::LimitsChange) atomically.
pub const V9_COMPLETE_HISTORY: u32 = 9;
