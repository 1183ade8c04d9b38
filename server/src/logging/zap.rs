//! JSON lines with the same fields as etcd's, for existing log collectors.

use std::fmt;

use serde::Serialize;
use serde_json::{Map, Value};
use tracing::field::{Field, Visit};
use tracing::{Event, Subscriber};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::{FormatTime, SystemTime};
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::registry::LookupSpan;

/// The format of zap, the library that etcd logs with.
pub(super) struct Zap;

#[derive(Default, Serialize)]
struct ZapLine {
    level: String,
    ts: String,
    caller: &'static str,
    msg: Value,
    #[serde(flatten)]
    fields: Map<String, Value>,
}

impl<S: Subscriber + for<'a> LookupSpan<'a>, N: for<'a> FormatFields<'a> + 'static> FormatEvent<S, N> for Zap {
    fn format_event(&self, _: &FmtContext<'_, S, N>, mut out: Writer<'_>, event: &Event<'_>) -> fmt::Result {
        let level = event.metadata().level().as_str().to_ascii_lowercase();
        let caller = event.metadata().target();
        let mut line = ZapLine { level, caller, msg: "event".into(), ..ZapLine::default() };
        SystemTime.format_time(&mut Writer::new(&mut line.ts))?;
        event.record(&mut line);
        writeln!(out, "{}", serde_json::to_string(&line).map_err(|_| fmt::Error)?)
    }
}

impl ZapLine {
    fn add(&mut self, field: &Field, value: Value) {
        let name = match field.name() {
            "message" => return self.msg = value,
            taken @ ("level" | "ts" | "caller" | "msg") => format!("{taken}_"),
            name => name.to_owned(),
        };
        self.fields.insert(name, value);
    }
}

impl Visit for ZapLine {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.add(field, format!("{value:?}").into());
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.add(field, value.into());
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.add(field, value.into());
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.add(field, value.into());
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.add(field, value.into());
    }
}
