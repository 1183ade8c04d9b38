//! Watches with budgets so small that a few keys make a large revision, and a few revisions a long history.

use std::collections::BTreeMap;

use futures_util::future::{join, join_all};
use quorate_kv::api::{DeleteRangeRequest, DeleteRangeResponse};
use quorate_kv::{Document, KEY_BYTES_MAX, KvCommand, PutCommand};

use super::limits::{key, put_all, start_small};
use super::*;

const DEADLINE: Duration = Duration::from_secs(60);

/// The revision and the key of an event.
type Change = (i64, Bytes);

/// The keys from `first` to before `end`.
fn watcher(first: usize, end: usize, start_revision: i64) -> WatchCreate {
    WatchCreate { key: key(first), range_end: key(end), start_revision, ..WatchCreate::default() }
}

async fn open(app: &Router, watchers: &[WatchCreate], wants_progress: bool) -> impl AsyncFnMut() -> WatchResponse {
    let progress = wants_progress.then_some(WatchKind::Progress(WatchProgress {}));
    let mut next = watch(app, watchers.iter().cloned().map(WatchKind::Create).chain(progress).collect()).await;
    async move || tokio::time::timeout(DEADLINE, next()).await.expect("a response")
}

/// What the watchers of one stream have received.
#[derive(Default)]
struct Received {
    changes: BTreeMap<i64, Vec<Change>>,
    fragments: BTreeMap<i64, usize>,
    /// The watcher whose last response was a fragment.
    unfinished: Option<i64>,
}

impl Received {
    fn add(&mut self, response: WatchResponse) {
        let WatchResponse { header, watch_id: id, fragment, events, canceled, cancel_reason, .. } = response;
        assert!(!canceled, "{cancel_reason}");
        assert!(self.unfinished.is_none_or(|other| other == id), "a response between two fragments");
        let new = Vec::from_iter(events.into_iter().filter_map(|event| event.kv).map(|kv| (kv.mod_revision, kv.key)));
        let changes = self.changes.entry(id).or_default();
        if let (None, Some(last), Some(first)) = (self.unfinished, changes.last(), new.first()) {
            assert!(last.0 < first.0, "revision {} is split without a fragment", first.0);
        }
        assert!(new.iter().all(|change| change.0 <= revision(header)));
        changes.extend(new);
        *self.fragments.entry(id).or_default() += usize::from(fragment);
        self.unfinished = fragment.then_some(id);
    }

    fn of(&self, id: usize) -> &[Change] {
        self.changes.get(&(id as i64)).map_or(&[], Vec::as_slice)
    }

    fn has_as_many(&self, expected: &[Vec<Change>]) -> bool {
        self.unfinished.is_none() && expected.iter().enumerate().all(|(id, all)| self.of(id).len() >= all.len())
    }
}

fn changes_for(watcher: &WatchCreate, history: &[Change]) -> Vec<Change> {
    let keys = &watcher.key..&watcher.range_end;
    history.iter().filter(|(at, key)| *at >= watcher.start_revision && keys.contains(&key)).cloned().collect()
}

#[tokio::test]
async fn a_large_revision_comes_in_contiguous_fragments_or_in_one_response() {
    let app = start_small().await;
    let watchers = [(0, 100, true), (0, 100, false), (10, 90, true), (50, 51, true), (0, 60, true)]
        .map(|(first, end, fragment)| WatchCreate { fragment, prev_kv: first == 0, ..watcher(first, end, 2) });
    let mut live = open(&app, &watchers, false).await;
    for _ in &watchers {
        assert!(live().await.created);
    }
    put_all(&app, 0..100, 10).await;
    let delete = DeleteRangeRequest { key: "k".into(), range_end: "l".into(), prev_kv: false };
    let _: DeleteRangeResponse = call(&app, "KV/DeleteRange", delete).await.expect("they are deleted");
    put_all(&app, [50], 10).await;
    let large = [2, 3].into_iter().flat_map(|at| (0..100).map(move |number| (at, key(number))));
    let history = Vec::from_iter(large.chain([(4, key(50))]));
    let expected = watchers.each_ref().map(|watcher| changes_for(watcher, &history));

    for mut next in [live, open(&app, &watchers, false).await] {
        let mut received = Received::default();
        while !received.has_as_many(&expected) {
            received.add(next().await);
        }
        assert_eq!([0, 1, 2, 3, 4].map(|id| received.of(id).to_vec()), expected);
        assert_eq!([0, 1, 2, 3, 4].map(|id| received.fragments[&id] > 0), [true, false, true, false, true]);
    }
}

