use super::stream::{ANSWERS_REQUESTS, MAKES_PROGRESS, STARTS_NOW};
use super::watcher::{
    COMPACTED_IS_GONE, DELIVERS_CHANGES, ENDS_ON_REVOKE, EVENT_IS_AUTHORIZED, GAPS_ARE_REPORTED, PROGRESS_IS_TRUE,
    WHOLE_REVISIONS,
};
use crate::api::auth::{AuthRequest, Change, Credential, Login, NewPassword};
use crate::api::kv::{Delete, Event, KvRequest};
use crate::api::watch::WatchResponse::{Canceled, Compacted, Created, Position, Progress, Refused, Sent};
use crate::api::watch::{
    Create, EtcdWatch, EventId, RestWatch, StreamRequest, Until, WatchRequest, WatchResponse, WatchStream,
};
use crate::api::{KeyRange, Rejection, Request, Response};
use crate::call::Outcome;
use crate::testing::{TestRun, put};

const CREATED: WatchResponse = Created { id: 0, revision: 4 };
const ASKED: WatchResponse = Sent(StreamRequest::Progress);

/// Revisions 2 and 3 put a key each, and revision 4 deletes both. Returns the four events too.
fn history() -> (TestRun, Vec<Event>) {
    let mut run = TestRun::new();
    let delete = KvRequest::Delete(Delete { range: KeyRange::all(), prev_kv: false });
    for request in [put("a", "1"), put("b", "2"), delete.into()] {
        run.call(request);
    }
    let events = run.state.mvcc.revisions_from(0).flat_map(|it| it.events.clone()).collect();
    (run, events)
}

fn watch(run: &TestRun, stream: WatchStream, messages: &[WatchResponse]) -> TestRun {
    let mut run = run.clone();
    let call = run.start(Request::Watch(WatchRequest { stream, until: Until::CaughtUp, read_pause_ms: 0 }));
    let messages = messages.iter().map(|message| (run.step(), Response::Watch(message.clone()))).collect();
    run.complete(call, Outcome::Closed).messages = messages;
    run
}

fn etcd(run: &TestRun, messages: &[WatchResponse]) -> TestRun {
    watch(run, WatchStream::Etcd(EtcdWatch::default()), messages)
}

fn from(start_revision: i64) -> WatchResponse {
    Sent(StreamRequest::Create(Create { range: KeyRange::all(), start_revision, prev_kv: true, ..Create::default() }))
}

fn events(events: &[Event], is_fragment: bool) -> WatchResponse {
    WatchResponse::Events { id: 0, revision: 4, events: events.to_vec(), is_fragment }
}

#[test]
fn wrong_messages_are_rejected() {
    let (run, all) = history();
    let without_prev = all[2..].iter().map(|event| Event { prev_kv: None, ..event.clone() }).collect::<Vec<_>>();
    let cancel = Sent(StreamRequest::Cancel { id: 0 });
    let canceled = Canceled { id: 0, why: None };
    for (messages, expected) in [
        (vec![from(2), CREATED, events(&all, false), ASKED, Progress { revision: 4 }], None),
        (vec![from(2), CREATED, events(&all[1..], false)], Some(DELIVERS_CHANGES)),
        (vec![from(4), CREATED, events(&all[2..], false), events(&all[2..], false)], Some(DELIVERS_CHANGES)),
        (vec![from(4), CREATED, events(&without_prev, false)], Some(DELIVERS_CHANGES)),
        (vec![from(2), CREATED, events(&all[..3], false)], Some(WHOLE_REVISIONS)),
        (vec![from(2), CREATED, events(&all[..3], true)], Some(WHOLE_REVISIONS)),
        (vec![from(4), CREATED, ASKED, Progress { revision: 4 }], Some(PROGRESS_IS_TRUE)),
        (vec![from(5), CREATED, ASKED, Progress { revision: 4 }], Some(PROGRESS_IS_TRUE)),
        (vec![from(0), CREATED, ASKED, Progress { revision: 5 }], Some(PROGRESS_IS_TRUE)),
        (vec![from(2), CREATED, Compacted { id: 0, compact_revision: 3 }], Some(GAPS_ARE_REPORTED)),
        (vec![from(0), Created { id: 0, revision: 3 }], Some(STARTS_NOW)),
        (vec![from(0), CREATED, canceled.clone()], Some(ANSWERS_REQUESTS)),
        (vec![from(0), CREATED, cancel, canceled, from(0), CREATED], Some(ANSWERS_REQUESTS)),
        (vec![from(0), Refused(Rejection::PermissionDenied)], Some(ANSWERS_REQUESTS)),
        (vec![from(-1), CREATED], Some(ANSWERS_REQUESTS)),
    ] {
        assert_eq!(etcd(&run, &messages).violated(), expected, "{messages:?}");
    }
}

