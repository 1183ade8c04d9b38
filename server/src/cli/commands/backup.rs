//! `quorate backup`: downloads a backup, and verifies it meanwhile.

use std::io::{self, IsTerminal, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use quorate::{RestoreError, exit_code};
use quorate_core::snapshot::{BackupVerifier, SnapshotError};
use quorate_kv::etcd::SnapshotHash;
use quorate_store::inside::responses::ClusterHealth;
use quorate_store::inside::util::address::Address;
use quorate_store::inside::util::units;
use serde_json::json;

use super::atomic_file::AtomicFile;
use crate::cli::common::{AdminError, OutputFormat, ProgressLine, Report, WithExitCode, eprint_line, pluralize};
use crate::client::{self, Endpoint, Endpoints, RestRequest, RestResponse};
use crate::terminal;

/// How long to wait for the start of a snapshot. The node first has to make its state durable.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(90);

pub(super) type BackupResult<T> = Result<T, WithExitCode<BackupError>>;

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum BackupFormat {
    Quorate,
    Etcd,
}

/// Where a backup comes from, and in which form.
#[derive(Clone, Debug)]
pub(crate) struct BackupSource {
    pub(crate) api: Endpoints,
    pub(crate) stale: bool,
    pub(crate) format: BackupFormat,
}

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
            Self::File { error, .. } if error.kind() == io::ErrorKind::InvalidData => exit_code::DAMAGED,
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
    BackupSource { api: api.clone(), stale, format: BackupFormat::Quorate }
        .save_as_text(to)
        .await
        .map_err(|coded| coded.error)
}

impl BackupSource {
    /// [`back_up`], with an exit code.
    pub(crate) async fn save_as_text(&self, to: &Path) -> BackupResult<String> {
        Ok(stdout_text(&self.save(to).await?, OutputFormat::Text, to))
    }

    pub(super) async fn save(&self, to: &Path) -> BackupResult<Report> {
        let api = &self.api.first_ready().await;
        let failed = file_error(to);
        if to == Path::new("-") {
            if io::stdout().is_terminal() {
                return Err(failed(io::Error::other(terminal::BINARY_TO_TERMINAL)).into());
            }
            let summary = self.download(api, &mut io::stdout(), to).await?;
            io::stdout().flush().map_err(failed)?;
            return Ok(summary);
        }
        if to.is_dir() {
            return Err(failed(io::Error::other("this is a directory; add --keep N, or name a file")).into());
        }
        let mut new = AtomicFile::create(to).map_err(failed)?;
        let summary = self.download(api, &mut new.file, to).await?;
        new.commit().map_err(failed)?;
        Ok(Report { text: format!("{}: {}", to.display(), summary.text), ..summary })
    }

