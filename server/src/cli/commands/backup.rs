//! `quorate backup` and `quorate restore`: download a snapshot, and create a data directory from it.

use std::fs::File;
use std::io::{self, IsTerminal, Read, Write};
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use bytes::Bytes;
use futures_util::{TryStreamExt, stream};
use quorate::{RestoreError, StateMachine, Storage, exit_code};
use quorate_core::snapshot::{BackupVerifier, SnapshotError};

use super::atomic_file::AtomicFile;
use super::etcd_files;
use crate::cli::common::{AdminError, ProgressLine, WithExitCode, bytes_progress, eprint_line, pluralize};
use crate::client::{self, Endpoint, Endpoints, RestRequest, RestResponse};
use crate::config::ServerConfig;
use crate::util::address::Address;
use crate::util::{terminal, units};

const CHUNK_BYTES: usize = 1 << 20;
/// How long to wait for the start of a snapshot. The node first has to make its state durable.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(90);

pub(super) type BackupResult<T> = Result<T, WithExitCode<BackupError>>;

/// Why a backup or a restore failed: a one-line message and an exit code.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// The file already exists, or cannot be read or written.
    #[error("{}: {error}", path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// The cause.
        error: io::Error,
    },
    /// No node responds at the address.
    #[error("{0}; set --api to the API of a running node")]
    NoAnswer(String),
    /// The node rejected the request for a backup.
    #[error("{0}")]
    Refused(String),
    /// The node sent an incomplete or corrupt backup.
    #[error("the backup that {0} sent is incomplete or corrupt: {1}; try again")]
    NotWhole(Address, String),
    /// The backup cannot be restored.
    #[error(transparent)]
    Restore(#[from] RestoreError),
}

impl BackupError {
    /// The exit code for the process.
    pub fn exit_code(&self) -> u8 {
        match self {
            Self::Restore(error) => error.exit_code(),
            _ => exit_code::FAILED,
        }
    }
}

/// Downloads a backup to a new file, which appears under its name only when it is complete and durable. `-` is standard
/// output. A `stale` backup has one node's local state and needs no quorum. Returns the text to print.
///
/// # Errors
/// See [`BackupError`].
pub async fn back_up(api: &Endpoints, to: &Path, stale: bool) -> Result<String, BackupError> {
    save(api, to, stale).await.map_err(|coded| coded.error)
}

/// [`back_up`], with an exit code.
pub(crate) async fn save(api: &Endpoints, to: &Path, stale: bool) -> BackupResult<String> {
    let api = &api.first_reachable().await;
    let failed = file_error(to);
    if to == Path::new("-") {
        if io::stdout().is_terminal() {
            return Err(failed(io::Error::other(terminal::BINARY_TO_TERMINAL)).into());
        }
        let summary = download(api, stale, &mut io::stdout(), to).await?;
        io::stdout().flush().map_err(failed)?;
        // Standard output carries the backup.
        eprint_line(&summary);
        return Ok(String::new());
    }
    if to.is_dir() {
        return Err(failed(io::Error::other("this is a directory; add --keep N, or name a file")).into());
    }
    let mut new = AtomicFile::create(to).map_err(failed)?;
    let summary = download(api, stale, &mut new.file, to).await?;
    new.commit().map_err(failed)?;
    Ok(format!("{}: {summary}\n", to.display()))
}