#[test]
fn a_compacted_start_is_reported() {
    let (mut run, all) = history();
    run.call(KvRequest::Compact { revision: 3, physical: false }.into());
    assert_eq!(etcd(&run, &[from(2), CREATED, Compacted { id: 0, compact_revision: 3 }]).violated(), None);
    assert_eq!(etcd(&run, &[from(2), CREATED, events(&all, false)]).violated(), Some(COMPACTED_IS_GONE));
    assert_eq!(etcd(&run, &[from(3), CREATED, events(&all[1..], false)]).violated(), None);
}

#[test]
fn previous_values_are_missing_only_after_an_earlier_compaction() {
    let (run, all) = history();
    let without_prev = Vec::from_iter(all[2..].iter().map(|event| Event { prev_kv: None, ..event.clone() }));
    let compact = || KvRequest::Compact { revision: 4, physical: false }.into();
    let mut compacted = run.clone();
    compacted.call(compact());
    let mut overtaken = etcd(&run, &[from(4), CREATED]);
    let call = overtaken.calls.len() - 1;
    overtaken.call(compact());

    for (received, if_compacted, if_overtaken) in
        [(&all[2..], Some(DELIVERS_CHANGES), None), (&without_prev[..], None, Some(DELIVERS_CHANGES))]
    {
        assert_eq!(etcd(&compacted, &[from(4), CREATED, events(received, false)]).violated(), if_compacted);
        let mut run = overtaken.clone();
        let message = (run.step(), Response::Watch(events(received, false)));
        run.complete(call, Outcome::Closed).messages.push(message);
        assert_eq!(run.violated(), if_overtaken);
    }
}

#[test]
fn a_watcher_at_the_compacted_revision_is_cancelled_only_for_a_dropped_previous_value() {
    for (len, expected) in [(1 << 20, None), (1, Some(GAPS_ARE_REPORTED))] {
        let mut run = TestRun::new();
        let delete = KvRequest::Delete(Delete { range: KeyRange::all(), prev_kv: false });
        for request in [put("a", &"1".repeat(len)), put("b", "2"), delete.into()] {
            run.call(request);
        }
        let mut run = etcd(&run, &[from(4), CREATED]);
        let call = run.calls.len() - 1;
        run.call(KvRequest::Compact { revision: 4, physical: false }.into());
        let message = (run.step(), Response::Watch(Compacted { id: 0, compact_revision: 4 }));
        run.complete(call, Outcome::Closed).messages.push(message);
        assert_eq!(run.violated(), expected);
    }
}

#[test]
fn a_rest_watch_resumes_within_a_revision() {
    let (run, all) = history();
    let id = |events| EventId { revision: 4, events };
    let violated = |last_event_id, messages: &[WatchResponse]| {
        let rest = RestWatch { range: KeyRange::all(), prev: Some(true), last_event_id, ..RestWatch::default() };
        watch(&run, WatchStream::Rest(rest), messages).violated()
    };
    assert_eq!(violated(Some(id(1)), &[CREATED, Position(id(1)), events(&all[3..], false), Position(id(0))]), None);
    assert_eq!(violated(Some(id(1)), &[CREATED, events(&all[2..3], true)]), Some(DELIVERS_CHANGES));
    let before = Some(EventId { revision: 3, events: 0 });
    assert_eq!(violated(before, &[CREATED, events(&all[2..3], true), Position(id(0))]), Some(DELIVERS_CHANGES));
}

