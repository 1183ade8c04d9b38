//! The sockets at which the server listens for clients.

use std::io;

use tokio::net::TcpListener;

use super::listener_kind::ListenerKind;
use crate::http::AcceptorTls;
use crate::util::address::Address;

/// A socket that is bound, and what is served there.
#[derive(Debug)]
pub(super) struct ClientListener {
    pub(super) socket: TcpListener,
    /// With the port that was chosen, if port 0 was asked for.
    pub(super) address: Address,
    pub(super) kind: ListenerKind,
    pub(super) tls: Option<AcceptorTls>,
}

impl ClientListener {
    pub(super) async fn bind(address: &Address, kind: ListenerKind, tls: Option<AcceptorTls>) -> io::Result<Self> {
        let socket = quorate::inside::tokio::listen(&address.to_string()).await?;
        let bound = socket.local_addr()?;
        // Keep the host as it was written: a name may resolve to another address on other hosts.
        let address = if address.port() == 0 { Address::from_socket(bound) } else { address.clone() };
        Ok(Self { socket, address, kind, tls })
    }
}
