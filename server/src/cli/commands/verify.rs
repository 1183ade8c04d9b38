//! `quorate verify`: checks a backup or an etcd snapshot without restoring it.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use clap::Args;
use quorate::archive::VerifyScope;
use quorate::exit_code::DAMAGED;
use quorate_core::snapshot::{ChunkVerifier, Manifest, Part, PartReader, SnapshotError, TRAILER_BYTES, Trailer};
use quorate_core::{StateMachine, state_keys};
use quorate_kv::etcd::{EtcdError, EtcdResult, Revisions, Summary};
use quorate_kv::{Contents, Kv};
use serde_json::json;
use sha2::{Digest, Sha256};

use super::archive::verify_archive;
use super::backup_file::{BackupFile, blocking, scratch_in};
use crate::archive_flags::{ArchiveFlags, archive_url};
use crate::cli::common::{
    AdminError, CmdResult, Console, OutputFormat, ProgressLine, bytes_progress, code, eprint_line, table,
};
use crate::escape::{json_line, one_line};

const HASH_BYTES: usize = 32;

#[derive(Clone, Debug, Args)]
#[command(after_help = "Examples:
  quorate verify monday.backup
  zstdcat monday.backup.zst | quorate verify - -o json
  quorate verify s3://backups/prod --identity key.txt

Exit codes:
  1  the file or the archive cannot be read
  3  it cannot be restored: it is corrupt or incomplete, a newer version wrote it, or a key is too long")]
pub(crate) struct Verify {
    /// The backup or etcd snapshot; - is standard input. Or the URL of an archive, which is replayed in TMPDIR
    file: PathBuf,
    /// For an archive: verify only the newest base and the log after it
    #[arg(long)]
    newest: bool,
    #[command(flatten)]
    archive: ArchiveFlags,
    /// Output format: text, JSON, or only the revision
    #[arg(short, long, env = "QUORATE_OUTPUT", value_name = "FORMAT", default_value = "text")]
    output: OutputFormat,
}

/// Verifies a backup incrementally.
#[derive(Default)]
struct BackupCheck {
    parts: PartReader,
    chunks: ChunkVerifier,
    manifest: Manifest,
    contents: Contents,
    bytes: u64,
    /// The hash of all bytes before `tail`. `etcdctl snapshot save` at an older node appends such a hash.
    hash: Sha256,
    tail: Vec<u8>,
}

/// How much of a backup was checked. An etcd snapshot is not read in order, and has no such count.
#[derive(Default)]
struct Progress {
    checked_bytes: AtomicU64,
    /// 0 for a pipe.
    total_bytes: AtomicU64,
}

impl Progress {
    fn line(&self) -> String {
        match self.checked_bytes.load(Relaxed) {
            0 => "checking the file".to_owned(),
            bytes => format!("checked {}", bytes_progress(bytes, self.total_bytes.load(Relaxed))),
        }
    }
}

impl Verify {
    pub(super) async fn run(self, console: &mut Console) -> CmdResult {
        if let Some(url) = archive_url(&self.file) {
            let scope = if self.newest { VerifyScope::Newest } else { VerifyScope::All };
            console.write(verify_archive(url, &self.archive, scope).await?.render(self.output))?;
            return Ok(code::OK);
        }
        if self.newest || self.archive.needs_archive() {
            return Err(AdminError::usage("--newest, --timeline and --ignore-digests need the URL of an archive"));
        }
        let path = self.file.clone();
        let progress = Arc::new(Progress::default());
        let shared = progress.clone();
        let checked = ProgressLine::during(blocking(move || check(&path, &shared)), || progress.line()).await;
        let (found, bytes, is_etcd) = checked.map_err(|error| match error {
            EtcdError::Corrupt(why) | EtcdError::Unsupported(why) => {
                AdminError::new(format!("{}: the backup cannot be restored: {why}", self.file.display()))
                    .with_code(DAMAGED)
            }
            error => AdminError::new(format!("{}: {error}", self.file.display())),
        })?;
        let Summary { revision, keys, leases, changes, members, users, roles, is_auth_enabled, .. } = found;
        let mut rows = vec![
            ("revision", revision.to_string()),
            ("keys", keys.to_string()),
            ("leases", leases.to_string()),
            ("changes in the history", changes.to_string()),
            ("members", one_line(members.join(", ").as_bytes())),
            ("bytes", bytes.to_string()),
            ("users", users.to_string()),
        ];
        let mut json = json!({
            "revision": revision, "keys": keys, "leases": leases, "changes": changes, "members": members,
            "bytes": bytes, "users": users
        });
        if is_etcd {
            let authentication = if is_auth_enabled { "enabled" } else { "disabled" };
            rows.push(("roles", roles.to_string()));
            rows.extend([("authentication", authentication.to_owned()), ("format", "etcd".to_owned())]);
            json["roles"] = roles.into();
            json["authentication"] = is_auth_enabled.into();
            json["format"] = "etcd".into();
        }
        let rows: Vec<_> = rows.into_iter().map(|(name, value)| [format!("  {name}"), value]).collect();
        console.write(match self.output {
            OutputFormat::Text => format!("{}: the backup is intact\n{}", self.file.display(), table(&[], &rows)),
            OutputFormat::Json => json_line(json.to_string().as_bytes()),
            OutputFormat::Raw => format!("{revision}\n"),
        })?;
        Ok(code::OK)
    }
}