/// A store that has the keys `0..900` at revision 2, and needs hundreds of ticks to sweep them.
async fn start_with_slow_sweep() -> Router {
    let node = Node::start(NodeConfig::in_memory("n1"), Kv).await.expect("it starts");
    node.ready().await.expect("it leads");
    let store = Service::with_options(node, StoreOptions::default());
    let (app, _) = routes(store.clone());
    let limits = quorate_kv::LimitsChange { txn_ops_max: Some(900), ..Default::default() };
    store.change_limits(limits).await.expect("it is set");
    put_all(&app, 0..900, 1_300).await;
    // Two keys in each step.
    let limits = quorate_kv::LimitsChange { txn_rows_max: Some(64), txn_bytes_max: Some(1 << 20), ..limits };
    store.change_limits(limits).await.expect("it is set");
    app
}

#[tokio::test]
async fn a_compaction_during_a_sweep_does_not_cancel_its_watchers() {
    // To the delete's revision, or beyond it.
    for revision in [3, 5] {
        let app = start_with_slow_sweep().await;
        let watchers = [WatchCreate { prev_kv: true, ..watcher(0, 900, 3) }, watcher(899, 900, 3)];
        let mut next = open(&app, &watchers, false).await;
        let unaffected = [watcher(950, 951, 3)];
        let mut other = open(&app, &unaffected, false).await;
        assert!(next().await.created && next().await.created && other().await.created);
        let delete = DeleteRangeRequest { key: key(0), range_end: key(900), prev_kv: false };
        let _: DeleteRangeResponse = call(&app, "KV/DeleteRange", delete).await.expect("they are deleted");
        put_all(&app, [899], 1).await;
        put_all(&app, [950], 1).await;
        assert_eq!(other().await.events.len(), 1);
        // The watchers read nothing until the rows are removed.
        let compact = CompactionRequest { revision, physical: true };
        let _: HeaderOnly = call(&app, "KV/Compact", compact).await.expect("it compacts");

        let history = Vec::from_iter((0..900).map(|number| (3, key(number))).chain([(4, key(899))]));
        let expected = watchers.each_ref().map(|watcher| changes_for(watcher, &history));
        let mut received = Received::default();
        let mut previous_values = 0;
        while !received.has_as_many(&expected) {
            let response = next().await;
            previous_values += response.events.iter().filter(|event| event.prev_kv.is_some()).count();
            received.add(response);
        }
        assert_eq!([0, 1].map(|id| received.of(id).to_vec()), expected);
        assert_eq!(previous_values, 900);
    }
}

#[tokio::test]
async fn only_the_watchers_of_a_large_delete_wait_for_its_sweep() {
    let app = start_with_slow_sweep().await;
    let watchers = [watcher(0, 999, 3), watcher(898, 899, 3), watcher(900, 999, 3)];
    let mut live = open(&app, &watchers, false).await;
    let mut received = Received::default();
    for _ in &watchers {
        assert!(live().await.created);
    }
    let delete = DeleteRangeRequest { key: key(0), range_end: key(900), prev_kv: false };
    let done: DeleteRangeResponse = call(&app, "KV/DeleteRange", delete).await.expect("they are deleted");
    assert_eq!(done.deleted, 900);
    put_all(&app, [898], 1).await;
    put_all(&app, [950], 1).await;
    let mut resumed = open(&app, &watchers, true).await;

    let history = Vec::from_iter((0..900).map(|number| (3, key(number))).chain([(4, key(898)), (5, key(950))]));
    let expected = watchers.each_ref().map(|watcher| changes_for(watcher, &history));
    received.add(live().await);
    assert_eq!((received.of(2), received.of(0)), (&expected[2][..], &[][..]));
    while !received.has_as_many(&expected) {
        received.add(live().await);
    }
    let mut later = Received::default();
    while let Some(response) = Some(resumed().await).filter(|response| response.watch_id >= 0) {
        later.add(response);
    }
    for (id, expected) in expected.iter().enumerate() {
        assert_eq!((received.of(id), later.of(id)), (&expected[..], &expected[..]), "watcher {id}");
    }
}

