//! Network addresses as written on the command line.

use std::fmt;
use std::net::{IpAddr, Ipv6Addr, SocketAddr, UdpSocket};
use std::str::FromStr;

/// A host and a port. Parsed from `http://host:port`, `host:port` or `:port`, and displayed in the canonical form
/// `host:port`, with host names in lower case and without a trailing dot.
///
/// `:port`, `0.0.0.0:port` and `[::]:port` are wildcards: every interface, for IPv4 and IPv6. An IPv6 address is
/// written in brackets. Host names are resolved when the address is used, not here.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Address {
    /// A name, an IPv4 address, or an IPv6 address in brackets.
    host: String,
    port: u16,
}

/// Why a string is not an [`Address`]. The message shows the valid forms.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AddressError {
    /// The port is missing, or is not a number up to 65535.
    #[error("the port is missing or is not a number from 0 to 65535; write http://host:port, host:port or :port")]
    Port,
    /// A scheme other than http.
    #[error("the scheme {0}:// is not supported; write http://host:port, host:port or :port")]
    Scheme(String),
    /// The address also has a path, a query or a user.
    #[error("there is more than a host and a port; write http://host:port, host:port or :port")]
    More,
    /// A host that is neither a name nor an IP address.
    #[error("{0:?} is not a host name or an IP address; an IPv6 address stands in brackets, as in [::1]:2380")]
    Host(String),
}

impl Address {
    /// The address of a socket.
    pub fn from_socket(socket: SocketAddr) -> Self {
        let host = match socket.ip() {
            IpAddr::V4(ip) => ip.to_string(),
            IpAddr::V6(ip) => format!("[{ip}]"),
        };
        Self { host, port: socket.port() }
    }

    /// This port on the loopback interface.
    pub fn loopback(port: u16) -> Self {
        Self { host: "127.0.0.1".to_owned(), port }
    }

    /// This port on every interface.
    pub fn every(port: u16) -> Self {
        Self { host: "0.0.0.0".to_owned(), port }
    }

    /// The host: a name, an IPv4 address, or an IPv6 address in brackets.
    pub fn host(&self) -> &str {
        &self.host
    }

    /// The port.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Whether the address means every interface. Such an address can be bound but not dialled.
    pub fn is_wildcard(&self) -> bool {
        self.ip().is_some_and(|ip| ip.is_unspecified())
    }

    /// Whether the address can be dialled: it is not a wildcard, and its port is not 0.
    pub fn is_dialable(&self) -> bool {
        !self.is_wildcard() && self.port != 0
    }

    /// Whether only processes on this host can dial it.
    pub fn is_loopback(&self) -> bool {
        self.host == "localhost" || self.ip().is_some_and(|ip| ip.to_canonical().is_loopback())
    }

    /// Whether the host is an IP address rather than a name.
    pub fn is_ip(&self) -> bool {
        self.ip().is_some()
    }

    fn ip(&self) -> Option<IpAddr> {
        self.host.trim_start_matches('[').trim_end_matches(']').parse().ok()
    }

    /// This port at the source address of the default route, where other hosts can probably reach this one. `None` if
    /// there is no default route.
    pub fn of_this_host(port: u16) -> Option<Self> {
        // Connecting a UDP socket sends nothing. These networks are reserved for documentation (RFC 5737, RFC 3849).
        let source_ip = |from: &str, to: &str| {
            let socket = UdpSocket::bind(from).ok()?;
            socket.connect(to).ok()?;
            socket.local_addr().ok().map(|addr| addr.ip()).filter(|ip| !ip.is_loopback() && !ip.is_unspecified())
        };
        let ip = source_ip("0.0.0.0:0", "192.0.2.1:9").or_else(|| source_ip("[::]:0", "[2001:db8::1]:9"))?;
        Some(Self::from_socket(SocketAddr::new(ip, port)))
    }

    /// The address that a local client dials: loopback for a wildcard, otherwise the address itself.
    #[must_use]
    pub fn dialled(&self) -> Self {
        if self.is_wildcard() { self.at_loopback() } else { self.clone() }
    }

    /// The same host with another port.
    #[must_use]
    pub fn with_port(&self, port: u16) -> Self {
        Self { host: self.host.clone(), port }
    }

    /// The same port at the host of `other`.
    #[must_use]
    pub fn at_host_of(&self, other: &Self) -> Self {
        Self { host: other.host.clone(), port: self.port }
    }

    /// The same port on the loopback interface.
    #[must_use]
    pub fn at_loopback(&self) -> Self {
        Self::loopback(self.port)
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.host, self.port)
    }
}

