//! `quorate import`: migration from etcd. Creates a backup from the keys and leases of a running etcd.
//!
//! ```text
//! source ──pages at one revision, then leases──► rows of the state ──► sorter ──► backup
//! ```
//!
//! The rows of a backup are sorted, and lease attachments come first, so all input is read before any output.

mod error;
mod pages;
mod report;
mod sorter;
mod source;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::io::{self, IsTerminal, Write};
use std::path::{Path, PathBuf};

use clap::Args;
use futures_util::future::try_join_all;
use quorate_core::bootstrap::BootstrapRecord;
use quorate_core::snapshot::{ChunkWriter, Manifest};
use quorate_core::{FEATURE_LEVEL, NodeId, StateMachine, StoredMembership, state_keys};
use quorate_kv::api::ResponseHeader;
use quorate_kv::{Import, Kv, TTL_S_MIN};

use self::error::ImportError;
use self::pages::RangePager;
use self::report::ImportReport;
use self::sorter::ExternalSorter;
use self::source::EtcdSource;
use super::atomic_file::AtomicFile;
use super::etcd_files;
use crate::cli::common::{ProgressLine, UserNameParser, eprint_line};
use crate::client::{CertFiles, ClientAuth, ClientCredentials, Endpoint, PasswordSource};
use crate::util::url::Url;
use crate::util::{terminal, units};

/// The size of a run that is sorted in memory.
const RUN_BYTES: usize = 16 << 20;
/// Each lease needs a separate request.
const LEASE_CONCURRENCY: usize = 32;

#[derive(Clone, Debug, Args)]
#[command(after_help = "Examples:\n  quorate import etcd.backup --from 10.0.0.1:2379
  quorate import etcd.backup --from https://10.0.0.1:2379 --cacert ca.crt --cert client.crt --key client.key
  quorate import etcd.backup --from 10.0.0.1:2379 --user root")]
pub(crate) struct ImportCmd {
    /// The file to create; - is standard output
    file: PathBuf,
    /// Client address of one etcd member. It is only read; users and roles are not imported
    #[arg(long, value_name = "ADDR", value_parser = source_address)]
    from: Url,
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
    /// Authenticate as this etcd user, who needs permission to read all keys
    #[arg(long, value_name = "NAME", value_parser = UserNameParser)]
    user: Option<String>,
    /// File whose first line is the password of --user [default: prompt]
    #[arg(long, value_name = "FILE", requires = "user")]
    password_file: Option<PathBuf>,
}

impl ImportCmd {
    /// Returns the text to print.
    pub(super) async fn run(self) -> Result<String, ImportError> {
        if self.file == Path::new("-") {
            if io::stdout().is_terminal() {
                return Err(ImportError::File(self.file, io::Error::other(terminal::BINARY_TO_TERMINAL)));
            }
            let report = self.write(&mut io::stdout(), &std::env::temp_dir().join("quorate-import")).await?;
            eprint_line(&report.summary());
            return Ok(String::new());
        }
        let mut new = AtomicFile::create(&self.file).map_err(ImportError::file(&self.file))?;
        let report = self.write(&mut new.file, &self.file).await?;
        new.commit().map_err(ImportError::file(&self.file))?;
        Ok(format!("{}: {}\n", self.file.display(), report.summary()))
    }

    async fn write(&self, to: &mut impl Write, scratch: &Path) -> Result<ImportReport, ImportError> {
        let mut rows =
            ExternalSorter::new(AtomicFile::scratch(scratch).map_err(ImportError::file(scratch))?, RUN_BYTES);
        let source = self.source().await?;
        let report = read(&source, source.current_header().await?, &mut rows).await?;
        write_backup(rows, to).await.map_err(ImportError::file(&self.file))?;
        report.warnings().iter().for_each(|warning| eprint_line(&format!("warning: {warning}")));
        Ok(report)
    }

