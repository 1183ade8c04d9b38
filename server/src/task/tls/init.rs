//! `quorate tls init`.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use quorate_kv::access::ROOT;

use super::authority::{Authority, new_key};
use super::directory::{Directory, read_certificate, read_key, write_certificates, write_key};
use super::holder::Holder;
use super::report::{Output, Row, quoted};
use crate::task::data::lease::ttl;
use crate::task::frame::{AdminError, Console, Ended, code};

/// The name of a node that was given none.
const DEFAULT_NODE: &str = "default";

#[derive(Clone, Debug, Args)]
#[command(after_help = "Examples:
  quorate tls init
  quorate tls init --dir tls --node n1 --node n2 --node n3 --client root
  quorate tls init --dir tls --node n4=n4.example.com,10.0.0.4,127.0.0.1 --client alice

Exit codes:
  21  a certificate of this name is there, and is for something else; nothing was written")]
pub(crate) struct Init {
    /// The directory; it is created
    #[arg(long, alias = "tls-dir", env = "QUORATE_TLS_DIR", value_name = "DIR", default_value = "tls")]
    dir: PathBuf,
    /// A node: its --name, and all hosts at which peers and clients reach it [default hosts: NAME, localhost, 127.0.0.1, ::1]
    #[arg(long, value_name = "NAME[=HOST,…]", value_parser = Holder::node)]
    node: Vec<Holder>,
    /// A client: the name of its user [default, if there is no --node either: the node default and the client root]
    #[arg(long, value_name = "USER", value_parser = Holder::client)]
    client: Vec<Holder>,
    /// For how long the certificates are valid; a CA is for 10 years
    #[arg(long, value_name = "TIME", default_value = "365d", value_parser = ttl)]
    valid_for: u64,
    #[command(flatten)]
    output: Output,
}

impl Init {
    pub(super) fn run(self, console: &mut Console) -> Ended {
        let holders = self.holders()?;
        let dir = Directory::create(&self.dir)?;
        holders.iter().try_for_each(|holder| is_free_or_same(&dir, holder))?;
        let files = dir.ca();
        let is_new = !files.cert.exists() && !files.key.exists();
        if let Some(name) = dir.names()?.first().filter(|_| is_new) {
            let (file, ca) = (dir.pair(name).cert, files.cert.display());
            let line = format!("there is {}, but not its CA {ca}; choose another --dir", file.display());
            return Err(AdminError::new(line).with_code(code::CONFLICT));
        }
        let ca = if is_new { Authority::create(&files)? } else { Authority::load(&files)? };
        let state = |is_new| if is_new { "made" } else { "kept" };
        let mut rows = vec![Row::new(&files.cert, ca.certificate.clone(), state(is_new))];
        for holder in &holders {
            let pair = dir.pair(&holder.name);
            let is_new = !pair.cert.exists();
            if is_new {
                // A key without a certificate is left by a crash, or by somebody who wants other hosts.
                if !pair.key.exists() {
                    write_key(&pair.key, &new_key()?)?;
                }
                let signed = ca.sign(holder, &read_key(&pair.key)?, Duration::from_secs(self.valid_for))?;
                write_certificates(&pair.cert, &signed)?;
            }
            rows.push(Row::new(&pair.cert, read_certificate(&pair.cert)?, state(is_new)));
        }
        self.output.print(&rows, &self.next(&holders), console)?;
        Ok(code::OK)
    }

    fn holders(&self) -> Result<Vec<Holder>, AdminError> {
        let mut all = [self.node.as_slice(), self.client.as_slice()].concat();
        if all.is_empty() {
            all.extend([Holder::node(DEFAULT_NODE), Holder::client(ROOT)].into_iter().flatten());
        }
        match all.iter().enumerate().find(|(at, one)| all[..*at].iter().any(|other| other.name == one.name)) {
            Some((_, twice)) => {
                let line = format!("the name {} is given twice; each node and each client needs its own", twice.name);
                Err(AdminError::new(line).with_code(code::USAGE))
            }
            None => Ok(all),
        }
    }

    fn next(&self, holders: &[Holder]) -> String {
        let dir = quoted(&self.dir.to_string_lossy());
        let flag = |flag: &str, name: &str, default: &str| match name == default {
            true => String::new(),
            false => format!(" {flag} {}", quoted(name)),
        };
        let node = holders.iter().find(|holder| holder.is_node());
        let start = node.map(|node| format!("  quorate{} --tls-dir {dir}\n", flag("--name", &node.name, DEFAULT_NODE)));
        let client = holders.iter().find(|holder| !holder.is_node());
        let user = client.map(|client| flag("--user", &client.name, ROOT)).unwrap_or_default();
        let is_elsewhere = |node: &&Holder| !node.hosts.iter().any(|host| host == "127.0.0.1");
        let api = node.filter(is_elsewhere).map_or("", |_| " --api HOST:PORT");
        format!(
            "Each needs ca.pem, its NAME.pem and its NAME-key.pem. Keep ca-key.pem to yourself: it signs certificates.\n\
             Next:\n{}  quorate status --tls-dir {dir}{user}{api}",
            start.unwrap_or_default()
        )
    }
}

fn is_free_or_same(dir: &Directory, wanted: &Holder) -> Result<(), AdminError> {
    let pair = dir.pair(&wanted.name);
    if !pair.cert.exists() {
        return Ok(());
    }
    let there = Holder::of(&read_certificate(&pair.cert)?);
    let what = match there.is_node() {
        _ if there.covers(wanted) => return Ok(()),
        true => format!("the node {} at {}", there.name, there.hosts.join(",")),
        false => format!("the client {}", there.name),
    };
    let line =
        format!("{} is there already, for {what}; to replace it, remove it and run this again", pair.cert.display());
    Err(AdminError::new(line).with_code(code::CONFLICT))
}
