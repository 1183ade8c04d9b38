//! The steps of the hub, one by one.

use std::pin::pin;

use futures_util::FutureExt;
use quorate::inside::tokio::TokioPlatform;
use quorate::{Node, NodeConfig};
use quorate_kv::api::{PutRequest, Request, RequestOp, TxnRequest};
use quorate_kv::{Kv, Place, Span};

use super::super::{Filter, Watcher};
use super::*;
use crate::service::Options;

struct Rig {
    store: Store<TokioPlatform>,
    dispatcher: Dispatcher,
    mailbox: Arc<Mailbox>,
}

impl Rig {
    /// The next revision is 3.
    async fn new() -> Self {
        let node = Node::start(NodeConfig::in_memory("n1"), Kv).await.expect("it starts");
        node.ready().await.expect("it leads");
        let store = Store::with(node, Options::default());
        let mut rig = Self { mailbox: store.hub().enter().1, store, dispatcher: Dispatcher::default() };
        rig.put("first", 1).await;
        rig.dispatcher.matcher.skip_to(3);
        rig
    }

    fn watch(&mut self, serial: u64, key: &'static str, from: u64) {
        let span = Span::Between(key.into(), format!("{key}~").into());
        let watcher = Watcher { span, next: from, filter: Filter::ALL_EVENTS, takes_fragments: true };
        let (mailbox, memory) = (self.mailbox.clone(), self.store.hub().watchers_memory.empty());
        mailbox.open(serial, 0, false);
        let subscription = Subscription { key: Key { client: 1, serial }, watcher, mailbox, memory };
        self.dispatcher.matcher.add(Arc::new(subscription), from..=u64::MAX);
    }

    /// Puts so many keys in one revision.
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

    fn runs(&self, serial: u64) -> Vec<(Place, Place)> {
        self.mailbox.peek(Some(serial)).expect("it is open").1.iter().map(|run| (run.first, run.last)).collect()
    }
}

#[tokio::test]
async fn watchers_of_the_same_keys_are_matched_once_and_get_only_their_own_revisions() {
    let mut rig = Rig::new().await;
    (0..3_000).for_each(|serial| rig.watch(serial, "k", 3 + serial % 3));
    rig.dispatcher.matcher.remove(Key { client: 1, serial: 0 }).expect("the first of its group");
    rig.put("k", 50).await;
    rig.put("k", 50).await;
    assert_eq!(rig.catch_up().await, 1);
    let from = |revision| vec![(Place { revision, sub: 0 }, Place { revision: 4, sub: 49 })];
    assert_eq!([0, 3, 4, 5].map(|serial| rig.runs(serial)), [vec![], from(3), from(4), vec![]]);
}

#[tokio::test]
async fn compactions_that_overtake_the_hub_do_not_end_the_watcher_of_a_quiet_key() {
    let mut rig = Rig::new().await;
    rig.watch(1, "quiet", 3);
    for revision in [22, 42, 62] {
        for _ in 0..20 {
            rig.put("k", 128).await;
        }
        assert_eq!(rig.dispatcher.step(&rig.store).await, Ok(false));
        rig.store.compact(revision).await.expect("it is the current revision");
    }
    rig.put("quiet", 1).await;
    rig.catch_up().await;
    let put = Place { revision: 63, sub: 0 };
    assert_eq!(rig.runs(1), [(put, put)]);
}

#[tokio::test]
async fn a_client_waits_while_the_hub_has_more_commands_than_one_step_carries_out() {
    let mut rig = Rig::new().await;
    let store = rig.store.clone();
    let (hub, step) = (store.hub(), store.options().budgets.step);
    hub.desk().is_running = true;
    (0..step.rows).for_each(|serial| hub.remove(Key { client: 1, serial }));
    assert!(hub.wait_for_room(step).now_or_never().is_some());
    hub.remove(Key { client: 1, serial: step.rows });
    let mut room = pin!(hub.wait_for_room(step));
    assert!(room.as_mut().now_or_never().is_none());
    assert_eq!(rig.catch_up().await, 2);
    assert!(room.now_or_never().is_some());
}
