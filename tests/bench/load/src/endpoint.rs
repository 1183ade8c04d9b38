//! Connects to a node, with or without TLS.

use std::path::Path;
use std::sync::Arc;

use http::uri::{Authority, Scheme};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use tokio_rustls::rustls::{CipherSuite, ClientConfig, RootCertStore, crypto};

use crate::Result;
use crate::grpc::Connection;

pub(crate) struct Endpoint<'a> {
    pub(crate) address: &'a str,
    pub(crate) tls: Option<&'a TlsConnector>,
}

impl Endpoint<'_> {
    pub(crate) async fn connect(&self) -> Result<Connection> {
        let cannot_reach = |error| format!("cannot reach {}: {error}", self.address);
        let authority: Authority = self.address.parse()?;
        let socket = TcpStream::connect(self.address).await.map_err(cannot_reach)?;
        socket.set_nodelay(true)?;
        let Some(tls) = self.tls else { return Connection::over(socket, Scheme::HTTP, authority).await };
        let name = ServerName::try_from(authority.host().to_owned())?;
        Connection::over(tls.connect(name, socket).await.map_err(cannot_reach)?, Scheme::HTTPS, authority).await
    }
}

/// `dir` contains `ca.pem`, `client.pem` and `client-key.pem`.
pub(crate) fn tls(dir: &Path) -> Result<TlsConnector> {
    let mut trusted = RootCertStore::empty();
    trusted.add(read(&dir.join("ca.pem"))?)?;
    let certificate: CertificateDer<'_> = read(&dir.join("client.pem"))?;
    let key: PrivateKeyDer<'_> = read(&dir.join("client-key.pem"))?;
    // One cipher, so that both systems do the same work.
    #[allow(deprecated, reason = "ring has no post-quantum key exchange, and handshakes are not measured")]
    let mut provider = crypto::ring::default_provider();
    provider.cipher_suites.retain(|suite| suite.suite() == CipherSuite::TLS13_AES_128_GCM_SHA256);
    let mut config = ClientConfig::builder_with_provider(Arc::new(provider))
        .with_safe_default_protocol_versions()?
        .with_root_certificates(trusted)
        .with_client_auth_cert(vec![certificate], key)?;
    config.alpn_protocols = vec![b"h2".to_vec()];
    Ok(Arc::new(config).into())
}

fn read<T: PemObject>(path: &Path) -> Result<T> {
    T::from_pem_file(path).map_err(|error| format!("cannot read {}: {error}", path.display()).into())
}
