//! The framing of a REST watch: server-sent events or lines of JSON. The HTTP server also uses it to end a watch.

use axum::http::{HeaderMap, header};

use super::problem::Problem;

const EVENT_STREAM: &str = "text/event-stream";

/// How messages are separated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WatchFormat {
    Events,
    Lines,
}

impl WatchFormat {
    /// The format that the request's `Accept` header selects.
    pub(crate) fn of(headers: &HeaderMap) -> Self {
        let values = headers.get_all(header::ACCEPT).iter().filter_map(|value| value.to_str().ok());
        let mut types = values.flat_map(|value| value.split(',')).filter_map(|one| one.split(';').next());
        if types.any(|name| name.trim().eq_ignore_ascii_case(EVENT_STREAM)) { Self::Events } else { Self::Lines }
    }

    pub(crate) fn content_type(self) -> &'static str {
        match self {
            Self::Events => EVENT_STREAM,
            Self::Lines => "application/x-ndjson",
        }
    }

    /// The error message that ends a watch. It has no id, so a browser resumes after the previous message.
    pub(crate) fn failure(self, problem: &Problem) -> Vec<u8> {
        let problem = problem.to_json();
        let mut out = Vec::new();
        self.frame(&mut out, format!(r#"{{"type":"error","problem":{problem}}}"#).as_bytes(), None);
        out
    }

    /// Appends one line of JSON to `out`. Only server-sent events have an `id`.
    pub(crate) fn frame(self, out: &mut Vec<u8>, line: &[u8], id: Option<String>) {
        if self == Self::Events {
            out.extend(id.map(|id| format!("id: {id}\n")).unwrap_or_default().bytes());
            out.extend(b"data: ");
        }
        out.extend(line);
        out.extend(if self == Self::Events { &b"\n\n"[..] } else { b"\n" });
    }
}
