//! A stream responds to its requests in order, and creates, refuses and cancels watchers only for cause.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::context::{Checked, WatchContext, require};
use super::watcher::{
    DELIVERS_CHANGES, ENDS_ON_REVOKE, EVENT_IS_AUTHORIZED, PROGRESS_IS_TRUE, WHOLE_REVISIONS, Watcher, check_gap,
};
use crate::api::auth::Credential;
use crate::api::kv::Event;
use crate::api::watch::{Create, RestWatch, StreamRequest, Until, WatchResponse, WatchStream};
use crate::api::{KeyRange, Rejection};
use crate::call::Outcome;
use crate::coverage::{Coverage, Goal};
use crate::state::{HISTORY_VERSION, KEY_BYTES_MAX};
use crate::text::or_none;

pub(super) const ANSWERS_REQUESTS: &str = "a watch stream responds to each request correctly, and in order";
pub(super) const STARTS_NOW: &str = "a watch is created at a current revision, after its client's last write";
pub(super) const MAKES_PROGRESS: &str = "after the faults, a watch receives its events and progress notifications";

pub(super) const CAUGHT_UP: Goal = ("resuming watchers that caught up", 800);
pub(super) const LARGE_REVISIONS: Goal = ("watch responses from a revision of a hundred keys or more", 10);
pub(super) const OVERTAKEN: Goal = ("watchers that a compaction overtook", 14);
pub(super) const REVOKED: Goal = ("watches canceled by a revoked permission", 90);
pub(super) const WOKEN: Goal = ("watches that a write woke after the faults", 150);

/// A stream gets this many watchers whatever the memory limit.
const WATCHERS_MIN: usize = 2;
/// How long an event may take to reach a watcher after the faults.
const DELIVERY_NS: u64 = 1_500_000_000;

pub(super) struct StreamChecker<'a> {
    context: &'a WatchContext<'a>,
    coverage: &'a mut Coverage,
    /// The create and cancel requests that have no response yet.
    requests: VecDeque<StreamRequest>,
    progress_requests: usize,
    watchers: BTreeMap<i64, Watcher<'a>>,
    /// The ids in use. That of a watcher which the server has canceled is, until the client cancels it too.
    ids: BTreeSet<i64>,
    /// Automatic ids are never reused.
    next_id: i64,
    /// The watcher that got the last response, if that was a fragment.
    unfinished: Option<i64>,
}

impl<'a> StreamChecker<'a> {
    pub(super) fn new(context: &'a WatchContext<'a>, coverage: &'a mut Coverage) -> Self {
        let mut requests = VecDeque::new();
        if let WatchStream::Rest(watch) = &context.request.stream {
            requests.push_back(StreamRequest::Create(as_create(watch)));
        }
        Self {
            context,
            coverage,
            requests,
            progress_requests: 0,
            watchers: BTreeMap::new(),
            ids: BTreeSet::new(),
            next_id: 0,
            unfinished: None,
        }
    }

    pub(super) fn receive(&mut self, at_ns: u64, message: &WatchResponse) -> Checked {
        self.check_fragments(message)?;
        match *message {
            WatchResponse::Sent(StreamRequest::Progress) => self.progress_requests += 1,
            WatchResponse::Sent(ref request) => self.requests.push_back(request.clone()),
            WatchResponse::Created { id, revision } => self.created(at_ns, id, revision)?,
            WatchResponse::Refused(why) => self.refused(at_ns, why)?,
            WatchResponse::Events { id, revision, ref events, is_fragment } => {
                let is_rest = self.context.is_rest();
                let mvcc = &self.context.run.timeline.last().mvcc;
                let is_large = |it: &Event| mvcc.revisions_from(it.revision).take(1).any(|it| it.events.len() >= 100);
                self.coverage.add(LARGE_REVISIONS, events.iter().any(is_large).into());
                let watcher = self.watcher(id)?;
                if !events.is_empty() || is_fragment || (watcher.is_unfinished && !is_rest) {
                    return watcher.events(at_ns, revision, events, is_fragment);
                }
                require(watcher.create.progress_notify, ANSWERS_REQUESTS, || {
                    "it did not request notifications".into()
                })?;
                watcher.progress(at_ns, revision)?;
            }
            WatchResponse::Progress { revision } => self.progress(at_ns, revision)?,
            WatchResponse::Position(id) => self.watcher(0)?.position(id)?,
            WatchResponse::Compacted { id, compact_revision } => self.compacted(at_ns, id, compact_revision)?,
            WatchResponse::Canceled { id, why: Some(why) } => {
                require(why != Rejection::Unauthenticated, ENDS_ON_REVOKE, || "the whole stream must end".into())?;
                self.canceled(at_ns, id, why)?;
            }
            WatchResponse::Canceled { id, why: None } => {
                let request = self.answer();
                require(request == Some(StreamRequest::Cancel { id }), ANSWERS_REQUESTS, || next_is(&request))?;
                self.ids.remove(&id);
                self.watchers.remove(&id);
            }
            WatchResponse::Done => {}
        }
        Ok(())
    }

