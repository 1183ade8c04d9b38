//! `quorate lease …`, and the lease requests that other commands share.

use std::time::Duration;

use axum::http::Method;
use clap::{Args, Subcommand};
use quorate_store::inside::responses::lease_text;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::time::sleep;

use super::item::{key_bytes, key_text};
use crate::cli::common::{
    ClientArgs, ClusterClient, CmdResult, Console, OutputFormat, code, duration, eprint_line, table,
};
use crate::client::{RestRequest, RestResponse};

pub(super) const EXAMPLES: &str = r#"Examples:
  lease=$(quorate lease grant 30s -o raw)
  quorate put workers/7 up --lease "$lease"
  quorate lease keep "$lease"

Exit codes:
  20  the lease does not exist, or has ended"#;

/// Renewals per TTL. A lease survives two failed renewals.
pub(crate) const RENEWALS_PER_TTL: u32 = 4;

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum LeaseCmd {
    /// Create a lease, and print its id
    #[command(after_help = "Examples:\n  lease=$(quorate lease grant 30s -o raw)")]
    Grant {
        /// Time to live without a renewal: 30s, 5m, 2h
        #[arg(value_parser = ttl)]
        ttl: u64,
        #[command(flatten)]
        args: ClientArgs,
    },
    /// Print all leases
    #[command(after_help = "Examples:\n  quorate lease list")]
    List(ClientArgs),
    /// Print the remaining time and the keys of a lease
    #[command(after_help = "Examples:\n  quorate lease show 694d8f2c1a7e0b35")]
    Show(LeaseArgs),
    /// Renew a lease for its full time to live
    #[command(after_help = "Examples:\n  quorate lease renew 694d8f2c1a7e0b35")]
    Renew(LeaseArgs),
    /// Keep a lease alive until this command is stopped or the lease ends
    #[command(alias = "keep-alive", after_help = "Examples:\n  quorate lease keep 694d8f2c1a7e0b35 &")]
    Keep(LeaseArgs),
    /// Revoke a lease and delete its keys
    #[command(after_help = "Examples:\n  quorate lease revoke 694d8f2c1a7e0b35")]
    Revoke(LeaseArgs),
}

#[derive(Clone, Debug, Args)]
pub(crate) struct LeaseArgs {
    /// Lease id
    #[arg(value_parser = id)]
    id: String,
    #[command(flatten)]
    args: ClientArgs,
}

#[derive(Debug, Deserialize, Serialize)]
pub(crate) struct LeaseInfo {
    pub(crate) id: String,
    /// In seconds, like `remaining`.
    pub(crate) ttl: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    remaining: Option<i64>,
    #[serde(default, skip_serializing)]
    keys: Vec<String>,
}

#[derive(Deserialize)]
struct LeasePage {
    leases: Vec<LeaseInfo>,
    next: Option<String>,
}

/// Parses a time to live into seconds.
pub(crate) fn ttl(text: &str) -> Result<u64, String> {
    let seconds = Some(duration(text)?).filter(|time| time.subsec_nanos() == 0 && !time.is_zero());
    seconds.map(|time| time.as_secs()).ok_or_else(|| "a time to live is whole seconds, at least one".to_owned())
}

pub(super) fn id(text: &str) -> Result<String, &'static str> {
    let id = u64::from_str_radix(text, 16).ok().filter(|id| *id != 0);
    id.map(|id| lease_text(id.cast_signed()))
        .ok_or("an id has up to 16 hexadecimal digits, as `quorate lease list` shows them")
}

pub(crate) async fn grant(cluster: &mut ClusterClient, ttl_s: u64) -> CmdResult<LeaseInfo> {
    cluster.fetch(&RestRequest::idempotent(Method::POST, "/leases").json(json!({ "ttl": ttl_s }).to_string())).await
}

/// A renewal is idempotent, so it needs no `Idempotency-Key`.
pub(crate) async fn renew(cluster: &mut ClusterClient, id: &str) -> CmdResult<LeaseInfo> {
    cluster.fetch(&RestRequest::new(Method::POST, format!("/leases/{id}/renew"))).await
}