impl FromStr for Address {
    type Err = AddressError;

    fn from_str(text: &str) -> Result<Self, AddressError> {
        let text = text.trim();
        let rest = match text.split_once("://") {
            Some((scheme, rest)) if scheme.eq_ignore_ascii_case("http") => rest.strip_suffix('/').unwrap_or(rest),
            Some((scheme, _)) => return Err(AddressError::Scheme(scheme.to_owned())),
            None => text,
        };
        if rest.contains(['/', '?', '#', '@']) {
            return Err(AddressError::More);
        }
        let (host, port) = rest.rsplit_once(':').ok_or(AddressError::Port)?;
        if port.is_empty() || !port.bytes().all(|byte| byte.is_ascii_digit()) {
            return Err(AddressError::Port);
        }
        let port = port.parse().map_err(|_| AddressError::Port)?;
        let host = if host.is_empty() { "0.0.0.0" } else { host };
        if !is_host(host) {
            return Err(AddressError::Host(host.to_owned()));
        }
        let v6 = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')?.parse::<Ipv6Addr>().ok());
        let name = || host.strip_suffix('.').unwrap_or(host).to_ascii_lowercase();
        Ok(Self { host: v6.map_or_else(name, |ip| format!("[{ip}]")), port })
    }
}

/// The host name of this machine.
///
/// # Errors
/// The system has no `/proc`.
pub fn machine_name() -> std::io::Result<String> {
    std::fs::read_to_string("/proc/sys/kernel/hostname").map(|name| name.trim().to_owned())
}

/// Whether `host` is a name, an IPv4 address, or an IPv6 address in brackets.
pub fn is_host(host: &str) -> bool {
    if let Some(v6) = host.strip_prefix('[') {
        return v6.strip_suffix(']').is_some_and(|v6| v6.parse::<Ipv6Addr>().is_ok());
    }
    let is_name_byte = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.' | b'_');
    host.len() <= 253 && host.bytes().all(is_name_byte)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn address_forms_parse_to_one_canonical_form() {
        for (text, canonical) in [
            ("http://127.0.0.1:2380", "127.0.0.1:2380"),
            ("HTTP://n1.example.com:80/", "n1.example.com:80"),
            ("localhost:1", "localhost:1"),
            (" N1.Example.com.:80\n", "n1.example.com:80"),
            ("[0:0::1]:2380", "[::1]:2380"),
            ("my_node-1:0", "my_node-1:0"),
            (":8080", "0.0.0.0:8080"),
            ("http://:8080", "0.0.0.0:8080"),
            ("[::1]:2380", "[::1]:2380"),
            ("http://[::]:65535", "[::]:65535"),
        ] {
            let address: Address = text.parse().expect(text);
            assert_eq!(address.to_string(), canonical);
            assert_eq!(canonical.parse(), Ok(address));
        }
    }

    #[test]
    fn malformed_addresses_are_rejected() {
        for (text, error) in [
            ("", AddressError::Port),
            ("localhost", AddressError::Port),
            ("localhost:", AddressError::Port),
            ("localhost:http", AddressError::Port),
            ("localhost:+80", AddressError::Port),
            ("localhost:65536", AddressError::Port),
            ("https://localhost:1", AddressError::Scheme("https".into())),
            ("http://localhost:1/path", AddressError::More),
            ("http://user@localhost:1", AddressError::More),
            ("::1:2380", AddressError::Host("::1".into())),
            ("[::1:2380", AddressError::Host("[::1".into())),
            ("[nope]:1", AddressError::Host("[nope]".into())),
            ("a b:1", AddressError::Host("a b".into())),
        ] {
            assert_eq!(text.parse::<Address>(), Err(error), "{text}");
        }
    }

    #[test]
    fn loopback_addresses_are_detected() {
        for (text, loopback) in
            [("localhost:1", true), ("127.1.2.3:1", true), ("[::1]:1", true), (":1", false), ("10.0.0.1:1", false)]
        {
            assert_eq!(text.parse::<Address>().expect(text).is_loopback(), loopback, "{text}");
        }
        assert!(Address::of_this_host(7).is_none_or(|here| !here.is_loopback() && here.port() == 7));
    }

    #[test]
    fn wildcard_addresses_are_detected() {
        for (text, wildcard) in [(":1", true), ("[::]:1", true), ("127.0.0.1:1", false), ("localhost:1", false)] {
            assert_eq!(text.parse::<Address>().expect(text).is_wildcard(), wildcard, "{text}");
        }
    }
}
