//! What the store does beside the [commands](crate::Command) of the first version: transactions, compaction, leases.
//!
//! Both are told apart by their first byte: the fields of an action have other numbers than those of a command. A machine of version 0 answers an
//! action as a malformed command, so no action may be proposed before all members have [its version](Action::version).

pub(crate) mod condition;
pub(crate) mod legacy;
pub(crate) mod put;

use bytes::Bytes;
use prost::Message as _;

use quorate_core::{Context, StateMut, Work};

use self::legacy::proto::{Missed, PutDone};
use crate::api::{TxnRequest, TxnResponse};
use crate::lease::expiry;
use crate::mvcc::state::{self, HistoryState, RetentionDue};
use crate::mvcc::{retention, sweep};
use crate::rows::RevisionCounter;
use crate::{Condition, KvError, LastBackup, Malformed, MemberRegistry, Put, Retention, Settings, rows, stats, txn};

/// A write to the store.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Action {
    /// Lets the history begin, if there is none. Every other action but `NoteBackup` does that, too. An empty store gets revision 1, since 0 means "now" to
    /// clients of etcd's API.
    ///
    /// It also says whose store this is. If it was that of another cluster, its revisions go on [far above](crate::SKIPPED_BY_NEW_CLUSTER): clients may
    /// remember later ones than it has, from before a restore.
    Begin {
        /// The id of the cluster.
        cluster: u64,
    },
    /// Several operations in one revision.
    Txn(TxnRequest),
    /// Drops the history before a revision.
    Compact {
        /// The oldest revision that can still be read afterwards.
        revision: i64,
    },
    /// Sets how much of the history is kept from now on.
    Retain(Retention),
    /// Makes a lease.
    Grant {
        /// Its id: not 0, and not that of another lease.
        id: i64,
        /// Its time to live in seconds; raised to [`TTL_S_MIN`](crate::TTL_S_MIN).
        ttl_s: i64,
    },
    /// Renews leases.
    Renew {
        /// Their ids.
        ids: Vec<i64>,
    },
    /// Ends a lease, and deletes its keys.
    Revoke {
        /// Its id.
        id: i64,
    },
    /// Sets the limits of the store.
    Configure(Settings),
    /// Replaces the roll by its next edition.
    Enrol(MemberRegistry),
    /// Sets one key to any bytes, or with a lease.
    Put(Put),
    /// Notes a backup. It lets no history begin, and no alarm refuses it.
    NoteBackup(LastBackup),
    /// Tells a large store what it had before its first settings.
    Counted {
        /// The result of [`uncounted_bytes`](crate::uncounted_bytes).
        bytes: u64,
    },
    /// Tells a store whose history is still empty how large its volume is. Until it gets a [`Retention`], its history may then take an eighth of
    /// that, and a quarter of a quota above 4 GiB.
    NoteVolume {
        /// The size of the volume.
        bytes: u64,
    },
}

/// The machine's answer to an [`Action`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Answer {
    /// The store's revision afterwards.
    pub revision: u64,
    /// What was done, or why nothing was changed.
    pub outcome: Result<Done, KvError>,
}

/// What an [`Action`] did.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Done {
    /// There is nothing more to say: it began, compacted, or revoked.
    Done,
    /// The answers of a transaction.
    Txn(TxnResponse),
    /// A transaction was carried out, but its answers would have taken too much memory.
    Unanswered {
        /// Whether its conditions held.
        succeeded: bool,
    },
    /// The times to live of the leases that were granted or renewed, in their order, in seconds; 0 if there is no such lease.
    Ttls(Vec<i64>),
    /// The key of a [`Put`] has its new value.
    Put {
        /// The revision at which it was created.
        create_revision: u64,
        /// Writes since then, this one included.
        version: u64,
    },
    /// The condition of a [`Put`] did not hold, and nothing was changed.
    Missed {
        /// The revision that last changed the key; `None` if it is not there.
        mod_revision: Option<u64>,
    },
}

