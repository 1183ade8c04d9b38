//! An in-memory network, and a platform that uses it.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use openraft_rt::{AsyncRuntime, Select2};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, ReadHalf as TokioRead, WriteHalf as TokioWrite};
use tokio::sync::{mpsc, watch};

use crate::platform::net::{Listener, Net, ReadHalf, WriteHalf};
use crate::platform::{DynPlatform, Runtime};

type Stream = (MemoryRead, MemoryWrite);

/// Streams between the nodes of one test.
#[derive(Clone, Debug)]
pub(super) struct MemoryNet {
    listeners: Arc<Mutex<BTreeMap<String, mpsc::UnboundedSender<Stream>>>>,
    names: Arc<Mutex<BTreeMap<String, FakeDnsEntry>>>,
    /// Changes when all connections are cut.
    cut: watch::Sender<u64>,
    alive: Alive,
}

/// The latency and the result of a lookup.
#[derive(Clone, Debug, Default)]
pub(super) struct FakeDnsEntry(pub(super) Duration, pub(super) Vec<&'static str>);

/// Connecting to this address hangs forever.
pub(super) const DEAD: &str = "dead:1";

/// Counts stream halves: each holds the inner `Arc`.
#[derive(Clone, Debug, Default)]
struct Alive(Arc<Token>);

#[derive(Debug, Default)]
struct Token(Arc<()>);

#[derive(Debug)]
pub(super) struct MemoryRead {
    read: TokioRead<DuplexStream>,
    cut: watch::Receiver<u64>,
    _alive: Arc<()>,
}

#[derive(Debug)]
pub(super) struct MemoryWrite {
    write: TokioWrite<DuplexStream>,
    _alive: Arc<()>,
}

pub(super) struct MemoryListener(mpsc::UnboundedReceiver<Stream>, String);

impl MemoryNet {
    pub(super) fn new() -> Self {
        Self { listeners: Arc::default(), names: Arc::default(), cut: watch::Sender::new(0), alive: Alive::default() }
    }

    /// Sets the lookup result of a name. Other names resolve to themselves.
    pub(super) fn name(&self, addr: &str, name: FakeDnsEntry) {
        self.names.lock().unwrap().insert(addr.to_owned(), name);
    }

    /// Breaks every connection that is open.
    pub(super) fn cut_all(&self) {
        self.cut.send_modify(|n| *n += 1);
    }

    /// How many halves of streams are in use.
    pub(super) fn halves(&self) -> usize {
        Arc::strong_count(&self.alive.0.0) - 1
    }

    fn stream(&self, end: DuplexStream) -> Stream {
        let (read, write) = tokio::io::split(end);
        let alive = &self.alive.0.0;
        let read = MemoryRead { read, cut: self.cut.subscribe(), _alive: alive.clone() };
        (read, MemoryWrite { write, _alive: alive.clone() })
    }
}

impl ReadHalf for MemoryRead {
    async fn read(&mut self, buf: &mut BytesMut) -> io::Result<usize> {
        match Runtime::select2(Box::pin(self.cut.changed()), Box::pin(self.read.read_buf(buf))).await {
            Select2::First(_) => Err(io::ErrorKind::ConnectionReset.into()),
            Select2::Second(result) => result,
        }
    }
}

impl WriteHalf for MemoryWrite {
    async fn write(&mut self, data: Vec<Bytes>) -> io::Result<()> {
        for part in data {
            self.write.write_all(&part).await?;
        }
        Ok(())
    }
}

impl Drop for MemoryWrite {
    fn drop(&mut self) {
        // tokio's split halves close only together.
        let _ = futures_util::FutureExt::now_or_never(self.write.shutdown());
    }
}

impl Listener for MemoryListener {
    type Read = MemoryRead;
    type Write = MemoryWrite;

    async fn accept(&mut self) -> io::Result<(MemoryRead, MemoryWrite, String)> {
        let (read, write) = self.0.recv().await.ok_or(io::ErrorKind::NotConnected)?;
        Ok((read, write, "memory".to_owned()))
    }

    fn local_addr(&self) -> io::Result<String> {
        Ok(self.1.clone())
    }
}

impl Net for MemoryNet {
    type Read = MemoryRead;
    type Write = MemoryWrite;
    type Listener = MemoryListener;

    async fn resolve(&self, addr: &str) -> io::Result<Vec<String>> {
        let name = self.names.lock().unwrap().get(addr).cloned();
        let Some(FakeDnsEntry(takes, found)) = name else { return Ok(vec![addr.to_owned()]) };
        Runtime::sleep(takes).await;
        if found.is_empty() {
            Err(io::Error::other("no such host"))
        } else {
            Ok(found.into_iter().map(str::to_owned).collect())
        }
    }

    async fn connect(&self, addr: &str) -> io::Result<Stream> {
        if addr == DEAD {
            std::future::pending::<()>().await;
        }
        let (here, there) = tokio::io::duplex(16 * 1024);
        let refused = || io::Error::from(io::ErrorKind::ConnectionRefused);
        let listener = self.listeners.lock().unwrap().get(addr).cloned().ok_or_else(refused)?;
        listener.send(self.stream(there)).map_err(|_| refused())?;
        Ok(self.stream(here))
    }

    async fn listen(&self, addr: &str) -> io::Result<MemoryListener> {
        let (sender, receiver) = mpsc::unbounded_channel();
        self.listeners.lock().unwrap().insert(addr.to_owned(), sender);
        Ok(MemoryListener(receiver, addr.to_owned()))
    }
}

impl MemoryNet {
    /// A platform with this network. The transport does not use its disk.
    pub(super) fn platform(&self) -> DynPlatform {
        DynPlatform::new(crate::tokio::RealDisk, self.clone())
    }
}
