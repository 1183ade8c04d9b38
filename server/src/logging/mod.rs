//! Logging: to stderr, unless etcd's `--log-outputs` names other destinations.
//!
//! openraft's events are in the same stream, under targets that start with `openraft`. Below `debug` only its errors
//! are shown: while a peer is down, openraft warns several times a second, whereas the node reports it once.
//!
//! The process never blocks on the reader of its log: see [`Lines`].

mod level;
mod outputs;
mod zap;

use std::backtrace::{Backtrace, BacktraceStatus};
use std::io::Write;

use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{Layer, fmt, reload};

pub(crate) use self::level::name_of;
use self::outputs::LogSinks;
use crate::config::{ConfigError, LogFormat, LogLevel, LogOutput, ServerConfig};
pub use crate::lines::Lines;
use crate::terminal;

/// Sends all events and panic messages of the process to stderr. Returns the queue, which must be flushed before the
/// process exits. Only the first call in a process affects events.
pub fn init(level: LogLevel, format: LogFormat) -> Lines {
    let has_colours = terminal::has_colours(&std::io::stderr());
    start(level, LogStyle { format, has_colours, is_etcd: false }, std::io::stderr())
}

/// As [`init`], with the level, the format and the outputs of `config`.
///
/// # Errors
/// A log file cannot be opened.
pub fn init_for(config: &ServerConfig) -> Result<Lines, ConfigError> {
    let has_colours = config.log_outputs.iter().eq([&LogOutput::Stderr]) && terminal::has_colours(&std::io::stderr());
    let style = LogStyle { format: config.log_format, has_colours, is_etcd: config.etcd.is_some() };
    Ok(start(config.log_level, style, LogSinks::open(&config.log_outputs)?))
}

struct LogStyle {
    format: LogFormat,
    has_colours: bool,
    is_etcd: bool,
}

fn start(level: LogLevel, style: LogStyle, out: impl Write + Send + 'static) -> Lines {
    let queue = Lines::start(out, |lost| {
        tracing::warn!(lost, "lines of this log were lost: stderr was not read in time");
    });
    let lines = fmt::layer().with_writer(queue.clone());
    let lines = match style.format {
        LogFormat::Json if style.is_etcd => lines.event_format(zap::Zap).boxed(),
        LogFormat::Json => lines.with_ansi(false).json().flatten_event(true).with_current_span(false).boxed(),
        LogFormat::Text => lines.with_ansi(style.has_colours).boxed(),
    };
    let (filter, handle) = reload::Layer::new(level::targets(level));
    // An embedding application keeps its own subscriber.
    if tracing_subscriber::registry().with(lines.with_filter(filter)).try_init().is_ok() {
        level::register(level, handle);
        // The default hook writes directly to stderr, and would block on a slow reader.
        std::panic::set_hook(Box::new(|panic| {
            let backtrace = Backtrace::capture();
            match backtrace.status() {
                BacktraceStatus::Captured => tracing::error!(%backtrace, "a thread {panic}"),
                _ => tracing::error!("a thread {panic}"),
            }
        }));
    }
    queue
}
