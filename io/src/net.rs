//! The network seam: byte streams between peers. Framing, multiplexing, deadlines and reconnects are above it
//! ([`crate::transport`]) and the same over every binding.

use std::fmt::Debug;
use std::future::Future;
use std::io;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};

/// What the other end of a stream has proved to hold: a certificate of a trusted CA.
pub trait PeerCredential: Debug + Send + Sync {
    /// The name of its holder.
    fn common_name(&self) -> Option<&str>;

    /// Whether it is valid for this host, or for that of this `host:port`.
    fn covers(&self, addr: &str) -> bool;

    /// Whether every machine has the host of this `host:port`, so that it says little about the holder.
    fn is_shared_host(&self, addr: &str) -> bool;

    /// Whose it is, for a message.
    fn describe(&self) -> String;
}

/// The receiving half of a stream.
pub trait ReadHalf: Send + 'static {
    /// Waits for bytes and appends at least one of them to `buf`. `Ok(0)` is the end of the stream. Cancel safe:
    /// a dropped future has taken nothing.
    ///
    /// # Errors
    /// The stream is broken; nothing more will come.
    fn read(&mut self, buf: &mut BytesMut) -> impl Future<Output = io::Result<usize>> + Send;

    /// That of the other end, if the stream has TLS.
    fn credential(&self) -> Option<Arc<dyn PeerCredential>> {
        None
    }
}

/// The sending half of a stream. Dropping it closes the stream.
pub trait WriteHalf: Send + 'static {
    /// Writes all of `data` to the stream, in order. Waits while the peer or the network does not take it. Not cancel
    /// safe: after the future is dropped, the stream must not be used any more.
    ///
    /// # Errors
    /// The stream is broken; how much the peer got is unknown.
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
    /// A failure of this one attempt; the listener stays usable.
    fn accept(&mut self) -> impl Future<Output = io::Result<(Self::Read, Self::Write, String)>> + Send;

    /// The address that is bound, with the port that was chosen if 0 was asked for.
    ///
    /// # Errors
    /// An error of the operating system.
    fn local_addr(&self) -> io::Result<String>;
}

/// Makes and accepts streams. An address is `host:port`. A name may stand for several machines, or for several addresses of
/// one, and what it stands for changes: so it is looked up before every connect, and each address is connected to by itself.
pub trait Net: Clone + Debug + Send + Sync + 'static {
    /// A connected stream's receiving half.
    type Read: ReadHalf;
    /// A connected stream's sending half.
    type Write: WriteHalf;
    /// See [`Listener`].
    type Listener: Listener<Read = Self::Read, Write = Self::Write>;

    /// The addresses that `host:port` stands for at the moment, each once, the preferred one first, for [`Net::connect`]. May
    /// take arbitrarily long: the caller sets the deadline.
    ///
    /// # Errors
    /// [`TimedOut`](io::ErrorKind::TimedOut) if no name server gives an answer. Otherwise there is no such host.
    fn resolve(&self, addr: &str) -> impl Future<Output = io::Result<Vec<String>>> + Send;

    /// Connects to one address that [`Net::resolve`] gave. May take arbitrarily long: the caller sets the deadline.
    ///
    /// # Errors
    /// The peer cannot be reached.
    fn connect(&self, addr: &str) -> impl Future<Output = io::Result<(Self::Read, Self::Write)>> + Send;

    /// Whether peers are asked to prove who they are.
    fn is_secure(&self) -> bool {
        false
    }

    /// Protects a new stream of [`Net::connect`]. `name` is the `host:port` that was looked up. May take arbitrarily long: the
    /// caller sets the deadline.
    ///
    /// # Errors
    /// [`PermissionDenied`](io::ErrorKind::PermissionDenied), with the reason, if one end does not accept the other. The first read
    /// may fail so, too. Otherwise the stream is broken.
    fn secure_outbound(
        &self,
        name: &str,
        read: Self::Read,
        write: Self::Write,
    ) -> impl Future<Output = io::Result<(Self::Read, Self::Write)>> + Send {
        let _ = name;
        std::future::ready(Ok((read, write)))
    }

    /// The same for a stream of [`Listener::accept`]. It reads a bounded number of bytes.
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
    /// The address is taken or is not this machine's.
    fn listen(&self, addr: &str) -> impl Future<Output = io::Result<Self::Listener>> + Send;
}
