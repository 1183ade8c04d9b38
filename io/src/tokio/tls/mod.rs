//! TLS from PEM files: loading and checking them, following their changes, and saying in plain words what is wrong.
//!
//! A configuration is taken for each connection, so changed files apply to new connections, and open ones stay. Sessions are never
//! resumed: every connection shows a certificate, which is checked against the CAs and the time of that moment.

mod anchors;
mod certificate;
mod client;
mod error;
mod explain;
mod material;
mod peer;
mod pem;
mod policy;
mod reload;
mod server;

pub use certificate::{Certificate, date};
pub use client::{ClientTls, server_name};
pub use error::TlsError;
pub use material::{TlsStatus, check};
pub use policy::TlsPolicy;
pub use server::{ClientCerts, ServerTls};

pub(super) use certificate::host_of;
pub(super) use peer::PeerTls;
pub(super) use pem::read_file;
