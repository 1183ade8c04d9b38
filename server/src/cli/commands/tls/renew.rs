//! `quorate tls renew`: certificate renewal and CA rotation.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;

use super::authority::{CertAuthority, new_key};
use super::directory::{TlsDir, read_certificate, read_key, write_certificates, write_key};
use super::report::{CertRow, OutputArgs, quoted};
use super::subject::CertSubject;
use crate::cli::commands::kv::lease::ttl;
use crate::cli::common::{CmdResult, Console, bail, code};

#[derive(Clone, Debug, Args)]
#[command(after_help = "Examples:
  quorate tls renew --dir tls
  quorate tls renew --dir tls n2 --new-keys

To rotate the CA without downtime, distribute the files to all nodes and clients after each step:
  quorate tls renew --dir tls --new-ca
  quorate tls renew --dir tls --new-keys
  quorate tls renew --dir tls --drop-old-ca")]
pub(crate) struct Renew {
    /// The nodes and clients whose certificates are renewed [default: all]
    #[arg(value_name = "NAME", value_parser = |name: &str| CertSubject::client(name).map(|holder| holder.name))]
    names: Vec<String>,
    /// The directory of `quorate tls init`
    #[arg(long, alias = "tls-dir", env = "QUORATE_TLS_DIR", value_name = "DIR", default_value = "tls")]
    dir: PathBuf,
    /// Validity period of the certificates
    #[arg(long, value_name = "TIME", default_value = "365d", value_parser = ttl)]
    valid_for: u64,
    /// Also generate new private keys
    #[arg(long)]
    new_keys: bool,
    /// Only create a new signing CA; ca.pem then holds both the new and the old CA
    #[arg(long, conflicts_with_all = ["names", "valid_for", "new_keys", "drop_old_ca"])]
    new_ca: bool,
    /// Only remove the old CAs from ca.pem; fails while a certificate in the directory needs one of them
    #[arg(long, conflicts_with_all = ["names", "valid_for", "new_keys"])]
    drop_old_ca: bool,
    #[command(flatten)]
    output: OutputArgs,
}

impl Renew {
    pub(super) fn run(self, console: &mut Console) -> CmdResult {
        let dir = TlsDir::open(&self.dir)?;
        let renew = self.command();
        let (rows, next) = if self.new_ca {
            let next = format!("Next: give ca.pem to every node and every client. Only then:\n  {renew} --new-keys");
            (new_ca(&dir)?, next)
        } else if self.drop_old_ca {
            (self.drop_old_ca(&dir)?, "Next: give ca.pem to every node and every client.".to_owned())
        } else {
            let ca = CertAuthority::load(&dir.ca())?;
            let then = if ca.others.is_empty() {
                String::new()
            } else {
                format!(" When all have them:\n  {renew} --drop-old-ca")
            };
            let next = format!("Next: give the new files to their holders; a running node reloads them.{then}");
            (self.sign(&dir, &ca)?, next)
        };
        self.output.print(&rows, &next, console)?;
        Ok(code::OK)
    }

    fn command(&self) -> String {
        format!("quorate tls renew --dir {}", quoted(&self.dir.to_string_lossy()))
    }

    /// Writes nothing until all certificates are signed.
    fn sign(&self, dir: &TlsDir, ca: &CertAuthority) -> CmdResult<Vec<CertRow>> {
        let names = if self.names.is_empty() { dir.names()? } else { self.names.clone() };
        let mut signed = Vec::new();
        for name in &names {
            let pair = dir.pair(name);
            let file = pair.cert.display();
            if !pair.cert.exists() {
                bail!(code::NOT_FOUND, "there is no {file}; `quorate tls init` makes it");
            }
            // Write access to the directory must not suffice: sign only what was signed before, under its file name.
            let old = read_certificate(&pair.cert)?;
            let is_ours = CertAuthority::has_signed(&dir.ca(), &pair.cert)?;
            if old.is_ca || !is_ours || old.common_name.as_ref() != Some(name) {
                let advice = "move it away, or name the others";
                bail!(code::CONFLICT, "{file} was not made by `quorate tls init` with this CA; {advice}");
            }
            if !self.new_keys && !pair.key.exists() {
                bail!("{} is missing; put it back, or add --new-keys", pair.key.display());
            }
            let key = if self.new_keys { new_key()? } else { read_key(&pair.key)? };
            signed.push((ca.sign(&CertSubject::of(&old), &key, Duration::from_secs(self.valid_for))?, key, pair));
        }
        let mut rows = Vec::new();
        for (certificate, key, pair) in signed {
            // A node keeps using its old pair until the new files match.
            if self.new_keys {
                write_key(&pair.key, &key)?;
            }
            write_certificates(&pair.cert, &certificate)?;
            rows.push(CertRow::new(&pair.cert, read_certificate(&pair.cert)?, "renewed"));
        }
        Ok(rows)
    }

    fn drop_old_ca(&self, dir: &TlsDir) -> CmdResult<Vec<CertRow>> {
        let files = dir.ca();
        let ca = CertAuthority::load(&dir.ca())?;
        for file in dir.names()?.iter().map(|name| dir.pair(name).cert) {
            let issuer = read_certificate(&file)?.issuer;
            if ca.others.iter().any(|old| old.subject == issuer) {
                let file = file.display();
                let renew = self.command();
                let advice = format!("run `{renew}` first, or remove it to revoke its holder's access");
                bail!(code::CONFLICT, "{file} is signed by an old CA; {advice}");
            }
        }
        ca.drop_others(&files)?;
        let dropped =
            ca.others.into_iter().map(|old| CertRow { problem: None, ..CertRow::new(&files.cert, old, "dropped") });
        Ok(std::iter::once(CertRow::new(&files.cert, ca.certificate, "kept")).chain(dropped).collect())
    }
}

fn new_ca(dir: &TlsDir) -> CmdResult<Vec<CertRow>> {
    let files = dir.ca();
    if !files.cert.exists() {
        bail!("there is no {}; `quorate tls init` makes the first CA", files.cert.display());
    }
    let ca = CertAuthority::create(&files)?;
    let kept = ca.others.into_iter().map(|old| CertRow::new(&files.cert, old, "kept"));
    Ok(std::iter::once(CertRow::new(&files.cert, ca.certificate, "made")).chain(kept).collect())
}
