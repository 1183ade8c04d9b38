//! Runs each call of a blocking bucket on a thread of its own.
//!
//! The futures only pass messages, so any executor can poll them, including the consensus thread. The threads are
//! detached: a runtime would wait for its blocking pool at shutdown, and so for a bucket that does not respond.

use std::future::poll_fn;
use std::io::{self, ErrorKind, Read};
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::task::Poll;
use std::time::Duration;
use std::{fmt, mem, thread};

use bytes::Bytes;
use futures_util::future::{self, BoxFuture, Either};
use futures_util::{FutureExt, StreamExt, stream};
use rustix::time::{ClockId, clock_gettime};
use tokio::sync::{Semaphore, mpsc, oneshot};

use super::blocking::{BlockingBucket, is_valid_name};
use super::cancellation::{CancelOnDrop, Cancellation, cancelled};
use super::encryption::Encryption;
use crate::platform::bucket::{Bucket, ListingPage, ObjectBody};
use crate::sync::lock;

/// The capacity of the channel between a future and its thread.
const PIECES_IN_FLIGHT: usize = 4;
/// The size of the pieces that `get` returns.
const PIECE_BYTES: usize = 256 << 10;
/// A system call on an unresponsive network file system cannot be cancelled, so retries would pile up threads.
const THREADS_MAX: usize = 64;

#[derive(Clone)]
pub(super) struct ThreadedBucket(Arc<BucketParts>);

struct BucketParts {
    /// Contains no credential.
    url: String,
    storage: Box<dyn BlockingBucket>,
    encryption: Encryption,
    threads: Arc<Semaphore>,
    /// Not yet taken by [`Bucket::take_upload_cpu_time`].
    upload_cpu_time: Mutex<Duration>,
}

/// A message to the thread of a `put`. A channel that closes without `End` is a cancellation.
enum BodyMessage {
    Piece(Bytes),
    End,
}

/// A call whose thread has started. Dropping it cancels the call.
struct RunningCall<T> {
    result: oneshot::Receiver<io::Result<T>>,
    _cancel: CancelOnDrop,
}

impl ThreadedBucket {
    pub(super) fn new(url: String, storage: Box<dyn BlockingBucket>, encryption: Encryption) -> Self {
        let threads = Arc::new(Semaphore::new(THREADS_MAX));
        Self(Arc::new(BucketParts { url, storage, encryption, threads, upload_cpu_time: Mutex::default() }))
    }

    /// Starts the thread of a call. Its errors begin with the verb and the URL of `name`.
    fn start<T: Send + 'static>(
        &self,
        verb: &str,
        name: String,
        work: impl FnOnce(&BucketParts, &str, &Cancellation) -> io::Result<T> + Send + 'static,
    ) -> io::Result<RunningCall<T>> {
        let context = format!("cannot {verb} {}/{name}", self.0.url);
        let Ok(permit) = Arc::clone(&self.0.threads).try_acquire_owned() else {
            let why = format!("{context}: {THREADS_MAX} earlier calls have not ended; check that the storage responds");
            return Err(io::Error::other(why));
        };
        let (sender, result) = oneshot::channel();
        let cancellation = Arc::new(Cancellation::default());
        let cancel = CancelOnDrop(Arc::clone(&cancellation));
        let parts = Arc::clone(&self.0);
        let run = move || {
            let result = work(&parts, &name, &cancellation);
            drop(permit);
            // After a cancellation, nobody receives the result.
            let _ = sender.send(result.map_err(|error| io::Error::new(error.kind(), format!("{context}: {error}"))));
        };
        let thread = thread::Builder::new().name("quorate-bucket".to_owned()).spawn(run);
        thread.map_err(|error| io::Error::other(format!("cannot start a thread for {}: {error}", self.0.url)))?;
        Ok(RunningCall { result, _cancel: cancel })
    }
}

impl fmt::Debug for ThreadedBucket {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_tuple("Bucket").field(&self.0.url).finish()
    }
}

