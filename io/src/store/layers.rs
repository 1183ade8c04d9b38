//! The layers above the base: publishing a batch, freezing the active layer, and switching to a new base.

use std::sync::Arc;

use quorate_core::probe;
use quorate_core::{LogId, Value};

use super::base::{ApplyState, BaseView};
use super::batch::ApplyBatch;
use super::cached_rows::CachedRows;
use super::gc::{self, RowSizeEstimate};
use super::index::IndexView;
use super::layer::{BatchRow, MemLayer};
use super::system_state::SystemState;
use super::view::{StoreSetup, StoreView, ViewState};
use crate::tuning::storage::LAYER;

/// A frozen layer awaiting its commit, with the preconditions of that commit.
#[derive(Clone, Debug)]
pub(crate) struct FrozenLayer {
    /// The generation at open or of the last installed snapshot. A rewrite does not change it.
    pub(crate) epoch: u64,
    pub(crate) from: Option<LogId>,
    pub(crate) to: ApplyState,
    pub(crate) layer: MemLayer,
    pub(crate) base: BaseView,
}

/// The newest view and its durable part.
///
/// The base holds the entries up to `durable`, the frozen layer those up to `frozen_to`, and the active layer the rest.
/// Without `frozen_to`, the frozen layer is empty.
#[derive(Debug)]
pub(crate) struct Layers {
    newest: StoreView,
    /// The position at the end of the frozen layer, if there is one.
    frozen_to: Option<ApplyState>,
    /// D.
    durable: ApplyState,
    /// The system state that is stored in rows, including those of the frozen layer.
    stored: SystemState,
    /// See [`FrozenLayer::epoch`].
    epoch: u64,
}

impl Layers {
    pub(crate) fn new(epoch: u64, base: BaseView, durable: ApplyState, setup: Arc<StoreSetup>) -> Self {
        let stored = SystemState::read(&base).unwrap_or_else(|error| {
            setup.hooks.fault.set(error);
            SystemState::default()
        });
        let position = durable.clone();
        let system = stored.clone().at(&position);
        let newest = ViewState {
            active: MemLayer::default(),
            frozen: MemLayer::default(),
            base,
            position,
            system,
            setup,
            cached: CachedRows::default(),
        };
        let newest = StoreView(Arc::new(newest));
        Self { newest, frozen_to: None, durable, stored, epoch }
    }

    pub(crate) fn newest(&self) -> &StoreView {
        &self.newest
    }

    /// Copies the view if a reader holds it. The copy shares the layers' rows.
    fn newest_mut(&mut self) -> &mut ViewState {
        Arc::make_mut(&mut self.newest.0)
    }

    /// See [`FrozenLayer::epoch`].
    pub(crate) fn epoch(&self) -> u64 {
        self.epoch
    }

    /// D and the base at D.
    pub(crate) fn durable(&self) -> (&ApplyState, &BaseView) {
        (&self.durable, &self.newest.base)
    }

    /// Whether the durable state should be rewritten. `may_convert` says whether all members can read format 2.
    pub(crate) fn is_rewrite_due(&self, may_convert: bool) -> bool {
        let ViewState { base, setup, .. } = &*self.newest;
        base.index().is_some_and(|index| gc::is_due(index, &setup.thresholds, may_convert))
    }

    /// Whether a commit may free a significant amount of disk space.
    pub(crate) fn may_free_much(&self, estimate: RowSizeEstimate) -> bool {
        let ViewState { base, setup, active, .. } = &*self.newest;
        base.index().is_some_and(|it| gc::may_free_much(it, &setup.thresholds, active.rows.len() as u64, estimate))
    }

    /// Whether the layers should be committed. A commit rewrites each index page that it touches, so a large layer of
    /// scattered rows costs less per row. Appended rows cost the same in any commit, and would only hold memory.
    pub(crate) fn is_commit_due(&self, dirty_bytes_max: u64) -> bool {
        let active = &self.newest.active;
        self.dirty_bytes() > dirty_bytes_max
            || (LAYER.early_commit_bytes.is_exceeded_by(active.bytes) && active.is_mostly_appended())
    }

