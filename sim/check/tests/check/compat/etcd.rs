//! Fixed histories of etcd clients: a correct one, and variants with one fault each.

use std::time::Duration;

use quorate_check::etcd::leases::{NEVER_EARLY, NOT_LATE};
use quorate_check::etcd::request::{Condition, KeyRange, Put, Range, Step, Txn, Write, WriteOutput, WriteResponse};
use quorate_check::etcd::store::{Store, find};
use quorate_check::etcd::watches::{
    COMPACTED_IS_GONE, DELIVERS_CHANGES, Event, GAPS_ARE_REPORTED, Message, MessageKind, PROGRESS_IS_TRUE, Until,
    WHOLE_REVISIONS, Watch, WatchLog,
};
use quorate_check::etcd::{
    Logged, Op, Operation, Outcome, Page, attribution, leases, order, reads, responses, watches,
};
use quorate_check::log_order::{
    DURABILITY, EXACTLY_ONCE, Entry, FOLLOWS, LogPosition, NO_PHANTOM, NOT_APPLIED_INVISIBLE, READS_FOLLOW, REAL_TIME,
};

/// A run: each operation takes a second, and is applied at its end.
#[derive(Clone, Default)]
struct Run {
    store: Store,
    log: Vec<Logged>,
    ticks: Vec<LogPosition>,
    history: Vec<Operation>,
    seconds: u64,
}

fn put(key: &str, value: &str) -> Step {
    Step::Put(Put { key: key.to_owned(), value: value.to_owned(), ..Put::default() })
}

fn all(steps: Vec<Step>) -> Write {
    Write::Txn(Txn { then: steps, ..Txn::default() })
}

impl Run {
    /// Revision 2 puts a, 3 a and b, 4 a, and 5 c.
    fn new() -> Self {
        let mut run = Self::default();
        run.write(all(vec![put("a", "1")]));
        run.write(all(vec![put("a", "2"), put("b", "2")]));
        let conditions = vec![("a".to_owned(), Condition::Changed(3))];
        run.write(Write::Txn(Txn { conditions, then: vec![put("a", "3")], otherwise: vec![] }));
        run.write(all(vec![put("c", "4")]));
        run
    }

    fn time(&self) -> Duration {
        Duration::from_secs(self.seconds)
    }

    fn position(&self) -> LogPosition {
        LogPosition { index: (self.log.len() + self.ticks.len()) as u64 + 1, term: 1, time: self.time() }
    }

    fn record(&mut self, op: Op, outcome: Outcome) -> &mut Self {
        let invoke_ns = self.seconds * 1_000_000_000;
        let complete_ns = (self.seconds + 1) * 1_000_000_000 - 1;
        self.seconds += 1;
        self.history.push(Operation { client: 1, invoke_ns, complete_ns: Some(complete_ns), op, outcome });
        self
    }

    fn write(&mut self, write: Write) -> WriteResponse {
        let at = self.position();
        let response = self.store.apply(&write, self.time());
        self.log.push(Entry { at, serial: at.index, command: write.clone(), response: response.clone() });
        self.record(Op::Write(write), Outcome::Written(response.clone()));
        response
    }

    fn read(&mut self, range: Range, shown: u64) -> &mut Self {
        let found = find(self.store.keys_at(shown).expect("the revision exists"), &range, self.store.revision());
        let pages = vec![Page { range: range.clone(), found: Ok(found) }];
        self.record(Op::Read { range, stale: false }, Outcome::Read(pages))
    }

    /// A watch of everything from revision 3 on.
    fn watch(&mut self, says: impl IntoIterator<Item = (u64, MessageKind)>) -> &mut Self {
        let told = WatchLog::default();
        let at_ns = self.seconds * 1_000_000_000;
        for (revision, says) in [(self.store.revision(), MessageKind::Begun)].into_iter().chain(says) {
            told.push(Message { at_ns, revision, says });
        }
        let span = KeyRange::all();
        self.record(
            Op::Watch(Watch { span, from: 3, wants_before: true, until: Until::UpToDate, told }),
            Outcome::Watched(1),
        )
    }

    /// The events of some changes from revision 3 on: a, b, a, c.
    fn changes(&self, which: std::ops::Range<usize>) -> MessageKind {
        let event = |change: &quorate_check::etcd::store::Change| Event {
            key: change.key.clone(),
            revision: change.revision,
            before: change.before.as_deref().cloned(),
            after: change.after.as_deref().cloned(),
        };
        MessageKind::Changes(self.store.changes_from(3).map(event).skip(which.start).take(which.len()).collect())
    }

    fn check(&self) -> Result<(), &'static str> {
        let check = || {
            let store = responses::check(&self.log, &self.ticks)?;
            let written = attribution::check(&self.log, &self.history)?;
            leases::check(&self.log, &self.ticks, &self.history, &written)?;
            order::check(&self.history, &written)?;
            reads::check(&store, &self.history)?;
            watches::check(&store, &self.history)
        };
        check().map_err(|violation: quorate_check::history::Violation| violation.property)
    }
}

