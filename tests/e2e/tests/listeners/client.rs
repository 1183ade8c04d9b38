//! A client with a chosen source address, with or without TLS.

use std::io::{self, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;

use e2e::DEADLINE;
use e2e::http::{self, Response};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use socket2::{Domain, Socket, Type};

use super::authority::CertAndKey;

pub trait Stream: Read + Write + Send {}

impl<S: Read + Write + Send> Stream for S {}

/// A client configuration that trusts `cas`.
pub fn config(cas: &str, own: Option<&CertAndKey>) -> Arc<ClientConfig> {
    let parse =
        |pem: &str| CertificateDer::pem_slice_iter(pem.as_bytes()).map(|der| der.expect("PEM")).collect::<Vec<_>>();
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(parse(cas));
    #[allow(deprecated, reason = "ring has no post-quantum algorithms, and needs no cmake")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let builder = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let builder = builder.expect("it has them").with_root_certificates(roots);
    let Some(CertAndKey { cert, key }) = own else { return Arc::new(builder.with_no_client_auth()) };
    let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).expect("PEM");
    Arc::new(builder.with_client_auth_cert(parse(cert), key).expect("they match"))
}

/// Connects from 127.0.0.`host`.
pub fn tcp(host: u8, port: u16) -> io::Result<TcpStream> {
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None)?;
    // The kernel finds a source port faster without an explicit bind.
    if host != 1 {
        socket.bind(&SocketAddr::from(([127, 0, 0, host], 0)).into())?;
    }
    socket.connect_timeout(&http::localhost(port).into(), DEADLINE)?;
    socket.set_tcp_nodelay(true)?;
    socket.set_read_timeout(Some(DEADLINE))?;
    socket.set_write_timeout(Some(DEADLINE))?;
    Ok(socket.into())
}

pub fn session(config: &Arc<ClientConfig>) -> ClientConnection {
    ClientConnection::new(config.clone(), "127.0.0.1".try_into().expect("a host")).expect("a valid configuration")
}

pub fn handshake(
    mut tcp: TcpStream,
    config: &Arc<ClientConfig>,
) -> io::Result<StreamOwned<ClientConnection, TcpStream>> {
    let mut session = session(config);
    session.complete_io(&mut tcp)?;
    Ok(StreamOwned::new(session, tcp))
}

pub fn connect(host: u8, port: u16, tls: Option<&Arc<ClientConfig>>) -> io::Result<Box<dyn Stream>> {
    let tcp = tcp(host, port)?;
    Ok(match tls {
        Some(config) => Box::new(handshake(tcp, config)?),
        None => Box::new(tcp),
    })
}

pub fn send(stream: &mut impl Stream, method: &str, target: &str, body: Option<&[u8]>) -> io::Result<Response> {
    stream.write_all(&http::request(method, target, body))?;
    Response::read(&mut BufReader::new(stream))
}

/// A JSON string of this length.
pub fn document(bytes: usize) -> Vec<u8> {
    format!("\"{}\"", "x".repeat(bytes - 2)).into_bytes()
}
