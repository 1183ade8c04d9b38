//! The origin of a request, for authentication, admission control and the audit log.

use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;

use super::memory::MemoryAccount;

/// An extension that the HTTP server adds for the router. It is absent if the router is called in another way.
#[derive(Clone, Debug, Default)]
pub(crate) struct ClientOrigin {
    pub(crate) address: Option<IpAddr>,
    /// The common name of the client's certificate, if the listener has verified one.
    pub(crate) certificate_name: Option<Arc<str>>,
    /// The account of the connection.
    pub(crate) memory: Option<MemoryAccount>,
}

/// An extension of requests to a listener that serves only metrics and probes. They need no authentication.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MetricsListener;

/// The address that per-IP limits use: an IPv6 host may use a whole /64.
pub(crate) fn network_of(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
        address => address,
    }
}