/// Returns the contents, the length, and whether the file is an etcd snapshot. That is converted with its history, so
/// that whatever a migration would reject is found.
fn check(path: &Path, progress: &Progress) -> EtcdResult<(Summary, u64, bool)> {
    let file = BackupFile::open(path)?;
    if file.is_etcd_snapshot() {
        let converted = file.convert(Revisions::Keep, &scratch_in(&std::env::temp_dir()))?;
        for warning in &converted.warnings() {
            eprint_line(&format!("warning: {warning}"));
        }
        if !converted.summary.argon2_users.is_empty() {
            eprint_line(&format!(
                "warning: etcd cannot verify the passwords of these users, which were set in Quorate: {}",
                converted.summary.argon2_users.join(", ")
            ));
        }
        return Ok((converted.summary, converted.bytes, true));
    }
    let mut check = BackupCheck::default();
    progress.total_bytes.store(file.len(), Relaxed);
    for piece in file.into_pieces() {
        check.push(&piece?).map_err(|error| EtcdError::Corrupt(error.to_string()))?;
        progress.checked_bytes.store(check.bytes, Relaxed);
    }
    check.finish().map_err(EtcdError::Corrupt)?;
    let Contents { revision, keys, leases, changes, users, .. } = check.contents;
    let members = check.manifest.membership.membership.members.into_values().map(|member| member.name).collect();
    Ok((Summary { revision, keys, leases, changes, members, users, ..Summary::default() }, check.bytes, false))
}

impl BackupCheck {
    fn push(&mut self, bytes: &[u8]) -> Result<(), SnapshotError> {
        self.bytes += bytes.len() as u64;
        self.tail.extend_from_slice(bytes);
        let passed = self.tail.len().saturating_sub(TRAILER_BYTES.max(HASH_BYTES));
        self.hash.update(self.tail.drain(..passed));
        self.parts.push(bytes);
        while let Some(part) = self.parts.next_part()? {
            match part {
                Part::Manifest(manifest) => self.manifest = manifest,
                Part::Chunk(chunk) => {
                    for (key, value) in self.chunks.chunk(&chunk)? {
                        state_keys::machine_key(&key).inspect(|row| self.contents.add(row, &value));
                    }
                }
                Part::Trailer(trailer) => self.chunks.finish(&trailer)?,
            }
        }
        Ok(())
    }

    fn finish(&self) -> Result<(), String> {
        self.parts.finish().map_err(|error| error.to_string())?;
        let (before, hash) = self.tail.split_at(self.tail.len() - HASH_BYTES);
        if Trailer::decode(&self.tail).is_err() && *self.hash.clone().chain_update(before).finalize() != *hash {
            return Err("the SHA-256 at its end is not that of the file".to_owned());
        }
        let needed = self.manifest.membership.membership.machine_version();
        let own = Kv.version();
        if needed > own {
            return Err(format!(
                "its store has version {needed}, and this binary supports up to {own}; use a newer binary"
            ));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use quorate_core::snapshot::ChunkWriter;

    use super::*;

    fn checked(bytes: &[u8]) -> Result<u64, String> {
        let mut check = BackupCheck::default();
        bytes.chunks(7).try_for_each(|buf| check.push(buf)).map_err(|error| error.to_string())?;
        check.finish().map(|()| check.contents.keys)
    }

    #[test]
    fn every_bit_flip_and_truncation_is_detected() {
        let mut writer = ChunkWriter::default();
        writer.push(b"ka", b"a value").expect("it is small");
        let chunk = writer.finish_chunk().expect("there is a pair");
        let plain = [Manifest::default().encode(), chunk, writer.trailer().encode()].concat();
        let mut sealed = plain.clone();
        sealed.resize(plain.len().next_multiple_of(512), 0);
        sealed.extend(Sha256::digest(&sealed));
        for backup in [&plain, &sealed] {
            assert_eq!(checked(backup), Ok(1));
            for at in 0..backup.len() {
                let mut changed = backup.clone();
                changed[at] ^= 1;
                assert!(checked(&changed).is_err(), "byte {at}");
                assert!(at == plain.len() || checked(&backup[..at]).is_err(), "{at} bytes");
            }
        }
    }
}