pub(crate) const UNKNOWN_PARTS: Malformed = Malformed("an action with parts that this version does not know");
/// The least field number of an action.
const FIRST_FIELD: u8 = 4;

impl Action {
    /// Whether these bytes are an action, if they are anything.
    pub(crate) fn begins(bytes: &Bytes) -> bool {
        bytes.first().is_some_and(|tag| tag >> 3 >= FIRST_FIELD)
    }

    /// The first version of the machine that knows it.
    pub fn version(&self) -> u32 {
        match self {
            Self::Configure(settings) if settings.work_max != Settings::WORK_MAX => crate::BOUNDED,
            Self::Counted { .. } | Self::NoteVolume { .. } => crate::BOUNDED,
            Self::Configure(_) | Self::Enrol(_) | Self::Put(_) | Self::NoteBackup(_) => crate::QUOTAS,
            _ => crate::HISTORY,
        }
    }

    /// The action as bytes.
    pub fn encode(&self) -> Bytes {
        let action = match self.clone() {
            Self::Begin { cluster } => proto::Kind::Begin(proto::Begin { cluster }),
            Self::Txn(txn) => proto::Kind::Txn(txn),
            Self::Compact { revision } => proto::Kind::Compact(proto::Compact { revision }),
            Self::Retain(Retention { seconds, bytes }) => proto::Kind::Retain(proto::Retain { seconds, bytes }),
            Self::Grant { id, ttl_s } => proto::Kind::Grant(proto::Grant { id, ttl_s }),
            Self::Renew { ids } => proto::Kind::Renew(proto::Renew { ids }),
            Self::Revoke { id } => proto::Kind::Revoke(proto::Revoke { id }),
            Self::Configure(Settings { quota_bytes, txn_ops_max, work_max: Work { rows, bytes } }) => {
                let work_max = (Work { rows, bytes } != Settings::WORK_MAX).then_some(proto::Work { rows, bytes });
                proto::Kind::Configure(proto::Configure { quota_bytes, txn_ops_max, work_max })
            }
            Self::Enrol(roll) => proto::Kind::Enrol(roll),
            Self::Put(Put { key, value, condition, lease, ttl_s }) => proto::Kind::Put(proto::Put {
                key,
                value,
                condition: Condition::encoded(condition.as_ref()),
                lease,
                ttl_s,
            }),
            Self::NoteBackup(backup) => proto::Kind::NoteBackup(backup),
            Self::Counted { bytes } => proto::Kind::Counted(bytes),
            Self::NoteVolume { bytes } => proto::Kind::NoteVolume(bytes),
        };
        proto::Action { kind: Some(action) }.encode_to_vec().into()
    }

    /// The action in `bytes`. As with a command, a part that this version does not know makes it malformed.
    ///
    /// # Errors
    /// See [`Malformed`].
    pub fn decode(bytes: &Bytes) -> Result<Self, Malformed> {
        let action = proto::Action::decode(bytes.clone()).map_err(|_| Malformed("not an action"))?;
        if action.encoded_len() != bytes.len() {
            return Err(UNKNOWN_PARTS);
        }
        Ok(match action.kind.ok_or(Malformed("an empty action"))? {
            proto::Kind::Begin(begin) => Self::Begin { cluster: begin.cluster },
            proto::Kind::Txn(txn) => Self::Txn(txn),
            proto::Kind::Compact(compact) => Self::Compact { revision: compact.revision },
            proto::Kind::Retain(proto::Retain { seconds, bytes }) => Self::Retain(Retention { seconds, bytes }),
            proto::Kind::Grant(grant) => Self::Grant { id: grant.id, ttl_s: grant.ttl_s },
            proto::Kind::Renew(renew) => Self::Renew { ids: renew.ids },
            proto::Kind::Revoke(revoke) => Self::Revoke { id: revoke.id },
            proto::Kind::Configure(proto::Configure { quota_bytes, txn_ops_max, work_max }) => {
                let work_max = work_max.map(|proto::Work { rows, bytes }| Work { rows, bytes });
                // The default is never sent, and earlier versions refuse the field.
                if work_max == Some(Settings::WORK_MAX) {
                    return Err(UNKNOWN_PARTS);
                }
                Self::Configure(Settings {
                    work_max: work_max.unwrap_or(Settings::WORK_MAX),
                    ..Settings::new(quota_bytes, txn_ops_max)
                })
            }
            proto::Kind::Enrol(roll) => Self::Enrol(roll),
            proto::Kind::Put(proto::Put { key, value, condition, lease, ttl_s }) => {
                Self::Put(Put { key, value, condition: Condition::decoded(condition)?, lease, ttl_s })
            }
            proto::Kind::NoteBackup(backup) => Self::NoteBackup(backup),
            proto::Kind::Counted(bytes) => Self::Counted { bytes },
            proto::Kind::NoteVolume(bytes) => Self::NoteVolume { bytes },
        })
    }

