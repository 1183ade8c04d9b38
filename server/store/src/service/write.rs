//! The write path. Every API turns a request into a [`KvCommand`] and calls [`Service::execute`].
//!
//! ```text
//! KvCommand ─► encode ─► idempotency key ─► caller ─► Node::write ─► log ─► Kv::apply ─► KvResponse ─► Executed
//! ```
//!
//! `Service::write` in `auth/mod.rs` adds the caller, and `write_timed` in `diagnostics/timed.rs` calls the node.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use openraft_rt::AsyncRuntime;
use prost::Message as _;
use quorate::inside::Runtime;
use quorate::{Consistency, Reason};
use quorate_core::probe;
use quorate_kv::{IdempotentCommand, KvCommand, KvOutcome, KvResponse, WRITE_RESPONSE_BYTES_MAX};

use super::memory::{MemoryKind, Reservation, Reserved, with_encoding};
use super::uncancellable::uncancellable;
use super::{Error, Idempotency, Result, Service};
use crate::tuning::REJECTION;

/// The encodings of one command differ in length by less than this.
const ENCODING_SLACK_BYTES: usize = 32;

/// A command that was applied without an error.
pub(crate) struct Executed {
    pub(crate) revision: u64,
    pub(crate) outcome: KvOutcome,
    /// The lease of a put or a grant. A retry gets the id that its first attempt chose.
    pub(crate) lease: i64,
}

impl Service {
    /// Commits and applies a command.
    pub(crate) async fn execute(&self, command: &KvCommand, idempotency: &Idempotency) -> Result<Executed> {
        if !self.is_initialized() && (command.starts_history() || Box::pin(self.has_unbound_history()).await?) {
            Box::pin(self.initialize()).await?;
        }
        self.propose(command, idempotency).await
    }

    /// As [`execute`](Self::execute), without initializing the store first.
    pub(super) async fn propose(&self, command: &KvCommand, idempotency: &Idempotency) -> Result<Executed> {
        let key_version = if idempotency.has_key() { IdempotentCommand::VERSION } else { 0 };
        let bytes = command.encode_for(self.check_version(command.version().max(key_version)).await?);
        self.check_size(command, bytes.len())?;
        let lease = match command {
            KvCommand::Put(put) => put.request.lease,
            KvCommand::LeaseGrant { id, .. } => *id,
            _ => 0,
        };
        let record_key = self.idempotency_record_key(idempotency).await?;
        let written = self.write(idempotency.wrap(bytes, lease, record_key, self.caller())).await?;
        // Only etcd's API promises that a stale read sees the client's last write.
        if command.starts_history() {
            self.last_write_index.fetch_max(written.log_id.index, Ordering::AcqRel);
        }
        let (response, lease) = idempotency.unwrap_reply(written.response, lease)?;
        let KvResponse { revision, outcome } = KvResponse::decode_for(command, &response)?;
        self.record_command(command, revision, outcome.as_ref().ok());
        Ok(Executed { revision, outcome: outcome?, lease })
    }

    /// Executes a command whose response has about `response_bytes`, once the memory for that is reserved.
    pub(super) async fn execute_reserving(
        &self,
        command: &KvCommand,
        response_bytes: usize,
        idempotency: &Idempotency,
    ) -> Result<Reserved<Executed>> {
        let memory = self.reserve_response(response_bytes).await?;
        Ok(with_response_memory(self.execute(command, idempotency).await?, memory))
    }

    /// Executes a command that takes much work. A node proposes one at a time, so other writes wait for few of them.
    pub(super) async fn execute_heavy(
        &self,
        command: Arc<KvCommand>,
        response_bytes: usize,
        idempotency: &Idempotency,
    ) -> Result<Reserved<Executed>> {
        // The holder of the permit must not wait for memory: all heavy writes would.
        let memory = self.reserve_response(response_bytes).await?;
        let permit = Runtime::timeout(REJECTION.heavy_timeout.get(), self.heavy_writes.acquire()).await;
        REJECTION.heavy_timeout.record(permit.is_err());
        let permit = permit.map_err(|_| Error::NotApplied(Reason::Overloaded))?;
        let store = self.clone();
        let idempotency = idempotency.clone();
        uncancellable(async move {
            let _permit = permit;
            Ok(with_response_memory(store.execute(&command, &idempotency).await?, memory))
        })
        .await
    }

    /// The estimate may be that of a branch that does not run, so the write does not insist on more than the minimum.
    /// But a response that has to be read from the history must not wait for memory: a compaction could overtake it.
    async fn reserve_response(&self, estimated_bytes: usize) -> Result<Reservation> {
        let bytes = with_encoding(estimated_bytes);
        let minimum = self.memory().pool().size().minimum(MemoryKind::Responses);
        let required = if estimated_bytes > WRITE_RESPONSE_BYTES_MAX { bytes } else { bytes.min(minimum) };
        self.reserve(MemoryKind::Responses, required..=bytes).await
    }

    /// Enforces `--max-request-bytes`. The REST API has its own limit for a JSON document.
    fn check_size(&self, command: &KvCommand, len: usize) -> Result<()> {
        let bytes_max = self.options.request_bytes_max;
        if !command.starts_history() || len + ENCODING_SLACK_BYTES <= bytes_max {
            return Ok(());
        }
        // An upgrade must not move the limit, so it always applies to the same encoding.
        let len = command.encode_for(quorate_kv::V4_WORK_BUDGET).len();
        if len > bytes_max {
            probe!("limit: a write is above the request limit");
            return Err(Error::NotApplied(Reason::TooLarge { bytes: len as u64, bytes_max: bytes_max as u64 }));
        }
        probe!("limit: a write is exactly at the request limit", len == bytes_max);
        Ok(())
    }

    /// Fails unless all members have this machine version. Returns the cluster's version as this node knows it.
    pub(super) async fn check_version(&self, version: u32) -> Result<u32> {
        let known = self.node.machine_version();
        if known >= version {
            return Ok(known);
        }
        // A node that has just started may not know its cluster's version.
        let view = Box::pin(self.node.read(Consistency::Linearizable)).await?;
        if let Some(old) = view.membership().members.values().find(|member| member.machine_version < version) {
            let why = "runs an older version, which does not support this request: upgrade all members";
            return Err(Error::NotReady(format!("member {:?} {why}", old.name)));
        }
        Ok(self.node.machine_version())
    }
}

/// Fits the reservation to the response, which exceeds its estimate if other writes have enlarged the values meanwhile.
fn with_response_memory(value: Executed, mut memory: Reservation) -> Reserved<Executed> {
    let len = match &value.outcome {
        KvOutcome::Txn(txn) => txn.encoded_len(),
        KvOutcome::Put { prev_kv: Some(kv), .. } => kv.encoded_len(),
        // The response is still to be read.
        KvOutcome::ResponseTooLarge { .. } => return Reserved { value, memory: Some(memory) },
        _ => 0,
    };
    memory.force(with_encoding(len));
    memory.shrink(with_encoding(len));
    Reserved { value, memory: Some(memory) }
}
