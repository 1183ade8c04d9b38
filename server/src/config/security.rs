//! The TLS and peer authentication settings of a node.

use std::collections::BTreeSet;

use quorate::inside::tls::{ClientCerts, TlsPolicy};
use quorate::{PeerMode, PeerToken, TlsFiles};

use crate::util::address::Address;

#[derive(Clone, Debug, Default)]
pub(crate) struct Security {
    pub(crate) clients: Option<ListenerTls>,
    /// The client addresses that are explicitly without TLS.
    pub(crate) plain: BTreeSet<Address>,
    pub(crate) peer_tls: Option<TlsFiles>,
    pub(crate) peer_token: Option<PeerToken>,
    /// `None` if `--peer-tls` is not set.
    pub(crate) peer_mode: Option<PeerMode>,
}

/// The TLS settings of the client listeners.
#[derive(Clone, Debug)]
pub(crate) struct ListenerTls {
    pub(crate) files: TlsFiles,
    /// Whether the node generates the files if they are missing.
    pub(crate) is_self_signed: bool,
    pub(crate) certificates: ClientCerts,
    /// Whether the common name of a client certificate is the user.
    pub(crate) cn_is_user: bool,
    /// If not empty, a client certificate must be valid for one of these hosts.
    pub(crate) allowed_hosts: Vec<String>,
    pub(crate) policy: TlsPolicy,
}

impl Security {
    /// Whether this client address uses TLS.
    pub(crate) fn has_tls_at(&self, address: &Address) -> bool {
        self.clients.is_some() && !self.plain.contains(address)
    }

    /// Whether this node dials its peers with TLS.
    pub(crate) fn dials_with_tls(&self) -> bool {
        self.peer_tls.is_some() && self.peer_mode != Some(PeerMode::Accept)
    }
}
