//! Protection against CSRF and DNS rebinding: rejects requests that a web page may have made a browser send.
//!
//! Without authentication, a client that can reach a node may do everything, and any page that the user visits can make
//! a browser send requests. So a page of another origin may not change anything, and a browser may use only known host
//! names: the owner of `evil.example` could point that name to the node, and its pages could then read from it.
//!
//! A page can suppress every header that identifies a browser, and reaches whatever the browser's host reaches. So
//! without authentication, the host is checked for all clients except gRPC clients. With authentication it is checked
//! only for recognisable browsers, and the names of load balancers and proxies need not be listed.

use std::borrow::Cow;
use std::fmt;
use std::sync::{Arc, OnceLock};

use axum::http::{HeaderMap, HeaderName, Method, Request, Version, header};
use quorate::inside::tls::ServerTls;

use super::host_names::{HostNames, contains_host};
use super::malformed::check_host;
use crate::api::problem::{Problem, ProblemType};
use crate::service::origin::ClientOrigin;

const SEC_FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");

/// The names that clients may use for this node.
#[derive(Clone, Debug, Default)]
pub(crate) struct HostPolicy {
    names: HostNames,
    /// The hosts of `--allowed-hosts`. Pages of these hosts may also change data.
    allowed: Vec<String>,
    /// The flag or method that adds to `allowed`, for messages.
    setting: &'static str,
    /// `None` if authentication does not lift the check.
    auth: Option<AuthRequired>,
    /// The names in the listener's certificate are the node's own, too.
    tls: Option<ServerTls>,
}

/// Reports whether the store requires authentication, or `None` if the node cannot tell, as before a source is set.
/// Clones share the source.
#[derive(Clone, Default)]
pub(crate) struct AuthRequired(Arc<OnceLock<AuthSource>>);

type AuthSource = Box<dyn Fn() -> Option<bool> + Send + Sync>;

impl AuthRequired {
    pub(crate) fn set_source(&self, is_required: impl Fn() -> Option<bool> + Send + Sync + 'static) {
        assert!(self.0.set(Box::new(is_required)).is_ok(), "a node starts once");
    }

    fn is_required(&self) -> Option<bool> {
        self.0.get().and_then(|is_required| is_required())
    }
}

impl fmt::Debug for AuthRequired {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AuthRequired").finish_non_exhaustive()
    }
}

impl HostPolicy {
    pub(crate) fn new(own: &[String], allowed: Vec<String>, setting: &'static str, auth: AuthRequired) -> Self {
        Self { names: HostNames::new(own), allowed, setting, auth: Some(auth), tls: None }
    }

    /// The policy for one listener. A monitoring listener asks for no credentials, so on loopback, where no scraper
    /// needs another name, it always checks.
    pub(super) fn for_listener(&self, is_loopback: bool, tls: Option<ServerTls>, is_monitoring: bool) -> Self {
        let auth = if is_monitoring && is_loopback { None } else { self.auth.clone() };
        Self { auth, tls, ..self.clone() }
    }

    /// Rejects a request that another site may have made a browser send, or whose host is ambiguous.
    pub(crate) fn check<B>(&self, request: &Request<B>, client: &ClientOrigin) -> Result<(), Problem> {
        check_host(request)?;
        let headers = request.headers();
        let is_browser = is_browser(headers);
        if (!is_browser && is_grpc(request)) || is_probe(request) {
            return Ok(());
        }
        let text = |name: HeaderName| headers.get(name).map(|value| String::from_utf8_lossy(value.as_bytes()));
        let authority = request.uri().authority().map(|authority| Cow::Borrowed(authority.as_str()));
        let authority = authority.or_else(|| text(header::HOST)).unwrap_or_default();
        let host = host_of(&authority);
        if !self.is_known(&host) {
            self.check_unknown(&host, is_browser, client)?;
        }
        if !is_browser || is_safe(request) {
            return Ok(());
        }
        let origin = text(header::ORIGIN);
        let (origin, is_own) = match origin.as_deref() {
            Some(origin) => {
                let page = origin.split_once("://").map_or("", |(_, page)| page);
                let vouched_for = contains_host(&self.allowed, &host_of(page));
                (origin, page.eq_ignore_ascii_case(&authority) || vouched_for)
            }
            None => ("another site", headers.get(SEC_FETCH_SITE).is_none_or(|site| site != "cross-site")),
        };
        if is_own {
            return Ok(());
        }
        let detail = format!(
            "a browser sent this request for a page of {origin}, which may not change data here; if the page is yours, \
             add its host to the node's {}",
            self.setting
        );
        Err(ProblemType::Forbidden.problem(detail))
    }

