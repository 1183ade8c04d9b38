//! Any sequence of applies, freezes, commits, rewrites, restarts and installs matches a map model.

use std::ops::Bound;

use openraft::storage::{RaftSnapshotBuilder, RaftStateMachine};
use proptest::prelude::*;
use quorate_core::{LogId, StateRef};
use tempfile::TempDir;

use super::fixture::{Change, CrashDisk, Fixture, Pairs, block_on, change_model, copy_of, pairs, pairs_between};
use crate::raft::state_machine::SnapshotBuilder;
use crate::raft::types::log_id_from;
use crate::store::StoreView;

#[derive(Clone, Debug)]
enum Op {
    Apply(Vec<Change>),
    /// Creates a builder, which freezes.
    Freeze,
    /// Runs the oldest builder.
    Build,
    /// Keeps a view to the end.
    Hold,
    /// Drops everything and opens the directory again.
    Restart,
    /// Installs a snapshot of these pairs; the flag says whether in format 2.
    Install(Vec<Change>, bool),
    /// Lets the store use format 2.
    Upgrade,
    /// Runs this many rewrite steps.
    Rewrite(u8),
}

fn key() -> impl Strategy<Value = Vec<u8>> {
    proptest::collection::vec(prop_oneof![Just(0), Just(1), Just(0xff)], 0..3)
}

fn changes() -> impl Strategy<Value = Vec<Change>> {
    let value = proptest::option::weighted(0.7, proptest::collection::vec(any::<u8>(), 0..6));
    let copy = (0..2_u8, 0..2_u8).prop_map(|(key, source)| copy_of(key, source));
    proptest::collection::vec(prop_oneof![4 => (key(), value), 1 => copy], 0..6)
}

fn op() -> impl Strategy<Value = Op> {
    prop_oneof![
        6 => changes().prop_map(Op::Apply),
        3 => Just(Op::Freeze),
        3 => Just(Op::Build),
        2 => Just(Op::Upgrade),
        4 => (1..4_u8).prop_map(Op::Rewrite),
        1 => Just(Op::Hold),
        1 => Just(Op::Restart),
        1 => (changes(), any::<bool>()).prop_map(|(changes, is_upgraded)| Op::Install(changes, is_upgraded)),
    ]
}

fn bound() -> impl Strategy<Value = Bound<Vec<u8>>> {
    prop_oneof![key().prop_map(Bound::Included), key().prop_map(Bound::Excluded), Just(Bound::Unbounded)]
}

type Bounds = (Bound<Vec<u8>>, Bound<Vec<u8>>);

fn check(view: &StoreView, model: &Pairs, bounds: &Bounds) {
    assert_eq!(&pairs(view), model);
    view.verify().unwrap();
    for key in pairs_between(view, Bound::Unbounded, Bound::Unbounded).keys().chain([&vec![9], &vec![0], &vec![0xff]]) {
        assert_eq!(view.get(key).map(|v| v.to_vec()), model.get(key).cloned());
    }
    let from = bounds.0.as_ref().map(Vec::as_slice);
    let to = bounds.1.as_ref().map(Vec::as_slice);
    let within = |key: &[u8]| {
        let after = match from {
            Bound::Included(from) => key >= from,
            Bound::Excluded(from) => key > from,
            Bound::Unbounded => true,
        };
        let before = match to {
            Bound::Included(to) => key <= to,
            Bound::Excluded(to) => key < to,
            Bound::Unbounded => true,
        };
        after && before
    };
    let expected: Pairs = model.iter().filter(|(k, _)| within(k)).map(|(k, v)| (k.clone(), v.clone())).collect();
    assert_eq!(pairs_between(view, from, to), expected);
}

/// The expected state.
#[derive(Default)]
struct Model {
    newest: (Option<LogId>, Pairs),
    frozen: Option<(Option<LogId>, Pairs)>,
    durable: (Option<LogId>, Pairs),
}

struct PendingBuild {
    builder: SnapshotBuilder,
    /// The last entry of the layer that it commits.
    frozen: Option<LogId>,
    /// The last durable entry at its creation, which it reports if an install has superseded it.
    previous: Option<LogId>,
    is_superseded: bool,
}

struct World {
    dir: Option<TempDir>,
    fx: Fixture,
    model: Model,
    index: u64,
    builders: Vec<PendingBuild>,
    held: Vec<(StoreView, Pairs)>,
}

impl World {
    async fn new(dir: Option<TempDir>) -> Self {
        let disk = CrashDisk::healthy();
        let fx = Fixture::open(dir.as_ref().map(|dir| (&disk, dir))).await.unwrap();
        Self { dir, fx, model: Model::default(), index: 0, builders: vec![], held: vec![] }
    }