/// Writes a backup as it arrives, and returns a summary. After an error, the output is incomplete.
async fn download(api: &Endpoint, stale: bool, file: &mut impl Write, path: &Path) -> BackupResult<String> {
    let request_failed = |error| WithExitCode::from_client(error, BackupError::Refused, BackupError::NoAnswer);
    // Prompt for the password before a progress line could overwrite the prompt.
    api.authorization().await.map_err(request_failed)?;
    let incomplete = |error: SnapshotError| match error {
        SnapshotError::UnknownVersion { .. } => BackupError::Refused(format!("the backup that {api} sent: {error}")),
        _ => BackupError::NotWhole(api.address().clone(), error.to_string()),
    };
    let (mut count, len) = (BackupKeyCounter::default(), AtomicU64::new(0));
    let target = if stale { "/cluster/snapshot?consistency=stale" } else { "/cluster/snapshot" };
    let receive = async {
        let request = RestRequest::get(target).streamed();
        let mut response = client::send(api, &request, SNAPSHOT_TIMEOUT).await.map_err(request_failed)?;
        while let Some(chunk) = response.next_chunk(client::TIMEOUT).await.map_err(request_failed)? {
            len.fetch_add(chunk.len() as u64, Relaxed);
            count.push(&chunk).map_err(incomplete)?;
            file.write_all(&chunk).map_err(file_error(path))?;
        }
        if response.is_success() { Ok(()) } else { Err(rejection(&response)) }
    };
    let line = || match len.load(Relaxed) {
        0 => format!("waiting for {api} to begin the backup"),
        bytes => format!("received {} from {api}", units::bytes(bytes)),
    };
    ProgressLine::during(receive, line).await?;
    count.verifier.finish().map_err(incomplete)?;
    Ok(format!("{}, {} bytes", count.describe(), len.into_inner()))
}

fn rejection(response: &RestResponse) -> WithExitCode<BackupError> {
    if let Some(denial) = AdminError::from_auth_failure(response) {
        return WithExitCode::of(&denial, BackupError::Refused);
    }
    let advice = if response.lacks_quorum() { "; --stale saves what one node has, without a quorum" } else { "" };
    BackupError::Refused(format!("{} ({}){advice}", response.detail(), response.status)).into()
}

pub(super) fn file_error(path: &Path) -> impl Fn(io::Error) -> BackupError + Copy {
    move |error| BackupError::File { path: path.to_owned(), error }
}

/// Verifies a backup and counts its client keys, excluding history, leases and internal rows.
#[derive(Default)]
struct BackupKeyCounter {
    verifier: BackupVerifier,
    contents: quorate_kv::Contents,
}

impl BackupKeyCounter {
    fn push(&mut self, bytes: &[u8]) -> Result<(), SnapshotError> {
        self.verifier.push_and_visit_pairs(bytes, |row, value| self.contents.add(row, value))
    }

    fn describe(&self) -> String {
        pluralize(self.contents.keys, "key")
    }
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
    let failed = file_error(path);
    if let Some(advice) = etcd_files::advice(path) {
        return Err(failed(io::Error::other(advice)));
    }
    let file = File::open(path).map_err(failed)?;
    let (all, read) = (file.metadata().map_or(0, |metadata| metadata.len()), AtomicU64::new(0));
    let mut count = BackupKeyCounter::default();
    let chunks = stream::try_unfold(file, next_chunk).inspect_ok(|chunk| {
        read.fetch_add(chunk.len() as u64, Relaxed);
        // The restore detects and reports the same corruption.
        let _ = count.push(chunk);
    });
    let line = || match read.load(Relaxed) {
        bytes if bytes == all && all > 0 => format!("read all {}; making the data durable", units::bytes(all)),
        bytes => format!("restored {}", bytes_progress(bytes, all)),
    };
    let (node_config, layout) = (config.node_config(&[]), quorate_kv::Kv.layout());
    let restored = ProgressLine::during(quorate::restore_with_layout(&node_config, layout, chunks), line).await?;
    let (keys, cluster, node) = (count.describe(), restored.cluster_id, restored.node_id);
    let location =
        if let Storage::Dir(dir) = &config.storage { format!(" in {}", dir.display()) } else { String::new() };
    Ok(format!(
        "restored {keys} as node {node}{location}, the only member of the new cluster {cluster}; start this node, then \
         start the others with empty data directories: do not restore the backup on them\n"
    ))
}

/// Reads on a blocking thread, because the file may be a slow pipe. A truncated backup fails for lack of its trailer.
async fn next_chunk(file: File) -> io::Result<Option<(Bytes, File)>> {
    let read = tokio::task::spawn_blocking(move || {
        let mut chunk = Vec::with_capacity(CHUNK_BYTES);
        (&file).take(CHUNK_BYTES as u64).read_to_end(&mut chunk)?;
        Ok((!chunk.is_empty()).then(|| (Bytes::from(chunk), file)))
    });
    read.await?
}
