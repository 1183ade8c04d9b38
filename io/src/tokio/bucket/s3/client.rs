//! Sends requests to S3: connections, timeouts and retries.

use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tracing::Dispatch;
use ureq::config::Config;
use ureq::http::{HeaderMap, HeaderValue, Method, Request, Response, header};
use ureq::tls::{PemItem, RootCerts, TlsConfig};
use ureq::{Agent, Body};

use super::credentials::CredentialSource;
use super::endpoint::S3Endpoint;
use super::environment::{Environment, first_variable};
use super::failure::AttemptFailure;
use super::signing::sign;
use crate::sync::lock;
use crate::tokio::bucket::cancellation::Cancellation;
use crate::tokio::bucket::location::S3Location;
use crate::tokio::secret_file;

/// For name resolution, and again for connecting.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// For each read and write. A transfer that makes progress has no deadline.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);
/// For the body of any response but an object. S3 may take minutes to complete a multipart upload.
const DOCUMENT_TIMEOUT: Duration = Duration::from_secs(600);
/// A page of 1,000 keys of the maximum length, all percent-encoded, is below 4 MiB.
const DOCUMENT_BYTES_MAX: u64 = 8 << 20;
/// The longest delay before each retry. The shortest is half of it.
const RETRY_DELAYS: [Duration; 3] = [Duration::from_millis(100), Duration::from_millis(500), Duration::from_secs(2)];
/// A server that rejects a request closes the connection, and the error of writing a large body would hide the reason.
/// So a larger body waits for `100 Continue`.
const UNANNOUNCED_BYTES_MAX: usize = 64 << 10;
const IDLE_AGENTS_MAX: usize = 8;

pub(super) struct S3Client {
    endpoint: S3Endpoint,
    credentials: CredentialSource,
    config: Config,
    /// An agent is a pool of connections. Each call has its own, so that a cancellation can close only that call's.
    idle_agents: Mutex<Vec<Agent>>,
}

/// The requests of one call of the bucket.
pub(super) struct S3Call<'a> {
    client: &'a S3Client,
    agent: Agent,
    cancellation: &'a Cancellation,
}

pub(super) struct S3Request<'a> {
    pub(super) method: Method,
    /// Empty for a request to the bucket.
    pub(super) key: &'a str,
    pub(super) query: &'a [(&'a str, &'a str)],
    pub(super) headers: &'a [(&'a str, &'a str)],
    pub(super) body: &'a [u8],
}

impl<'a> S3Request<'a> {
    pub(super) fn new(method: Method, key: &'a str) -> Self {
        Self { method, key, query: &[], headers: &[], body: &[] }
    }
}

impl S3Client {
    pub(super) fn new(location: &S3Location, environment: Environment<'_>) -> Result<Self, String> {
        let endpoint = S3Endpoint::new(location, environment)?;
        let credentials = CredentialSource::new(environment)?;
        let mut config = Config::builder()
            .http_status_as_error(false)
            // The session token must reach no other host.
            .max_redirects(0)
            .user_agent(concat!("quorate/", env!("CARGO_PKG_VERSION")))
            // If an application enables a feature of ureq for compression, ranges must still count stored bytes.
            .accept_encoding("identity")
            .timeout_resolve(Some(CONNECT_TIMEOUT))
            .timeout_connect(Some(CONNECT_TIMEOUT))
            .timeout_per_read(Some(STALL_TIMEOUT))
            .timeout_per_write(Some(STALL_TIMEOUT))
            .tls_config(tls_config(&endpoint, environment)?);
        // Otherwise ureq follows HTTPS_PROXY, NO_PROXY and the like.
        if endpoint.is_loopback() {
            config = config.proxy(None);
        }
        Ok(Self { endpoint, credentials, config: config.build(), idle_agents: Mutex::default() })
    }

    pub(super) fn call<'a>(&'a self, cancellation: &'a Cancellation) -> S3Call<'a> {
        let idle = lock(&self.idle_agents).pop();
        let agent = idle.unwrap_or_else(|| self.config.new_agent());
        let interrupted = agent.clone();
        cancellation.set_interrupt(Box::new(move || interrupted.shutdown()));
        S3Call { client: self, agent, cancellation }
    }
}