    /// The memory used by rows that are not durable.
    pub(crate) fn dirty_bytes(&self) -> u64 {
        self.newest.active.bytes + self.newest.frozen.bytes
    }

    /// The part of [`dirty_bytes`](Self::dirty_bytes) that is not frozen.
    pub(crate) fn active_bytes(&self) -> u64 {
        self.newest.active.bytes
    }

    /// Makes a batch visible, and returns the frozen and the active layer if they were replaced. The batch may predate
    /// a commit, so its frozen layer and base are ignored. Nothing else changes the active layer during an apply.
    pub(crate) fn publish(&mut self, batch: ApplyBatch) -> [Option<MemLayer>; 2] {
        let ApplyBatch { view, changes, stale, merged, position, system, failure, .. } = batch;
        // Before the first change, because readers still get the newest view after a panic.
        assert_eq!(failure, None, "the changes of a failed command are never published");
        assert_eq!(view.applied(), self.newest.applied(), "a batch builds on the newest state");
        assert!(position.applied > view.applied(), "a batch advances the applied state");
        assert!(view.active.rows.is_same(&self.newest.active.rows), "only a batch changes the active layer");
        assert!(merged.is_none() || changes.is_empty(), "a merged layer has all changes of its batch");
        let committed = (!view.frozen.rows.is_same(&self.newest.frozen.rows)).then(|| view.frozen.clone());
        probe!("store: a commit begins or ends while a batch is applied", committed.is_some());
        drop(view);
        for key in changes.keys() {
            drop(self.newest.metered(key, None));
        }
        let newest = self.newest_mut();
        newest.active.add(changes);
        newest.cached.invalidate(stale);
        newest.position = position;
        newest.system = system;
        [committed, merged.map(|merged| std::mem::replace(&mut newest.active, merged))]
    }

    pub(crate) fn into_layers(self) -> [MemLayer; 2] {
        [self.newest.active.clone(), self.newest.frozen.clone()]
    }

    /// Freezes (D, X]; `None` if that range is empty. A frozen layer that awaits its commit is returned again: commits
    /// are idempotent, so a dropped builder needs no cleanup.
    pub(crate) fn freeze(&mut self) -> Option<FrozenLayer> {
        if self.frozen_to.is_none() {
            if self.newest.position.applied == self.durable.applied {
                return None;
            }
            for (key, row) in self.newest.system.changes(&self.stored) {
                self.newest_mut().active.set(&key, BatchRow { value: row.map(Value::from), created: 0 });
            }
            self.stored = self.newest.system.clone();
            self.newest_mut().frozen = std::mem::take(&mut self.newest_mut().active);
            self.frozen_to = Some(self.newest.position.clone());
        }
        self.frozen_to.clone().map(|to| FrozenLayer {
            epoch: self.epoch,
            from: self.durable.applied,
            to,
            layer: self.newest.frozen.clone(),
            base: self.newest.base.clone(),
        })
    }

    /// Switches to `base`, which durably contains the frozen layer. No-op if another commit or an install came first.
    pub(crate) fn committed(&mut self, freeze: &FrozenLayer, base: BaseView) {
        if freeze.epoch != self.epoch || freeze.from != self.durable.applied {
            return;
        }
        self.newest_mut().frozen = MemLayer::default();
        self.set_base(base);
        self.frozen_to = None;
        self.durable = freeze.to.clone();
    }

    /// Switches to a rewritten base with the same state. No-op if a commit, an install or another rewrite intervened.
    pub(crate) fn rewritten(&mut self, epoch: u64, index: Arc<IndexView>) {
        let is_newer = self.newest.base.index().is_some_and(|old| old.generation() < index.generation());
        if is_newer && epoch == self.epoch && index.manifest().applied == self.durable.applied {
            self.set_base(BaseView::Disk(index));
        }
    }

    /// Also clears the cache, whose values may refer to files of the old base.
    fn set_base(&mut self, base: BaseView) {
        let newest = self.newest_mut();
        newest.base = base;
        newest.cached = CachedRows::default();
    }
}
