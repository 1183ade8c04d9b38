//! Operations on the cluster as a whole: membership changes, maintenance (alarms, defragmentation, hashing), backups,
//! queries that fan out to all members, and the leader's background tasks.

mod backup;
mod cutover;
mod etcd_snapshot;
mod fanout;
mod leader_tasks;
mod maintenance;
mod members;
mod public_position;
mod scrub;

pub(super) use self::cutover::CutoverState;
pub use self::cutover::EtcdSeal;
pub(super) use self::etcd_snapshot::ETCD_SNAPSHOTS_MAX;
pub(crate) use self::etcd_snapshot::SnapshotPiece;
pub(super) use self::fanout::{FanoutResult, FanoutTopic, MemberResponse};
pub(crate) use self::members::{MemberInfo, MemberTable};