#[tokio::test]
async fn oversized_revision_cancels_only_watchers_without_fragments() {
    let app = start_small().await;
    put_all(&app, 0..10, 100_000).await;
    let watchers = [watcher(0, 10, 2), WatchCreate { fragment: true, ..watcher(0, 10, 2) }];
    let mut next = open(&app, &watchers, false).await;
    let mut received = Received::default();
    let mut ended = None;
    while ended.is_none() || received.of(1).len() < 10 {
        match next().await {
            response if response.canceled => ended = Some(response),
            response => received.add(response),
        }
    }
    let ended = ended.expect("the loop waits for it");
    assert!(ended.watch_id == 0 && ended.cancel_reason.contains("the response exceeds"), "{ended:?}");
    assert!(received.of(0).is_empty());
}

#[tokio::test]
async fn many_resuming_watchers_get_exact_events_and_no_early_progress() {
    const HISTORY_END: i64 = 40;
    const LAST: i64 = 60;
    let app = start_small().await;
    // From one key to all 40 in a revision.
    let numbers =
        |at: i64| (0..40).filter(move |number| (number + at as usize).is_multiple_of([1, 3, 40, 7][at as usize % 4]));
    let history = Vec::from_iter((2..=LAST).flat_map(|at| numbers(at).map(move |number| (at, key(number)))));
    let write = async |revisions: std::ops::RangeInclusive<i64>| {
        for at in revisions {
            put_all(&app, numbers(at), 1).await;
        }
    };
    write(2..=HISTORY_END).await;

    let client = async |client: usize| {
        let watchers = Vec::from_iter((client * 8..client * 8 + 8).map(|number| {
            let first = number * 7 % 30;
            let start_revision = 2 + (number as i64 * 11) % (HISTORY_END - 1);
            WatchCreate { fragment: number % 2 == 0, ..watcher(first, first + [1, 4, 40][number % 3], start_revision) }
        }));
        let expected = Vec::from_iter(watchers.iter().map(|watcher| changes_for(watcher, &history)));
        let mut next = open(&app, &watchers, true).await;
        let mut received = Received::default();
        let mut has_progress = false;
        while !has_progress || !received.has_as_many(&expected) {
            let response = next().await;
            if response.watch_id == -1 && !response.canceled {
                let up_to = revision(response.header);
                assert!(up_to >= HISTORY_END);
                for (id, all) in expected.iter().enumerate() {
                    assert_eq!(received.of(id), &all[..all.partition_point(|change| change.0 <= up_to)], "at {up_to}");
                }
                has_progress = true;
            }
            received.add(response);
        }
        for (id, all) in expected.iter().enumerate() {
            assert_eq!(received.of(id), all, "{:?}", watchers[id]);
        }
    };
    join(join_all((0..8).map(&client)), write(HISTORY_END + 1..=LAST)).await;
}

/// The state machine of a member that is not upgraded yet.
struct Version8;

impl quorate::StateMachine for Version8 {
    fn apply(&self, context: &quorate::Context, command: &Bytes, state: &mut dyn quorate::StateMut) -> Bytes {
        Kv.apply(context, command, state)
    }

    fn version(&self) -> u32 {
        quorate_kv::V8_ARCHIVE_RESTORE
    }

    fn next_deadline(&self, context: &quorate::Context, state: &dyn quorate::StateRef) -> Option<std::time::Duration> {
        Kv.next_deadline(context, state)
    }

    fn on_deadline(&self, context: &quorate::Context, state: &mut dyn quorate::StateMut) {
        Kv.on_deadline(context, state);
    }

    fn layout(&self) -> quorate_core::Layout {
        Kv.layout()
    }
}

#[tokio::test]
async fn a_watch_from_a_revision_without_events_is_cancelled_and_the_next_revision_is_whole() {
    // Before machine version 9, puts of documents started no history, so their revisions have no events.
    for commands in [0, 1, 2] {
        let node = Node::start(NodeConfig::in_memory("n1"), Version8).await.expect("it starts");
        node.ready().await.expect("it leads");
        let document = Document::parse(&"1".into()).expect("JSON");
        for _ in 0..commands {
            let put = KvCommand::Put(PutCommand::document(key(0), document.clone(), None));
            node.write(put.encode_for(node.machine_version())).await.expect("it is written");
        }
        let (app, _) = routes(Service::new(node));
        let first_response = async |start_revision| {
            let watchers = [watcher(0, 9, start_revision)];
            let mut next = open(&app, &watchers, false).await;
            assert!(next().await.created);
            let response = next().await;
            (response.compact_revision, response.events.len())
        };
        put_all(&app, 0..2, 1).await;
        let begins = commands.max(1);
        assert_eq!(first_response(begins).await, if commands == 0 { (0, 2) } else { (begins + 1, 0) });
        assert_eq!(first_response(begins + 1).await, (0, 2));

        let compact = CompactionRequest { revision: begins + 1, physical: true };
        let _: HeaderOnly = call(&app, "KV/Compact", compact).await.expect("it compacts");
        assert_eq!(first_response(begins).await, (begins + 1, 0));
        assert_eq!(first_response(begins + 1).await, (0, 2), "a compaction keeps the events of its revision");
    }
}

