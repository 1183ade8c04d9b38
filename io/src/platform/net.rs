//! The network seam: byte streams between peers. Framing, multiplexing, deadlines and reconnects are built on top of it
//! ([`crate::transport`]), and are the same for every binding.

use std::fmt::Debug;
use std::future::Future;
use std::io;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};

/// The authenticated identity of a peer: a certificate from a trusted CA.
pub trait PeerCredential: Debug + Send + Sync {
    /// The subject's common name.
    fn common_name(&self) -> Option<&str>;

    /// Whether the certificate is valid for this host or `host:port`.
    fn covers(&self, addr: &str) -> bool;

    /// Whether every machine has the host of this `host:port`, so that it does not identify the peer.
    fn is_shared_host(&self, addr: &str) -> bool;

    /// Whether the certificate names any host.
    fn has_hosts(&self) -> bool {
        true
    }

    /// Describes the subject for messages.
    fn describe(&self) -> String;
}

/// The receiving half of a stream.
pub trait ReadHalf: Send + 'static {
    /// Waits for bytes and appends at least one to `buf`. `Ok(0)` is the end of the stream. Cancel safe: a dropped
    /// future has consumed nothing.
    ///
    /// # Errors
    /// The stream is broken.
    fn read(&mut self, buf: &mut BytesMut) -> impl Future<Output = io::Result<usize>> + Send;

    /// The peer's credential, if the stream uses TLS.
    fn credential(&self) -> Option<Arc<dyn PeerCredential>> {
        None
    }
}

/// The sending half of a stream. Dropping it closes the stream.
pub trait WriteHalf: Send + 'static {
    /// Writes all of `data`, in order, and waits under backpressure. Not cancel safe: the stream is unusable after the
    /// future is dropped.
    ///
    /// # Errors
    /// The stream is broken; how much the peer received is unknown.
    fn write(&mut self, data: Vec<Bytes>) -> impl Future<Output = io::Result<()>> + Send;
}

/// Accepts streams from peers.
pub trait Listener: Send + 'static {
    /// The accepted stream's receiving half.
    type Read: ReadHalf;
    /// The accepted stream's sending half.
    type Write: WriteHalf;

    /// Waits for the next stream; the string is the peer's `host:port`, for logs and limits.
    ///
    /// # Errors
    /// This attempt failed; the listener remains usable.
    fn accept(&mut self) -> impl Future<Output = io::Result<(Self::Read, Self::Write, String)>> + Send;

    /// The bound address, with the actual port if 0 was requested.
    ///
    /// # Errors
    /// An error of the operating system.
    fn local_addr(&self) -> io::Result<String>;
}

/// Opens and accepts streams. An address is `host:port`. A host name may resolve to several machines or addresses, and
/// these can change, so it is resolved before every connect and each address is dialled separately.
pub trait Net: Clone + Debug + Send + Sync + 'static {
    /// A connected stream's receiving half.
    type Read: ReadHalf;
    /// A connected stream's sending half.
    type Write: WriteHalf;
    /// See [`Listener`].
    type Listener: Listener<Read = Self::Read, Write = Self::Write>;

    /// Resolves `host:port` to distinct addresses for [`Net::connect`], in order of preference. The caller sets the
    /// deadline.
    ///
    /// # Errors
    /// [`TimedOut`](io::ErrorKind::TimedOut) if no name server responds. Otherwise the host does not exist.
    fn resolve(&self, addr: &str) -> impl Future<Output = io::Result<Vec<String>>> + Send;

    /// Connects to one address from [`Net::resolve`]. The caller sets the deadline.
    ///
    /// # Errors
    /// The peer cannot be reached.
    fn connect(&self, addr: &str) -> impl Future<Output = io::Result<(Self::Read, Self::Write)>> + Send;

    /// Whether peers are authenticated.
    fn is_secure(&self) -> bool {
        false
    }

    /// Secures a new stream from [`Net::connect`]. `name` is the `host:port` before resolution. The caller sets the
    /// deadline.
    ///
    /// # Errors
    /// [`PermissionDenied`](io::ErrorKind::PermissionDenied), with the reason, if either end rejects the other; the
    /// first read may also fail this way. Otherwise the stream is broken.
    fn secure_outbound(
        &self,
        name: &str,
        read: Self::Read,
        write: Self::Write,
    ) -> impl Future<Output = io::Result<(Self::Read, Self::Write)>> + Send {
        let _ = name;
        std::future::ready(Ok((read, write)))
    }

    /// Secures a stream from [`Listener::accept`]. Reads a bounded number of bytes.
    ///
    /// # Errors
    /// As [`Net::secure_outbound`].
    fn secure_inbound(
        &self,
        read: Self::Read,
        write: Self::Write,
    ) -> impl Future<Output = io::Result<(Self::Read, Self::Write)>> + Send {
        std::future::ready(Ok((read, write)))
    }

    /// Listens at an address.
    ///
    /// # Errors
    /// The address is in use or is not local.
    fn listen(&self, addr: &str) -> impl Future<Output = io::Result<Self::Listener>> + Send;
}
