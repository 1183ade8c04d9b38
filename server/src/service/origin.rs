//! Where a request comes from. The HTTP server puts this into the extensions of every request; a router that is called in another way has none.

use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;

/// See the [module](self).
#[derive(Clone, Debug, Default)]
pub(crate) struct ClientOrigin {
    pub(crate) address: Option<IpAddr>,
    /// The common name of the client's certificate, if the listener has verified one.
    pub(crate) certificate_name: Option<Arc<str>>,
}

/// In the extensions of a request that has come to an address with only metrics and probes. It needs no login.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MetricsListener;

/// What counts as one address for limits: a host may use all addresses of a /64 of IPv6.
pub(crate) fn network_of(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
        address => address,
    }
}
