//! The warnings and errors that the library logs.

use std::fmt::{Debug, Write};
use std::sync::{Mutex, Once};
use std::thread::{self, ThreadId};

use tracing::field::Field;
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Level, Metadata, Subscriber};

static LINES: Mutex<Vec<(Option<ThreadId>, String)>> = Mutex::new(Vec::new());

/// Starts to capture log lines.
pub fn capture() {
    static INIT: Once = Once::new();
    INIT.call_once(|| {
        tracing::subscriber::set_global_default(LogCapture(None)).unwrap();
    });
    // A node passes this thread's subscriber on to its own thread.
    std::mem::forget(tracing::subscriber::set_default(LogCapture(Some(thread::current().id()))));
    tracing::callsite::rebuild_interest_cache();
}

/// The lines with this text that this test's nodes have logged.
pub fn in_this_test(text: &str) -> Vec<String> {
    let lines = LINES.lock().unwrap();
    let own = lines.iter().filter(|(thread, line)| *thread == Some(thread::current().id()) && line.contains(text));
    own.map(|(_, line)| line.clone()).collect()
}

/// The number of lines with this text, from any thread.
#[cfg(feature = "tls")]
pub fn count_all(text: &str) -> usize {
    LINES.lock().unwrap().iter().filter(|(_, line)| line.contains(text)).count()
}

/// For the test on this thread, or for all other threads.
struct LogCapture(Option<ThreadId>);

impl Subscriber for LogCapture {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.is_event() && *metadata.level() <= Level::WARN && metadata.target().starts_with("quorate")
    }

    fn event(&self, event: &Event<'_>) {
        let mut line = String::new();
        event.record(&mut |field: &Field, value: &dyn Debug| write!(line, "{field}={value:?} ").unwrap());
        LINES.lock().unwrap().push((self.0, line));
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}
    fn record_follows_from(&self, _: &Id, _: &Id) {}
    fn enter(&self, _: &Id) {}
    fn exit(&self, _: &Id) {}
}
