//! One node as a client sees it: its address, whether it uses TLS, and the credentials.

use std::error::Error;
use std::fmt;
use std::io;
use std::sync::Arc;

use axum::http::HeaderValue;
use quorate::inside::tls::server_name;
use quorate_store::inside::util::address::Address;
use quorate_store::inside::util::url::Url;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;

use super::auth::ClientAuth;
use super::error::ClientError;
use super::handshake;

/// A connection, with or without TLS.
pub(crate) trait ClientIo: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> ClientIo for S {}

/// Displays as its address.
#[derive(Clone, Debug)]
pub(crate) struct Endpoint {
    address: Address,
    is_tls: bool,
    auth: Arc<ClientAuth>,
}

impl Endpoint {
    /// An address without a scheme uses TLS if any TLS file is configured.
    pub(crate) fn new(url: Url, auth: Arc<ClientAuth>) -> Self {
        let has_files = auth.credentials.cacert.is_some() || auth.credentials.certificate.is_some();
        Self { address: url.address, is_tls: url.is_tls.unwrap_or(has_files), auth }
    }

    /// Another node with the same credentials. If this one has TLS, so has the other, whatever `url` says: the
    /// credentials must not travel in plaintext to an address that the user has not chosen.
    pub(crate) fn peer_at(&self, url: Url) -> Self {
        Self { is_tls: self.is_tls || url.is_https(), address: url.address, auth: self.auth.clone() }
    }

    /// Whether requests would carry a password or a token in plaintext.
    pub(crate) fn exposes_secret(&self) -> bool {
        !self.is_tls && self.auth.credentials.auth.is_some()
    }

    pub(crate) fn address(&self) -> &Address {
        &self.address
    }

    pub(crate) fn is_tls(&self) -> bool {
        self.is_tls
    }

    /// The `--api` value that selects this node, given the same other flags.
    pub(crate) fn to_flag_value(&self) -> String {
        let implied = Self::new(Url { address: self.address.clone(), is_tls: None }, self.auth.clone());
        match (self.is_tls, implied.is_tls) {
            (true, _) => format!("https://{self}"),
            (false, true) => format!("http://{self}"),
            (false, false) => self.to_string(),
        }
    }

    /// The `Authorization` header, if any. The first call may prompt for a password.
    pub(crate) async fn authorization(&self) -> Result<Option<HeaderValue>, ClientError> {
        self.auth.authorization().await.map_err(ClientError::Credentials)
    }

    /// Connects. `protocol` is the ALPN name of the HTTP version.
    pub(crate) async fn open(&self, protocol: &[u8]) -> Result<Box<dyn ClientIo>, ClientError> {
        let unconnected = |error| ClientError::Connect(self.address.clone(), error);
        let tls = if self.is_tls { Some(self.auth.tls().await.map_err(|why| self.tls_error(why))?) } else { None };
        let dialled = self.address.dialled().to_string();
        let stream = quorate::inside::tokio::connect(&dialled).await.map_err(unconnected)?;
        // Requests are small, and only one is in flight.
        stream.set_nodelay(true).map_err(unconnected)?;
        let Some(tls) = tls else { return Ok(Box::new(stream)) };
        let name = server_name(&dialled).map_err(|error| self.tls_error(error.to_string()))?;
        // The connections of a command share the configuration, but not always the HTTP version.
        let mut config = tls.config();
        Arc::make_mut(&mut config).alpn_protocols = vec![protocol.to_vec()];
        match TlsConnector::from(config).connect(name, stream).await {
            Ok(stream) => Ok(Box::new(stream)),
            Err(error) => Err(match handshake::cause(&error) {
                Some(cause) => self.tls_error(handshake::explain(cause, &self.auth.credentials)),
                // A node that is stopping or at its connection limit does the same, so this is retried.
                None => unconnected(io::Error::new(
                    io::ErrorKind::ConnectionAborted,
                    format!("it closed the TLS handshake ({error}); is this a client port with TLS?"),
                )),
            }),
        }
    }

    /// The certificate rejection behind a connection error, if any. The node has then read no request.
    pub(crate) fn tls_rejection(&self, error: &(dyn Error + 'static)) -> Option<ClientError> {
        let cause = handshake::cause(error).filter(|cause| handshake::is_cert_rejected(cause))?;
        Some(self.tls_error(handshake::explain(cause, &self.auth.credentials)))
    }

    pub(super) fn tls_error(&self, why: impl Into<String>) -> ClientError {
        ClientError::Tls(self.address.clone(), why.into())
    }
}

impl From<Address> for Endpoint {
    fn from(address: Address) -> Self {
        Self::new(Url { address, is_tls: None }, Arc::default())
    }
}

impl PartialEq for Endpoint {
    fn eq(&self, other: &Self) -> bool {
        (&self.address, self.is_tls, &self.auth.credentials) == (&other.address, other.is_tls, &other.auth.credentials)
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
    use crate::client::ClientCredentials;
    use quorate_store::inside::util::address::AddressError;

    #[test]
    fn tls_follows_the_scheme_or_else_the_tls_files() {
        for (text, has_ca, written) in [
            ("a:1", false, "a:1"),
            ("http://a:1", false, "a:1"),
            ("HTTPS://a:1/", false, "https://a:1"),
            ("a:1", true, "https://a:1"),
            ("http://a:1", true, "http://a:1"),
        ] {
            let auth = ClientAuth::new(ClientCredentials {
                cacert: has_ca.then(|| "ca.pem".into()),
                ..ClientCredentials::default()
            });
            assert_eq!(Endpoint::new(text.parse().expect(text), auth).to_flag_value(), written, "{text}");
        }
        assert_eq!("https://root:secret@a:1".parse::<Url>(), Err(AddressError::More));
    }
}
