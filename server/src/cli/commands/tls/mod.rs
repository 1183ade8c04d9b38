//! `quorate tls …`: a minimal certificate authority in a directory, for deployments without a PKI.
//!
//! ```text
//! DIR/ca.pem       the trusted CAs: one, or two during a CA rotation
//! DIR/ca-key.pem   the key of the signing CA; no node needs it
//! DIR/NAME.pem     the certificate of a node or a user
//! DIR/NAME-key.pem its private key
//! ```

mod authority;
mod directory;
mod init;
mod renew;
mod report;
mod show;
mod subject;

use clap::Subcommand;

use crate::cli::common::{CmdResult, Console};

pub(super) const EXAMPLES: &str = "Examples:
  quorate tls init --dir tls --node n1 --node n2 --node n3 --client root
  quorate tls show tls
  quorate tls renew --dir tls";

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum TlsCmd {
    /// Create a CA and certificates for nodes and clients; run it again to add more. Never overwrites a file
    Init(init::Init),
    /// Renew the certificates in a directory, or rotate its CA; running nodes reload the files automatically
    Renew(renew::Renew),
    /// Print the subjects and expiry dates of certificates
    Show(show::Show),
}

impl TlsCmd {
    pub(super) fn run(self, console: &mut Console) -> CmdResult {
        match self {
            Self::Init(command) => command.run(console),
            Self::Renew(command) => command.run(console),
            Self::Show(command) => command.run(console),
        }
    }
}
