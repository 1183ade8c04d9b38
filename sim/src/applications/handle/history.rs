//! The activities `history` and `quota`: old revisions, compaction, retention, backups, and a full store.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use futures_util::TryStreamExt;
use model::api::kv::KeyValue;
use quorate_core::snapshot::BackupVerifier;
use quorate_kv::api::RangeRequest;
use quorate_store::{Error, Retention};

use super::actor::{Actor, require};
use super::data::compare_entries;
use super::reads::is_at;
use crate::applications::goals;

const COMPACTS: &str = "a compaction through the handle discards the history before its revision";
const SETTINGS: &str = "a setting is in effect when the handle has set it";
const BACKUP: &str = "a backup through the handle has the state of one revision from the time of its call";

const RETRY_DELAY: Duration = Duration::from_millis(200);

pub(super) async fn round(actor: &Actor) -> Result<(), Error> {
    let key = actor.key();
    let now = if actor.chance(500) { actor.put(&key).await? } else { actor.revision().await? };
    let past = now.saturating_sub(actor.below(8));
    match actor.below(10) {
        0..4 => {
            actor.compact(past).await?;
            actor.get_at(&key, past).await?;
            actor.get_at(&key, past.saturating_sub(1)).await
        }
        4 => actor.compact(actor.one_of(&[now + 1, u64::MAX])).await,
        5 => set_retention(actor).await,
        6 => back_up(actor).await,
        _ => actor.get_at(&key, actor.one_of(&[past, past, now, now + 1, 0, 1, u64::MAX])).await,
    }
}

/// Sets a quota that a few writes reach, and removes it again.
pub(super) async fn quota_round(actor: &Actor) -> Result<(), Error> {
    if actor.chance(400) {
        drop(set_txn_limits(actor).await);
    }
    if set_quota(actor, 1 + actor.below(2_000)).await.is_ok() {
        for _ in 0..3 {
            if let Err(Error::QuotaExceeded) = actor.put(&actor.key()).await {
                actor.count(goals::WRITES_OVER_QUOTA);
            }
        }
    }
    while set_quota(actor, 0).await.is_err_and(|error| error.is_transient()) {
        actor.store.sleep(RETRY_DELAY).await;
    }
    Ok(())
}

impl Actor {
    pub(super) async fn compact(&self, revision: u64) -> Result<(), Error> {
        let mut call = self.begin("calls of Store::compact", revision);
        let result = self.complete(&mut call, self.store.compact(revision)).await;
        match result.clone() {
            // Nothing precedes revision 1.
            Ok(()) => self.expect(&call, COMPACTS, move |state| {
                let oldest = state.mvcc.compacted.unsigned_abs();
                require(oldest.max(1) >= revision, || format!("it succeeds, but the history begins at {oldest}"))
            }),
            Err(Error::Rejected(why)) => self.expect(&call, COMPACTS, move |state| {
                let is_future = state.mvcc.revision.unsigned_abs() < revision;
                require(is_future, || format!("the revision exists, but it fails with \"{why}\""))
            }),
            Err(error) => self.require_unavailable(&call, &error),
        }
        result
    }
}

async fn set_retention(actor: &Actor) -> Result<(), Error> {
    let seconds = actor.below(4);
    let bytes = actor.one_of(&[0, 500, 5_000]);
    let mut call = actor.begin("calls of Store::set_retention", format_args!("{seconds} s, {bytes} B"));
    actor.succeed(&mut call, actor.store.set_retention(Retention { seconds, bytes })).await?;
    actor.expect(&call, SETTINGS, move |state| {
        let model::api::settings::Retention { keep_seconds, keep_bytes } = state.settings.retention;
        let is_set = keep_seconds == seconds && keep_bytes == bytes;
        require(is_set, || format!("it succeeds, but the retention is {keep_seconds} s and {keep_bytes} B"))
    });
    Ok(())
}

async fn set_quota(actor: &Actor, bytes: u64) -> Result<(), Error> {
    let mut call = actor.begin("calls of Store::set_quota", bytes);
    actor.succeed(&mut call, actor.store.set_quota(bytes)).await?;
    actor.expect(&call, SETTINGS, move |state| {
        let quota_bytes = state.settings.limits().quota_bytes;
        require(quota_bytes == bytes, || format!("it succeeds, but the quota is {quota_bytes} B"))
    });
    Ok(())
}

/// No transaction of the application reaches these limits.
async fn set_txn_limits(actor: &Actor) -> Result<(), Error> {
    let rows = 100_000 + actor.below(1_000);
    let bytes = (128 << 20) + actor.below(1_000);
    let mut call = actor.begin("calls of Store::set_txn_limits", format_args!("{rows} rows, {bytes} B"));
    actor.succeed(&mut call, actor.store.set_txn_limits(rows, bytes)).await?;
    actor.expect(&call, SETTINGS, move |state| {
        let limits = state.settings.limits();
        let is_set = limits.txn_rows_max == rows && limits.txn_bytes_max == bytes;
        require(is_set, || format!("it succeeds, but the store has {limits:?}"))
    });
    Ok(())
}

async fn back_up(actor: &Actor) -> Result<(), Error> {
    let (store, is_stale) = actor.reader();
    let mut call = actor.begin("calls of Store::backup", "").stale_if(is_stale);
    let pieces = actor.succeed(&mut call, store.backup()).await?;
    // Writes continue meanwhile, and are not part of the backup.
    drop(actor.put(&actor.key()).await);
    let pieces = match pieces.try_collect::<Vec<_>>().await {
        Ok(pieces) => pieces,
        Err(error) => {
            let has_cause = actor.records().plan.has_disk_faults() || actor.process.node.is_ending();
            actor.ensure(BACKUP, has_cause, || format!("{call} ends with an error on a sound disk: {error}"));
            return Ok(());
        }
    };
    let contents = read_backup(&pieces.concat()).map_err(|error| format!("the backup is invalid: {error}"));
    actor.expect(&call, BACKUP, move |state| {
        let (revision, entries) = contents.as_ref()?;
        is_at(state, *revision)?;
        compare_entries(entries, state.mvcc.keys().values())
    });
    Ok(())
}

/// The revision and the keys. The format has no independent reader, so this uses the store's own.
fn read_backup(file: &[u8]) -> Result<(u64, Vec<KeyValue>), Box<dyn std::error::Error>> {
    let mut rows = BTreeMap::new();
    let mut verifier = BackupVerifier::default();
    verifier.push_and_visit_pairs(file, |key, value| _ = rows.insert(Bytes::copy_from_slice(key), value.clone()))?;
    verifier.finish()?;
    let all = RangeRequest { key: "\0".into(), range_end: "\0".into(), ..RangeRequest::default() };
    let entries = quorate_kv::range(&rows, &all)?.kvs.into_iter().map(|kv| KeyValue {
        key: (&kv.key).into(),
        value: (&kv.value).into(),
        create_revision: kv.create_revision,
        mod_revision: kv.mod_revision,
        version: kv.version,
        lease: kv.lease,
    });
    Ok((quorate_kv::revision(&rows), entries.collect()))
}