    /// Checks the outcome of the call.
    pub(super) fn end(&mut self) -> Checked {
        let context = self.context;
        let call = self.context.call;
        match call.outcome {
            // Its message is checked already.
            Outcome::Rejected(Rejection::Compacted) if context.is_rest() => Ok(()),
            Outcome::Rejected(why) if context.is_rest() && !self.watchers.is_empty() => {
                self.canceled(call.completed_ns, 0, why)
            }
            // Invalid credentials end an etcd stream only if it has watchers, which its client then resumes.
            Outcome::Rejected(why @ Rejection::Unauthenticated) if !self.watchers.is_empty() => {
                let ids = Vec::from_iter(self.watchers.keys().copied());
                ids.into_iter().try_for_each(|id| self.canceled(call.completed_ns, id, why))
            }
            Outcome::Rejected(why) => {
                require(self.may_reject(why), ANSWERS_REQUESTS, || "no state justifies this rejection".into())
            }
            _ if !call.is_after_faults => Ok(()),
            Outcome::Ok(_) => {
                self.coverage.add(WOKEN, (context.request.until == Until::Event).into());
                Ok(())
            }
            // The earlier calls of its operation were slow, and the run has ended before the watch's own timeout.
            _ if call.completed_ns == u64::MAX => Ok(()),
            Outcome::Closed if context.has_started_late(DELIVERY_NS) || context.awaits_slow_repair() => Ok(()),
            _ => {
                // The write that it waits for may have failed, or come before the watch.
                let revision = context.revision_at(call.completed_ns.saturating_sub(DELIVERY_NS));
                let is_idle = |watcher: &Watcher<'_>| watcher.due().is_none_or(|due| due.revision > revision);
                // REST has no progress request, so a watch of an empty history cannot show that it has caught up.
                let is_empty = context.run.timeline.last().mvcc.revisions_from(0).all(|it| it.number > revision);
                // etcd's API sends no progress notification before a watcher's start revision.
                let is_future = self.watchers.values().any(|watcher| watcher.starts_after(revision));
                let lacks_progress = if context.is_rest() { is_empty } else { is_future };
                let needs_event = context.request.until == Until::Event || lacks_progress;
                let is_waiting = needs_event && self.watchers.values().any(is_idle);
                require(is_waiting && call.outcome == Outcome::Closed, MAKES_PROGRESS, || {
                    format!("the last that it got is {}", or_none(call.messages.last().map(|(_, message)| message)))
                })
            }
        }
    }

    /// Clients join fragments only if no other response comes between them.
    fn check_fragments(&mut self, message: &WatchResponse) -> Checked {
        let (receiver, is_fragment) = match *message {
            WatchResponse::Sent(_) | WatchResponse::Position(_) => return Ok(()),
            WatchResponse::Events { id, is_fragment, .. } => (Some(id), is_fragment),
            WatchResponse::Compacted { id, .. } | WatchResponse::Canceled { id, .. } => (Some(id), false),
            _ => (None, false),
        };
        let unfinished = std::mem::replace(&mut self.unfinished, receiver.filter(|_| is_fragment));
        require(unfinished.is_none() || unfinished == receiver, WHOLE_REVISIONS, || {
            format!("watcher {} waits for a fragment", or_none(unfinished))
        })
    }

