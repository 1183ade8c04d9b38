//! Refuses some requests of browsers.
//!
//! Without users, a client that can reach a node may do everything. A browser can reach what its user can reach, and
//! any page that the user visits can make it send requests. So a page of another origin may not change anything, and a browser may
//! use only known host names for the node: the owner of `evil.example` could let that name point to the node, and a page of that
//! host could then read from it (DNS rebinding). This attack needs a browser, so the host is checked only for requests that look
//! like a browser's. Other programs can use the names of services, load balancers and proxies, and these need not be listed.

use axum::http::{HeaderMap, HeaderName, Method, Request, header};

use super::malformed::check_host;
use crate::rest::problem::{Kind, Problem};

const SEC_FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");

/// The names that browsers may use for this node.
#[derive(Clone, Debug, Default)]
pub(crate) struct Hosts {
    /// The hosts in the node's own configuration.
    pub(crate) own: Vec<String>,
    /// The hosts of `--allowed-hosts`. Pages of these hosts may also change data.
    pub(crate) allowed: Vec<String>,
}

impl Hosts {
    /// Returns an error for a request that another site may have made a browser send, or whose host is not clear.
    pub(crate) fn check<B>(&self, request: &Request<B>) -> Result<(), Problem> {
        check_host(request)?;
        let headers = request.headers();
        // The answers to probes have no secrets, and some monitors that send them also call themselves Mozilla.
        let is_probe = matches!(request.uri().path(), "/livez" | "/readyz" | "/healthz");
        if is_probe || !is_browser(headers) {
            return Ok(());
        }
        let text = |name| headers.get(name).and_then(|value| value.to_str().ok());
        let authority = request.uri().authority().map(|authority| authority.as_str());
        let authority = authority.or_else(|| text(header::HOST)).unwrap_or_default();
        let host = host_of(authority);
        if !self.knows(&host) {
            let detail = format!(
                "a browser used the name {host:?} for this node, which does not know it; if the name is yours, start the node \
                 with --allowed-hosts {host}, or use the node's IP address"
            );
            return Err(Problem::new(Kind::Forbidden, detail));
        }
        if matches!(*request.method(), Method::GET | Method::HEAD | Method::OPTIONS) {
            return Ok(());
        }
        let (origin, is_own) = match text(header::ORIGIN) {
            Some(origin) => {
                let page = origin.split_once("://").map_or("", |(_, page)| page);
                let vouched_for = lists(&self.allowed, &host_of(page));
                (origin, page.eq_ignore_ascii_case(authority) || vouched_for)
            }
            None => ("another site", headers.get(SEC_FETCH_SITE).is_none_or(|site| site != "cross-site")),
        };
        if is_own {
            return Ok(());
        }
        let detail = format!(
            "a browser sent this request for a page of {origin}, which may not change data here; if the page is yours, start \
             the node with --allowed-hosts and the page's host"
        );
        Err(Problem::new(Kind::Forbidden, detail))
    }

    /// Whether no attacker can let this name point to the node: it is an IP address, a name that public name servers do not
    /// resolve, or a name in the configuration.
    fn knows(&self, host: &str) -> bool {
        let is_address = host.starts_with('[') || host.parse::<std::net::Ipv4Addr>().is_ok();
        let is_local = !host.contains('.') || host.ends_with(".localhost");
        is_address || is_local || lists(&self.own, host) || lists(&self.allowed, host)
    }
}

fn lists(names: &[String], host: &str) -> bool {
    names.iter().any(|name| name.eq_ignore_ascii_case(host))
}

/// Whether a request has headers that only browsers send. All browsers call themselves Mozilla. When a page reads from what it
/// takes for its own server, this is the only sign of a browser. PowerShell calls itself Mozilla, too, and is no browser.
fn is_browser(headers: &HeaderMap) -> bool {
    let agent = headers.get(header::USER_AGENT).map_or(&b""[..], |agent| agent.as_bytes());
    let is_shell = || agent.windows(10).any(|word| word == b"PowerShell");
    [header::ORIGIN, header::REFERER, SEC_FETCH_SITE].iter().any(|mark| headers.contains_key(mark))
        || (agent.starts_with(b"Mozilla/") && !is_shell())
}