#[tokio::test]
async fn oversized_watch_key_is_rejected_and_the_stream_stays_open() {
    let app = start().await;
    let lens = [(KEY_BYTES_MAX + 1, 0), (1, KEY_BYTES_MAX + 2), (KEY_BYTES_MAX, 0), (KEY_BYTES_MAX, KEY_BYTES_MAX + 1)];
    let long = |len| Bytes::from(vec![b'a'; len]);
    let watchers = lens.map(|(key, end)| WatchCreate { key: long(key), range_end: long(end), ..Default::default() });
    let mut next = open(&app, &watchers, false).await;
    for is_rejected in [true, true, false, false] {
        let WatchResponse { created, canceled, cancel_reason, .. } = next().await;
        assert_eq!((created, canceled, cancel_reason.contains("key is too long")), (true, is_rejected, is_rejected));
    }
}

#[tokio::test]
async fn watchers_are_limited_by_memory_but_every_stream_gets_two() {
    const REQUESTED: usize = 600;
    let app = start_small().await;
    let long = vec![WatchCreate { key: vec![b'a'; KEY_BYTES_MAX].into(), ..WatchCreate::default() }; REQUESTED];
    let mut first = open(&app, &long, false).await;
    // They take 5 KiB each, of ten units less one unit of margin and 128 KiB for the cache of events.
    let admitted = 2 + (9 * 320 - 128) / 5;
    assert_eq!(count_admitted(&mut first, REQUESTED).await, admitted);
    let three = [watcher(0, 1, 0), watcher(0, 1, 0), long[0].clone()];
    let mut second = open(&app, &three, false).await;
    assert_eq!(count_admitted(&mut second, 3).await, 2);
    put_all(&app, [0], 1).await;
    assert_eq!(second().await.events.len(), 1, "the admitted ones are served");
    drop((first, second));
    let freed = async {
        while count_admitted(&mut open(&app, &long, false).await, REQUESTED).await != admitted {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(DEADLINE, freed).await.expect("the memory of closed streams is free again");
}

async fn count_admitted(next: &mut impl AsyncFnMut() -> WatchResponse, requested: usize) -> usize {
    let mut admitted = 0;
    for _ in 0..requested {
        let response = next().await;
        assert!(response.created && response.canceled == response.cancel_reason.contains("too many watchers"));
        admitted += usize::from(!response.canceled);
    }
    admitted
}

#[tokio::test]
async fn dropped_previous_values_cancel_only_a_watcher_that_is_behind_and_needs_them() {
    let app = start().await;
    for number in 0..10 {
        put_all(&app, [number], 500_000).await;
    }
    let with_prev = [WatchCreate { prev_kv: true, fragment: true, ..watcher(0, 10, 12) }];
    let delete = DeleteRangeRequest { key: key(0), range_end: key(10), prev_kv: false };
    let _: DeleteRangeResponse = call(&app, "KV/DeleteRange", delete).await.expect("they are deleted");
    // These read the history, and only when they are polled.
    let mut behind = open(&app, &with_prev, false).await;
    let plain = [watcher(0, 10, 12)];
    let mut without_prev = open(&app, &plain, false).await;
    assert!(behind().await.created && without_prev().await.created);
    let compact = CompactionRequest { revision: 12, physical: true };
    let _: HeaderOnly = call(&app, "KV/Compact", compact).await.expect("it compacts");

    let mut response = behind().await;
    while response.fragment {
        assert!(response.events.iter().all(|event| event.prev_kv.is_some()));
        response = behind().await;
    }
    assert_eq!((response.canceled, response.compact_revision), (true, 12));
    assert_eq!(without_prev().await.events.len(), 10);
    let mut resumed = open(&app, &with_prev, false).await;
    let mut received = Received::default();
    while received.of(0).len() < 10 {
        received.add(resumed().await);
    }
}
