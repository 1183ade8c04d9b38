//! Applies the WAL entries that etcd's database does not include, with the state machine of this store.
//!
//! An entry must have the effect that etcd's own recovery would give it. Where that is not certain, the migration is
//! refused.

use std::ops::RangeInclusive;

use bytes::Bytes;
use prost::Message;
use quorate_core::{Context, LogId, StateMachine, Work};

use super::replay_auth::{self, Requester};
use super::wal::{EntryAt, Wal};
use crate::api::{RangeRequest, Request, RequestOp, TxnRequest};
use crate::auth::Caller;
use crate::etcd::error::{EtcdError, EtcdResult, RESTART_ETCD};
use crate::etcd::schema::{decode, fields};
use crate::etcd::staging::StagedState;
use crate::mvcc::state::HistoryState;
use crate::quota::Quota;
use crate::{Alarm, Kv, KvCommand, KvError, KvResponse, Settings};

/// The entries are applied in memory. etcd commits its database every 100 ms, so a real tail is far shorter.
const TAIL_BYTES_MAX: u64 = 256 << 20;
/// Before this release, only the member that responds to a transaction checks its top-level ranges.
const CHECKS_ALL_RANGES: (u32, u32) = (3, 7);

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

/// A converted database to which entries are being applied.
pub(super) struct Replay {
    state: StagedState,
    alarms: Vec<Alarm>,
    /// The state includes the entries up to this one.
    index: u64,
    /// The database, and then the state after each applied entry.
    steps: Vec<Step>,
    /// The store's own limits, which do not apply to these entries.
    limits: Option<Settings>,
    checks_all_ranges: bool,
    /// The token secrets of new users are derived from it.
    secret: [u8; 32],
}

#[derive(Clone, Copy)]
struct Step {
    index: u64,
    revision: u64,
}

impl Replay {
    /// `state`, `alarms` and `storage_version` are those of the database.
    pub(super) fn new(
        mut state: StagedState,
        wal: &Wal,
        alarms: Vec<Alarm>,
        storage_version: Option<(u32, u32)>,
        secret: [u8; 32],
    ) -> EtcdResult<Self> {
        if requests(wal, wal.applied, wal.last.index).map(|entry| entry.len).sum::<u64>() > TAIL_BYTES_MAX {
            let why = format!("etcd has not applied more than 256 MiB of its WAL; {RESTART_ETCD}");
            return Err(EtcdError::Unsupported(why));
        }
        // etcd has accepted these entries under its own limits.
        let unlimited = Settings::new(0, u32::MAX).with_work_max(Work::UNLIMITED);
        let limits = replace_settings(&mut state, Some(unlimited));
        let steps = vec![Step { index: wal.applied, revision: crate::revision(&state) }];
        let checks_all_ranges = storage_version >= Some(CHECKS_ALL_RANGES);
        Ok(Self { state, alarms, index: wal.applied, steps, limits, checks_all_ranges, secret })
    }

    /// Applies the entries up to this index.
    pub(super) fn advance(&mut self, wal: &Wal, last: u64) -> EtcdResult<()> {
        for entry in requests(wal, self.index, last) {
            let index = entry.at.index;
            let applied = self.apply(&wal.data(entry)?);
            self.state.check()?;
            applied?.map_err(|why| {
                EtcdError::Unsupported(format!("entry {index} of etcd's WAL cannot be replayed: {why}; {RESTART_ETCD}"))
            })?;
            self.steps.push(Step { index, revision: crate::revision(&self.state) });
        }
        self.index = self.index.max(last);
        Ok(())
    }

    pub(super) fn finish(mut self) -> StagedState {
        replace_settings(&mut self.state, self.limits);
        self.state
    }

    pub(super) fn state(&self) -> &StagedState {
        &self.state
    }

    pub(super) fn alarms(&self) -> &[Alarm] {
        &self.alarms
    }

    pub(super) fn index(&self) -> u64 {
        self.index
    }

    /// The number of applied entries.
    pub(super) fn entries(&self) -> usize {
        self.steps.len() - 1
    }

    /// The revisions that this member may have had at an index. It is known exactly only for the applied entries.
    pub(super) fn revisions_at(&self, index: u64) -> RangeInclusive<u64> {
        match self.steps.iter().rfind(|step| step.index <= index) {
            Some(step) if index <= self.index => step.revision..=step.revision,
            Some(step) => step.revision..=u64::MAX,
            None => 1..=self.steps[0].revision,
        }
    }

