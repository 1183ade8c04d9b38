//! How a node keeps strangers from its ports.

use std::collections::BTreeSet;

use quorate::inside::tls::{ClientCerts, TlsPolicy};
use quorate::{PeerMode, PeerToken, TlsFiles};

use crate::util::address::Address;

/// See the [module](self).
#[derive(Clone, Debug, Default)]
pub(crate) struct Security {
    pub(crate) clients: Option<ListenerTls>,
    /// The addresses for clients that stay without TLS all the same.
    pub(crate) plain: BTreeSet<Address>,
    pub(crate) peer_tls: Option<TlsFiles>,
    pub(crate) peer_token: Option<PeerToken>,
    /// `None` if it was not given.
    pub(crate) peer_mode: Option<PeerMode>,
}

/// The TLS of the addresses for clients.
#[derive(Clone, Debug)]
pub(crate) struct ListenerTls {
    pub(crate) files: TlsFiles,
    /// Whether the node makes the files itself if they are missing.
    pub(crate) is_self_signed: bool,
    pub(crate) certificates: ClientCerts,
    /// Whether the common name of a client's certificate is its user.
    pub(crate) cn_is_user: bool,
    /// If there are any, a client's certificate must be valid for one of them.
    pub(crate) allowed_hosts: Vec<String>,
    pub(crate) policy: TlsPolicy,
}

impl Security {
    /// Whether this address for clients has TLS.
    pub(crate) fn has_tls_at(&self, address: &Address) -> bool {
        self.clients.is_some() && !self.plain.contains(address)
    }

    /// Whether this node dials its peers with TLS.
    pub(crate) fn dials_with_tls(&self) -> bool {
        self.peer_tls.is_some() && self.peer_mode != Some(PeerMode::Accept)
    }
}
