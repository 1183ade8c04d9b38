//! `quorate tls init`: creates a CA and the missing certificates.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use quorate_kv::auth::ROOT;

use super::authority::{CertAuthority, new_key};
use super::directory::{TlsDir, read_certificate, read_key, write_certificates, write_key};
use super::report::{CertRow, OutputArgs, quoted};
use super::subject::CertSubject;
use crate::cli::commands::kv::lease::ttl;
use crate::cli::common::{CmdResult, Console, bail, code};

/// The default of a node's `--name`.
const DEFAULT_NODE: &str = "default";

#[derive(Clone, Debug, Args)]
#[command(after_help = "Examples:
  quorate tls init
  quorate tls init --dir tls --node n1 --node n2 --node n3 --client root
  quorate tls init --dir tls --node n4=n4.example.com,10.0.0.4,127.0.0.1 --client alice

Exit codes:
  21  a certificate of this name is there, and is for something else; nothing was written")]
pub(crate) struct Init {
    /// The directory; created if missing
    #[arg(long, alias = "tls-dir", env = "QUORATE_TLS_DIR", value_name = "DIR", default_value = "tls")]
    dir: PathBuf,
    /// A node: its --name and all hosts that peers and clients dial [default hosts: NAME, localhost, 127.0.0.1, ::1]
    #[arg(long, value_name = "NAME[=HOST,…]", value_parser = CertSubject::node)]
    node: Vec<CertSubject>,
    /// A client: its user name [default without --node and --client: the node default and the client root]
    #[arg(long, value_name = "USER", value_parser = CertSubject::client)]
    client: Vec<CertSubject>,
    /// Validity period of the certificates; a CA is valid for 10 years
    #[arg(long, value_name = "TIME", default_value = "365d", value_parser = ttl)]
    valid_for: u64,
    #[command(flatten)]
    output: OutputArgs,
}

impl Init {
    pub(super) fn run(self, console: &mut Console) -> CmdResult {
        let subjects = self.subjects()?;
        let dir = TlsDir::create(&self.dir)?;
        subjects.iter().try_for_each(|subject| check_no_conflict(&dir, subject))?;
        let files = dir.ca();
        let is_new = !files.cert.exists() && !files.key.exists();
        if let Some(name) = dir.names()?.first().filter(|_| is_new) {
            let file = dir.pair(name).cert;
            let ca = files.cert.display();
            bail!(code::CONFLICT, "there is {}, but not its CA {ca}; choose another --dir", file.display());
        }
        let ca = if is_new { CertAuthority::create(&files)? } else { CertAuthority::load(&files)? };
        let state = |is_new| if is_new { "made" } else { "kept" };
        let mut rows = vec![CertRow::new(&files.cert, ca.certificate.clone(), state(is_new))];
        for subject in &subjects {
            let pair = dir.pair(&subject.name);
            let is_new = !pair.cert.exists();
            if is_new {
                // A key without a certificate remains after a crash, or when the operator wants other hosts.
                if !pair.key.exists() {
                    write_key(&pair.key, &new_key()?)?;
                }
                let signed = ca.sign(subject, &read_key(&pair.key)?, Duration::from_secs(self.valid_for))?;
                write_certificates(&pair.cert, &signed)?;
            }
            rows.push(CertRow::new(&pair.cert, read_certificate(&pair.cert)?, state(is_new)));
        }
        self.output.print(&rows, &self.next_steps(&subjects), console)?;
        Ok(code::OK)
    }

    fn subjects(&self) -> CmdResult<Vec<CertSubject>> {
        let mut all = [self.node.as_slice(), self.client.as_slice()].concat();
        if all.is_empty() {
            all.extend([CertSubject::node(DEFAULT_NODE), CertSubject::client(ROOT)].into_iter().flatten());
        }
        if let Some((_, twice)) =
            all.iter().enumerate().find(|(at, one)| all[..*at].iter().any(|it| it.name == one.name))
        {
            bail!(code::USAGE, "the name {} is given twice; each node and each client needs its own", twice.name);
        }
        Ok(all)
    }

    fn next_steps(&self, subjects: &[CertSubject]) -> String {
        let dir = quoted(&self.dir.to_string_lossy());
        let flag = |flag: &str, name: &str, default: &str| {
            if name == default { String::new() } else { format!(" {flag} {}", quoted(name)) }
        };
        let node = subjects.iter().find(|subject| subject.is_node());
        let start = node.map(|node| format!("  quorate{} --tls-dir {dir}\n", flag("--name", &node.name, DEFAULT_NODE)));
        let client = subjects.iter().find(|subject| !subject.is_node());
        let user = client.map(|client| flag("--user", &client.name, ROOT)).unwrap_or_default();
        let is_elsewhere = |node: &&CertSubject| !node.hosts.iter().any(|host| host == "127.0.0.1");
        let api = node.filter(is_elsewhere).map_or("", |_| " --api HOST:PORT");
        format!(
            "Each needs ca.pem, its NAME.pem and its NAME-key.pem. Keep ca-key.pem private: it signs certificates.\n\
             Next:\n{}  quorate status --tls-dir {dir}{user}{api}",
            start.unwrap_or_default()
        )
    }
}

fn check_no_conflict(dir: &TlsDir, wanted: &CertSubject) -> CmdResult<()> {
    let pair = dir.pair(&wanted.name);
    if !pair.cert.exists() {
        return Ok(());
    }
    let existing = CertSubject::of(&read_certificate(&pair.cert)?);
    if existing.covers(wanted) {
        return Ok(());
    }
    let what = if existing.is_node() {
        format!("the node {} at {}", existing.name, existing.hosts.join(","))
    } else {
        format!("the client {}", existing.name)
    };
    let file = pair.cert.display();
    bail!(code::CONFLICT, "{file} is there already, for {what}; to replace it, remove it and run this again")
}