#[test]
fn valid_history_passes() {
    let mut run = Run::new();
    let told = [(3, run.changes(0..2)), (5, run.changes(2..4)), (5, MessageKind::Progress)];
    run.watch(told).read(Range { span: KeyRange::all(), revision: 3, ..Range::default() }, 3);
    run.write(Write::Compact(5));
    run.watch([(0, MessageKind::Compacted(5))]).read(Range { span: KeyRange::prefix("a"), ..Range::default() }, 5);
    assert_eq!(run.check(), Ok(()));
}

#[test]
fn every_response_has_a_command_and_every_command_a_client() {
    let valid = Run::new();
    let broken = |change: &dyn Fn(&mut Run)| {
        let mut run = valid.clone();
        change(&mut run);
        run.check()
    };
    assert_eq!(broken(&|run| run.log[1].response.revision = 9), Err(FOLLOWS));
    assert_eq!(broken(&|run| _ = run.log.pop()), Err(DURABILITY));
    assert_eq!(broken(&|run| _ = run.history.pop()), Err(NO_PHANTOM));
    assert_eq!(broken(&|run| run.history[3].outcome = Outcome::NotApplied), Err(NOT_APPLIED_INVISIBLE));
    assert_eq!(broken(&|run| run.history[3].outcome = Outcome::Unknown), Ok(()));
    let twice = |run: &mut Run| {
        run.write(all(vec![put("c", "4")]));
        run.history.pop();
    };
    assert_eq!(broken(&twice), Err(EXACTLY_ONCE));
}

#[test]
fn a_read_shows_its_revision_and_no_older_one() {
    let of = |revision| Range { span: KeyRange::key("a"), revision, ..Range::default() };
    assert_eq!(Run::new().read(of(2), 2).check(), Ok(()));
    assert_eq!(Run::new().read(of(2), 5).check(), Err(READS_FOLLOW), "the newest value");
    let mut run = Run::new();
    run.read(of(0), 5);
    let Outcome::Read(pages) = &mut run.history[4].outcome else { panic!("it is a read") };
    pages[0].found = Ok(find(run.store.keys_at(3).expect("the revision exists"), &of(0), 3));
    assert_eq!(run.check(), Err(REAL_TIME), "from before the last write");
}

#[test]
fn watch_gaps_duplicates_and_false_progress_are_detected() {
    let run = Run::new();
    let watch = |says: Vec<(u64, MessageKind)>| run.clone().watch(says).check();
    assert_eq!(watch(vec![(5, run.changes(0..4))]), Ok(()));
    assert_eq!(watch(vec![(5, run.changes(2..4))]), Err(DELIVERS_CHANGES), "a gap");
    assert_eq!(watch(vec![(5, run.changes(0..4)), (5, run.changes(3..4))]), Err(DELIVERS_CHANGES), "twice");
    assert_eq!(watch(vec![(3, run.changes(0..1)), (5, run.changes(1..4))]), Err(WHOLE_REVISIONS));
    assert_eq!(watch(vec![(5, MessageKind::Progress), (5, run.changes(0..4))]), Err(PROGRESS_IS_TRUE), "too early");
    assert_eq!(watch(vec![(0, MessageKind::Compacted(5))]), Err(GAPS_ARE_REPORTED), "nobody has compacted");
    let MessageKind::Changes(mut events) = run.changes(0..2) else { panic!("they are changes") };
    events[0].before = None;
    assert_eq!(watch(vec![(3, MessageKind::Changes(events))]), Err(DELIVERS_CHANGES), "no prev_kv");
}

#[test]
fn watch_delivers_no_compacted_events() {
    let mut run = Run::new();
    let told = [(5, run.changes(0..4))];
    run.write(Write::Compact(4));
    assert_eq!(run.clone().watch(told.clone()).check(), Ok(()), "its node may not have applied the compaction");
    run.write(all(vec![put("d", "5")]));
    assert_eq!(run.clone().watch(told).check(), Err(COMPACTED_IS_GONE));
    assert_eq!(run.watch([(0, MessageKind::Compacted(4))]).check(), Ok(()));
}

#[test]
fn lease_expires_neither_early_nor_late() {
    let mut run = Run::new();
    run.write(Write::Grant { id: 7, ttl_s: 3 });
    let granted = run.clone();
    // The lease is never revoked.
    for n in 0..6 {
        run.write(all(vec![put("d", &n.to_string())]));
    }
    assert_eq!(run.check(), Err(NOT_LATE));
    let mut run = granted.clone();
    run.seconds += 3;
    run.ticks.push(run.position());
    run.store.expire(run.time());
    assert_eq!(run.write(Write::Renew(vec![7])).outcome, Ok(WriteOutput::Ttls(vec![0])));
    assert_eq!(run.check(), Ok(()));
    let mut run = granted;
    run.write(Write::Renew(vec![7]));
    let last = run.log.last_mut().expect("the renewal");
    last.response.outcome = Ok(WriteOutput::Ttls(vec![0]));
    let written = attribution::check(&run.log[..0], &[]).expect("an empty log is valid");
    let early = leases::check(&run.log, &[], &run.history, &written).map_err(|violation| violation.property);
    assert_eq!(early, Err(NEVER_EARLY));
}
