//! Keeps openraft's routine events out of an application's log.
//!
//! openraft logs every step of an election at `info`, and warns several times a second while a peer is down. The node
//! reports both once. A library cannot change its host's filter, so the consensus thread gets a subscriber that passes
//! everything else on.

use tracing::level_filters::LevelFilter;
use tracing::span::{Attributes, Id, Record};
use tracing::subscriber::{Interest, NoSubscriber};
use tracing::{Dispatch, Event, Level, Metadata, Subscriber, dispatcher};

struct QuietOpenraft(Dispatch);

/// The subscriber for the consensus thread: the caller's, which may be thread-local. `None` if there is none yet.
pub(super) fn subscriber() -> Option<Dispatch> {
    let host = dispatcher::get_default(|host| (!host.is::<NoSubscriber>()).then(|| host.clone()))?;
    let shows_routine = tracing::enabled!(target: "openraft", Level::WARN);
    let is_debugging = tracing::enabled!(target: "openraft", Level::DEBUG);
    Some(if shows_routine && !is_debugging { Dispatch::new(QuietOpenraft(host)) } else { host })
}

fn is_routine(metadata: &Metadata<'_>) -> bool {
    metadata.target().starts_with("openraft") && *metadata.level() != Level::ERROR
}

impl Subscriber for QuietOpenraft {
    fn register_callsite(&self, metadata: &'static Metadata<'static>) -> Interest {
        if is_routine(metadata) { Interest::never() } else { self.0.register_callsite(metadata) }
    }

    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        !is_routine(metadata) && self.0.enabled(metadata)
    }

    /// The highest level of all subscribers counts, and the host's is among them.
    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(LevelFilter::OFF)
    }

    fn new_span(&self, span: &Attributes<'_>) -> Id {
        self.0.new_span(span)
    }

    fn record(&self, span: &Id, values: &Record<'_>) {
        self.0.record(span, values);
    }

    fn record_follows_from(&self, span: &Id, follows: &Id) {
        self.0.record_follows_from(span, follows);
    }

    fn event(&self, event: &Event<'_>) {
        self.0.event(event);
    }

    fn enter(&self, span: &Id) {
        self.0.enter(span);
    }

    fn exit(&self, span: &Id) {
        self.0.exit(span);
    }

    fn clone_span(&self, span: &Id) -> Id {
        self.0.clone_span(span)
    }

    fn try_close(&self, span: Id) -> bool {
        self.0.try_close(span)
    }
}
