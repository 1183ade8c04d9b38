//! `quorate tls show`: lists and checks certificates.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use quorate::TlsFiles;
use quorate::inside::tls::{self, Certificate};
use quorate_store::inside::util::units;

use super::directory::certificates_in;
use super::report::{CertRow, OutputArgs};
use crate::cli::common::{AdminError, CA_FILE, CmdResult, Console, bail, cert_files_in, code, duration};

#[derive(Clone, Debug, Args)]
#[command(after_help = "Examples:
  quorate tls show tls
  quorate tls show tls/n1.pem -o json
  quorate tls show tls --valid-for 30d

Exit codes:
  28  a certificate has expired, ends within --valid-for, or does not fit its key or the ca.pem beside it")]
pub(crate) struct Show {
    /// PEM files, or directories that contain them
    #[arg(value_name = "PATH", env = "QUORATE_TLS_DIR", default_value = "tls")]
    paths: Vec<PathBuf>,
    /// Fail unless all certificates remain valid for this long: 30d
    #[arg(long, value_name = "TIME", value_parser = duration)]
    valid_for: Option<Duration>,
    #[command(flatten)]
    output: OutputArgs,
}

impl Show {
    pub(super) fn run(self, console: &mut Console) -> CmdResult {
        let mut rows = Vec::new();
        for path in &self.paths {
            let files = if path.is_dir() { certificates_in(path)? } else { vec![path.clone()] };
            if files.is_empty() {
                bail!("{} has no certificates; `quorate tls init` makes some", path.display());
            }
            for file in &files {
                let certificates = Certificate::read(file).map_err(AdminError::new)?;
                rows.extend(certificates.into_iter().map(|certificate| self.check(file, certificate)));
            }
        }
        let is_good = rows.iter().all(|row| row.problem.is_none());
        let next = if is_good { "" } else { "`quorate tls renew --help` says how to get new ones." };
        self.output.print(&rows, next, console)?;
        Ok(if is_good { code::OK } else { code::TLS })
    }

    fn check(&self, file: &Path, certificate: Certificate) -> CertRow {
        let row = CertRow::new(file, certificate, "valid");
        let left = u64::try_from(row.seconds_left()).unwrap_or(0);
        let soon =
            self.valid_for.filter(|wanted| left < wanted.as_secs()).map(|_| format!("ends in {}", units::age(left)));
        let mismatched = || mismatch(file).filter(|_| !row.certificate.is_ca);
        CertRow { problem: row.problem.clone().or_else(mismatched).or(soon), ..row }
    }
}

/// The error that a node would report for a certificate with its key next to it, as `quorate tls init` places it.
fn mismatch(file: &Path) -> Option<String> {
    let dir = file.parent()?;
    let name = file.file_name()?.to_str()?.strip_suffix(".pem")?;
    let pair = Some(cert_files_in(dir, name)).filter(|pair| std::fs::File::open(&pair.key).is_ok())?;
    let mut files = TlsFiles::new(pair.cert, pair.key);
    files.trusted_ca = Some(dir.join(CA_FILE)).filter(|ca| ca.exists());
    tls::check(&files).err().map(|error| error.to_string())
}
