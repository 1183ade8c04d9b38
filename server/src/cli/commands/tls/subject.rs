//! The subject of a certificate: its common name and its hosts.

use std::net::IpAddr;

use quorate::inside::tls::Certificate;
use quorate_kv::auth::ROOT;
use rustls::pki_types::DnsName;

/// The longest common name (RFC 5280, `ub-common-name`).
const NAME_CHARS_MAX: usize = 64;

/// A node or a user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct CertSubject {
    pub(super) name: String,
    /// DNS names and IP addresses. Empty for a user.
    pub(super) hosts: Vec<String>,
}

impl CertSubject {
    /// Parses `NAME` or `NAME=HOST,HOST`.
    pub(super) fn node(text: &str) -> Result<Self, String> {
        let (name, hosts) = text.split_once('=').map_or((text, None), |(name, hosts)| (name, Some(hosts)));
        let name = Self::client(name)?.name;
        if name == ROOT {
            return Err("the name in a certificate is a user, and root has full access; choose another name".into());
        }
        let all: Vec<_> = match hosts {
            Some(hosts) => hosts.split(',').map(host).collect::<Result<_, _>>()?,
            None => [&name, "localhost", "127.0.0.1", "::1"].into_iter().flat_map(host).collect(),
        };
        let hosts = all.iter().enumerate().filter(|(at, host)| !all[..*at].contains(host));
        Ok(Self { name, hosts: hosts.map(|(_, host)| host.clone()).collect() })
    }

    pub(super) fn client(name: &str) -> Result<Self, String> {
        let why = match name {
            "" => "the name is empty",
            _ if name.contains([',', '=']) => "a name has no comma and no =; repeat the flag for each name",
            _ if name.chars().count() > NAME_CHARS_MAX => "a name in a certificate has 64 characters at most",
            _ if name.starts_with('.') || name.contains(|c: char| c == '/' || c.is_control()) => {
                "the name is that of a file, too: it has no slash, and no dot at its beginning"
            }
            _ if name == "ca" || name.ends_with("-key") => {
                "ca.pem and NAME-key.pem are other files; choose another name"
            }
            _ => return Ok(Self { name: name.to_owned(), hosts: Vec::new() }),
        };
        Err(why.to_owned())
    }

    pub(super) fn of(certificate: &Certificate) -> Self {
        Self { name: certificate.common_name.clone().unwrap_or_default(), hosts: certificate.names.clone() }
    }

    pub(super) fn is_node(&self) -> bool {
        !self.hosts.is_empty()
    }

    /// Whether a certificate for this subject is also valid for `wanted`.
    pub(super) fn covers(&self, wanted: &Self) -> bool {
        let has_hosts = wanted.hosts.iter().all(|host| self.hosts.contains(host));
        self.name == wanted.name && self.is_node() == wanted.is_node() && has_hosts
    }
}

/// Normalizes a host for a certificate.
fn host(text: &str) -> Result<String, String> {
    let text = text.trim();
    let name = text.strip_suffix('.').unwrap_or(text).to_ascii_lowercase();
    match text.trim_start_matches('[').trim_end_matches(']').parse::<IpAddr>() {
        Ok(ip) if ip.is_unspecified() => {
            Err(format!("{text} cannot be dialled; name the addresses at which the node is reached"))
        }
        Ok(ip) => Ok(ip.to_string()),
        Err(_) if DnsName::try_from(name.strip_prefix("*.").unwrap_or(&name)).is_ok() => Ok(name),
        Err(_) => Err(format!("{text:?} is not a host name or an IP address; write it without a scheme and a port")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_hosts_are_explicit_or_default_to_name_and_loopback() {
        for (text, hosts) in [
            ("n1", "n1 localhost 127.0.0.1 ::1"),
            ("localhost", "localhost 127.0.0.1 ::1"),
            ("node 1", "localhost 127.0.0.1 ::1"),
            ("n1=A.example., [0::1],::1,*.b.example", "a.example ::1 *.b.example"),
        ] {
            assert_eq!(CertSubject::node(text).expect(text).hosts.join(" "), hosts);
        }
        for text in ["", "=a", "n1=", "n1=a:1", "n1=0.0.0.0", "n1=é", "n1,n2", "../n1", "ca", "n1-key", "root"] {
            assert!(CertSubject::node(text).is_err(), "{text}");
        }
    }
}
