//! Tests that drive the hub one step at a time.

use std::pin::pin;

use futures_util::FutureExt;
use quorate::{Node, NodeConfig};
use quorate_kv::api::{PutRequest, Request, RequestOp, TxnRequest};
use quorate_kv::{KeyRange, Kv, Revision};

use super::super::{ChangeRun, EventBatch, EventFilter, WatchSpec};
use super::*;
use crate::service::StoreOptions;

struct Fixture {
    store: Service,
    dispatcher: Dispatcher,
    mailbox: Arc<Mailbox>,
}

impl Fixture {
    /// The next revision is 3.
    async fn new() -> Self {
        let node = Node::start(NodeConfig::in_memory("n1"), Kv).await.expect("it starts");
        node.ready().await.expect("it leads");
        let store = Service::with_options(node, StoreOptions::default());
        let (_, mailbox) = store.hub.register(store.memory());
        let mut fixture = Self { mailbox, store, dispatcher: Dispatcher::default() };
        fixture.put("first", 1).await;
        fixture.dispatcher.matcher.skip_to(3);
        fixture
    }

    fn watch(&mut self, serial: u64, key: &'static str, from: u64) {
        let range = KeyRange::Between(key.into(), format!("{key}~").into());
        let watcher = WatchSpec { range, next: from, filter: EventFilter::ALL_EVENTS, takes_fragments: true };
        let mailbox = self.mailbox.clone();
        let memory = self.store.memory().empty(MemoryKind::Connections);
        mailbox.open(serial, 0, false);
        let key = WatcherKey { client: 1, serial };
        let subscription = Subscription { key, watcher, starts_compacted: false, mailbox, _memory: memory };
        self.dispatcher.matcher.add(Arc::new(subscription), from..=u64::MAX);
    }

    /// Puts `keys` keys in one revision.
    async fn put(&self, prefix: &str, keys: usize) {
        let put =
            |number| Request::Put(PutRequest { key: format!("{prefix}{number}").into(), ..PutRequest::default() });
        let txn = TxnRequest { success: (0..keys).map(put).map(RequestOp::from).collect(), ..TxnRequest::default() };
        self.store.txn(txn).await.expect("they are written");
    }

    /// Returns how many steps that took.
    async fn catch_up(&mut self) -> usize {
        let mut steps = 1;
        while !self.dispatcher.step(&self.store).await.expect("it is readable") {
            steps += 1;
        }
        steps
    }

    fn runs(&self, serial: u64) -> Vec<(Revision, Revision)> {
        self.mailbox.peek(Some(serial)).expect("it is open").1.iter().map(|run| (run.first, run.last)).collect()
    }
}

#[tokio::test]
async fn identical_watchers_share_a_match_and_keep_their_start_revisions() {
    let mut fixture = Fixture::new().await;
    for serial in 0..3_000 {
        fixture.watch(serial, "k", 3 + serial % 3);
    }
    fixture.dispatcher.matcher.remove(WatcherKey { client: 1, serial: 0 }).expect("the first of its group");
    fixture.put("k", 50).await;
    fixture.put("k", 50).await;
    assert_eq!(fixture.catch_up().await, 1);
    let from = |revision| vec![(Revision { main: revision, sub: 0 }, Revision { main: 4, sub: 49 })];
    assert_eq!([0, 3, 4, 5].map(|serial| fixture.runs(serial)), [vec![], from(3), from(4), vec![]]);
}

#[tokio::test]
async fn compactions_that_overtake_the_hub_do_not_end_the_watcher_of_a_quiet_key() {
    let mut fixture = Fixture::new().await;
    fixture.watch(1, "quiet", 3);
    for revision in [22, 42, 62] {
        for _ in 0..20 {
            fixture.put("k", 128).await;
        }
        assert_eq!(fixture.dispatcher.step(&fixture.store).await, Ok(false));
        fixture.store.compact(revision).await.expect("it is the current revision");
    }
    fixture.put("quiet", 1).await;
    fixture.catch_up().await;
    let put = Revision { main: 63, sub: 0 };
    assert_eq!(fixture.runs(1), [(put, put)]);
}

/// Otherwise a compaction to the next revision would cancel a watcher that has missed nothing.
#[tokio::test]
async fn run_that_grows_while_it_is_read_continues_at_the_next_revision() {
    let mut fixture = Fixture::new().await;
    fixture.watch(1, "k", 3);
    let change = |main| Revision { main, sub: 0 };
    let last = 2 + WATCH.watcher_runs_max.get() as u64;
    fixture.mailbox.deliver(1, (3..=last).map(change).map(ChangeRun::at), last, false);
    let (_, read) = fixture.mailbox.peek(Some(1)).expect("it is open");

    // The queue is full, so this extends its last run.
    fixture.mailbox.deliver(1, [ChangeRun::at(change(last + 5))].into_iter(), last + 5, false);
    let up_to = fixture.mailbox.consume(1, EventBatch::after(&read).next);
    assert_eq!(fixture.runs(1), [(change(last + 1), change(last + 5))]);
    assert_eq!(up_to, last);
}

#[tokio::test]
async fn full_hub_command_queue_applies_backpressure() {
    let mut fixture = Fixture::new().await;
    let store = fixture.store.clone();
    let hub = &store.hub;
    let step = store.options().budgets.step;
    lock(&hub.state).is_running = true;
    for serial in 0..step.rows {
        hub.remove(WatcherKey { client: 1, serial });
    }
    assert!(hub.wait_for_capacity(step).now_or_never().is_some());
    hub.remove(WatcherKey { client: 1, serial: step.rows });
    let mut capacity = pin!(hub.wait_for_capacity(step));
    assert!(capacity.as_mut().now_or_never().is_none());
    assert_eq!(fixture.catch_up().await, 2);
    assert!(capacity.now_or_never().is_some());
}