    /// Takes the next request that has a response. Canceling an unknown id has none.
    fn answer(&mut self) -> Option<StreamRequest> {
        std::iter::from_fn(|| self.requests.pop_front())
            .find(|request| !matches!(request, StreamRequest::Cancel { id } if !self.ids.contains(id)))
    }

    /// Takes the next request, which must be a create, and returns the error that it gets in any state.
    fn answer_create(&mut self) -> Checked<(Create, Option<Rejection>)> {
        let mut create = match self.answer() {
            Some(StreamRequest::Create(create)) => create,
            other => return Err((ANSWERS_REQUESTS, next_is(&other))),
        };
        if let WatchStream::Rest(watch) = &self.context.request.stream {
            return Ok((create, rest_error(watch)));
        }
        if create.range.key.is_empty() {
            create.range.key = "\0".into();
        }
        let KeyRange { key, end } = &create.range;
        let error = if create.start_revision < 0 {
            Some(Rejection::Compacted)
        } else if !matches!(**end, [] | [0]) && end <= key {
            Some(Rejection::EmptyWatchRange)
        } else if create.watch_id != 0 && self.ids.contains(&create.watch_id) {
            Some(Rejection::DuplicateWatchId)
        } else if key.len() > KEY_BYTES_MAX || end.len() > KEY_BYTES_MAX + 1 {
            Some(Rejection::KeyTooLong)
        } else {
            None
        };
        Ok((create, error))
    }

    fn created(&mut self, at_ns: u64, id: i64, revision: i64) -> Checked {
        let context = self.context;
        let (create, error) = self.answer_create()?;
        let start = if let WatchStream::Rest(watch) = &context.request.stream { watch.start() } else { None };
        let error = error.or(start.filter(|start| start.revision > revision).map(|_| Rejection::FutureRevision));
        require(error.is_none(), ANSWERS_REQUESTS, || format!("{create} must fail with {}", or_none(error)))?;

        let mut expected = create.watch_id;
        if expected == 0 {
            expected = (self.next_id..).find(|id| !self.ids.contains(id)).expect("some id is free");
            self.next_id = expected + 1;
        }
        require(id == expected, ANSWERS_REQUESTS, || format!("{create} must get the id {expected}"))?;

        let steps = &context.run.timeline.steps;
        let own = context.own_revision(at_ns);
        let is_current = |step: &usize| {
            let mvcc = &steps[*step].state.mvcc;
            mvcc.revision == revision && mvcc.cluster.is_some() && revision >= own
        };
        let Some(created) = context.creation(at_ns).find(is_current) else {
            let [oldest, newest] = <[_; 2]>::from(context.creation(at_ns).into_inner()).map(|it| steps[it].index);
            return Err((
                STARTS_NOW,
                format!("it ran between the indexes {oldest} and {newest}, after revision {own}"),
            ));
        };
        require(context.authorizes(context.steps(created, at_ns), &create.range, Ok(())), EVENT_IS_AUTHORIZED, || {
            format!("the client may not read {}", create.range)
        })?;
        self.ids.insert(id);
        let skipped = start.map_or(0, |start| start.events);
        self.watchers.insert(id, Watcher::new(context, create, skipped, created, at_ns));
        Ok(())
    }

    fn refused(&mut self, at_ns: u64, why: Rejection) -> Checked {
        let context = self.context;
        let (create, error) = self.answer_create()?;
        let is_justified = match error.filter(|it| *it == Rejection::Compacted || why != Rejection::Unauthenticated) {
            Some(error) => why == error,
            None if why == Rejection::TooManyWatchers => self.ids.len() >= WATCHERS_MIN && context.has_little_memory(),
            None => context.authorizes(context.steps(context.first, at_ns), &create.range, Err(why)),
        };
        require(is_justified, ANSWERS_REQUESTS, || match error {
            Some(error) => format!("{create} must fail with {error}"),
            None => format!("nothing justifies refusing {create}"),
        })
    }