pub(crate) async fn revoke(cluster: &mut ClusterClient, id: &str) -> CmdResult<RestResponse> {
    cluster.call(&RestRequest::idempotent(Method::DELETE, format!("/leases/{id}"))).await
}

impl LeaseCmd {
    pub(super) async fn run(self, console: &mut Console) -> CmdResult {
        match self {
            Self::Grant { ttl, args } => grant(&mut args.cluster(), ttl).await?.print("granted", args.output, console),
            Self::List(args) => list(&args, console).await,
            Self::Show(lease) => lease.show(console).await,
            Self::Renew(LeaseArgs { id, args }) => {
                renew(&mut args.cluster(), &id).await?.print("renewed", args.output, console)
            }
            Self::Keep(lease) => lease.keep_alive(console).await,
            Self::Revoke(LeaseArgs { id, args }) => {
                let response = revoke(&mut args.cluster(), &id).await?;
                match args.output {
                    OutputFormat::Text => console.line(format!("revoked lease {id}")),
                    OutputFormat::Json => console.json(&response.body),
                    OutputFormat::Raw => console.line(id),
                }
            }
        }?;
        Ok(code::OK)
    }
}

impl LeaseInfo {
    fn print(&self, verb: &str, format: OutputFormat, console: &mut Console) -> CmdResult<()> {
        console.line(match format {
            OutputFormat::Text => format!("{verb} lease {} for {} s", self.id, self.ttl),
            OutputFormat::Json => json!(self).to_string(),
            OutputFormat::Raw => self.id.clone(),
        })
    }

    fn row(&self) -> [String; 3] {
        [self.id.clone(), format!("{} s", self.ttl), format!("{} s", self.remaining.unwrap_or(0))]
    }
}

async fn list(args: &ClientArgs, console: &mut Console) -> CmdResult<()> {
    let mut cluster = args.cluster();
    let mut query = String::new();
    loop {
        let LeasePage { leases, next } = cluster.fetch(&RestRequest::get(format!("/leases{query}"))).await?;
        if args.output == OutputFormat::Text {
            let head: &[&str] = if query.is_empty() && !leases.is_empty() { &["ID", "TTL", "REMAINING"] } else { &[] };
            console.write(table(head, &leases.iter().map(LeaseInfo::row).collect::<Vec<_>>()))?;
        } else {
            leases.iter().try_for_each(|lease| lease.print("", args.output, console))?;
        }
        let Some(next) = next.filter(|_| !console.is_closed()) else { return Ok(()) };
        query = format!("?after={next}");
    }
}

impl LeaseArgs {
    async fn show(self, console: &mut Console) -> CmdResult<()> {
        let mut cluster = self.args.cluster();
        let response = cluster.get(&format!("/leases/{}", self.id)).await?;
        let lease: LeaseInfo = cluster.parse(&response.body)?;
        let [id, ttl, remaining] = lease.row();
        match self.args.output {
            OutputFormat::Text => {
                console.line(format!("lease {id}: {remaining} of {ttl} remain"))?;
                lease.keys.iter().try_for_each(|key| console.line(format!("  {}", key_text(key))))
            }
            OutputFormat::Json => console.json(&response.body),
            OutputFormat::Raw => lease.keys.iter().try_for_each(|key| console.line(key_bytes(key))),
        }
    }

    async fn keep_alive(self, console: &mut Console) -> CmdResult<()> {
        let mut cluster = self.args.cluster();
        let lease = renew(&mut cluster, &self.id).await?;
        lease.print("renewed", self.args.output, console)?;
        let every = Duration::from_secs(lease.ttl) / RENEWALS_PER_TTL;
        let mut cluster = cluster.with_timeout(every);
        let mut is_failing = false;
        loop {
            sleep(if is_failing { every.min(Duration::from_secs(1)) / 2 } else { every }).await;
            // Leases do not expire while the cluster has no leader, so a retry is never too late.
            let error = renew(&mut cluster, &self.id).await.err();
            let was_failing = std::mem::replace(&mut is_failing, error.is_some());
            match error {
                Some(error) if !error.is_transient() => return Err(error),
                Some(error) if !was_failing => {
                    eprint_line(&format!("cannot renew the lease now, trying again: {error}"))
                }
                _ => {}
            }
        }
    }
}
