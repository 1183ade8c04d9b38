//! Any [`Net`] behind one type, at one allocation for each read or write.

// A provided method that is not forwarded would ignore the network's own implementation.
#![deny(clippy::missing_trait_methods)]

use std::any::Any;
use std::fmt::Debug;
use std::io;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use futures_util::TryFutureExt;
use futures_util::future::BoxFuture;

use super::net::{Listener, Net, PeerCredential, ReadHalf, WriteHalf};

type IoFuture<'a, T> = BoxFuture<'a, io::Result<T>>;
type Halves = (DynRead, DynWrite);

/// Any network. Cheap to clone.
#[derive(Clone, Debug)]
pub struct DynNet(Arc<dyn ErasedNet>);

/// A listener of a [`DynNet`].
pub struct DynListener(Box<dyn ErasedListener>);

/// The receiving half of a stream of a [`DynNet`].
pub struct DynRead(Box<dyn ErasedRead>);

/// The sending half of a stream of a [`DynNet`].
pub struct DynWrite(Box<dyn ErasedWrite>);

impl DynNet {
    /// Erases the type of `net`.
    pub fn new(net: impl Net) -> Self {
        Self(Arc::new(net))
    }
}

impl Net for DynNet {
    type Read = DynRead;
    type Write = DynWrite;
    type Listener = DynListener;

    async fn resolve(&self, addr: &str) -> io::Result<Vec<String>> {
        self.0.resolve(addr).await
    }

    async fn connect(&self, addr: &str) -> io::Result<Halves> {
        self.0.connect(addr).await
    }

    fn is_secure(&self) -> bool {
        self.0.is_secure()
    }

    async fn secure_outbound(&self, name: &str, read: DynRead, write: DynWrite) -> io::Result<Halves> {
        self.0.secure_outbound(name, read, write).await
    }

    async fn secure_inbound(&self, read: DynRead, write: DynWrite) -> io::Result<Halves> {
        self.0.secure_inbound(read, write).await
    }

    async fn listen(&self, addr: &str) -> io::Result<DynListener> {
        self.0.listen(addr).await
    }
}

impl Listener for DynListener {
    type Read = DynRead;
    type Write = DynWrite;

    async fn accept(&mut self) -> io::Result<(DynRead, DynWrite, String)> {
        self.0.accept().await
    }

    fn local_addr(&self) -> io::Result<String> {
        self.0.local_addr()
    }
}

impl ReadHalf for DynRead {
    async fn read(&mut self, buf: &mut BytesMut) -> io::Result<usize> {
        self.0.read(buf).await
    }

    fn credential(&self) -> Option<Arc<dyn PeerCredential>> {
        self.0.credential()
    }
}

impl WriteHalf for DynWrite {
    fn write(&mut self, data: Vec<Bytes>) -> impl Future<Output = io::Result<()>> + Send {
        self.0.write(data)
    }
}

/// [`Net`] in a form that can be a trait object. The traits below are the same for its parts.
trait ErasedNet: Debug + Send + Sync {
    fn resolve<'a>(&'a self, addr: &'a str) -> IoFuture<'a, Vec<String>>;
    fn connect<'a>(&'a self, addr: &'a str) -> IoFuture<'a, Halves>;
    fn is_secure(&self) -> bool;
    fn secure_outbound<'a>(&'a self, name: &'a str, read: DynRead, write: DynWrite) -> IoFuture<'a, Halves>;
    fn secure_inbound(&self, read: DynRead, write: DynWrite) -> IoFuture<'_, Halves>;
    fn listen<'a>(&'a self, addr: &'a str) -> IoFuture<'a, DynListener>;
}

impl<N: Net> ErasedNet for N {
    fn resolve<'a>(&'a self, addr: &'a str) -> IoFuture<'a, Vec<String>> {
        Box::pin(Net::resolve(self, addr))
    }

    fn connect<'a>(&'a self, addr: &'a str) -> IoFuture<'a, Halves> {
        Box::pin(Net::connect(self, addr).map_ok(erase))
    }

    fn is_secure(&self) -> bool {
        Net::is_secure(self)
    }

    fn secure_outbound<'a>(&'a self, name: &'a str, read: DynRead, write: DynWrite) -> IoFuture<'a, Halves> {
        Box::pin(Net::secure_outbound(self, name, downcast(read.0), downcast(write.0)).map_ok(erase))
    }

    fn secure_inbound(&self, read: DynRead, write: DynWrite) -> IoFuture<'_, Halves> {
        Box::pin(Net::secure_inbound(self, downcast(read.0), downcast(write.0)).map_ok(erase))
    }

    fn listen<'a>(&'a self, addr: &'a str) -> IoFuture<'a, DynListener> {
        Box::pin(Net::listen(self, addr).map_ok(|listener| DynListener(Box::new(listener))))
    }
}

trait ErasedListener: Send {
    fn accept(&mut self) -> IoFuture<'_, (DynRead, DynWrite, String)>;
    fn local_addr(&self) -> io::Result<String>;
}

impl<L: Listener> ErasedListener for L {
    fn accept(&mut self) -> IoFuture<'_, (DynRead, DynWrite, String)> {
        Box::pin(async {
            let (read, write, from) = Listener::accept(self).await?;
            Ok((DynRead(Box::new(read)), DynWrite(Box::new(write)), from))
        })
    }

    fn local_addr(&self) -> io::Result<String> {
        Listener::local_addr(self)
    }
}

trait ErasedRead: Any + Send {
    fn read<'a>(&'a mut self, buf: &'a mut BytesMut) -> IoFuture<'a, usize>;
    fn credential(&self) -> Option<Arc<dyn PeerCredential>>;
}

impl<R: ReadHalf> ErasedRead for R {
    fn read<'a>(&'a mut self, buf: &'a mut BytesMut) -> IoFuture<'a, usize> {
        Box::pin(ReadHalf::read(self, buf))
    }

    fn credential(&self) -> Option<Arc<dyn PeerCredential>> {
        ReadHalf::credential(self)
    }
}

trait ErasedWrite: Any + Send {
    fn write(&mut self, data: Vec<Bytes>) -> IoFuture<'_, ()>;
}

impl<W: WriteHalf> ErasedWrite for W {
    fn write(&mut self, data: Vec<Bytes>) -> IoFuture<'_, ()> {
        Box::pin(WriteHalf::write(self, data))
    }
}

fn erase((read, write): (impl ReadHalf, impl WriteHalf)) -> Halves {
    (DynRead(Box::new(read)), DynWrite(Box::new(write)))
}

fn downcast<H: 'static>(half: Box<dyn Any>) -> H {
    *half.downcast().expect("a stream is secured by the network that has opened it")
}