    fn progress(&mut self, at_ns: u64, revision: i64) -> Checked {
        let is_requested = self.progress_requests > 0 && !self.watchers.is_empty();
        require(is_requested, PROGRESS_IS_TRUE, || "there is no request for it, or no watcher".into())?;
        self.progress_requests -= 1;
        let resumed = self.watchers.values().filter(|it| it.create.start_revision > 0 && it.progress.is_empty());
        self.coverage.add(CAUGHT_UP, resumed.count() as u64);
        self.watchers.values_mut().try_for_each(|watcher| watcher.progress(at_ns, revision))
    }

    fn compacted(&mut self, at_ns: u64, id: i64, compact_revision: i64) -> Checked {
        let context = self.context;
        if context.is_rest() && self.ids.is_empty() {
            let next = Some(self.answer_create()?.0.start_revision).filter(|start| *start > 0);
            let first = *context.creation(at_ns).start();
            let next = next.unwrap_or(context.run.timeline.steps[first].state.mvcc.revision + 1);
            return check_gap(context, first, at_ns, next, compact_revision);
        }
        self.watcher(id)?.compacted(at_ns, compact_revision)?;
        self.coverage.add(OVERTAKEN, self.watchers.remove(&id).is_some_and(|it| !it.started_too_late()).into());
        Ok(())
    }

    /// The server has canceled a watcher.
    fn canceled(&mut self, at_ns: u64, id: i64, why: Rejection) -> Checked {
        let context = self.context;
        let watcher = self.watcher(id)?;
        let is_revoked = context.authorizes(context.steps(context.first, at_ns), &watcher.create.range, Err(why));
        let is_too_large =
            why == Rejection::ResponseTooLarge && !watcher.create.fragment && context.has_little_memory();
        require(is_revoked || is_too_large, ENDS_ON_REVOKE, || {
            format!("nothing justifies canceling {}", watcher.create)
        })?;
        self.coverage.add(REVOKED, is_revoked.into());
        self.watchers.remove(&id);
        Ok(())
    }

    /// Whether the whole stream may get this error.
    fn may_reject(&self, why: Rejection) -> bool {
        let context = self.context;
        let at_ns = self.context.call.completed_ns;
        let steps = context.steps(context.first, at_ns);
        let is_unsupported = steps.iter().any(|step| step.context.version < HISTORY_VERSION);
        if why == Rejection::UnsupportedVersion {
            return is_unsupported;
        }
        let WatchStream::Rest(watch) = &context.request.stream else {
            // A wrong password fails before the stream opens. Any other denial refuses only its watcher.
            let has_password = matches!(context.call.credential, Credential::Password(_));
            return has_password
                && why == Rejection::Unauthenticated
                && context.authorizes(steps, &KeyRange::all(), Err(why));
        };
        let revision = context.run.timeline.steps[*context.creation(at_ns).start()].state.mvcc.revision;
        let future = watch.start().filter(|start| start.revision > revision).map(|_| Rejection::FutureRevision);
        [rest_error(watch), future].contains(&Some(why)) || context.authorizes(steps, &watch.range, Err(why))
    }

    fn watcher(&mut self, id: i64) -> Checked<&mut Watcher<'a>> {
        self.watchers.get_mut(&id).ok_or_else(|| (DELIVERS_CHANGES, format!("there is no watcher {id}")))
    }
}

fn next_is(request: &Option<StreamRequest>) -> String {
    request.as_ref().map_or_else(|| "no request is open".to_owned(), |it| format!("the next request is to {it}"))
}

/// The watcher of a REST stream. Each of its events is a fragment, except the last of a revision.
fn as_create(watch: &RestWatch) -> Create {
    Create {
        range: watch.range.clone(),
        start_revision: watch.start().map_or(0, |start| start.next_revision()),
        prev_kv: watch.prev == Some(true),
        progress_notify: true,
        fragment: true,
        ..Create::default()
    }
}

/// The error that a REST watch gets in any state.
fn rest_error(watch: &RestWatch) -> Option<Rejection> {
    match (watch.malformed, watch.range.key.len()) {
        (Some(_), _) => Some(Rejection::Malformed),
        (None, 0) => Some(Rejection::EmptyKey),
        (None, len) => (len > KEY_BYTES_MAX).then_some(Rejection::KeyTooLong),
    }
}
