//! `quorate verify`: checks a backup without restoring it.

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use clap::Args;
use quorate::exit_code::DAMAGED;
use quorate_core::snapshot::{ChunkVerifier, Manifest, Part, PartReader, SnapshotError, TRAILER_BYTES, Trailer};
use quorate_core::{StateMachine, state_keys};
use quorate_kv::{Contents, Kv};
use serde_json::json;
use sha2::{Digest, Sha256};

use super::etcd_files;
use super::kv::item::one_line;
use crate::cli::common::{AdminError, CmdResult, Console, OutputFormat, ProgressLine, bytes_progress, code, table};

const CHUNK_BYTES: usize = 1 << 20;
const HASH_BYTES: usize = 32;

#[derive(Clone, Debug, Args)]
#[command(after_help = "Examples:
  quorate verify monday.backup
  zstdcat monday.backup.zst | quorate verify - -o json

Exit codes:
  1  the file cannot be read
  3  it is corrupt or incomplete, or a newer version wrote it")]
pub(crate) struct Verify {
    /// The backup; - is standard input
    file: PathBuf,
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
    /// The hash of all bytes before `tail`. `etcdctl snapshot save` appends such a hash.
    hash: Sha256,
    tail: Vec<u8>,
}

impl Verify {
    pub(super) async fn run(self, console: &mut Console) -> CmdResult {
        let BackupCheck { manifest, contents, bytes, .. } = self.check().await?;
        let Contents { revision, keys, leases, changes, .. } = contents;
        let members: Vec<_> = manifest.membership.membership.members.into_values().map(|member| member.name).collect();
        let rows = [
            ("revision", revision.to_string()),
            ("keys", keys.to_string()),
            ("leases", leases.to_string()),
            ("changes in the history", changes.to_string()),
            ("members", one_line(members.join(", ").as_bytes())),
            ("bytes", bytes.to_string()),
        ];
        let rows = rows.map(|(name, value)| [format!("  {name}"), value]);
        let json = json!({
            "revision": revision, "keys": keys, "leases": leases, "changes": changes, "members": members,
            "bytes": bytes
        });
        console.write(match self.output {
            OutputFormat::Text => format!("{}: the backup is intact\n{}", self.file.display(), table(&[], &rows)),
            OutputFormat::Json => format!("{json}\n"),
            OutputFormat::Raw => format!("{revision}\n"),
        })?;
        Ok(code::OK)
    }

    async fn check(&self) -> CmdResult<BackupCheck> {
        let failed = |why: &dyn std::fmt::Display| AdminError::new(format!("{}: {why}", self.file.display()));
        let corrupt = |why: String| failed(&format!("the backup cannot be restored: {why}")).with_code(DAMAGED);
        if let Some(advice) = etcd_files::advice(&self.file) {
            return Err(failed(&advice));
        }
        let path = if self.file == Path::new("-") { Path::new("/dev/stdin") } else { &self.file };
        let mut file = File::open(path).map_err(|error| failed(&error))?;
        let all = file.metadata().map_or(0, |metadata| metadata.len());
        let (mut check, mut progress, mut buf) = (BackupCheck::default(), ProgressLine::new(), vec![0; CHUNK_BYTES]);
        loop {
            match file.read(&mut buf) {
                Ok(0) => break,
                Ok(len) => check.push(&buf[..len]).map_err(|error| corrupt(error.to_string()))?,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(failed(&error)),
            }
            progress.show(|| format!("checked {}", bytes_progress(check.bytes, all)));
            // Lets a signal cancel the command.
            tokio::task::yield_now().await;
        }
        check.finish().map_err(corrupt)?;
        Ok(check)
    }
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
        let (needed, own) = (self.manifest.membership.membership.machine_version(), Kv.version());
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