    /// Whether no web page can have this host, unless the operator has named it.
    fn is_known(&self, host: &str) -> bool {
        let is_certified = || {
            let certificate = self.tls.as_ref().and_then(|tls| tls.loaded().certificate);
            certificate.is_some_and(|certificate| certificate.is_valid_for(host))
        };
        self.names.contains(host) || contains_host(&self.allowed, host) || is_certified()
    }

    /// Accepts an unknown host if the client has presented a certificate, or the store will ask it for credentials.
    fn check_unknown(&self, host: &str, is_browser: bool, client: &ClientOrigin) -> Result<(), Problem> {
        let (kind, condition) = match &self.auth {
            _ if is_browser => (ProblemType::Forbidden, "from a browser"),
            _ if client.certificate_name.is_some() => return Ok(()),
            None => (ProblemType::Forbidden, "at this address"),
            Some(auth) => match auth.is_required() {
                Some(true) => return Ok(()),
                Some(false) => (ProblemType::Forbidden, "while authentication is disabled"),
                // The clients of a protected cluster must try another node, as after any other sign of a restart.
                None => (ProblemType::NotReady, "until it is ready and finds authentication enabled"),
            },
        };
        Err(kind.problem(format!(
            "this node does not know the host name {host:?}, and accepts only known names {condition}; if the name is \
             yours, add it to the node's {}, or use the node's IP address",
            self.setting
        )))
    }
}

fn is_safe<B>(request: &Request<B>) -> bool {
    matches!(*request.method(), Method::GET | Method::HEAD | Method::OPTIONS)
}

/// Probe responses contain no secrets, and some monitors identify as Mozilla.
fn is_probe<B>(request: &Request<B>) -> bool {
    is_safe(request) && matches!(request.uri().path(), "/livez" | "/readyz" | "/healthz" | "/health")
}

/// A page can set the content type. But browsers speak HTTP/2 only over TLS, and send `Origin` with every `POST`.
fn is_grpc<B>(request: &Request<B>) -> bool {
    let content_type = request.headers().get(header::CONTENT_TYPE);
    let rest = content_type.and_then(|value| value.as_bytes().strip_prefix(b"application/grpc"));
    request.version() == Version::HTTP_2
        && request.method() == Method::POST
        && rest.is_some_and(|rest| matches!(rest.first(), None | Some(b'+' | b';')))
}

