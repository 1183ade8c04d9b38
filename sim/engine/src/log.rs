//! The log output of the production code in a run. Each line has the simulated time and its machine, and is printed or
//! added to a recording.

use std::fmt::{self, Write as _};
use std::str::FromStr;

use madsim::time::TimeHandle;
use tracing::field::{Field, Visit};
use tracing::level_filters::LevelFilter;
use tracing::subscriber::{DefaultGuard, NoSubscriber};
use tracing::{Dispatch, Level, Subscriber};
use tracing_subscriber::filter::Targets;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::FormatTime;
use tracing_subscriber::layer::{Context, Layer, SubscriberExt};
use tracing_subscriber::util::SubscriberInitExt;

use crate::platform::global_now;
use crate::trace::{Event, Trace};

/// Prints the run's time, and the machine whose code runs.
struct LogTimer;

impl FormatTime for LogTimer {
    fn format_time(&self, w: &mut Writer<'_>) -> fmt::Result {
        let now = global_now();
        // Outside of a run, code belongs to no machine.
        let machine = TimeHandle::try_current().map_or_else(String::new, |_| format!("n{}", madsim::plugin::node()));
        write!(w, "{:6}.{:09} {machine:3}", now / 1_000_000_000, now % 1_000_000_000)
    }
}

/// Which log lines to print: one level for all production code, or levels by module as in `RUST_LOG`:
/// `quorate::transport=debug,quorate=info`.
#[derive(Clone, Debug, PartialEq)]
pub struct Filter(Targets);

impl FromStr for Filter {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if let Ok(level) = text.parse::<LevelFilter>() {
            // openraft is verbose.
            let openraft = if level >= LevelFilter::DEBUG { level } else { LevelFilter::OFF };
            return Ok(Self(Targets::new().with_target("quorate", level).with_target("openraft", openraft)));
        }
        let targets = text.parse().map_err(|error| {
            format!(
                "{error}: write off, error, warn, info, debug or trace, or modules as in \
                 quorate::transport=debug,quorate=info"
            )
        })?;
        Ok(Self(targets))
    }
}

/// Makes this process print the log lines that match the filter.
pub fn show(filter: Filter) {
    let lines = tracing_subscriber::fmt::layer().with_timer(LogTimer).with_ansi(false).log_internal_errors(false);
    // If another subscriber is set already, it stays.
    let _ = tracing_subscriber::registry().with(lines.with_filter(filter.0)).try_init();
}

/// Until the guard is dropped, the log lines of this thread's run are part of its recording.
pub(crate) fn record(trace: &Trace) -> (DefaultGuard, Dispatch) {
    // While only one subscriber exists, `tracing` asks just the thread that first reaches a log statement. If that
    // thread does not record, the statement stays disabled for this one, too.
    let second = Dispatch::new(NoSubscriber::new());
    let off = ["openraft", "madsim"].map(|target| (target, LevelFilter::OFF));
    let wanted = Targets::new().with_default(LevelFilter::INFO).with_targets(off);
    (tracing_subscriber::registry().with(RecordingLayer(trace.clone()).with_filter(wanted)).set_default(), second)
}

struct RecordingLayer(Trace);

impl<S: Subscriber> Layer<S> for RecordingLayer {
    fn on_event(&self, event: &tracing::Event<'_>, _: Context<'_, S>) {
        let mut line = LogLine::default();
        event.record(&mut line);
        let level = match *event.metadata().level() {
            Level::ERROR => 0,
            Level::WARN => 1,
            _ => 2,
        };
        let node = TimeHandle::try_current().map(|_| madsim::plugin::node().to_string());
        let node = node.and_then(|node| node.parse().ok()).unwrap_or(0);
        let at = global_now();
        let subject = &*(line.message + &line.fields);
        // An application's lines matter more to its author than those of the library.
        let is_application = !event.metadata().target().starts_with("quorate");
        self.0.detail(Event { at, node, kind: "log", subject, numbers: [level, is_application.into()], payload: &[] });
    }
}

/// A log line as text: the message, then the fields.
#[derive(Default)]
struct LogLine {
    message: String,
    fields: String,
}

impl Visit for LogLine {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        let _ = match field.name() {
            "message" => write!(self.message, "{value:?}"),
            name => write!(self.fields, " {name}={value:?}"),
        };
    }
}
