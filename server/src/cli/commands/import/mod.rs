//! `quorate import`: migration from etcd. Creates a backup from a running etcd.
//!
//! ```text
//! source ─┬─ its snapshot ─────────────────────────┬─► staged state ─► backup
//!         └─ pages at one revision, then leases ───┘
//! ```
//!
//! Only the snapshot has password hashes and the history. Pages are for a user who is not root, and for a server
//! without etcd's snapshots.

mod error;
mod pages;
mod report;
mod source;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, IsTerminal, Write};
use std::path::{Path, PathBuf};

use clap::Args;
use futures_util::future::try_join_all;
use quorate_kv::api::ResponseHeader;
use quorate_kv::auth::AuthStatus;
use quorate_kv::etcd::{Revisions, Scratch, StagedState, StateBuilder};
use quorate_kv::{Import, TTL_S_MIN};
use quorate_store::inside::util::units;
use quorate_store::inside::util::url::Url;

use self::error::ImportError;
use self::pages::RangePager;
use self::report::ImportReport;
use self::source::{EtcdSource, NoSnapshot};
use super::atomic_file::AtomicFile;
use super::backup::stdout_text;
use super::backup_file::{Converted, blocking, scratch_in};
use crate::cli::common::{OutputFlag, ProgressLine, UserNameParser, eprint_line};
use crate::client::{CertFiles, ClientAuth, ClientCredentials, Endpoint, PasswordSource};
use crate::terminal;

/// Each lease needs a separate request.
const LEASE_CONCURRENCY: usize = 32;

#[derive(Clone, Debug, Args)]
#[command(after_help = "Examples:\n  quorate import etcd.backup --from 10.0.0.1:2379
  quorate import etcd.backup --from https://10.0.0.1:2379 --cacert ca.crt --cert client.crt --key client.key
  quorate import etcd.backup --from 10.0.0.1:2379 --user root")]
pub(crate) struct ImportCmd {
    /// The file to create; - is standard output
    file: PathBuf,
    /// Client address of one etcd member. It is only read
    #[arg(long, value_name = "ADDR", value_parser = source_address)]
    from: Url,
    /// Continue the revisions and the history after the restore; safe only if no client writes to etcd afterwards
    #[arg(long)]
    keep_revisions: bool,
    /// Leave authentication disabled in a file that lacks the source's users. By default it stays enabled, and the
    /// restored cluster needs --root-password-file
    #[arg(long)]
    allow_open: bool,
    // These flags have no variables: credentials for a Quorate cluster must not be sent to another system.
    /// CA certificates that verify etcd's certificate [default: the system's]
    #[arg(long, value_name = "FILE")]
    cacert: Option<PathBuf>,
    /// Client certificate for etcd
    #[arg(long, value_name = "FILE", requires = "key")]
    cert: Option<PathBuf>,
    /// Private key of --cert
    #[arg(long, alias = "key-file", value_name = "FILE", requires = "cert")]
    key: Option<PathBuf>,
    /// Authenticate as this etcd user, who needs the role root for users, roles and the history
    #[arg(long, value_name = "NAME", value_parser = UserNameParser)]
    user: Option<String>,
    /// File whose first line is the password of --user [default: prompt]
    #[arg(long, value_name = "FILE", requires = "user")]
    password_file: Option<PathBuf>,
    #[command(flatten)]
    output: OutputFlag,
}

impl ImportCmd {
    /// Returns the text to print.
    pub(super) async fn run(self) -> Result<String, ImportError> {
        if self.file == Path::new("-") {
            if io::stdout().is_terminal() {
                return Err(ImportError::File(self.file, io::Error::other(terminal::BINARY_TO_TERMINAL)));
            }
            let report = self.write(&mut io::stdout(), &std::env::temp_dir()).await?;
            return Ok(stdout_text(&report.of_file(&self.file), self.output.format, &self.file));
        }
        let mut new = AtomicFile::create(&self.file).map_err(ImportError::file(&self.file))?;
        let dir = self.file.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."));
        let report = self.write(&mut new.file, dir).await?;
        new.commit().map_err(ImportError::file(&self.file))?;
        Ok(report.of_file(&self.file).render(self.output.format))
    }

