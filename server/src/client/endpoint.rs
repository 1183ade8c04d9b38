//! One node as a command reaches it: its address, with or without TLS, and as whom.

use std::error::Error;
use std::fmt;
use std::io;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use axum::http::HeaderValue;
use quorate::inside::tls::server_name;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;

use super::access::Access;
use super::error::ClientError;
use super::handshake;
use crate::address::Address;
use crate::url::Url;

/// A connection, with or without TLS.
pub(crate) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

/// It is shown as its address.
#[derive(Debug)]
pub(crate) struct Endpoint {
    address: Address,
    is_tls: bool,
    /// It only remembers what was read, so a panic leaves nothing half done.
    access: AssertUnwindSafe<Arc<Access>>,
}

impl Endpoint {
    /// An address without a scheme has TLS if there is a file for TLS.
    pub(crate) fn new(url: Url, access: Arc<Access>) -> Self {
        let has_files = access.credentials.cacert.is_some() || access.credentials.certificate.is_some();
        Self { address: url.address, is_tls: url.is_tls.unwrap_or(has_files), access: AssertUnwindSafe(access) }
    }

    pub(crate) fn address(&self) -> &Address {
        &self.address
    }

    pub(crate) fn is_tls(&self) -> bool {
        self.is_tls
    }

    /// What means this node in `--api`, together with the same flags.
    pub(crate) fn written(&self) -> String {
        let implied = Self::new(Url { address: self.address.clone(), is_tls: None }, self.access.0.clone());
        match (self.is_tls, implied.is_tls) {
            (true, _) => format!("https://{self}"),
            (false, true) => format!("http://{self}"),
            (false, false) => self.to_string(),
        }
    }

    /// The header `Authorization`, if there is a login. The first call may wait for somebody to type a password.
    pub(crate) async fn authorization(&self) -> Result<Option<HeaderValue>, ClientError> {
        self.access.authorization().await.map_err(ClientError::Credentials)
    }

    /// Connects. `protocol` is the name of the version of HTTP in ALPN.
    pub(crate) async fn open(&self, protocol: &[u8]) -> Result<Box<dyn Stream>, ClientError> {
        let unconnected = |error| ClientError::Connect(self.address.clone(), error);
        let tls = match self.is_tls {
            true => Some(self.access.tls(protocol).await.map_err(|why| self.without_tls(why))?),
            false => None,
        };
        let dialled = self.address.dialled().to_string();
        let stream = quorate::inside::tokio::connect(&dialled).await.map_err(unconnected)?;
        // Requests are small, and there is only one at a time.
        stream.set_nodelay(true).map_err(unconnected)?;
        let Some(tls) = tls else { return Ok(Box::new(stream)) };
        let name = server_name(&dialled).map_err(|error| self.without_tls(error.to_string()))?;
        match TlsConnector::from(tls.config()).connect(name, stream).await {
            Ok(stream) => Ok(Box::new(stream)),
            Err(error) => Err(match handshake::cause(&error) {
                Some(cause) => self.without_tls(handshake::explain(cause, &self.access.credentials)),
                // A node that stops, or has too many connections, does this, too. So it is tried again.
                None => unconnected(io::Error::new(
                    io::ErrorKind::ConnectionAborted,
                    format!("it has ended the handshake of TLS ({error}); is this a port for clients, with TLS?"),
                )),
            }),
        }
    }

    /// The refusal of TLS that this error of a connection stands for, if any. The node has then read no request.
    pub(crate) fn refusal(&self, error: &(dyn Error + 'static)) -> Option<ClientError> {
        let cause = handshake::cause(error).filter(|cause| handshake::is_refusal(cause))?;
        Some(self.without_tls(handshake::explain(cause, &self.access.credentials)))
    }

    pub(super) fn without_tls(&self, why: impl Into<String>) -> ClientError {
        ClientError::Tls(self.address.clone(), why.into())
    }
}

impl From<Address> for Endpoint {
    fn from(address: Address) -> Self {
        Self::new(Url { address, is_tls: None }, Arc::default())
    }
}

impl Clone for Endpoint {
    fn clone(&self) -> Self {
        Self { address: self.address.clone(), is_tls: self.is_tls, access: AssertUnwindSafe(self.access.0.clone()) }
    }
}

impl PartialEq for Endpoint {
    fn eq(&self, other: &Self) -> bool {
        (&self.address, self.is_tls, &self.access.credentials)
            == (&other.address, other.is_tls, &other.access.credentials)
    }
}

impl Eq for Endpoint {}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.address.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::address::AddressError;
    use crate::client::Credentials;

    #[test]
    fn the_scheme_decides_and_without_one_the_files() {
        for (text, has_ca, written) in [
            ("a:1", false, "a:1"),
            ("http://a:1", false, "a:1"),
            ("HTTPS://a:1/", false, "https://a:1"),
            ("a:1", true, "https://a:1"),
            ("http://a:1", true, "http://a:1"),
        ] {
            let access = Access::new(Credentials { cacert: has_ca.then(|| "ca.pem".into()), ..Credentials::default() });
            assert_eq!(Endpoint::new(text.parse().expect(text), access).written(), written, "{text}");
        }
        assert_eq!("https://root:secret@a:1".parse::<Url>(), Err(AddressError::More));
    }
}
