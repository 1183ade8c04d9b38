//! The MVCC history: its retention, and compaction.

use std::sync::atomic::Ordering;
use std::time::Duration;

use openraft_rt::AsyncRuntime;
use quorate::inside::Runtime;
use quorate::{Consistency, StateRef};
use quorate_kv::api::ResponseHeader;
use quorate_kv::{KvCommand, KvError, Retention, RetentionChange, V9_COMPLETE_HISTORY};

use crate::service::{Error, Idempotency, Result, Service};

/// The interval between checks whether a compaction is complete.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// How far the history goes back.
pub(crate) struct HistoryStatus {
    pub(crate) revision: u64,
    /// The oldest readable revision; `None` if no history is kept yet.
    pub(crate) oldest: Option<u64>,
    pub(crate) retention: Retention,
}

impl HistoryStatus {
    fn read(state: &dyn StateRef) -> Self {
        Self {
            revision: quorate_kv::revision(state),
            oldest: quorate_kv::keeps_history(state).then(|| quorate_kv::compacted(state)),
            retention: Retention::read(state),
        }
    }
}

impl Service {
    pub(crate) async fn history(&self) -> Result<HistoryStatus> {
        let view = self.node.read(Consistency::Linearizable).await?;
        Ok(view.query(|state| HistoryStatus::read(state))?)
    }

    /// Changes some limits of the retention. Returns the status before the change, with the resulting retention.
    pub(crate) async fn change_retention(&self, change: RetentionChange) -> Result<HistoryStatus> {
        let view = self.node.read(Consistency::Linearizable).await?;
        let status =
            view.query(|state| HistoryStatus { retention: change.result(state), ..HistoryStatus::read(state) })?;
        // Older members can only replace both limits.
        let is_atomic = view.membership().machine_version() >= V9_COMPLETE_HISTORY;
        let command =
            if is_atomic { KvCommand::ChangeRetention(change) } else { KvCommand::SetRetention(status.retention) };
        drop(view);
        self.execute(&command, Idempotency::NONE).await?;
        Ok(status)
    }

    pub(crate) async fn set_retention(&self, retention: Retention) -> Result<()> {
        self.execute(&KvCommand::SetRetention(retention), Idempotency::NONE).await.map(drop)
    }

    pub(crate) async fn compact(&self, revision: i64) -> Result<ResponseHeader> {
        let compacted = self.execute(&KvCommand::Compact { revision }, Idempotency::NONE).await;
        if matches!(compacted, Err(Error::Kv(KvError::Compacted))) {
            self.warn_if_size_compacted(revision).await;
        }
        Ok(self.header(compacted?.revision))
    }

    /// A client expects to read from the revision that it compacts to. Warns if the size limit dropped it earlier.
    async fn warn_if_size_compacted(&self, revision: i64) {
        let view = self.node.read(Consistency::Stale).await;
        let found =
            view.and_then(|view| view.query(|state| (quorate_kv::compacted_for_size(state), Retention::read(state))));
        if let Ok((Some(begins), retention)) = found
            && revision < begins.cast_signed()
            && self.warned_compaction.fetch_max(begins, Ordering::Relaxed) < begins
        {
            tracing::warn!(
                revision,
                begins,
                keep_bytes = retention.bytes,
                "the history's size limit has overtaken a client's own compaction: its lists and watches may fail as \
                 compacted. Raise the limit with `quorate retention --size SIZE` or Store::set_retention"
            );
        }
    }

    /// Waits until this node has removed the compacted data, or cannot continue.
    pub(crate) async fn wait_until_compacted(&self) {
        while self.node.cluster().disk_full.is_empty() && self.usage().await.is_ok_and(|usage| usage.is_compacting) {
            Runtime::sleep(POLL_INTERVAL).await;
        }
    }
}
