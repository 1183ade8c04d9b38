//! A watch delivers exactly the changes of its keys, as far as its client may read them.
//!
//! [`stream`] matches the responses of a stream to its requests, and [`watcher`] checks what each watcher receives.
//! [`context`] knows which states their node can have had.

mod context;
mod stream;
#[cfg(test)]
mod tests;
mod watcher;

use quorate_check::history::Violation;

use self::context::WatchContext;
use self::stream::StreamChecker;
use super::Run;
use crate::api::watch::{WatchResponse, WatchStream};
use crate::api::{Rejection, Request, Response};
use crate::call::{Call, Outcome};
use crate::coverage::{Coverage, Goal};

const EVENTS: Goal = ("watch responses with events", 5_000);
const REST_EVENTS: Goal = ("events of REST watches", 6_000);
const PROGRESS: Goal = ("responses to progress requests", 8_000);
const NOTIFICATIONS: Goal = ("periodic progress notifications", 600);
const REST_PROGRESS: Goal = ("progress messages of REST watches", 10);
const FRAGMENTS: Goal = ("fragments of revisions", 15);
const COMPACTED: Goal = ("watches that ended because of a compaction", 400);
const CANCELED: Goal = ("watchers that their client canceled", 170);
const DUPLICATE_IDS: Goal = ("duplicate watch ids", 50);
const RESUMED_WITHIN: Goal = ("REST watches resumed within a revision", 50);
const FORBIDDEN: Goal = ("watches denied", 70);
pub(super) const GOALS: &[Goal] = &[
    EVENTS,
    REST_EVENTS,
    PROGRESS,
    NOTIFICATIONS,
    REST_PROGRESS,
    FRAGMENTS,
    COMPACTED,
    CANCELED,
    DUPLICATE_IDS,
    RESUMED_WITHIN,
    FORBIDDEN,
    stream::CAUGHT_UP,
    stream::LARGE_REVISIONS,
    stream::OVERTAKEN,
    stream::REVOKED,
    stream::WOKEN,
];

pub(super) fn check(run: &Run<'_>, coverage: &mut Coverage) -> Result<(), Violation> {
    for call in run.calls {
        let Request::Watch(request) = &call.request else { continue };
        let context = WatchContext::new(run, call, request);
        let mut checker = StreamChecker::new(&context, coverage);
        for (at_ns, message) in messages(call) {
            let checked = checker.receive(at_ns, message);
            checked.map_err(|(property, why)| call.violates(property, format!("when it got {message},\n  {why}")))?;
        }
        checker.end().map_err(|(property, why)| call.violates(property, why))?;
        count(call, &request.stream, coverage);
    }
    Ok(())
}

fn messages(call: &Call) -> impl Iterator<Item = (u64, &WatchResponse)> {
    call.messages.iter().filter_map(|(at_ns, message)| match message {
        Response::Watch(message) => Some((*at_ns, message)),
        _ => None,
    })
}

fn count(call: &Call, stream: &WatchStream, coverage: &mut Coverage) {
    let rest = if let WatchStream::Rest(watch) = stream { Some(watch) } else { None };
    let is_forbidden = call.outcome == Outcome::Rejected(Rejection::PermissionDenied) && call.messages.is_empty();
    coverage.add(FORBIDDEN, is_forbidden.into());
    for (_, message) in messages(call) {
        coverage.count(match message {
            WatchResponse::Events { events, is_fragment, .. } => match (rest, &events[..]) {
                (Some(_), []) => REST_PROGRESS,
                (Some(_), _) => REST_EVENTS,
                (None, []) => NOTIFICATIONS,
                (None, _) if *is_fragment => FRAGMENTS,
                (None, _) => EVENTS,
            },
            WatchResponse::Created { .. } if rest.and_then(|it| it.start()).is_some_and(|id| id.events > 0) => {
                RESUMED_WITHIN
            }
            WatchResponse::Progress { .. } => PROGRESS,
            WatchResponse::Compacted { .. } => COMPACTED,
            WatchResponse::Canceled { why: None, .. } => CANCELED,
            WatchResponse::Refused(Rejection::DuplicateWatchId) => DUPLICATE_IDS,
            WatchResponse::Refused(Rejection::PermissionDenied) => FORBIDDEN,
            _ => continue,
        });
    }
}