    /// The inner error says why the entry cannot be applied.
    fn apply(&mut self, data: &Bytes) -> EtcdResult<Result<(), String>> {
        let Some((number, request)) = fields(data).find(|(number, _)| ![field::ID, field::HEADER].contains(number))
        else {
            return Ok(if data.is_empty() { Ok(()) } else { Err("it has an unknown format".to_owned()) });
        };
        let what = "a request in the WAL";
        let request = data.slice_ref(request);
        let header = fields(data).find(|(number, _)| *number == field::HEADER).map(|(_, header)| header);
        let requester: Requester = decode(what, data.slice_ref(header.unwrap_or_default()))?;
        let command = match number {
            field::PUT => KvCommand::Put(decode::<crate::api::PutRequest>(what, request)?.into()),
            field::DELETE_RANGE => {
                let success = vec![Request::DeleteRange(decode(what, request)?).into()];
                KvCommand::Txn(TxnRequest { success, ..TxnRequest::default() })
            }
            field::TXN => KvCommand::Txn(self.as_recovered(decode(what, request)?)),
            field::COMPACT => KvCommand::Compact { revision: decode::<NumbersProto>(what, request)?.0 },
            field::LEASE_GRANT => {
                decode(what, request).map(|NumbersProto(ttl_s, id)| KvCommand::LeaseGrant { id, ttl_s })?
            }
            field::LEASE_REVOKE => KvCommand::LeaseRevoke { id: decode::<NumbersProto>(what, request)?.0 },
            field::ALARM => {
                self.set_alarm(&decode(what, request)?);
                return Ok(Ok(()));
            }
            _ if field::WITHOUT_EFFECT.contains(&number) => return Ok(Ok(())),
            _ => return replay_auth::apply(&mut self.state, &requester, number, request, self.secret),
        };
        Ok(self.execute(&requester, command))
    }

    /// The transaction as etcd applies it when no client waits for the response.
    fn as_recovered(&self, mut txn: TxnRequest) -> TxnRequest {
        if !self.checks_all_ranges {
            let is_kept = |op: &RequestOp| !matches!(op.request, Some(Request::Range(_)));
            txn.success.retain(is_kept);
            txn.failure.retain(is_kept);
        }
        txn
    }

    fn set_alarm(&mut self, &AlarmProto { action, member, kind }: &AlarmProto) {
        let alarm = Alarm { member, kind };
        if matches!(action, ACTIVATE | DEACTIVATE) {
            self.alarms.retain(|other| *other != alarm);
            self.alarms.extend((action == ACTIVATE).then_some(alarm));
        }
    }

    fn execute(&mut self, requester: &Requester, mut command: KvCommand) -> Result<(), String> {
        let has_alarm = |kind| self.alarms.iter().any(|alarm| alarm.kind == kind);
        if has_alarm(Alarm::CORRUPT) || (has_alarm(Alarm::NO_SPACE) && needs_space(&command)) {
            return Ok(());
        }
        if !requester.is_permitted(&self.state, &command)? {
            return Ok(());
        }
        if has_alarm(Alarm::NO_SPACE) && matches!(&command, KvCommand::Txn(txn) if has_put_at_any_depth(txn)) {
            return Err("under a NOSPACE alarm, only some releases of etcd apply a nested put".to_owned());
        }
        if let KvCommand::Txn(txn) = &mut command {
            empty_ranges(txn);
        }
        let context = Context::new(LogId::default()).as_version(Kv.version()).at(self.state.time);
        let response = Kv.apply(&context, &Caller::Node.sign(command.encode()), &mut self.state);
        use KvError::{Compacted, FutureRevision, KeyNotFound, LeaseExists, LeaseNotFound, TtlTooLarge};
        match KvResponse::decode(&response).map_err(|error| error.to_string())?.outcome {
            Ok(_) | Err(Compacted | FutureRevision | KeyNotFound | LeaseExists | LeaseNotFound | TtlTooLarge) => Ok(()),
            Err(error) => Err(format!("Quorate rejects it ({error})")),
        }
    }
}

/// The entries after one index and up to another that are not configuration changes.
fn requests(wal: &Wal, after: u64, last: u64) -> impl Iterator<Item = &EntryAt> {
    wal.entries.iter().filter(move |entry| !entry.is_conf_change && entry.at.index > after && entry.at.index <= last)
}

/// Returns the previous settings. A store that had none has counted no usage, and continues without a count.
fn replace_settings(state: &mut StagedState, settings: Option<Settings>) -> Option<Settings> {
    let history = HistoryState::read(state).expect("a converted state has a history");
    let quota = if settings.is_some() { Quota { settings, ..history.quota } } else { Quota::default() };
    HistoryState { quota, ..history }.write(state);
    history.quota.settings
}

/// Nobody receives the results, so they must not exceed a limit. A range can still fail by its revision.
fn empty_ranges(txn: &mut TxnRequest) {
    for op in txn.success.iter_mut().chain(&mut txn.failure) {
        match &mut op.request {
            Some(Request::Range(range)) => {
                let key = Bytes::from_static(b"\0");
                *range = RangeRequest { key, revision: range.revision, count_only: true, ..RangeRequest::default() };
            }
            Some(Request::Txn(inner)) => empty_ranges(inner),
            _ => {}
        }
    }
}

fn has_put_at_any_depth(txn: &TxnRequest) -> bool {
    txn.success.iter().chain(&txn.failure).any(|op| match &op.request {
        Some(Request::Txn(inner)) => has_put_at_any_depth(inner),
        request => matches!(request, Some(Request::Put(_))),
    })
}

/// Whether every release of etcd rejects the command under a `NOSPACE` alarm.
fn needs_space(command: &KvCommand) -> bool {
    match command {
        KvCommand::Txn(txn) => {
            txn.success.iter().chain(&txn.failure).any(|op| matches!(op.request, Some(Request::Put(_))))
        }
        command => matches!(command, KvCommand::Put(_) | KvCommand::LeaseGrant { .. }),
    }
}