/// The host in `host:port`, in lower case. An IPv6 address keeps its brackets.
fn host_of(authority: &str) -> String {
    let port = authority.rfind(':').filter(|colon| !authority[*colon..].contains(']'));
    let host = port.map_or(authority, |colon| &authority[..colon]);
    host.strip_suffix('.').unwrap_or(host).to_ascii_lowercase()
}

#[cfg(test)]
mod tests {
    use super::*;

    const BROWSER: (&str, &str) =
        ("User-Agent", "Mozilla/5.0 (X11; Linux x86_64; rv:140.0) Gecko/20100101 Firefox/140.0");

    fn check(method: &str, host: &str, headers: &[(&str, &str)]) -> bool {
        let hosts = Hosts { own: vec!["n1.internal.example".into()], allowed: vec!["kv.example.com".into()] };
        let mut request = Request::builder().method(method).uri("/kv/a").header("Host", host);
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        hosts.check(&request.body(()).expect("a request")).is_ok()
    }

    #[test]
    fn programs_may_use_any_name() {
        let shell = "Mozilla/5.0 (Windows NT 10.0; Microsoft Windows 10.0.19045; en-US) PowerShell/7.4.0";
        for agent in ["curl/8.5.0", "Go-http-client/1.1", "python-requests/2.32", "node", shell] {
            // Like browsers, the fetch of Node.js sends this header.
            let headers = [("User-Agent", agent), ("Sec-Fetch-Mode", "cors")];
            for host in ["quorate.default.svc.cluster.local:8080", "lb.example.org", "", "127.0.0.1:8080"] {
                assert!(check("GET", host, &headers) && check("DELETE", host, &headers), "{agent} {host}");
            }
        }
    }

    #[test]
    fn browsers_may_use_names_that_nobody_else_can_give() {
        for (host, known) in [
            ("localhost:8080", true),
            ("LOCALHOST", true),
            ("quorate.localhost:8080", true),
            ("127.0.0.1:8081", true),
            ("10.1.2.3", true),
            ("[::1]:8080", true),
            ("n1:8080", true),
            ("n1.internal.example:8080", true),
            ("KV.example.com.", true),
            ("evil.example:8080", false),
            ("127.0.0.1.evil.example", false),
            ("localhost.evil.example:8080", false),
            ("1.2.3.4.5", false),
        ] {
            assert_eq!(check("GET", host, &[BROWSER]), known, "{host}");
            let same = [("Origin", &*format!("http://{host}"))];
            assert_eq!(check("PUT", host, &same), known, "{host}");
        }
    }

    #[test]
    fn monitors_may_be_anybody() {
        let request = Request::builder().uri("/readyz").header("Host", "lb.example.org");
        let request = request.header("User-Agent", "Mozilla/5.0+(compatible; UptimeRobot/2.0)").body(());
        assert!(Hosts::default().check(&request.expect("a request")).is_ok());
    }

    #[test]
    fn pages_of_others_change_nothing() {
        for (name, value, may) in [
            ("Origin", "http://localhost:8080", true),
            ("Origin", "https://kv.example.com", true),
            ("Origin", "https://kv.example.com:8443", true),
            ("Origin", "http://evil.example", false),
            ("Origin", "http://localhost:3000", false),
            ("Origin", "http://127.0.0.1:8080", false),
            ("Origin", "null", false),
            ("Origin", "", false),
            ("Sec-Fetch-Site", "cross-site", false),
            ("Sec-Fetch-Site", "same-origin", true),
            ("Sec-Fetch-Site", "none", true),
        ] {
            for method in ["PUT", "POST", "DELETE", "PATCH"] {
                assert_eq!(check(method, "localhost:8080", &[BROWSER, (name, value)]), may, "{method} {name}: {value}");
            }
            // Reads are allowed: a browser shows the answer to no page of another origin.
            assert!(check("GET", "localhost:8080", &[BROWSER, (name, value)]));
        }
    }
}