impl S3Call<'_> {
    /// Sends a request whose response has no content, with retries.
    pub(super) fn execute(&self, request: &S3Request<'_>) -> io::Result<()> {
        self.with_retries(|| self.fetch(request).map(drop))
    }

    /// One attempt, which reads the whole response.
    pub(super) fn fetch(&self, request: &S3Request<'_>) -> Result<Response<Vec<u8>>, AttemptFailure> {
        without_logging(|| {
            let (head, body) = self.send(request, Some(DOCUMENT_TIMEOUT))?.into_parts();
            let body = read_document(body).map_err(|error| self.connection_failure(error))?;
            Ok(Response::from_parts(head, body))
        })
    }

    /// One attempt, which leaves the body of the response to the caller.
    pub(super) fn open(&self, request: &S3Request<'_>) -> Result<Response<Body>, AttemptFailure> {
        without_logging(|| self.send(request, None))
    }

    pub(super) fn with_retries<T>(&self, mut attempt: impl FnMut() -> Result<T, AttemptFailure>) -> io::Result<T> {
        let mut delays = RETRY_DELAYS.into_iter();
        loop {
            self.cancellation.check()?;
            match attempt() {
                Ok(value) => return Ok(value),
                Err(AttemptFailure::Permanent(error)) => return Err(error),
                Err(AttemptFailure::Transient(error)) => {
                    let delay = delays.next().ok_or(error)?;
                    self.cancellation.sleep(delay.mul_f64(rand::random_range(0.5..1.0)))?;
                }
            }
        }
    }

    pub(super) fn connection_failure(&self, error: ureq::Error) -> AttemptFailure {
        AttemptFailure::of_connection(error, self.client.endpoint.authority())
    }

    fn send(&self, request: &S3Request<'_>, body_timeout: Option<Duration>) -> Result<Response<Body>, AttemptFailure> {
        let signed = self.signed(request).map_err(AttemptFailure::Permanent)?;
        let response = if matches!(request.method, Method::PUT | Method::POST) {
            self.agent.run(self.agent.configure_request(signed).timeout_recv_body(body_timeout).build())
        } else {
            self.agent.run(self.agent.configure_request(signed.map(drop)).timeout_recv_body(body_timeout).build())
        };
        let response = response.map_err(|error| self.connection_failure(error))?;
        if response.status().is_success() {
            return Ok(response);
        }
        let (head, body) = response.into_parts();
        // Without the document, the status still says much.
        let document = read_document(body).unwrap_or_default();
        let region = header_text(&head.headers, "x-amz-bucket-region");
        Err(AttemptFailure::of_response(head.status.as_u16(), region, &document))
    }

    fn signed<'b>(&self, request: &S3Request<'b>) -> io::Result<Request<&'b [u8]>> {
        let endpoint = &self.client.endpoint;
        let credentials = self.client.credentials.current();
        let credentials = credentials.map_err(|why| io::Error::new(ErrorKind::PermissionDenied, why))?;
        let mut builder = Request::builder().method(&request.method).uri(endpoint.url(request.key, request.query));
        // It is set here, so that the signer and ureq cannot disagree about a default port.
        builder = builder.header(header::HOST, endpoint.authority());
        for (name, value) in request.headers {
            builder = builder.header(*name, *value);
        }
        let mut signed = builder.body(request.body).map_err(io::Error::other)?;
        sign(&mut signed, credentials, &endpoint.region)?;
        // It is not signed, because a proxy may remove it.
        if request.body.len() > UNANNOUNCED_BYTES_MAX {
            signed.headers_mut().insert(header::EXPECT, HeaderValue::from_static("100-continue"));
        }
        Ok(signed)
    }
}

impl Drop for S3Call<'_> {
    fn drop(&mut self) {
        let is_usable = self.cancellation.clear_interrupt();
        let mut idle_agents = lock(&self.client.idle_agents);
        if is_usable && idle_agents.len() < IDLE_AGENTS_MAX {
            idle_agents.push(self.agent.clone());
        }
    }
}

pub(super) fn header_text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}

/// At the trace level, the signer logs the access key, and ureq logs all bytes of a request. This cannot silence a
/// logger of the `log` crate, unless it forwards to `tracing`.
fn without_logging<T>(work: impl FnOnce() -> T) -> T {
    // The first dispatcher ends the fallback from `tracing` to `log`, on which the host may rely.
    if !tracing::dispatcher::has_been_set() {
        return work();
    }
    tracing::dispatcher::with_default(&Dispatch::none(), work)
}

fn read_document(body: Body) -> Result<Vec<u8>, ureq::Error> {
    body.into_with_config().limit(DOCUMENT_BYTES_MAX).read_to_vec()
}

fn tls_config(endpoint: &S3Endpoint, environment: Environment<'_>) -> Result<TlsConfig, String> {
    let bundle = first_variable(environment, &["AWS_CA_BUNDLE", "SSL_CERT_FILE"]).filter(|_| endpoint.has_tls());
    let roots = match bundle {
        Some(bundle) => read_roots(Path::new(&bundle.value)).map_err(|why| format!("{}: {why}", bundle.source))?,
        // They are compiled in, because the container image has no certificates.
        None => RootCerts::WebPki,
    };
    #[allow(deprecated, reason = "ring has no post-quantum key exchange; the provider that has one needs cmake")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    Ok(TlsConfig::builder().root_certs(roots).unversioned_rustls_crypto_provider(provider).build())
}

fn read_roots(path: &Path) -> Result<RootCerts, String> {
    let invalid = || format!("{}: is not a bundle of CA certificates; give a file in PEM format", path.display());
    let pem = secret_file::read(path)?;
    let mut certificates = Vec::new();
    for item in ureq::tls::parse_pem(pem.strip_prefix(secret_file::BYTE_ORDER_MARK).unwrap_or(&pem)) {
        if let PemItem::Certificate(certificate) = item.map_err(|_| invalid())? {
            certificates.push(certificate);
        }
    }
    if certificates.is_empty() {
        return Err(invalid());
    }
    Ok(RootCerts::new_with_certs(&certificates))
}
