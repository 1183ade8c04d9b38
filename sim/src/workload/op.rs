//! An operation in a run's history: a task, and the calls that it has made.

use std::fmt::{self, Write as _};

use model::api::lock::LockRequest;
use model::api::{Request, Response};
use model::call::{Call, Outcome};
use model::text::joined;
use quorate_sim::subject::{OpResponse, OpStatus};

use super::client::{CallLog, Session};
use super::server::Server;
use super::tasks::{OpId, Task};

/// Longer fingerprints are cut.
const TEXT_BYTES_MAX: usize = 600;

#[derive(Clone, Debug)]
pub struct Op {
    pub(super) id: OpId,
    pub(super) task: Task,
    pub(super) is_after_faults: bool,
    /// Filled during the operation, so that a response counts even if the client or the node crashes afterwards.
    pub(super) log: CallLog,
}

/// What the calls of an operation amount to.
#[derive(Clone, Debug)]
pub struct OpResult {
    pub(super) status: OpStatus,
    /// The revision of its last write of keys.
    pub(super) revision: Option<u64>,
    /// Whether a request about the cluster has succeeded.
    pub(super) is_granted: bool,
    /// The start of the outcomes, for the trace's hash.
    fingerprint: String,
    /// `None` if the operation has not completed.
    log: Option<CallLog>,
}

impl Op {
    pub(super) fn new(id: OpId, task: Task) -> Self {
        Self { id, task, is_after_faults: false, log: CallLog::default() }
    }

    pub(super) fn empty(id: OpId) -> Self {
        Self::new(id, Task::Sequence(Vec::new()))
    }

    /// The HTTP requests that the operation has sent, without their bodies.
    pub fn http_requests(&self) -> Vec<axum::http::request::Parts> {
        self.log.heads().clone()
    }

    /// What the trace hashes. No user reads it.
    pub(super) fn fingerprint(&self) -> String {
        abbreviated(&self.task)
    }

    /// Runs in the node's process.
    pub(super) async fn execute(self, server: Server) -> OpResponse<OpResult> {
        server.start_tasks();
        self.task.run(&Session::new(server, self.log.clone(), self.is_after_faults)).await;
        let calls = self.log.calls();
        // The client has given up on a call that is still in flight.
        let completed = || calls.iter().filter(|call| call.completed_ns != u64::MAX);
        let has = |outcome: Outcome| completed().any(|call| call.outcome == outcome);
        let status = if completed().any(is_unknown_write) {
            OpStatus::Unknown
        } else if has(Outcome::Unknown) || has(Outcome::NotApplied) || has(Outcome::DiskFull) {
            OpStatus::NotApplied
        } else {
            OpStatus::Done
        };
        let fingerprint = abbreviated(&calls.iter().map(|call| &call.outcome).collect::<Vec<_>>());
        let is_granted = calls.iter().any(|call| matches!(call.response(), Some(Response::Cluster(_))));
        let revision = calls.iter().rev().find_map(written_revision);
        let outcome = OpResult { status, is_granted, revision, fingerprint, log: Some(self.log.clone()) };
        OpResponse { outcome, disk_full: has(Outcome::DiskFull) }
    }
}

/// A waiter for a lock whose node stops does not learn what became of its entry, even if nothing went wrong.
pub(super) fn is_unknown_write(call: &Call) -> bool {
    let is_waiter = matches!(call.request, Request::Lock(LockRequest::Acquire(_)));
    call.outcome == Outcome::Unknown && call.request.is_write() && !is_waiter
}

fn written_revision(call: &Call) -> Option<u64> {
    match call.response()? {
        Response::Kv(response) if call.request.is_write() => Some(response.revision().unsigned_abs()),
        _ => None,
    }
}

/// Formats a value, and stops early: a response can have hundreds of keys.
fn abbreviated(value: &impl fmt::Debug) -> String {
    struct Bounded(String);

    impl fmt::Write for Bounded {
        fn write_str(&mut self, text: &str) -> fmt::Result {
            self.0.push_str(text);
            if self.0.len() < TEXT_BYTES_MAX { Ok(()) } else { Err(fmt::Error) }
        }
    }

    let mut text = Bounded(String::new());
    if write!(text, "{value:?}").is_err() {
        text.0.push('…');
    }
    text.0
}

impl OpResult {
    pub(super) const NOT_APPLIED: Self =
        Self { status: OpStatus::NotApplied, revision: None, is_granted: false, fingerprint: String::new(), log: None };

    /// What the trace hashes. No user reads it.
    pub(super) fn fingerprint(&self) -> String {
        if self.fingerprint.is_empty() { abbreviated(&self.status) } else { self.fingerprint.clone() }
    }
}

impl Default for OpResult {
    fn default() -> Self {
        Self { status: OpStatus::Unknown, ..Self::NOT_APPLIED }
    }
}

/// The requests that the operation has sent, or else those that it will send.
impl fmt::Display for Op {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let calls = self.log.calls();
        if calls.is_empty() {
            f.write_str(&describe_task(&self.task))
        } else {
            f.write_str(&joined(calls.iter().map(Call::describe_request), "; then "))
        }
    }
}

impl fmt::Display for OpResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let calls = self.log.as_ref().map(CallLog::calls).filter(|calls| !calls.is_empty());
        match (calls, self.status) {
            (Some(calls), _) => f.write_str(&joined(calls.iter().map(|call| &call.outcome), "; then ")),
            (None, OpStatus::Done) => f.write_str("ok"),
            (None, OpStatus::NotApplied) => f.write_str("not applied"),
            (None, OpStatus::Unknown) => f.write_str("unknown"),
        }
    }
}

fn describe_task(task: &Task) -> String {
    match task {
        Task::Send(request) => request.to_string(),
        Task::SendFor(request, ms) => format!("{request}, for {ms} ms"),
        Task::Sleep { ms } => format!("sleep for {ms} ms"),
        Task::Sequence(tasks) => joined(tasks.iter().map(describe_task), "; then "),
        Task::Concurrent(tasks) => joined(tasks.iter().map(describe_task), "; meanwhile "),
        Task::By(protocol, task) => format!("{} by {protocol}", describe_task(task)),
        // A flow chooses its requests while it runs.
        Task::Kv(_) => "requests for keys".to_owned(),
        Task::Watch(_) => "a watch".to_owned(),
        Task::Lease(_) => "requests for a lease".to_owned(),
        Task::Lock(_) => "requests for a lock".to_owned(),
        Task::Auth(_) => "requests with a credential".to_owned(),
        Task::Idempotency(_) => "a write with an idempotency key".to_owned(),
        Task::Cluster(_) => "an administrative request".to_owned(),
        Task::Settings(_) => "a change of the quota or a compaction".to_owned(),
        Task::UncheckedScan(_) => "a scan that bypasses the node's check of its work".to_owned(),
    }
}
