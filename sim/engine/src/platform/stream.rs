//! A connection of the simulated network, with the I/O traits that `h2` and hyper take.

use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};
use std::{fmt, io};

use bytes::{Bytes, BytesMut};
use quorate::inside::net::{ReadHalf, WriteHalf};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::net::{SimReadHalf, SimWriteHalf};

/// The most bytes in one write. The network accepts all of a write that reaches its window.
const WRITE_BYTES_MAX: usize = 32 << 10;

/// Both halves of a connection.
pub struct SimStream {
    read: SimReadHalf,
    /// `None` once it is shut down.
    write: Option<SimWriteHalf>,
    received: BytesMut,
    inspect: Box<dyn Fn() + Send + Sync>,
}

impl SimStream {
    /// Joins the halves.
    pub fn new(read: SimReadHalf, write: SimWriteHalf) -> Self {
        Self { read, write: Some(write), received: BytesMut::new(), inspect: Box::new(|| ()) }
    }

    /// Calls `inspect` before each read and write.
    pub fn inspect(self, inspect: impl Fn() + Send + Sync + 'static) -> Self {
        Self { inspect: Box::new(inspect), ..self }
    }
}

/// The address of an accepted connection. The simulated network names a peer `n7:12`, by its machine and its
/// connection.
pub fn socket_address(peer: &str) -> SocketAddr {
    let (machine, connection) = peer[1..].split_once(':').expect("it has a port");
    let machine: u32 = machine.parse().expect("a number");
    let connection: u64 = connection.parse().expect("a number");
    SocketAddr::from(((10 << 24 | machine).to_be_bytes(), connection as u16))
}

impl fmt::Debug for SimStream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.read.fmt(f)
    }
}

// The futures of the simulated halves keep no state, so each poll can make a new one.

impl AsyncRead for SimStream {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        (this.inspect)();
        if this.received.is_empty() {
            this.received.reserve(buf.remaining());
            ready!(pin!(this.read.read(&mut this.received)).poll(cx))?;
        }
        let len = this.received.len().min(buf.remaining());
        buf.put_slice(&this.received.split_to(len));
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for SimStream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        (this.inspect)();
        let write = this.write.as_mut().ok_or(io::ErrorKind::BrokenPipe)?;
        let len = buf.len().min(WRITE_BYTES_MAX);
        pin!(write.write(vec![Bytes::copy_from_slice(&buf[..len])])).poll(cx).map_ok(|()| len)
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.get_mut().write = None;
        Poll::Ready(Ok(()))
    }
}
