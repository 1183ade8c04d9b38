//! Applies the WAL entries that etcd's database does not include, with the state machine of this store.
//!
//! An entry must have the effect that etcd would give it. Where that is not certain, the migration is refused.

use bytes::Bytes;
use prost::Message;
use quorate_core::{Context, LogId, StateMachine, Work};

use super::wal::Wal;
use crate::api::{Request, TxnRequest};
use crate::auth::{AuthStatus, Caller, PermissionError, Proof};
use crate::etcd::error::{EtcdError, EtcdResult, RESTART_ETCD};
use crate::etcd::schema::{decode, fields};
use crate::etcd::staging::StagedState;
use crate::mvcc::state::HistoryState;
use crate::quota::Quota;
use crate::{Alarm, Kv, KvCommand, KvError, KvResponse, Settings};

/// The entries are applied in memory. etcd commits its database every 100 ms, so a real tail is far shorter.
const TAIL_BYTES_MAX: u64 = 256 << 20;

/// The fields of etcd's `InternalRaftRequest`.
mod field {
    pub(super) const ID: u64 = 1;
    /// A request of the v2 API; a bare one has its method here. etcd itself uses them for names and versions.
    pub(super) const V2: u64 = 2;
    pub(super) const PUT: u64 = 4;
    pub(super) const DELETE_RANGE: u64 = 5;
    pub(super) const TXN: u64 = 6;
    pub(super) const COMPACT: u64 = 7;
    pub(super) const LEASE_GRANT: u64 = 8;
    pub(super) const LEASE_REVOKE: u64 = 9;
    pub(super) const ALARM: u64 = 10;
    pub(super) const HEADER: u64 = 100;
    /// A range, a lease checkpoint, a login, reads of users and roles, versions, and the attributes of a member.
    pub(super) const WITHOUT_EFFECT: [u64; 13] =
        [V2, 3, 11, 1012, 1013, 1102, 1106, 1107, 1202, 1300, 1301, 1302, 9900];
}

const ACTIVATE: i32 = 1;
const DEACTIVATE: i32 = 2;

#[derive(Message)]
struct HeaderProto {
    #[prost(string, tag = "2")]
    user: String,
    #[prost(uint64, tag = "3")]
    auth_revision: u64,
}

/// A compaction has the revision first; a grant the TTL and the id; a revocation the id.
#[derive(Message)]
struct NumbersProto(#[prost(int64, tag = "1")] i64, #[prost(int64, tag = "2")] i64);

#[derive(Message)]
struct AlarmProto {
    #[prost(int32, tag = "1")]
    action: i32,
    #[prost(uint64, tag = "2")]
    member: u64,
    #[prost(int32, tag = "3")]
    kind: i32,
}

struct Replay<'a> {
    state: &'a mut StagedState,
    alarms: Vec<Alarm>,
}

/// Returns the alarms afterwards, and the number of entries.
pub(super) fn apply_tail(state: &mut StagedState, wal: &Wal, alarms: Vec<Alarm>) -> EtcdResult<(Vec<Alarm>, usize)> {
    let tail = || wal.entries.iter().filter(|entry| !entry.is_conf_change && entry.at.index > wal.applied);
    if tail().map(|entry| entry.len).sum::<u64>() > TAIL_BYTES_MAX {
        let why = format!("etcd has not applied more than 256 MiB of its WAL; {RESTART_ETCD}");
        return Err(EtcdError::Unsupported(why));
    }
    // etcd has accepted these entries under its own limits.
    let unlimited = Settings::new(0, u32::MAX).with_work_max(Work::UNLIMITED);
    let limits = replace_settings(state, Some(unlimited));
    let mut replay = Replay { state, alarms };
    for entry in tail() {
        let applied = replay.apply(&wal.data(entry)?);
        replay.state.check()?;
        applied?.map_err(|why| {
            EtcdError::Unsupported(format!("entry {} of etcd's WAL {why}; {RESTART_ETCD}", entry.at.index))
        })?;
    }
    replace_settings(replay.state, limits);
    Ok((replay.alarms, tail().count()))
}

/// Returns the previous settings. A store that had none has counted no usage, and continues without a count.
fn replace_settings(state: &mut StagedState, settings: Option<Settings>) -> Option<Settings> {
    let history = HistoryState::read(state).expect("a converted state has a history");
    let quota = if settings.is_some() { Quota { settings, ..history.quota } } else { Quota::default() };
    HistoryState { quota, ..history }.write(state);
    history.quota.settings
}

