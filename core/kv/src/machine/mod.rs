//! The state machine: the entry point of every write, after Raft has committed it.
//!
//! ```text
//! log entry ─► auth: permissions ─► idempotency: cached response? ─► decode ─► apply.rs ─► mvcc, txn, lease, …
//! ```
//!
//! Each write and each deadline also makes a bounded step of compaction and sweeping. Only deadlines expire leases.

mod apply;

use std::time::Duration;

use bytes::Bytes;
use quorate_core::{Authentication, Context, Layout, RevisionSkip, Revisions, StateMachine, StateMut, StateRef};

use crate::command::legacy;
use crate::lease::expiry;
use crate::mvcc::compaction::{self, CommandSize, Trigger};
use crate::mvcc::retention::limit_history;
use crate::mvcc::state::{self, HISTORY_STATE, HistoryState};
use crate::mvcc::{layout, sweep};
use crate::rows::{REVISION, RevisionCounter, revision};
use crate::txn::budget::work_max_for;
use crate::{
    IdempotentCommand, KvCommand, KvResponse, V1_HISTORY, V3_AUTH, V4_WORK_BUDGET, V9_COMPLETE_HISTORY, auth,
    idempotency,
};

/// The key-value state machine. It applies an encoded [`KvCommand`] and returns an encoded [`KvResponse`].
#[derive(Clone, Copy, Debug, Default)]
pub struct Kv;

impl Kv {
    /// As [`apply`](StateMachine::apply), but reads only the roles that are not in the cache.
    #[doc(hidden)]
    pub fn apply_cached(
        self,
        roles: &dyn auth::RoleCache,
        context: &Context,
        command: &Bytes,
        state: &mut dyn StateMut,
    ) -> Bytes {
        if context.version < V3_AUTH {
            return write_idempotent(context, None, command, state);
        }
        auth::apply(context.version, roles, command, state, |user, command, state| {
            write_idempotent(context, user, command, state)
        })
    }
}

impl StateMachine for Kv {
    fn apply(&self, context: &Context, command: &Bytes, state: &mut dyn StateMut) -> Bytes {
        self.apply_cached(&auth::NoCache, context, command, state)
    }

    fn version(&self) -> u32 {
        V9_COMPLETE_HISTORY
    }

    fn layout(&self) -> Layout {
        // The rows that every request reads, or every batch of commands.
        layout::layout().caching(&[REVISION, HISTORY_STATE, auth::AUTH_STATUS, expiry::NEXT])
    }

    fn archive_revisions(&self) -> Option<&'static dyn Revisions> {
        Some(&Kv)
    }

    fn authentication(&self) -> Option<&'static dyn Authentication> {
        Some(&Kv)
    }

    fn next_deadline(&self, context: &Context, state: &dyn StateRef) -> Option<Duration> {
        let history = HistoryState::read(state).filter(|_| context.version >= V1_HISTORY)?;
        // Compaction and sweeping are due immediately.
        let is_sweeping = || RevisionCounter::read(state).is_some_and(|current| current.is_sweeping);
        let history = if history.is_compacting() || is_sweeping() { context.time } else { history.due.expires };
        Some(expiry::next_deadline(state).map_or(history, |lease| lease.min(history)))
    }

    fn on_deadline(&self, context: &Context, state: &mut dyn StateMut) {
        let Some(current) = RevisionCounter::read(state).filter(|_| context.version >= V1_HISTORY) else { return };
        let Some(history) = limit_history(state, context, current, Trigger::Tick) else { return };
        let step = sweep::step_size(context.version, history.quota);
        if current.is_sweeping {
            sweep::step(state, step);
        }
        expiry::expire(state, context, step);
    }
}

impl Revisions for Kv {
    fn current(&self, state: &dyn StateRef) -> u64 {
        revision(state)
    }

    fn skip_past(&self, state: &dyn StateRef, used: u64, restores: u64) -> RevisionSkip {
        state::skip_past(state, used, restores)
    }
}

impl Authentication for Kv {
    fn is_enabled(&self, state: &dyn StateRef) -> bool {
        auth::AuthStatus::read(state).is_required
    }

    fn is_enabled_by_row(&self, row: &[u8], value: &Bytes) -> bool {
        auth::AuthStatus::of_row(row, value).is_some_and(|status| status.is_required)
    }

    fn is_enabled_by_command(&self, command: &Bytes) -> bool {
        auth::shows_auth_enabled(command)
    }

    fn enabling_row(&self, state: &dyn StateRef) -> (Bytes, Bytes) {
        auth::AuthStatus::read(state).enabling_row()
    }
}

/// Applies a command that may have an idempotency key. Its record counts against the share of `user`.
fn write_idempotent(context: &Context, user: Option<&str>, command: &Bytes, state: &mut dyn StateMut) -> Bytes {
    if context.version < IdempotentCommand::VERSION || !IdempotentCommand::matches(command) {
        return write(context, command, state);
    }
    let user = user.filter(|_| context.version >= V4_WORK_BUDGET);
    let execute = |command: &_, state: &mut dyn StateMut| write(context, command, state);
    match IdempotentCommand::from_command(command) {
        Ok(command) => command.apply(&idempotency::bounds(), context.time, user, state, execute).into_response(),
        Err(malformed) => legacy::invalid(revision(state), malformed.0),
    }
}

fn write(context: &Context, bytes: &Bytes, state: &mut dyn StateMut) -> Bytes {
    let Some(current) = RevisionCounter::read(state) else {
        // Guessing the revision could assign one twice.
        return legacy::invalid(0, "the stored revision is damaged");
    };
    let current = if current.is_sweeping { sweep::before_write(state, context.version, current) } else { current };
    let history =
        (context.version >= V1_HISTORY).then(|| limit_history(state, context, current, Trigger::Write)).flatten();
    let command = match KvCommand::decode_in(context.version, bytes) {
        Ok(command) => command,
        Err(malformed) => return legacy::invalid(current.revision, malformed.0),
    };
    let is_single_key = matches!(command, KvCommand::Put(_) | KvCommand::Delete { .. });
    let has_backlog = current.is_sweeping || history.is_some_and(|history| history.is_compacting());
    let keeps_pace = context.version >= V4_WORK_BUDGET && has_backlog && !is_single_key;
    let size = keeps_pace.then(|| {
        let quota = history.map(|history| history.quota).unwrap_or_default();
        let work_max = if let KvCommand::Txn(txn) = &command { work_max_for(txn, quota) } else { quota.work_max() };
        CommandSize { bytes: bytes.len() as u64, work_max }
    });
    let outcome = apply::apply(context, command, current, history, state);
    if let Some(size) = size {
        compaction::keep_pace(state, context.version, current, size);
    }
    let response = KvResponse { revision: revision(state), outcome };
    if legacy::is_v0(context.version, bytes) { legacy::encode_response(response) } else { response.encode() }
}
