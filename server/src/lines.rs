//! A non-blocking log writer.
//!
//! stderr is often a pipe, and a write blocks, perhaps forever, if its reader is slow or stopped. So lines go into a
//! bounded queue that a separate thread writes out. Lines that do not fit are dropped and counted. When the pipe is
//! read again, the log reports how many were lost.

use std::io::{self, Write};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::thread;
use std::time::Duration;

use quorate::inside::lock;
use tracing_subscriber::fmt::MakeWriter;

/// The most bytes in the queue. As many again may be in the write in flight.
const BYTES_MAX: usize = 1 << 20;

/// A handle to the queue and its thread, which ends with the process.
#[derive(Clone, Debug)]
pub struct Lines(Arc<SharedLineQueue>);

#[derive(Debug, Default)]
struct SharedLineQueue {
    queue: Mutex<LineQueue>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct LineQueue {
    bytes: Vec<u8>,
    /// The thread has taken lines that it has not finished writing.
    is_writing: bool,
    lost: u64,
}

impl Lines {
    /// Starts the thread that writes to `out`. When the queue has capacity again after lines were lost, the thread
    /// calls `on_lost` with their number. `on_lost` may add lines.
    pub(crate) fn start(out: impl Write + Send + 'static, on_lost: fn(u64)) -> Self {
        let lines = Self(Arc::default());
        let writer = lines.clone();
        // If the thread cannot start, the node runs without a log.
        let _ = thread::Builder::new().name("log lines".to_owned()).spawn(move || writer.write_all(out, on_lost));
        lines
    }

    /// Adds a line, or drops it if the queue is full. Never blocks.
    pub fn add(&self, line: &[u8]) {
        let mut queue = lock(&self.0.queue);
        if queue.bytes.len() + line.len() > BYTES_MAX {
            queue.lost += 1;
        } else {
            queue.bytes.extend_from_slice(line);
            self.0.changed.notify_all();
        }
    }

    /// Adds the line that says why the process exits, even if the queue is full.
    pub fn add_last(&self, line: &[u8]) {
        lock(&self.0.queue).bytes.extend_from_slice(line);
        self.0.changed.notify_all();
    }

    /// Waits until all lines are written, for at most `timeout`.
    pub fn flush(&self, timeout: Duration) {
        let is_busy = |queue: &mut LineQueue| queue.is_writing || !queue.bytes.is_empty();
        drop(self.0.changed.wait_timeout_while(lock(&self.0.queue), timeout, is_busy));
    }

    fn write_all(&self, mut out: impl Write, on_lost: fn(u64)) {
        loop {
            let bytes = {
                let is_idle = |queue: &mut LineQueue| queue.bytes.is_empty();
                let queue = self.0.changed.wait_while(lock(&self.0.queue), is_idle);
                let mut queue = queue.unwrap_or_else(PoisonError::into_inner);
                queue.is_writing = true;
                std::mem::take(&mut queue.bytes)
            };
            // There is nowhere to report a failure.
            let _ = out.write_all(&bytes).and_then(|()| out.flush());
            let lost = std::mem::take(&mut lock(&self.0.queue).lost);
            if lost > 0 {
                on_lost(lost);
            }
            lock(&self.0.queue).is_writing = false;
            self.0.changed.notify_all();
        }
    }
}

/// Treats each write as one line, which is how `tracing_subscriber` writes.
#[derive(Debug)]
pub struct QueueWriter<'a>(&'a Lines);

impl Write for QueueWriter<'_> {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.0.add(line);
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl<'a> MakeWriter<'a> for Lines {
    type Writer = QueueWriter<'a>;

    fn make_writer(&'a self) -> Self::Writer {
        QueueWriter(self)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};
    use std::sync::mpsc::{Receiver, Sender, channel};

    use super::*;

    /// A pipe whose writes block until it is read.
    struct Pipe {
        written: Sender<Vec<u8>>,
        reads: Receiver<()>,
    }

    impl Write for Pipe {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.reads.recv().map_err(io::Error::other)?;
            self.written.send(bytes.to_vec()).map_err(io::Error::other)?;
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    static LOST: AtomicU64 = AtomicU64::new(0);

    #[test]
    fn full_queue_drops_and_counts_lines_without_blocking() {
        let (written, read) = channel();
        let (reader, reads) = channel();
        let lines = Lines::start(Pipe { written, reads }, |lost| _ = LOST.fetch_add(lost, Ordering::Relaxed));
        let line = [b'x'; 1024];
        lines.add(&line);
        lines.flush(Duration::from_millis(50));
        // The write of the first line blocks. The queue takes 1024 more, and drops the other ten.
        while !lock(&lines.0.queue).is_writing {
            thread::yield_now();
        }
        for _ in 0..1034 {
            lines.add(&line);
        }
        assert_eq!(lock(&lines.0.queue).lost, 10);
        assert_eq!(LOST.load(Ordering::Relaxed), 0);

        for _ in 0..2 {
            reader.send(()).expect("the thread runs");
        }
        lines.flush(Duration::from_secs(60));
        assert_eq!(read.try_iter().map(|bytes| bytes.len()).sum::<usize>(), 1025 * 1024);
        assert_eq!(LOST.load(Ordering::Relaxed), 10);
    }
}