    async fn write(&self, to: &mut impl Write, scratch_dir: &Path) -> Result<ImportReport, ImportError> {
        let revisions = if self.keep_revisions { Revisions::Keep } else { Revisions::Jump };
        let source = self.source().await?;
        let scratch = scratch_in(scratch_dir);
        // After this linearizable read, the member's snapshot has every acknowledged write.
        let at = source.current_header().await?;
        let (state, mut report) = match source.snapshot(&scratch).await? {
            Ok(file) => {
                let converting = blocking(move || Converted::new(file.into(), revisions, &scratch));
                let Converted { state, summary, .. } =
                    ProgressLine::during(converting, || "sorting".to_owned()).await?;
                (state, ImportReport { contents: summary, has_history: self.keep_revisions, ..ImportReport::default() })
            }
            Err(why) => {
                let requires_auth = !self.allow_open && (why == NoSnapshot::Denied || source.has_auth().await?);
                let (state, report) = read(&source, at, revisions, requires_auth, &scratch).await?;
                (state, ImportReport { no_snapshot: Some(why.reason()), ..report })
            }
        };
        report.last_revision = source.current_header().await?.revision.cast_unsigned();
        write_backup(state, to).await.map_err(ImportError::file(&self.file))?;
        for warning in &report.warnings() {
            eprint_line(&format!("warning: {warning}"));
        }
        Ok(report)
    }

    async fn source(&self) -> Result<EtcdSource, ImportError> {
        let certificate = self.cert.clone().zip(self.key.clone()).map(|(cert, key)| CertFiles { cert, key });
        let auth = ClientAuth::new(ClientCredentials {
            cacert: self.cacert.clone(),
            certificate,
            auth: None,
            is_for_etcd: true,
        });
        let from = Endpoint::new(self.from.clone(), auth);
        let Some(user) = &self.user else { return EtcdSource::connect(&from).await };
        let password = self.password_file.clone().map_or(PasswordSource::Prompt, PasswordSource::File);
        let password = password.read(user).await.map_err(ImportError::Credentials)?;
        EtcdSource::connect(&from).await?.login(user, &password).await
    }
}

fn source_address(text: &str) -> Result<Url, String> {
    text.parse::<Url>().map_err(|error| {
        if text.contains(',') {
            "name only one member: each has all keys".to_owned()
        } else if Path::new(text).exists() {
            "name a running etcd; `quorate restore` takes its snapshots".to_owned()
        } else {
            error.to_string()
        }
    })
}

/// Converts the source's state at the revision of `at`, page by page.
async fn read(
    source: &EtcdSource,
    at: ResponseHeader,
    revisions: Revisions,
    requires_auth: bool,
    scratch: &Scratch,
) -> Result<(StagedState, ImportReport), ImportError> {
    let import = Import::new(at.cluster_id, at.revision)?;
    let mut rows = StateBuilder::new(scratch);
    rows.extend(if revisions == Revisions::Keep { import.store_without_jump() } else { import.store() })?;
    let mut report = ImportReport::default();
    if requires_auth {
        rows.extend(BTreeMap::from([AuthStatus::default().enabling_row()]))?;
        report.contents.is_auth_enabled = true;
    }
    report.contents.revision = at.revision.cast_unsigned();
    let mut pages = RangePager::at(at.revision);
    let mut progress = ProgressLine::new();
    let mut in_use = BTreeSet::new();
    while let Some(page) = pages.next(source).await? {
        for kv in &page {
            rows.extend(import.key(kv)?)?;
            in_use.extend((kv.lease != 0).then_some(kv.lease));
            report.count(kv);
        }
        progress.show(|| format!("read {} of {} keys", report.contents.keys, pages.keys()));
    }
    read_leases(source, &in_use, &mut rows, &mut report).await?;
    Ok((blocking(move || rows.finish()).await?, report))
}

/// Leases have no history, so this reads the current leases and those that the keys refer to.
async fn read_leases(
    source: &EtcdSource,
    in_use: &BTreeSet<i64>,
    rows: &mut StateBuilder,
    report: &mut ImportReport,
) -> Result<(), ImportError> {
    let ids: Vec<_> = source.leases().await?.union(in_use).copied().collect();
    let mut progress = ProgressLine::new();
    for some in ids.chunks(LEASE_CONCURRENCY) {
        let ttls = try_join_all(some.iter().map(|id| source.granted_ttl_s(*id))).await?;
        for (id, ttl_s) in some.iter().zip(ttls) {
            // A lease that has since ended deleted its keys. The minimum TTL has that effect in the new cluster.
            let Some(ttl_s) = ttl_s.or(in_use.contains(id).then_some(TTL_S_MIN)) else { continue };
            rows.extend(Import::lease(*id, ttl_s)?)?;
            report.contents.leases += 1;
        }
        progress.show(|| format!("read {} of {} leases", report.contents.leases, ids.len()));
    }
    Ok(())
}

async fn write_backup(state: StagedState, to: &mut impl Write) -> io::Result<()> {
    let mut progress = ProgressLine::new();
    let mut bytes = 0;
    for part in state.into_backup() {
        let part = part?;
        to.write_all(&part)?;
        bytes += part.len() as u64;
        progress.show(|| format!("wrote {}", units::bytes(bytes)));
        // Lets a signal cancel the command.
        tokio::task::yield_now().await;
    }
    to.flush()
}
