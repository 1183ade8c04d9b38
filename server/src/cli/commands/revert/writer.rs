//! Writes the changes in guarded transactions.
//!
//! One key can make a whole transaction fail. The writer then skips the keys that it can identify as the cause, or
//! else splits the batch in half, and tries again. So every attempt ends with smaller batches, or with none.

use prost::Message;
use serde::Deserialize;

use super::change::{Change, SkipReason};
use super::cursor::key_value;
use super::leases::LeaseCache;
use super::report::RevertReport;
use super::spool::ChangeSpool;
use super::txn;
use crate::cli::commands::kv::txn::TxnOutput;
use crate::cli::common::{AdminError, ClusterClient, CmdResult, ProgressLine, pluralize};
use crate::client::RestRequest;

/// A transaction delays all other writes, so a raised `txn_ops_max` is not used.
const BATCH_CHANGES_MAX: usize = 128;
/// Leaves room for the encoding, within the default request limit.
const BATCH_BYTES_MAX: usize = 256 << 10;

pub(super) struct ChangeWriter<'a> {
    cluster: ClusterClient,
    leases: LeaseCache,
    report: &'a mut RevertReport,
    /// The batches to try next, the first one last.
    pending: Vec<Vec<Change>>,
}

/// A part of the response of `/cluster/limits`.
#[derive(Deserialize)]
struct TxnLimits {
    txn_ops_max: usize,
}

/// A part of the response to a transaction, in either API. The gateway omits `false`.
#[derive(Deserialize)]
struct TxnVerdict {
    #[serde(default)]
    succeeded: bool,
}

impl<'a> ChangeWriter<'a> {
    pub(super) fn new(cluster: ClusterClient, report: &'a mut RevertReport) -> Self {
        Self { leases: LeaseCache::new(cluster.clone()), cluster, report, pending: Vec::new() }
    }

    /// Records each change in the report, as reverted or as skipped. Stops at an error that is not specific to a key.
    pub(super) async fn write_all(mut self, mut changes: ChangeSpool) -> CmdResult<()> {
        let limits: TxnLimits = self.cluster.fetch(&RestRequest::get("/cluster/limits")).await?;
        let mut progress = ProgressLine::new();
        while let Some(chunk) = changes.pop_chunk()? {
            self.pending = batches(chunk, limits.txn_ops_max.min(BATCH_CHANGES_MAX));
            self.pending.reverse();
            while let Some(batch) = self.pending.pop() {
                self.write_batch(batch).await?;
                let planned = self.report.planned();
                progress.show(|| format!("reverted {} of {}", self.report.reverted, pluralize(planned, "key")));
            }
        }
        Ok(())
    }

    async fn write_batch(&mut self, batch: Vec<Change>) -> CmdResult<()> {
        let mut response = self.cluster.send(&txn::write(&batch)).await?;
        if let [change @ Change { value: Some(value), .. }] = &batch[..]
            && response.kind() == "too-large"
        {
            let second = self.cluster.send(&txn::write_large(change, value)).await?;
            // If the gateway is disabled, the first response stands.
            if second.kind() != "not-found" {
                response = second;
            }
        }
        if response.is_applied() {
            let TxnVerdict { succeeded } = self.cluster.parse(&response.body)?;
            if !succeeded {
                return self.skip_conflicts(batch).await;
            }
            self.report.reverted += batch.len() as u64;
            return Ok(());
        }
        match response.kind().as_str() {
            "lease-not-found" => self.skip_ended_leases(batch).await?,
            // The value, the request or the work budget.
            "too-large" => self.split_or_skip(batch, SkipReason::TooLarge),
            "forbidden" => self.split_or_skip(batch, SkipReason::Forbidden),
            _ => return Err(AdminError::from(&response)),
        }
        Ok(())
    }

    /// Reads the keys again, to learn which guards have failed.
    async fn skip_conflicts(&mut self, batch: Vec<Change>) -> CmdResult<()> {
        let response = self.cluster.send(&txn::read(&batch)).await?;
        if response.kind() == "too-large" {
            self.split_or_skip(batch, SkipReason::Conflict);
            return Ok(());
        }
        if !response.is_success() {
            return Err(AdminError::from(&response));
        }
        let TxnOutput { results, .. } = self.cluster.parse(&response.body)?;
        if results.len() != batch.len() {
            return Err(AdminError::bad_response(self.cluster.node(), "the number of results is wrong"));
        }
        let mut rest = Vec::new();
        for (change, result) in batch.into_iter().zip(&results) {
            let current = result.items().first().map(|item| key_value(&self.cluster, item)).transpose()?;
            if current.as_ref().map_or(0, |current| current.mod_revision) == change.guard {
                rest.push(change);
            } else if change.is_done(current.as_ref()) {
                // An earlier attempt or another client has written the same.
                self.report.reverted += 1;
            } else {
                self.report.add_skipped(&change, SkipReason::Conflict);
            }
        }
        self.retry(rest, results.len(), SkipReason::Conflict);
        Ok(())
    }

    async fn skip_ended_leases(&mut self, batch: Vec<Change>) -> CmdResult<()> {
        self.leases.clear();
        let batch_len = batch.len();
        let mut rest = Vec::new();
        for change in batch {
            if self.leases.has_ended(change.lease).await? {
                self.report.add_skipped(&change, SkipReason::LeaseEnded);
            } else {
                rest.push(change);
            }
        }
        self.retry(rest, batch_len, SkipReason::LeaseEnded);
        Ok(())
    }

    /// Queues what is left of a batch. All of it is left if the cause has disappeared since, as when a key was created
    /// and deleted again.
    fn retry(&mut self, rest: Vec<Change>, batch_len: usize, reason: SkipReason) {
        if rest.len() == batch_len {
            self.split_or_skip(rest, reason);
        } else if !rest.is_empty() {
            self.pending.push(rest);
        }
    }

    fn split_or_skip(&mut self, mut batch: Vec<Change>, reason: SkipReason) {
        if let [change] = &batch[..] {
            self.report.add_skipped(change, reason);
            return;
        }
        self.pending.push(batch.split_off(batch.len() / 2));
        self.pending.push(batch);
    }
}

/// Groups the changes in order. No batch is empty, and a very large change is alone in its batch.
fn batches(changes: Vec<Change>, changes_max: usize) -> Vec<Vec<Change>> {
    let mut batches: Vec<Vec<Change>> = Vec::new();
    let mut batch_bytes = 0;
    for change in changes {
        let bytes = change.encoded_len();
        match batches.last_mut() {
            Some(batch) if batch.len() < changes_max && batch_bytes + bytes <= BATCH_BYTES_MAX => {
                batch.push(change);
                batch_bytes += bytes;
            }
            _ => {
                batches.push(vec![change]);
                batch_bytes = bytes;
            }
        }
    }
    batches
}