/// Whether a request has headers that only browsers send. PowerShell identifies as Mozilla, but is not a browser.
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
    use axum::response::IntoResponse;

    use super::*;

    const BROWSER: (&str, &str) =
        ("User-Agent", "Mozilla/5.0 (X11; Linux x86_64; rv:140.0) Gecko/20100101 Firefox/140.0");

    fn hosts() -> HostPolicy {
        hosts_with(AuthRequired::default())
    }

    fn hosts_with(auth: AuthRequired) -> HostPolicy {
        HostPolicy::new(&["n1.internal.example.".into()], vec!["kv.example.com".into()], "--allowed-hosts", auth)
    }

    fn check(method: &str, host: &str, headers: &[(&str, &str)]) -> bool {
        hosts().check(&request(method, "/kv/a", host, headers), &ClientOrigin::default()).is_ok()
    }

    fn request(method: &str, path: &str, host: &str, headers: &[(&str, &str)]) -> Request<()> {
        let mut request = Request::builder().method(method).uri(path).header("Host", host.as_bytes());
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        request.body(()).expect("a request")
    }

    #[test]
    fn without_authentication_a_listener_accepts_only_known_hosts() {
        let hosts = hosts().for_listener(false, None, false);
        for (method, path, host, is_served) in [
            ("GET", "/kv/a", "evil.example:8080", false),
            ("PUT", "/kv/a", "evil.example", false),
            ("GET", "/kv/a", "\u{e9}vil.example", false),
            ("GET", "http://evil.example/kv/a", "localhost", false),
            ("PUT", "/readyz", "evil.example", false),
            ("GET", "/health/a", "evil.example", false),
            ("GET", "/readyz", "lb.example.org", true),
            ("GET", "/health", "lb.example.org", true),
            ("PUT", "/kv/a", "localhost:8080", true),
            ("PUT", "/kv/a", "[::1]:8080", true),
            ("PUT", "/kv/a", "n1.internal.example:8080", true),
            ("PUT", "/kv/a", "kv.example.com", true),
        ] {
            let request = request(method, path, host, &[("User-Agent", "x")]);
            assert_eq!(hosts.check(&request, &ClientOrigin::default()).is_ok(), is_served, "{method} {path} {host}");
        }
    }

    #[test]
    fn a_page_cannot_imitate_a_grpc_client() {
        let hosts = hosts().for_listener(true, None, false);
        for (version, method, content_type, header, is_served) in [
            (Version::HTTP_2, "POST", "application/grpc", ("TE", "trailers"), true),
            (Version::HTTP_2, "POST", "application/grpc+proto", ("TE", "trailers"), true),
            (Version::HTTP_2, "POST", "application/grpc", ("Origin", "null"), false),
            (Version::HTTP_2, "POST", "application/grpc-web", ("TE", "trailers"), false),
            (Version::HTTP_2, "POST", "application/json", ("TE", "trailers"), false),
            (Version::HTTP_2, "GET", "application/grpc", ("TE", "trailers"), false),
            (Version::HTTP_11, "POST", "application/grpc", ("TE", "trailers"), false),
        ] {
            let headers = [("Content-Type", content_type), header];
            let mut request = request(method, "/etcdserverpb.KV/Range", "etcd.example.org", &headers);
            *request.version_mut() = version;
            assert_eq!(hosts.check(&request, &ClientOrigin::default()).is_ok(), is_served, "{request:?}");
        }
    }

    #[test]
    fn authentication_lifts_the_check_except_for_browsers_and_metrics_on_loopback() {
        // PowerShell is no browser. Like browsers, the fetch of Node.js sends the second header.
        let shell = "Mozilla/5.0 (Windows NT 10.0; Microsoft Windows 10.0.19045; en-US) PowerShell/7.4.0";
        let program = [("User-Agent", shell), ("Sec-Fetch-Mode", "cors")];
        let certified = ClientOrigin { certificate_name: Some("ann".into()), ..ClientOrigin::default() };
        for (is_required, expected) in [(None, 503), (Some(false), 403), (Some(true), 200)] {
            let auth = AuthRequired::default();
            auth.set_source(move || is_required);
            for (is_loopback, is_monitoring) in [(false, false), (false, true), (true, false), (true, true)] {
                let hosts = hosts_with(auth.clone()).for_listener(is_loopback, None, is_monitoring);
                let status = |headers: &[(&str, &str)], client: &ClientOrigin| {
                    let checked = hosts.check(&request("GET", "/metrics", "lb.example.org", headers), client);
                    checked.into_response().status().as_u16()
                };
                let expected = if is_loopback && is_monitoring { 403 } else { expected };
                assert_eq!(status(&program, &ClientOrigin::default()), expected, "{is_required:?} {hosts:?}");
                assert_eq!(status(&program, &certified), 200);
                assert_eq!(status(&[BROWSER], &certified), 403);
            }
        }
    }

    #[test]
    fn browsers_may_use_only_hosts_safe_from_dns_rebinding() {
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
            ("1.2.3.4.example", false),
        ] {
            assert_eq!(check("GET", host, &[BROWSER]), known, "{host}");
            let same = [("Origin", &*format!("http://{host}"))];
            assert_eq!(check("PUT", host, &same), known, "{host}");
        }
    }

    #[test]
    fn health_probes_skip_the_host_check() {
        let request = Request::builder().uri("/readyz").header("Host", "lb.example.org");
        let request = request.header("User-Agent", "Mozilla/5.0+(compatible; UptimeRobot/2.0)").body(());
        assert!(HostPolicy::default().check(&request.expect("a request"), &ClientOrigin::default()).is_ok());
    }

    #[test]
    fn cross_origin_writes_are_rejected() {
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
            // Reads are allowed: a browser does not show the response to a page of another origin.
            assert!(check("GET", "localhost:8080", &[BROWSER, (name, value)]));
        }
    }
}