    /// `current` and `beginning` are what the state has.
    pub(crate) fn apply(
        self,
        context: &Context,
        current: RevisionCounter,
        history: Option<HistoryState>,
        state: &mut dyn StateMut,
    ) -> Answer {
        let (history, current) = match history {
            Some(history) => (history, current),
            None if matches!(self, Self::NoteBackup(_)) => (HistoryState::at(current.revision), current),
            None => (state::start_history(state), RevisionCounter::read(state).unwrap_or_default()),
        };
        let outcome = self.execute(context, current, history, state);
        Answer { revision: rows::revision(state), outcome }
    }

    fn execute(
        self,
        context: &Context,
        current: RevisionCounter,
        mut history: HistoryState,
        state: &mut dyn StateMut,
    ) -> Result<Done, KvError> {
        match self {
            Self::Begin { cluster } => {
                history.claim(state, cluster, context.version >= crate::QUOTAS && context.restores > 0);
                Ok(Done::Done)
            }
            Self::Txn(request) => txn::apply(state, context.version, current, history.quota, &request),
            Self::Compact { revision } => {
                history.quota.check_write(current, false)?;
                if context.version >= crate::QUOTAS && state::compact_early(state, revision) {
                    return Ok(Done::Done);
                }
                history.compact(current.revision, revision)?;
                history.write(state);
                Ok(Done::Done)
            }
            Self::Retain(retention) => {
                retention.write(state);
                HistoryState { due: RetentionDue::NOW, ..history }.write(state);
                Ok(Done::Done)
            }
            Self::Grant { id, ttl_s } => {
                history.quota.check_write(current, true)?;
                expiry::grant(state, context, id, ttl_s).map(|ttl_s| Done::Ttls(vec![ttl_s]))
            }
            Self::Renew { ids } => {
                let ttls = ids.into_iter().map(|id| expiry::renew(state, context.time, id).unwrap_or(0));
                Ok(Done::Ttls(ttls.collect()))
            }
            Self::Revoke { id } => {
                history.quota.check_write(current, false)?;
                expiry::revoke(state, id, sweep::step_size(context.version, history.quota)).map(|()| Done::Done)
            }
            Self::Configure(settings) => {
                if retention::follows_quota(state) {
                    history.due = RetentionDue::NOW;
                }
                stats::configure(state, context.version, history, settings);
                Ok(Done::Done)
            }
            Self::Counted { bytes } => {
                stats::add_uncounted(state, current, history, bytes);
                Ok(Done::Done)
            }
            Self::NoteVolume { bytes } => {
                retention::note_volume(state, current, history, bytes);
                Ok(Done::Done)
            }
            Self::Put(put) => {
                history.quota.check_write(current, true)?;
                Ok(match put.apply(context, current, state)? {
                    Ok((create_revision, version)) => Done::Put { create_revision, version },
                    Err(mod_revision) => Done::Missed { mod_revision },
                })
            }
            Self::Enrol(roll) => {
                roll.write(state, &mut history.quota)?;
                history.write(state);
                Ok(Done::Done)
            }
            Self::NoteBackup(backup) => {
                backup.write(state);
                Ok(Done::Done)
            }
        }
    }
}

