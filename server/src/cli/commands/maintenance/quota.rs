//! `quorate quota`: the storage quota and the transaction limits.

use clap::{Args, value_parser};
use quorate_store::inside::util::units;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::values::{read_or_change, size_limit, size_limit_text};
use crate::cli::common::{ClientArgs, CmdResult, Console, Report, eprint_line, size, table};

#[derive(Clone, Debug, Args)]
#[command(after_help = "Examples:
  quorate quota
  quorate quota --size 8GiB
  quorate quota --size none
  quorate quota --txn-ops 256 --txn-rows 200000 --txn-bytes 256MiB")]
pub(crate) struct Quota {
    /// The quota for keys, values and their history, above which puts are rejected: 512MiB, 8GiB, or none
    #[arg(long, value_name = "SIZE", value_parser = size_limit)]
    size: Option<u64>,
    /// Maximum number of conditions or operations in a transaction
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(1..))]
    txn_ops: Option<u32>,
    /// Work budget of a transaction, in rows
    #[arg(long, value_name = "N", value_parser = value_parser!(u64).range(1..))]
    txn_rows: Option<u64>,
    /// Work budget of a transaction, in bytes: 128MiB
    #[arg(long, value_name = "SIZE", value_parser = positive_size)]
    txn_bytes: Option<u64>,
    #[command(flatten)]
    args: ClientArgs,
}

/// The response of `/cluster/limits`.
#[derive(Deserialize, Serialize)]
struct ClusterLimits {
    quota_bytes: u64,
    /// `None` until the store has been counted.
    used_bytes: Option<u64>,
    txn_ops_max: u64,
    /// `None` from a version without a work budget.
    txn_rows_max: Option<u64>,
    txn_bytes_max: Option<u64>,
}

impl Quota {
    pub(super) async fn run(self, console: &mut Console) -> CmdResult<()> {
        let fields = [
            ("quota_bytes", self.size),
            ("txn_ops_max", self.txn_ops.map(u64::from)),
            ("txn_rows_max", self.txn_rows),
            ("txn_bytes_max", self.txn_bytes),
        ];
        let limits: ClusterLimits = read_or_change(&self.args, "/cluster/limits", &fields).await?;
        if limits.quota_bytes > 0 && limits.used_bytes >= Some(limits.quota_bytes) {
            eprint_line("warning: the store has reached its quota, so puts are rejected");
        }
        let report = Report { text: limits.text(), json: json!(limits), raw: limits.quota_bytes.to_string() };
        console.write(report.render(self.args.output))
    }
}

impl ClusterLimits {
    fn text(&self) -> String {
        let used = |bytes: u64| match bytes.saturating_mul(100).checked_div(self.quota_bytes) {
            Some(percent) => format!("{} ({percent} %)", units::bytes(bytes)),
            None => units::bytes(bytes),
        };
        let rows = [
            ("Quota", Some(size_limit_text(self.quota_bytes))),
            ("Used", Some(self.used_bytes.map_or_else(|| "not counted yet".to_owned(), used))),
            ("Transaction operations", Some(self.txn_ops_max.to_string())),
            ("Transaction rows", self.txn_rows_max.map(|rows| rows.to_string())),
            ("Transaction bytes", self.txn_bytes_max.map(units::bytes)),
        ];
        table(&[], &Vec::from_iter(rows.into_iter().filter_map(|(name, value)| Some([name.to_owned(), value?]))))
    }
}

fn positive_size(text: &str) -> Result<u64, String> {
    Some(size(text)?).filter(|bytes| *bytes > 0).ok_or_else(|| "the size must be more than 0".to_owned())
}
