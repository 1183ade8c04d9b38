//! The TLS and peer authentication settings of a node.

use std::collections::BTreeSet;

use quorate::{PeerMode, PeerToken, TlsFiles};
use quorate_store::inside::util::address::Address;

use super::ListenerTls;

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

impl Security {
    /// Whether this client address uses TLS.
    pub(crate) fn has_tls_at(&self, address: &Address) -> bool {
        self.clients.is_some() && !self.plain.contains(address)
    }
}
