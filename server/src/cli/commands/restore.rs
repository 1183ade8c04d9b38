//! `quorate restore`: creates a data directory from a backup, or from an etcd snapshot.

use std::io;
use std::path::Path;
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use bytes::Bytes;
use futures_util::{Stream, TryStreamExt, stream};
use quorate::inside::tokio::RealDisk;
use quorate::inside::{BackupPieces, DynDisk, restore_copy_on};
use quorate::{RestoreError, Restored, StartError, StateMachine, Storage};
use quorate_kv::etcd::{EtcdError, Revisions, Scratch, Summary};
use quorate_store::inside::util::units;
use serde_json::{Value, json};

use super::backup::{BackupError, BackupKeyCounter, file_error};
use super::backup_file::{BackupFile, blocking, scratch_in};
use crate::cli::common::{ProgressLine, Report, bytes_progress, eprint_line, pluralize};
use crate::config::{RestoreOptions, ServerConfig};

/// A backup that is ready to be restored.
struct RestoreInput {
    pieces: BackupPieces,
    /// 0 if unknown.
    bytes: u64,
    /// Equal on all members that restore the same file in the same way.
    id: Option<u64>,
    /// The contents of an etcd snapshot.
    summary: Option<Summary>,
}

/// Creates a node's data directory from a backup, as the only member of a new cluster. Returns the text to print.
///
/// # Errors
/// See [`BackupError`].
// Boxed for the same reason as `serve`.
pub fn restore_from<'a>(
    path: &'a Path,
    config: &'a ServerConfig,
) -> Pin<Box<dyn Future<Output = Result<String, BackupError>> + 'a>> {
    Box::pin(restore(path, config))
}

async fn restore(path: &Path, config: &ServerConfig) -> Result<String, BackupError> {
    let usage = |why: &str| BackupError::Restore(RestoreError::Dir(StartError::Config(why.to_owned())));
    let Storage::Dir(dir) = &config.storage else {
        return Err(usage("a backup is restored into a data directory, not into memory"));
    };
    if config.restore.every_member && config.initial_cluster_state == quorate::InitialState::Existing {
        return Err(usage("--every-member creates a new cluster, but the other flags join an existing one"));
    }
    let file = path.to_owned();
    let options = config.restore.clone();
    let scratch = scratch_in(dir);
    let opened =
        ProgressLine::during(blocking(move || open(&file, &options, &scratch)), || "reading the file".to_owned());
    let RestoreInput { pieces, bytes, id, summary } = opened.await.map_err(|error| file_error(path)(error.into()))?;

    let mut count = BackupKeyCounter::default();
    let read = AtomicU64::new(0);
    let pieces = read_ahead(pieces).inspect_ok(|piece| {
        read.fetch_add(piece.len() as u64, Relaxed);
        // The restore detects and reports the same corruption.
        let _ = summary.is_none().then(|| count.push(piece));
    });
    let line = || match read.load(Relaxed) {
        read if read == bytes && bytes > 0 => format!("read all {}; making the data durable", units::bytes(bytes)),
        read => format!("restored {}", bytes_progress(read, bytes)),
    };
    let node_config = config.node_config(&[]);
    let mut json = json!({ "data_dir": dir.to_string_lossy() });
    let outcome = if let Some(id) = id {
        ProgressLine::during(restore_copy_on(&DynDisk::new(RealDisk), &node_config, id, pieces), line).await?;
        let members: Vec<_> = node_config.initial_cluster.members.into_keys().collect();
        json["members"] = json!(members);
        let members = members.join(", ");
        format!(
            "in {}; restore the same file in the same way on all of {members}, and start them: the cluster forms when \
             all of them run",
            dir.display()
        )
    } else {
        let restoring = quorate::restore_with_layout(&node_config, quorate_kv::Kv.layout(), pieces);
        only_member(ProgressLine::during(restoring, line).await?, &config.name, dir, &mut json)
    };
    let (keys, users) = summary.as_ref().map_or((count.contents.keys, count.contents.users), |it| (it.keys, it.users));
    json["keys"] = keys.into();
    json["users"] = users.into();
    let text = format!("restored {} {outcome}", summary.as_ref().map_or_else(|| count.describe(), describe));
    Ok(Report { text, json, raw: dir.display().to_string() }.render(config.restore.output.format))
}

/// Describes the cluster that a restore on one node has created, and adds it to `json`.
pub(super) fn only_member(
    Restored { cluster_id, node_id, .. }: Restored,
    name: &str,
    dir: &Path,
    json: &mut Value,
) -> String {
    json["cluster_id"] = cluster_id.to_string().into();
    json["node_id"] = node_id.to_string().into();
    json["members"] = json!([name]);
    format!(
        "as node {node_id} in {}, the only member of the new cluster {cluster_id}; start this node, then start the \
         others with empty data directories: do not restore the backup on them, except with --every-member on all",
        dir.display()
    )
}

/// Reads the next pieces while the previous one is restored. The thread is not the runtime's, whose end would wait for
/// a read of a pipe.
fn read_ahead(pieces: BackupPieces) -> impl Stream<Item = io::Result<Bytes>> {
    let (sender, mut receiver) = tokio::sync::mpsc::channel(1);
    std::thread::spawn(move || {
        for piece in pieces {
            if sender.blocking_send(piece).is_err() {
                return;
            }
        }
    });
    stream::poll_fn(move |cx| receiver.poll_recv(cx))
}

fn open(path: &Path, options: &RestoreOptions, scratch: &Scratch) -> Result<RestoreInput, EtcdError> {
    let mut file = BackupFile::open(path)?;
    let id = options.every_member.then(|| file.id(scratch)).transpose()?;
    let id = id.map(|id| id ^ u64::from(options.keep_revisions));
    if !file.is_etcd_snapshot() {
        if options.keep_revisions {
            let why = "--keep-revisions needs an etcd snapshot, as from `quorate backup --format etcd`. For a file of \
                       `quorate import`, omit the flag here: it has its effect if the import was given it";
            return Err(io::Error::other(why).into());
        }
        return Ok(RestoreInput { bytes: file.len(), pieces: file.into_pieces(), id, summary: None });
    }
    let converted = file.convert(if options.keep_revisions { Revisions::Keep } else { Revisions::Jump }, scratch)?;
    for warning in &converted.warnings() {
        eprint_line(&format!("warning: {warning}"));
    }
    Ok(RestoreInput { pieces: Box::new(converted.state.into_backup()), bytes: 0, id, summary: Some(converted.summary) })
}

fn describe(summary: &Summary) -> String {
    let keys = pluralize(summary.keys, "key");
    let leases = pluralize(summary.leases, "lease");
    let authentication = if summary.is_auth_enabled { "enabled" } else { "disabled" };
    format!("{keys}, {leases} and {} (authentication is {authentication})", pluralize(summary.users, "user"))
}
