//! etcd's URLs of Unix sockets.

use std::ffi::OsString;
use std::fmt;
use std::os::unix::ffi::OsStringExt;
use std::path::PathBuf;
use std::str::FromStr;

use super::address::is_host;
use super::percent;

/// `unix://` or, with TLS, `unixs://`. The host and the path together name the file: `unix://localhost:2379` is the
/// file `localhost:2379` in the working directory, and `unix:///run/etcd.sock` has an absolute path.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SocketUrl {
    /// Whether the scheme is `unixs`.
    pub is_tls: bool,
    /// The socket's file.
    pub path: PathBuf,
    /// What follows the scheme, as written.
    rest: String,
}

impl SocketUrl {
    /// Whether `text` has one of the two schemes.
    pub fn matches(text: &str) -> bool {
        split_scheme(text).is_some()
    }

    /// The host that an HTTP client sends if it is given this URL.
    pub fn host(&self) -> Option<&str> {
        self.rest.strip_prefix("//")?.split([':', '/']).next().filter(|host| !host.is_empty() && is_host(host))
    }
}

/// Whether the scheme has TLS, and the rest.
fn split_scheme(text: &str) -> Option<(bool, &str)> {
    let (scheme, rest) = text.trim().split_once(':').filter(|(_, rest)| rest.starts_with('/'))?;
    let is_tls = scheme.eq_ignore_ascii_case("unixs");
    (is_tls || scheme.eq_ignore_ascii_case("unix")).then_some((is_tls, rest))
}

impl FromStr for SocketUrl {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        const FORMS: &str = "this does not name a socket file; write unix://name or unix:///path";
        let (is_tls, rest) = split_scheme(text).ok_or(FORMS)?;
        let path = percent::decode(rest.strip_prefix("//").unwrap_or(rest)).map_err(|_| FORMS)?;
        // In a URL, these characters would end the path, or make its beginning a user name.
        let is_cut = rest.contains(['?', '#']) || rest.starts_with("//@");
        if path.is_empty() || path.ends_with(b"/") || path.contains(&0) || is_cut {
            return Err(FORMS);
        }
        Ok(Self { is_tls, path: OsString::from_vec(path).into(), rest: rest.to_owned() })
    }
}

impl fmt::Display for SocketUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let slashes = if self.rest.starts_with("//") { "" } else { "//" };
        write!(f, "{}:{slashes}{}", if self.is_tls { "unixs" } else { "unix" }, self.rest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_and_path_name_the_file() {
        for (text, path, host, shown) in [
            ("unix://localhost:2379", "localhost:2379", Some("localhost"), "unix://localhost:2379"),
            (" UNIXS://run.d/Etcd.sock", "run.d/Etcd.sock", Some("run.d"), "unixs://run.d/Etcd.sock"),
            ("unix:///run/a%20b", "/run/a b", None, "unix:///run/a%20b"),
            ("unix:/run/a", "/run/a", None, "unix:///run/a"),
        ] {
            let url: SocketUrl = text.parse().expect(text);
            assert_eq!((url.path.to_str(), url.host(), url.to_string().as_str()), (Some(path), host, shown));
        }
        for text in ["unix://", "unix:///", "unix://a/", "unix://a?b", "unix://@a", "unix:///a%", "unix:///%00"] {
            assert!(SocketUrl::matches(text) && text.parse::<SocketUrl>().is_err(), "{text}");
        }
        assert!(
            !SocketUrl::matches("unix:2379") && !SocketUrl::matches("http://unix:1"),
            "these have a host and a port"
        );
    }
}