#[test]
fn a_watch_catches_up_after_the_faults() {
    let mut run = etcd(&history().0, &[from(2), CREATED]);
    run.calls.last_mut().unwrap().is_after_faults = true;
    assert_eq!(run.violated(), Some(MAKES_PROGRESS));
    // Slow links excuse only a watch that was created too late.
    run.environment.raft.round_trip_ns = 200_000_000;
    assert_eq!(run.violated(), None);
    run.calls.last_mut().unwrap().completed_ns += 2_000_000_000;
    assert_eq!(run.violated(), Some(MAKES_PROGRESS));
}

#[test]
fn only_a_slow_repair_that_makes_progress_excuses_a_watch() {
    for (repairs_slowly, values_repaired, violated) in
        [(true, 1, None), (true, 0, Some(MAKES_PROGRESS)), (false, 1, Some(MAKES_PROGRESS))]
    {
        let mut run = etcd(&history().0, &[from(2), CREATED]);
        run.environment.repairs_slowly = repairs_slowly;
        let call = run.calls.last_mut().unwrap();
        call.is_after_faults = true;
        call.values_repaired = values_repaired;
        assert_eq!(run.violated(), violated);
    }
}

#[test]
fn a_watch_from_a_future_revision_needs_no_progress_notification() {
    for (start_revision, violated) in [(4, Some(MAKES_PROGRESS)), (5, None)] {
        let mut run = etcd(&history().0, &[from(start_revision), CREATED, ASKED]);
        let call = run.calls.last_mut().unwrap();
        call.is_after_faults = true;
        call.completed_ns += 2_000_000_000;
        assert_eq!(run.violated(), violated);
    }
}

#[test]
fn a_watch_ends_with_its_permission() {
    let (mut run, _) = history();
    let login = Login { user: "root", password: "one" };
    let administer = |run: &mut TestRun, request| run.call(request).credential = Credential::Password(login);
    let add = Change::AddUser("root".into(), NewPassword::Hashed(login.password));
    for change in [add, Change::GrantRole { user: "root".into(), role: "root".into() }] {
        administer(&mut run, Request::Auth(AuthRequest::Change(change)));
    }
    // The watch has no credential, and is created before authentication is enabled.
    let mut run = etcd(&run, &[from(0), CREATED]);
    let watch = run.calls.len() - 1;
    let then = |run: &TestRun, messages: &[WatchResponse], outcome| {
        let mut run = run.clone();
        let at_ns = run.step();
        let received = messages.iter().map(|message| (at_ns, Response::Watch(message.clone())));
        run.complete(watch, outcome).messages.extend(received);
        run.violated()
    };
    let denied = || Outcome::Rejected(Rejection::Unauthenticated);
    assert!(then(&run, &[], denied()).is_some());
    administer(&mut run, Request::Auth(AuthRequest::Change(Change::Enable(true))));
    administer(&mut run, put("c", "3"));
    assert_eq!(then(&run, &[], denied()), None);
    let canceled = Canceled { id: 0, why: Some(Rejection::Unauthenticated) };
    assert_eq!(then(&run, &[canceled], Outcome::Closed), Some(ENDS_ON_REVOKE));
    let refused = Refused(Rejection::Unauthenticated);
    assert_eq!(etcd(&run, &[from(0), refused]).violated(), None);
    let events = run.state.mvcc.revisions_from(5).flat_map(|it| it.events.clone()).collect();
    let leaked = WatchResponse::Events { id: 0, revision: 5, events, is_fragment: false };
    assert_eq!(then(&run, &[leaked], Outcome::Closed), Some(EVENT_IS_AUTHORIZED));
}
