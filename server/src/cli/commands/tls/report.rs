//! The output of the `tls` commands.

use std::path::{Path, PathBuf};
use std::time::SystemTime;

use clap::Args;
use quorate::inside::tls::Certificate;
use quorate_store::inside::util::units;
use serde_json::json;

use crate::cli::common::{CmdResult, Colour, Console, OutputFormat, table};
use crate::escape::one_line;

#[derive(Clone, Debug, Args)]
pub(super) struct OutputArgs {
    /// Output format: a table, JSON, or only the file names
    #[arg(short, long, env = "QUORATE_OUTPUT", value_name = "FORMAT", default_value = "text")]
    output: OutputFormat,
}

/// A certificate with its state or its problem.
pub(super) struct CertRow {
    pub(super) file: PathBuf,
    pub(super) certificate: Certificate,
    pub(super) state: &'static str,
    pub(super) problem: Option<String>,
}

impl CertRow {
    pub(super) fn new(file: &Path, certificate: Certificate, state: &'static str) -> Self {
        let problem = certificate.check_time().err();
        Self { file: file.to_owned(), certificate, state, problem }
    }

    pub(super) fn seconds_left(&self) -> i64 {
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
        self.certificate.not_after.saturating_sub_unsigned(now)
    }

    fn kind(&self) -> &'static str {
        match &self.certificate {
            Certificate { is_ca: true, .. } => "ca",
            Certificate { for_servers: true, names, .. } if !names.is_empty() => "node",
            _ => "client",
        }
    }

    fn cells(&self, console: &Console) -> [String; 6] {
        let Certificate { common_name, names, not_after, .. } = &self.certificate;
        let or_dash = |text: &str| if text.is_empty() { "-".to_owned() } else { one_line(text.as_bytes()) };
        let left =
            u64::try_from(self.seconds_left()).map(|left| format!(" ({})", units::age(left))).unwrap_or_default();
        [
            self.file.display().to_string(),
            self.kind().to_owned(),
            or_dash(common_name.as_deref().unwrap_or_default()),
            or_dash(&names.join(",")),
            format!("{}{left}", &date(*not_after)[..10]),
            self.problem.as_ref().map_or_else(|| self.state.to_owned(), |problem| console.paint(Colour::Red, problem)),
        ]
    }

    fn json(&self) -> serde_json::Value {
        let Certificate { common_name, issuer, names, not_before, not_after, serial, .. } = &self.certificate;
        json!({
            "file": self.file.to_string_lossy(), "kind": self.kind(), "name": common_name, "hosts": names,
            "issuer": issuer, "serial": serial, "not_before": date(*not_before), "not_after": date(*not_after),
            "seconds_left": self.seconds_left(), "state": if self.problem.is_some() { "bad" } else { self.state },
            "problem": self.problem,
        })
    }
}

impl OutputArgs {
    /// `next` suggests the next steps, in text output only.
    pub(super) fn print(&self, rows: &[CertRow], next: &str, console: &mut Console) -> CmdResult<()> {
        match self.output {
            OutputFormat::Json => rows.iter().try_for_each(|row| console.json(row.json().to_string())),
            OutputFormat::Raw => rows.iter().try_for_each(|row| console.line(row.file.as_os_str().as_encoded_bytes())),
            OutputFormat::Text => {
                let cells: Vec<_> = rows.iter().map(|row| row.cells(console)).collect();
                console.write(table(&["FILE", "KIND", "NAME", "HOSTS", "VALID UNTIL", "STATE"], &cells))?;
                if next.is_empty() { Ok(()) } else { console.line(format!("\n{next}")) }
            }
        }
    }
}

/// Quotes a word for the shell.
pub(super) fn quoted(word: &str) -> String {
    let is_plain = word.chars().all(|c| c.is_alphanumeric() || "/._-".contains(c));
    if is_plain { word.to_owned() } else { format!("'{}'", word.replace('\'', r"'\''")) }
}

fn date(time_s: i64) -> String {
    units::date(time_s.try_into().unwrap_or(0))
}