impl Answer {
    /// The answer as bytes.
    pub fn encode(&self) -> Bytes {
        let outcome = match &self.outcome {
            Ok(Done::Done) => proto::Outcome::Done(proto::Empty {}),
            Ok(Done::Txn(txn)) => proto::Outcome::Txn(txn.clone()),
            &Ok(Done::Unanswered { succeeded }) => proto::Outcome::Unanswered(succeeded),
            Ok(Done::Ttls(ttls_s)) => proto::Outcome::Ttls(proto::Ttls { ttls_s: ttls_s.clone() }),
            &Ok(Done::Put { create_revision, version }) => proto::Outcome::Put(PutDone { create_revision, version }),
            &Ok(Done::Missed { mod_revision }) => proto::Outcome::Missed(Missed { mod_revision }),
            Err(error) => proto::Outcome::Refused(error.code()),
        };
        proto::Answer { revision: self.revision, outcome: Some(outcome) }.encode_to_vec().into()
    }

    /// The answer in `bytes`.
    ///
    /// # Errors
    /// See [`Malformed`].
    pub fn decode(bytes: &Bytes) -> Result<Self, Malformed> {
        let unknown = Malformed("an answer of a kind that this version does not know");
        let response = proto::Answer::decode(bytes.clone()).map_err(|_| Malformed("not an answer"))?;
        let outcome = match response.outcome.ok_or(unknown)? {
            proto::Outcome::Done(_) => Ok(Done::Done),
            proto::Outcome::Txn(txn) => Ok(Done::Txn(txn)),
            proto::Outcome::Unanswered(succeeded) => Ok(Done::Unanswered { succeeded }),
            proto::Outcome::Ttls(ttls) => Ok(Done::Ttls(ttls.ttls_s)),
            proto::Outcome::Put(PutDone { create_revision, version }) => Ok(Done::Put { create_revision, version }),
            proto::Outcome::Missed(Missed { mod_revision }) => Ok(Done::Missed { mod_revision }),
            proto::Outcome::Refused(code) => Err(KvError::from_code(code).ok_or(unknown)?),
        };
        Ok(Self { revision: response.revision, outcome })
    }
}

/// The messages. A tag that was ever released must never be used for anything else. Tags 1 to 3 of an action, and 1 to 5 of an answer, are those of
/// commands and their responses. Tag 15 of an action, and 16 to 19 of an answer, are those of [`Once`](crate::Once); 20 and 21 of both are those of
/// [`access`](crate::access).
mod proto {
    use bytes::Bytes;

    use super::legacy::proto::{Condition, Missed, PutDone};
    use crate::api::{TxnRequest, TxnResponse};

    #[derive(Clone, PartialEq, prost::Message)]
    pub(super) struct Action {
        #[prost(oneof = "Kind", tags = "4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 16, 17")]
        pub(super) kind: Option<Kind>,
    }

    #[derive(Clone, PartialEq, prost::Oneof)]
    pub(super) enum Kind {
        #[prost(message, tag = "4")]
        Begin(Begin),
        #[prost(message, tag = "5")]
        Txn(TxnRequest),
        #[prost(message, tag = "6")]
        Compact(Compact),
        #[prost(message, tag = "7")]
        Grant(Grant),
        #[prost(message, tag = "8")]
        Renew(Renew),
        #[prost(message, tag = "9")]
        Revoke(Revoke),
        #[prost(message, tag = "10")]
        Retain(Retain),
        #[prost(message, tag = "11")]
        Configure(Configure),
        #[prost(message, tag = "12")]
        Enrol(crate::MemberRegistry),
        #[prost(message, tag = "14")]
        Put(Put),
        #[prost(message, tag = "13")]
        NoteBackup(crate::LastBackup),
        #[prost(uint64, tag = "16")]
        Counted(u64),
        #[prost(uint64, tag = "17")]
        NoteVolume(u64),
    }

