//! Log lines for a reader that may be slow.
//!
//! stderr is often a pipe. If its reader is slow or has stopped, a write waits, perhaps permanently.
//! So lines are put into a queue of bounded size, and a separate thread writes them. Lines that do not fit are lost and
//! counted. When the pipe is read again, the log says how many lines were lost.

use std::io::{self, Write};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::thread;
use std::time::Duration;

use quorate::inside::lock;
use tracing_subscriber::fmt::MakeWriter;

/// Most bytes that wait to be written. As many again may be in the write that is under way.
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
    /// The thread has taken lines, and has not written all of them yet.
    is_writing: bool,
    lost: u64,
}

impl Lines {
    /// Starts the thread, which writes to `out`. When there is room again after lines were lost, the thread calls `tell` with
    /// their number. `tell` may add lines.
    pub(crate) fn start(out: impl Write + Send + 'static, on_lost: fn(u64)) -> Self {
        let lines = Self(Arc::default());
        let writer = lines.clone();
        // If there is no thread, the node runs without a log.
        let _ = thread::Builder::new().name("log lines".to_owned()).spawn(move || writer.write_all(out, on_lost));
        lines
    }

    /// Adds a line, or drops it if the queue is full. Never waits.
    pub fn add(&self, line: &[u8]) {
        let mut queue = lock(&self.0.queue);
        if queue.bytes.len() + line.len() > BYTES_MAX {
            queue.lost += 1;
        } else {
            queue.bytes.extend_from_slice(line);
            self.0.changed.notify_all();
        }
    }

    /// Adds the line that says why the process ends. It is added even if the queue is full.
    pub fn add_last(&self, line: &[u8]) {
        lock(&self.0.queue).bytes.extend_from_slice(line);
        self.0.changed.notify_all();
    }

    /// Waits until all that was added is written, but not for longer than `within`.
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
            // If this fails, there is no other place to report it.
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

/// Takes one line with each write: `tracing_subscriber` writes them this way.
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

    /// A pipe whose writes wait until it is read.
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
        // The first is being written permanently; the queue takes 1024 more, and none of the other ten.
        while !lock(&lines.0.queue).is_writing {
            thread::yield_now();
        }
        (0..1034).for_each(|_| lines.add(&line));
        assert_eq!(lock(&lines.0.queue).lost, 10);
        assert_eq!(LOST.load(Ordering::Relaxed), 0);

        (0..2).for_each(|_| reader.send(()).expect("the thread runs"));
        lines.flush(Duration::from_secs(60));
        assert_eq!(read.try_iter().map(|bytes| bytes.len()).sum::<usize>(), 1025 * 1024);
        assert_eq!(LOST.load(Ordering::Relaxed), 10);
    }
}