    /// Writes a backup as it arrives, and returns a summary. After an error, the output is incomplete.
    async fn download(&self, api: &Endpoint, file: &mut impl Write, path: &Path) -> BackupResult<Report> {
        let request_failed = |error| WithExitCode::from_client(error, BackupError::Refused, BackupError::NoAnswer);
        // Prompt for the password before a progress line could overwrite the prompt.
        api.authorization().await.map_err(request_failed)?;
        let incomplete = |error: SnapshotError| match error {
            SnapshotError::UnknownVersion { .. } => {
                BackupError::Refused(format!("the backup that {api} sent: {error}"))
            }
            _ => BackupError::NotWhole(api.address().clone(), error.to_string()),
        };
        let mut count = BackupKeyCounter::default();
        let len = AtomicU64::new(0);
        let has_begun = AtomicBool::new(false);
        let mut hash = (self.format == BackupFormat::Etcd).then(SnapshotHash::default);
        let target = match (self.stale, self.format) {
            (false, BackupFormat::Quorate) => "/cluster/snapshot",
            (true, BackupFormat::Quorate) => "/cluster/snapshot?consistency=stale",
            (false, BackupFormat::Etcd) => "/cluster/snapshot?format=etcd",
            (true, BackupFormat::Etcd) => "/cluster/snapshot?format=etcd&consistency=stale",
        };
        let receive = async {
            let request = RestRequest::get(target).streamed();
            let mut response = client::send(api, &request, SNAPSHOT_TIMEOUT).await.map_err(request_failed)?;
            has_begun.store(true, Relaxed);
            while let Some(chunk) = response.next_chunk(client::TIMEOUT).await.map_err(request_failed)? {
                len.fetch_add(chunk.len() as u64, Relaxed);
                match &mut hash {
                    Some(hash) => hash.push(&chunk),
                    None => count.push(&chunk).map_err(incomplete)?,
                }
                file.write_all(&chunk).map_err(file_error(path))?;
            }
            if response.is_success() { Ok(()) } else { Err(rejection(&response)) }
        };
        let line = || match len.load(Relaxed) {
            0 => format!("waiting for {api} to begin the backup"),
            bytes => format!("received {} from {api}", units::bytes(bytes)),
        };
        if let Err(failure) = ProgressLine::during(receive, line).await {
            let is_cut_short = matches!(failure.error, BackupError::NoAnswer(_)) && has_begun.load(Relaxed);
            let cause = if is_cut_short { corruption_at(api).await } else { None };
            return Err(cause.map_or(failure, |cause| BackupError::Refused(cause).into()));
        }
        let is_etcd = hash.is_some();
        let contents = match hash.map(|hash| hash.finish()) {
            None => count.verifier.finish().map(|_| count.describe()).map_err(incomplete)?,
            Some(Ok(true)) => "an etcd snapshot".to_owned(),
            Some(checked) => {
                let why = checked.err().map_or_else(|| "it ends too early".to_owned(), |error| error.to_string());
                return Err(BackupError::NotWhole(api.address().clone(), why).into());
            }
        };
        let bytes = len.into_inner();
        let file = path.display().to_string();
        let mut json = json!({ "file": file, "bytes": bytes, "format": if is_etcd { "etcd" } else { "quorate" } });
        if !is_etcd {
            json["keys"] = count.contents.keys.into();
            json["users"] = count.contents.users.into();
        }
        Ok(Report { text: format!("{contents}, {bytes} bytes"), json, raw: file })
    }
}

/// What to print about a new `file`. If standard output carries the file, the report goes to stderr instead.
pub(super) fn stdout_text(report: &Report, format: OutputFormat, file: &Path) -> String {
    if file != Path::new("-") {
        return report.render(format);
    }
    eprint_line(&report.render(format));
    String::new()
}

/// The node's finding about a value that it cannot repair. A response that has begun cannot report that error itself.
async fn corruption_at(api: &Endpoint) -> Option<String> {
    let response = client::send(api, &RestRequest::get("/cluster/health"), client::TIMEOUT).await.ok()?;
    let health: ClusterHealth = serde_json::from_slice(&response.body).ok()?;
    let start = format!("At {}, ", health.node);
    let finding =
        health.findings.iter().find(|it| it.reason.starts_with(&start) && it.reason.contains(" is corrupt"))?;
    Some(format!("{api} did not complete the backup. {} {}", finding.reason, finding.next_step))
}

fn rejection(response: &RestResponse) -> WithExitCode<BackupError> {
    if let Some(denial) = AdminError::from_auth_failure(response) {
        return WithExitCode::of(&denial, BackupError::Refused);
    }
    let advice = match response.status {
        404 => "; if this is etcd, use `quorate import` or `etcdctl snapshot save`",
        _ if response.lacks_quorum() => "; --stale saves what one node has, without a quorum",
        _ => "",
    };
    BackupError::Refused(format!("{} ({}){advice}", response.detail(), response.status)).into()
}

pub(super) fn file_error(path: &Path) -> impl Fn(io::Error) -> BackupError + Copy {
    move |error| BackupError::File { path: path.to_owned(), error }
}

/// Verifies a backup and counts its client keys, excluding history, leases and internal rows.
#[derive(Default)]
pub(super) struct BackupKeyCounter {
    verifier: BackupVerifier,
    pub(super) contents: quorate_kv::Contents,
}

impl BackupKeyCounter {
    pub(super) fn push(&mut self, bytes: &[u8]) -> Result<(), SnapshotError> {
        self.verifier.push_and_visit_pairs(bytes, |row, value| self.contents.add(row, value))
    }

    pub(super) fn describe(&self) -> String {
        let keys = pluralize(self.contents.keys, "key");
        let users = self.contents.users;
        if users == 0 { keys } else { format!("{keys} and {}", pluralize(users, "user")) }
    }
}
