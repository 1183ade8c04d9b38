//! TLS from PEM files: loading, validation, hot reload, and readable error messages.
//!
//! Each new connection takes the current configuration. Sessions are never resumed: every connection presents a
//! certificate, which is checked against the current CAs and time. Established connections follow later changes of the
//! CAs and the revocation lists with a [`RemoteTrust`].

mod algorithms;
mod allowed;
mod anchors;
mod certificate;
mod client;
mod error;
mod explain;
mod leaf;
mod material;
mod peer;
mod pem;
mod policy;
mod profile;
mod reload;
mod revocation;
mod server;
mod trust;
mod verifier;

pub use certificate::{Certificate, date};
pub use client::{ClientTls, server_name};
pub use error::TlsError;
pub use material::{TlsStatus, check};
pub use policy::TlsPolicy;
pub use server::{ClientCerts, ServerTls};
pub use trust::{RemoteTrust, TrustChanges};

pub(super) use certificate::host_of;
pub(super) use peer::PeerTls;