impl Replay<'_> {
    /// The inner error says why the entry cannot be applied.
    fn apply(&mut self, data: &Bytes) -> EtcdResult<Result<(), String>> {
        let Some((number, request)) = fields(data).find(|(number, _)| ![field::ID, field::HEADER].contains(number))
        else {
            return Ok(if data.is_empty() { Ok(()) } else { Err("has an unknown format".to_owned()) });
        };
        let what = "a request in the WAL";
        let request = data.slice_ref(request);
        let command = match number {
            field::PUT => KvCommand::Put(decode::<crate::api::PutRequest>(what, request)?.into()),
            field::DELETE_RANGE => {
                let success = vec![Request::DeleteRange(decode(what, request)?).into()];
                KvCommand::Txn(TxnRequest { success, ..TxnRequest::default() })
            }
            field::TXN => KvCommand::Txn(decode(what, request)?),
            field::COMPACT => KvCommand::Compact { revision: decode::<NumbersProto>(what, request)?.0 },
            field::LEASE_GRANT => {
                decode(what, request).map(|NumbersProto(ttl_s, id)| KvCommand::LeaseGrant { id, ttl_s })?
            }
            field::LEASE_REVOKE => KvCommand::LeaseRevoke { id: decode::<NumbersProto>(what, request)?.0 },
            field::ALARM => return decode(what, request).map(|alarm| self.set_alarm(&alarm)),
            _ if field::WITHOUT_EFFECT.contains(&number) => return Ok(Ok(())),
            1000..1300 => return Ok(Err("changes users, roles or authentication".to_owned())),
            _ => return Ok(Err(format!("is a request of the unknown type {number}"))),
        };
        let header = fields(data).find(|(number, _)| *number == field::HEADER).map(|(_, header)| header);
        let header = decode(what, data.slice_ref(header.unwrap_or_default()))?;
        Ok(self.caller(header, &command).and_then(|caller| self.execute(&caller, &command)))
    }

    fn set_alarm(&mut self, &AlarmProto { action, member, kind }: &AlarmProto) -> Result<(), String> {
        let alarm = Alarm { member, kind };
        if matches!(action, ACTIVATE | DEACTIVATE) {
            self.alarms.retain(|other| *other != alarm);
            self.alarms.extend((action == ACTIVATE).then_some(alarm));
        }
        if action == ACTIVATE && kind == Alarm::CORRUPT { Err("raises a CORRUPT alarm".to_owned()) } else { Ok(()) }
    }

    fn caller(&self, header: HeaderProto, command: &KvCommand) -> Result<Caller, String> {
        let auth = AuthStatus::read(self.state);
        // etcd checks no permission for these when it applies them.
        if !auth.is_required || matches!(command, KvCommand::Compact { .. } | KvCommand::LeaseGrant { .. }) {
            return Ok(Caller::Node);
        }
        if header.auth_revision > auth.revision {
            Ok(Caller::User { name: header.user, proof: Proof::Certificate(()) })
        } else {
            Err("has no user, or an outdated token".to_owned())
        }
    }

    fn execute(&mut self, caller: &Caller, command: &KvCommand) -> Result<(), String> {
        if self.alarms.iter().any(|alarm| alarm.kind == Alarm::NO_SPACE) && needs_space(command) {
            return Ok(());
        }
        let context = Context::new(LogId::default()).as_version(Kv.version()).at(self.state.time);
        let response = Kv.apply(&context, &caller.sign(command.encode()), self.state);
        // The versions of etcd differ in the permissions that they require.
        if let Some(error) = PermissionError::from_response(&response) {
            return Err(format!("is not permitted ({error})"));
        }
        use KvError::{Compacted, FutureRevision, KeyNotFound, LeaseExists, LeaseNotFound, TtlTooLarge};
        match KvResponse::decode(&response).map_err(|error| error.to_string())?.outcome {
            Ok(_) | Err(Compacted | FutureRevision | KeyNotFound | LeaseExists | LeaseNotFound | TtlTooLarge) => Ok(()),
            Err(error) => Err(format!("is rejected by Quorate ({error})")),
        }
    }
}

/// Whether etcd rejects the command under a `NOSPACE` alarm. It does not look into nested transactions.
fn needs_space(command: &KvCommand) -> bool {
    match command {
        KvCommand::Txn(txn) => {
            txn.success.iter().chain(&txn.failure).any(|op| matches!(op.request, Some(Request::Put(_))))
        }
        command => matches!(command, KvCommand::Put(_) | KvCommand::LeaseGrant { .. }),
    }
}
