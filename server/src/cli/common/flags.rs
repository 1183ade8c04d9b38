//! Flags shared by many commands.

use std::time::Duration;

use clap::Args;
use quorate_store::inside::util::address::Address;
use quorate_store::inside::util::comma_list::{CommaList, items};
use quorate_store::inside::util::url::Url;

use super::auth_flags::{self, AuthFlags};
use super::cluster::ClusterClient;
use crate::client::Endpoints;
use crate::duration::duration;
use crate::output::OutputFormat;

/// The target nodes and the credentials.
#[derive(Clone, Debug, Args)]
pub(crate) struct ApiFlag {
    /// Comma-separated REST API addresses; the first that responds is used. The default scheme is https:// if a TLS
    /// file is given [default: the port of QUORATE_API_ADDR on this host, or 127.0.0.1:8080]
    #[arg(long, alias = "endpoints", env = "QUORATE_API", value_name = "ADDR,…")]
    api: Vec<CommaList<Url>>,
    #[command(flatten)]
    pub(crate) auth: AuthFlags,
}

impl From<ApiFlag> for Endpoints {
    fn from(ApiFlag { api, auth }: ApiFlag) -> Self {
        let mut urls = items(api);
        let mut credentials = auth.credentials();
        if urls.is_empty() {
            // In a node's environment, such as its container, the default is that node.
            let own = std::env::var("QUORATE_API_ADDR").ok().and_then(|address| address.parse::<Url>().ok());
            let mut url = own.unwrap_or(Url { address: Address::loopback(8080), is_tls: None });
            if let Some(node) = auth_flags::local_node_credentials() {
                url.is_tls = url.is_tls.or(Some(true));
                credentials.cacert = credentials.cacert.or(node.cacert);
                credentials.certificate = credentials.certificate.or(node.certificate);
            }
            urls.push(url);
        }
        Self::new(urls, credentials).expect("there is an address")
    }
}

/// The target nodes, the timeout and the output format of a command.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Common options")]
pub(crate) struct ClientArgs {
    #[command(flatten)]
    pub(crate) api: ApiFlag,
    /// How long a request is retried, across all nodes: 500ms, 10s, 2m
    #[arg(long, env = "QUORATE_TIMEOUT", value_name = "TIME", default_value = "10s", value_parser = positive_duration)]
    pub(crate) timeout: Duration,
    /// Output format: text, JSON, or only the value
    #[arg(short, long, env = "QUORATE_OUTPUT", value_name = "FORMAT", default_value = "text")]
    pub(crate) output: OutputFormat,
}

impl ClientArgs {
    pub(crate) fn cluster(&self) -> ClusterClient {
        ClusterClient::new(&self.api.clone().into(), self.timeout)
    }
}

/// Parses a number of bytes. The unit is required, because a quota of 8 bytes is never meant as 8 GiB.
pub(crate) fn size(text: &str) -> Result<u64, String> {
    let number = text.trim_end_matches(|c: char| c.is_ascii_alphabetic());
    let unit = text[number.len()..].to_ascii_lowercase();
    let scale = |(prefix, power): (char, u32)| match unit.strip_prefix(prefix)? {
        "i" | "ib" => Some(1024_u64.pow(power)),
        "b" => Some(1000_u64.pow(power)),
        _ => None,
    };
    let scale = if unit == "b" || text == "0" { Some(1) } else { "kmgt".chars().zip(1..).find_map(scale) };
    let bytes = scale.and_then(|scale| {
        let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
        let digits = u128::from(format!("{whole}{fraction}").parse::<u64>().ok()?);
        let bytes = (digits * u128::from(scale)).div_ceil(10_u128.checked_pow(fraction.len().try_into().ok()?)?);
        bytes.try_into().ok()
    });
    bytes.ok_or_else(|| "write a size with its unit, as in 512MiB, 8GiB, 2GB or 4096B".to_owned())
}

fn positive_duration(text: &str) -> Result<Duration, String> {
    Some(duration(text)?).filter(|time| !time.is_zero()).ok_or_else(|| "the time must be more than 0".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_need_a_unit() {
        let sizes = [("0", 0), ("7B", 7), ("2KiB", 2048), ("1.5Gi", 3 << 29), ("2gb", 2_000_000_000), ("0.1B", 1)];
        for (text, bytes) in sizes {
            assert_eq!(size(text), Ok(bytes), "{text}");
        }
        for text in ["", "8", "8G", "GiB", "-1B", "1 GiB", "1e3B", "1.2.3MB", "99999999TiB", "é"] {
            assert!(size(text).is_err(), "{text}");
        }
    }
}