    async fn source(&self) -> Result<EtcdSource, ImportError> {
        let certificate = self.cert.clone().zip(self.key.clone()).map(|(cert, key)| CertFiles { cert, key });
        let auth = ClientAuth::new(ClientCredentials { cacert: self.cacert.clone(), certificate, auth: None });
        let from = Endpoint::new(self.from.clone(), auth);
        let Some(user) = &self.user else { return EtcdSource::connect(&from).await };
        let password = self.password_file.clone().map_or(PasswordSource::Prompt, PasswordSource::File);
        let password = password.read(user).await.map_err(ImportError::Credentials)?;
        EtcdSource::connect(&from).await?.login(user, &password).await
    }
}

fn source_address(text: &str) -> Result<Url, String> {
    text.parse::<Url>().map_err(|error| match text.contains(',') {
        true => "name only one member: each has all keys".to_owned(),
        false => etcd_files::advice(Path::new(text)).unwrap_or_else(|| error.to_string()),
    })
}

/// Converts the source's state at the revision of `at` into rows.
async fn read(source: &EtcdSource, at: ResponseHeader, rows: &mut ExternalSorter) -> Result<ImportReport, ImportError> {
    let import = Import::new(at.cluster_id, at.revision)?;
    rows.extend(import.store()).map_err(ImportError::Scratch)?;
    let mut report = ImportReport { revision: at.revision, ..ImportReport::default() };
    let (mut pages, mut progress, mut in_use) = (RangePager::at(at.revision), ProgressLine::new(), BTreeSet::new());
    while let Some(page) = pages.next(source).await? {
        for kv in &page {
            rows.extend(import.key(kv)?).map_err(ImportError::Scratch)?;
            in_use.extend((kv.lease != 0).then_some(kv.lease));
            report.count(kv);
        }
        progress.show(|| format!("read {} of {} keys", report.keys, pages.keys()));
    }
    read_leases(source, &in_use, rows, &mut report).await?;
    report.last_revision = source.current_header().await?.revision;
    Ok(report)
}

/// Leases have no history, so this reads the current leases and those that the keys refer to.
async fn read_leases(
    source: &EtcdSource,
    in_use: &BTreeSet<i64>,
    rows: &mut ExternalSorter,
    report: &mut ImportReport,
) -> Result<(), ImportError> {
    let ids: Vec<_> = source.leases().await?.union(in_use).copied().collect();
    let mut progress = ProgressLine::new();
    for some in ids.chunks(LEASE_CONCURRENCY) {
        let ttls = try_join_all(some.iter().map(|id| source.granted_ttl_s(*id))).await?;
        for (id, ttl_s) in some.iter().zip(ttls) {
            // A lease that has since ended deleted its keys. The minimum TTL has that effect in the new cluster.
            let Some(ttl_s) = ttl_s.or(in_use.contains(id).then_some(TTL_S_MIN)) else { continue };
            rows.extend(Import::lease(*id, ttl_s)?).map_err(ImportError::Scratch)?;
            report.leases += 1;
        }
        progress.show(|| format!("read {} of {} leases", report.leases, ids.len()));
    }
    Ok(())
}

async fn write_backup(rows: ExternalSorter, to: &mut impl Write) -> io::Result<()> {
    to.write_all(&manifest().encode())?;
    let (mut rows, mut chunks) = (rows.sorted()?, ChunkWriter::default());
    let (mut progress, mut bytes) = (ProgressLine::new(), 0);
    while let Some((key, value)) = rows.next_row()? {
        bytes += (key.len() + value.len()) as u64;
        chunks.push(&state_keys::stored(&key), &value).map_err(io::Error::other)?;
        while chunks.is_full() {
            to.write_all(&chunks.finish_chunk().unwrap_or_default())?;
            progress.show(|| format!("wrote {}", units::bytes(bytes)));
            // Lets a signal cancel the command.
            tokio::task::yield_now().await;
        }
    }
    to.write_all(&chunks.finish_chunk().unwrap_or_default())?;
    to.write_all(&chunks.trailer().encode())?;
    to.flush()
}

/// A restore replaces the member, and only reads from it the state machine version that the rows need.
fn manifest() -> Manifest {
    let record = BootstrapRecord::single_node("", "import", NodeId(1), &[]).with_versions(Kv.version(), FEATURE_LEVEL);
    Manifest { membership: StoredMembership { log_id: None, membership: record.membership() }, ..Manifest::default() }
}