impl Bucket for ThreadedBucket {
    fn put(&self, name: &str, body: ObjectBody) -> BoxFuture<'static, io::Result<()>> {
        let bucket = self.clone();
        let name = name.to_owned();
        Box::pin(async move {
            let (sender, receiver) = mpsc::channel(PIECES_IN_FLIGHT);
            let call = bucket
                .start("write", name, |parts, name, cancellation| parts.write_object(name, receiver, cancellation))?;
            // The thread may fail while the body is pending.
            match future::select(pin!(send_body(body, sender)), pin!(call.result())).await {
                Either::Left((Ok(()), result)) => result.await,
                Either::Left((Err(error), _)) => Err(error),
                Either::Right((result, _)) => result,
            }
        })
    }

    fn get(&self, name: &str) -> ObjectBody {
        let bucket = self.clone();
        let name = name.to_owned();
        let start = async move {
            let (sender, receiver) = mpsc::channel(PIECES_IN_FLIGHT);
            let call = bucket
                .start("read", name, move |parts, name, cancellation| parts.read_object(name, &sender, cancellation));
            match call {
                Ok(call) => receive_body(receiver, call),
                Err(error) => stream::iter([Err(error)]).boxed(),
            }
        };
        start.flatten_stream().boxed()
    }

    fn list(&self, prefix: &str, after: &str) -> BoxFuture<'static, io::Result<ListingPage>> {
        let bucket = self.clone();
        let prefix = prefix.to_owned();
        let after = after.to_owned();
        Box::pin(async move {
            let call = bucket.start("list", prefix, move |parts, prefix, cancellation| {
                parts.storage.list(prefix, &after, cancellation)
            })?;
            call.result().await
        })
    }

    fn delete(&self, name: &str) -> BoxFuture<'static, io::Result<()>> {
        let bucket = self.clone();
        let name = name.to_owned();
        Box::pin(async move {
            let call = bucket.start("delete", name, |parts, name, cancellation| {
                check_name(name)?;
                parts.storage.delete(name, cancellation)
            })?;
            call.result().await
        })
    }

    fn take_upload_cpu_time(&self) -> Duration {
        mem::take(&mut *lock(&self.0.upload_cpu_time))
    }
}

impl<T> RunningCall<T> {
    async fn result(mut self) -> io::Result<T> {
        (&mut self.result).await.unwrap_or_else(|_| Err(io::Error::other("the thread of a bucket call panicked")))
    }
}

impl BucketParts {
    fn write_object(
        &self,
        name: &str,
        mut body: mpsc::Receiver<BodyMessage>,
        cancellation: &Cancellation,
    ) -> io::Result<()> {
        check_name(name)?;
        let mut counted = thread_cpu_time();
        let mut count_cpu_time = || {
            let used = thread_cpu_time();
            *lock(&self.upload_cpu_time) += used.saturating_sub(counted);
            counted = used;
        };
        let mut object = self.storage.put(name, cancellation)?;
        self.encryption.encrypt(&mut object, |writer| {
            while let BodyMessage::Piece(piece) = body.blocking_recv().ok_or_else(cancelled)? {
                cancellation.check()?;
                writer.write_all(&piece)?;
                count_cpu_time();
            }
            Ok(())
        })?;
        cancellation.check()?;
        let committed = object.commit();
        count_cpu_time();
        committed
    }

    fn read_object(&self, name: &str, body: &mpsc::Sender<Bytes>, cancellation: &Cancellation) -> io::Result<()> {
        check_name(name)?;
        let mut reader = self.encryption.decrypt(self.storage.get(name, cancellation)?)?;
        loop {
            let mut piece = Vec::with_capacity(PIECE_BYTES);
            reader.by_ref().take(PIECE_BYTES as u64).read_to_end(&mut piece)?;
            if piece.is_empty() {
                return Ok(());
            }
            // A caller may keep many small objects.
            piece.shrink_to_fit();
            body.blocking_send(Bytes::from(piece)).map_err(|_| cancelled())?;
        }
    }
}

/// Returns only the errors of `body`. If the thread has ended, its result says why.
async fn send_body(mut body: ObjectBody, sender: mpsc::Sender<BodyMessage>) -> io::Result<()> {
    while let Some(piece) = body.next().await {
        if sender.send(BodyMessage::Piece(piece?)).await.is_err() {
            return Ok(());
        }
        // If the thread is faster than the body, nothing else in this loop lets other tasks run.
        yield_once().await;
    }
    let _ = sender.send(BodyMessage::End).await;
    Ok(())
}

/// The stream ends without an error only if the thread has succeeded.
fn receive_body(pieces: mpsc::Receiver<Bytes>, call: RunningCall<()>) -> ObjectBody {
    let body = stream::try_unfold((pieces, call), |(mut pieces, call)| async move {
        match pieces.recv().await {
            Some(piece) => Ok(Some((piece, (pieces, call)))),
            None => call.result().await.map(|()| None),
        }
    });
    body.boxed()
}

async fn yield_once() {
    let mut has_yielded = false;
    poll_fn(|context| {
        if mem::replace(&mut has_yielded, true) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

fn thread_cpu_time() -> Duration {
    Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap_or_default()
}

fn check_name(name: &str) -> io::Result<()> {
    if is_valid_name(name) {
        return Ok(());
    }
    Err(io::Error::new(ErrorKind::InvalidInput, "a segment of the name is empty or hidden"))
}