    #[derive(Clone, PartialEq, prost::Message)]
    pub(super) struct Configure {
        #[prost(uint64, tag = "1")]
        pub(super) quota_bytes: u64,
        #[prost(uint32, tag = "2")]
        pub(super) txn_ops_max: u32,
        #[prost(message, optional, tag = "3")]
        pub(super) work_max: Option<Work>,
    }

    #[derive(Clone, PartialEq, prost::Message)]
    pub(super) struct Work {
        #[prost(uint64, tag = "1")]
        pub(super) rows: u64,
        #[prost(uint64, tag = "2")]
        pub(super) bytes: u64,
    }

    #[derive(Clone, PartialEq, prost::Message)]
    pub(super) struct Put {
        #[prost(bytes = "bytes", tag = "1")]
        pub(super) key: Bytes,
        #[prost(bytes = "bytes", tag = "2")]
        pub(super) value: Bytes,
        #[prost(message, optional, tag = "3")]
        pub(super) condition: Option<Condition>,
        #[prost(int64, tag = "4")]
        pub(super) lease: i64,
        #[prost(int64, tag = "5")]
        pub(super) ttl_s: i64,
    }

    #[derive(Clone, PartialEq, prost::Message)]
    pub(super) struct Empty {}

    #[derive(Clone, PartialEq, prost::Message)]
    pub(super) struct Begin {
        #[prost(fixed64, tag = "1")]
        pub(super) cluster: u64,
    }

    #[derive(Clone, PartialEq, prost::Message)]
    pub(super) struct Compact {
        #[prost(int64, tag = "1")]
        pub(super) revision: i64,
    }

    #[derive(Clone, PartialEq, prost::Message)]
    pub(super) struct Retain {
        #[prost(uint64, tag = "1")]
        pub(super) seconds: u64,
        #[prost(uint64, tag = "2")]
        pub(super) bytes: u64,
    }

    #[derive(Clone, PartialEq, prost::Message)]
    pub(super) struct Grant {
        #[prost(int64, tag = "1")]
        pub(super) id: i64,
        #[prost(int64, tag = "2")]
        pub(super) ttl_s: i64,
    }

    #[derive(Clone, PartialEq, prost::Message)]
    pub(super) struct Renew {
        #[prost(int64, repeated, tag = "1")]
        pub(super) ids: Vec<i64>,
    }

    #[derive(Clone, PartialEq, prost::Message)]
    pub(super) struct Revoke {
        #[prost(int64, tag = "1")]
        pub(super) id: i64,
    }

    #[derive(Clone, PartialEq, prost::Message)]
    pub(super) struct Answer {
        #[prost(uint64, tag = "1")]
        pub(super) revision: u64,
        #[prost(oneof = "Outcome", tags = "6, 7, 8, 9, 14, 15, 22")]
        pub(super) outcome: Option<Outcome>,
    }

    #[derive(Clone, PartialEq, prost::Oneof)]
    pub(super) enum Outcome {
        #[prost(message, tag = "6")]
        Done(Empty),
        #[prost(message, tag = "7")]
        Txn(TxnResponse),
        #[prost(message, tag = "8")]
        Ttls(Ttls),
        #[prost(uint32, tag = "9")]
        Refused(u32),
        #[prost(message, tag = "14")]
        Put(PutDone),
        #[prost(message, tag = "15")]
        Missed(Missed),
        #[prost(bool, tag = "22")]
        Unanswered(bool),
    }

    #[derive(Clone, PartialEq, prost::Message)]
    pub(super) struct Ttls {
        #[prost(int64, repeated, tag = "1")]
        pub(super) ttls_s: Vec<i64>,
    }
}