    async fn perform(&mut self, op: &Op) {
        match op {
            Op::Apply(changes) => {
                self.index += 1;
                self.fx.apply(self.index, changes).await;
                self.model.newest.0 = Some(LogId::new(1, self.index));
                change_model(&mut self.model.newest.1, changes);
            }
            Op::Freeze => {
                if self.model.frozen.is_none() && self.model.newest.0 != self.model.durable.0 {
                    self.model.frozen = Some(self.model.newest.clone());
                }
                let frozen = self.model.frozen.as_ref().and_then(|(id, _)| *id);
                let builder = self.fx.store.get_snapshot_builder().await;
                self.builders.push(PendingBuild {
                    builder,
                    frozen,
                    previous: self.model.durable.0,
                    is_superseded: false,
                });
            }
            Op::Build if !self.builders.is_empty() => {
                let PendingBuild { mut builder, frozen, previous, is_superseded } = self.builders.remove(0);
                let snapshot = builder.build_snapshot().await.unwrap();
                // Only the first builder of a frozen layer commits it, and none does after an install.
                if frozen.is_some() && frozen == self.model.frozen.as_ref().and_then(|(id, _)| *id) {
                    self.model.durable = self.model.frozen.take().unwrap();
                }
                let expected = if is_superseded { previous } else { self.model.durable.0 };
                assert_eq!(snapshot.meta.last_log_id.as_ref().map(log_id_from), expected);
                assert_eq!(self.fx.store.durable(), self.model.durable.0);
            }
            Op::Build => {}
            Op::Hold => self.held.push((self.fx.store.view(), self.model.newest.1.clone())),
            Op::Restart => self.restart().await,
            Op::Install(changes, is_upgraded) => self.install(changes, *is_upgraded).await,
            Op::Upgrade => {
                self.index += 1;
                self.fx.upgrade(self.index).await;
                self.model.newest.0 = Some(LogId::new(1, self.index));
            }
            Op::Rewrite(steps) => {
                for _ in 0..*steps {
                    self.fx.store.rewrite_step(Some(u64::MAX)).await.unwrap();
                }
            }
        }
        assert_eq!(self.fx.store.applied(), self.model.newest.0);
    }

    async fn restart(&mut self) {
        let Some(dir) = &self.dir else { return };
        self.builders.clear();
        self.held.clear();
        let placeholder = Fixture::open(None).await.unwrap();
        std::mem::replace(&mut self.fx, placeholder).close().await;
        self.fx = Fixture::open(Some((&CrashDisk::healthy(), dir))).await.unwrap();
        self.model.newest = self.model.durable.clone();
        self.model.frozen = None;
    }

    async fn install(&mut self, changes: &[Change], is_upgraded: bool) {
        self.index += 10;
        let mut other = Fixture::open(None).await.unwrap();
        if is_upgraded {
            other.upgrade(1).await;
        }
        other.apply(self.index, changes).await;
        let snapshot = other.build().await.unwrap();
        let data = self.fx.receive(&snapshot).await;
        self.fx.store.install_snapshot(&snapshot.meta, data).await.unwrap();
        let mut installed = Pairs::new();
        change_model(&mut installed, changes);
        self.model.newest = (Some(LogId::new(1, self.index)), installed);
        self.model.durable = self.model.newest.clone();
        self.model.frozen = None;
        for build in &mut self.builders {
            build.is_superseded = true;
        }
    }

    fn check(&self, bounds: &Bounds) {
        check(&self.fx.store.view(), &self.model.newest.1, bounds);
        for (view, model) in &self.held {
            check(view, model, bounds);
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 150, ..ProptestConfig::default() })]
    #[test]
    fn store_matches_the_map_model(
        ops in proptest::collection::vec(op(), 0..50),
        bounds in proptest::collection::vec((bound(), bound()), 50),
    ) {
        block_on(async {
            let mut worlds = [World::new(None).await, World::new(Some(TempDir::new().unwrap())).await];
            // The in-memory world skips restarts, which would lose everything, so the two worlds then diverge.
            let comparable = !ops.iter().any(|op| matches!(op, Op::Restart));
            for (op, bounds) in ops.iter().zip(&bounds) {
                for world in &mut worlds {
                    world.perform(op).await;
                    world.check(bounds);
                }
                if comparable {
                    let hashes = worlds.each_ref().map(|world| world.fx.store.state_hash().unwrap());
                    prop_assert_eq!(hashes[0], hashes[1]);
                    prop_assert_eq!(worlds[0].fx.store.view().digest(), worlds[1].fx.store.view().digest());
                }
            }
            Ok(())
        })?;
    }
}
