//! `quorate tls …`: a small CA in a directory, for those who have no other.
//!
//! ```text
//! DIR/ca.pem       the CAs that are trusted: one, and two while the CA is changed
//! DIR/ca-key.pem   the key of the one that signs; no node needs it
//! DIR/NAME.pem     the certificate of a node or a user, and
//! DIR/NAME-key.pem its key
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
    /// Make a CA, and certificates for nodes and clients; run it again to add more. It overwrites nothing
    Init(init::Init),
    /// Sign the certificates of a directory anew, or change its CA; running nodes take the new files by themselves
    Renew(renew::Renew),
    /// Print what certificates are for, and until when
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
