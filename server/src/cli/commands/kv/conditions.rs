//! The conditions of `put` and `del`. A conditional write is sent as a transaction.

use std::ffi::OsString;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use clap::Args;
use serde_json::{Value, json};

use super::fence::FencingToken;
use super::item::key_text;
use super::txn::{self, TxnOpOutput, TxnOutput};
use crate::cli::common::{AdminError, ClusterClient, CmdResult, code};

#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Conditions")]
pub(super) struct Conditions {
    /// Only if the key was last changed at this revision; 0: only if it does not exist
    #[arg(long, value_name = "N")]
    if_revision: Option<u64>,
    /// Only if the key has exactly this value
    #[arg(long, value_name = "VALUE", allow_negative_numbers = true)]
    if_value: Option<OsString>,
    /// Only if the key exists
    #[arg(long)]
    if_exists: bool,
    /// Only while this lock is held: KEY@TOKEN, which `quorate lock` passes in QUORATE_LOCK_FENCE
    #[arg(long, value_name = "FENCE")]
    fence: Option<FencingToken>,
}

impl Conditions {
    #[must_use]
    pub(super) fn if_absent(self, is_wanted: bool) -> Self {
        Self { if_revision: is_wanted.then_some(0).or(self.if_revision), ..self }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.if_revision.is_none() && self.if_value.is_none() && !self.if_exists && self.fence.is_none()
    }

    /// Executes one operation in a transaction if the conditions hold for the key.
    pub(super) async fn write(&self, cluster: &mut ClusterClient, key: &str, operation: Value) -> CmdResult<TxnOutput> {
        let mut compares = Vec::new();
        compares.extend(self.fence.iter().map(|fence| json!({ "key": fence.key, "create_revision": fence.token })));
        compares.extend(self.if_revision.map(|revision| json!({ "key": key, "mod_revision": revision })));
        compares.extend(self.if_exists.then(|| json!({ "key": key, "exists": true })));
        let value = self.if_value.as_ref().map(|value| BASE64_STANDARD.encode(value.as_encoded_bytes()));
        compares.extend(value.map(|value| json!({ "key": key, "value_base64": value })));
        let reads: Vec<_> = self.fence.iter().map(|fence| json!({ "get": { "key": fence.key } })).collect();
        let body = json!({ "if": compares, "then": [operation], "else": reads });
        let response = txn::send(cluster, body.to_string().into()).await?;
        let done: TxnOutput = cluster.parse(&response.body)?;
        if done.succeeded { Ok(done) } else { Err(self.conflict_error(key, &done)) }
    }

    fn conflict_error(&self, key: &str, done: &TxnOutput) -> AdminError {
        let holder = done.results.iter().flat_map(TxnOpOutput::items).next().map(|item| item.create_revision);
        if let Some(fence) = self.fence.as_ref().filter(|fence| holder != Some(fence.token)) {
            // A retry whose response was not cached has no results, so the holder is unknown.
            let caveat = if done.results.is_empty() { ", or another condition does not hold" } else { "" };
            return AdminError::new(format!("nothing was changed: the lock {fence} is no longer held{caveat}"))
                .with_code(code::FENCED);
        }
        let why = match (self.if_revision, &self.if_value) {
            (Some(0), None) if !self.if_exists => "exists already".to_owned(),
            (Some(revision @ 1..), None) => format!("was not last changed at revision {revision}"),
            (None, Some(_)) => "does not have this value".to_owned(),
            (None, None) => "does not exist".to_owned(),
            _ => "does not meet the conditions".to_owned(),
        };
        AdminError::new(format!("nothing was changed: {} {why}", key_text(key))).with_code(code::CONFLICT)
    }
}
