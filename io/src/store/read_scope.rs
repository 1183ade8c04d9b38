//! Attributes the read of a corrupt value to the query or command that made it.
//!
//! [`StateRef`](quorate_core::StateRef) cannot return errors, and a corrupt value must not fail other readers. A query
//! is synchronous, so its thread identifies it. It can pass a [`Value`](quorate_core::Value) to a thread without a
//! scope. A failure there is counted, and fails every scope of the store that is open meanwhile.

use std::cell::Cell;
use std::marker::PhantomData;

use quorate_core::store_index::Extent;

#[derive(Clone, Copy)]
pub(super) struct ScopeState {
    /// The first corrupt value that was read.
    pub(super) failure: Option<Extent>,
    /// The store's count of failures without a scope, when this scope began.
    pub(super) unscoped_before: u64,
}

thread_local! {
    /// The innermost scope. None spans an `await`, so the tasks of a simulated run can share a thread.
    static SCOPE: Cell<Option<ScopeState>> = const { Cell::new(None) };
}

/// Collects the failed reads of this thread until it is dropped.
pub(crate) struct ReadScope {
    outer: Option<ScopeState>,
    not_send: PhantomData<*const ()>,
}

impl ReadScope {
    pub(super) fn begin(unscoped_before: u64) -> Self {
        let outer = SCOPE.replace(Some(ScopeState { failure: None, unscoped_before }));
        Self { outer, not_send: PhantomData }
    }
}

impl Drop for ReadScope {
    fn drop(&mut self) {
        // The caller of an inner query may ignore its error.
        let failure = current().and_then(|inner| inner.failure);
        SCOPE.set(self.outer.map(|outer| ScopeState { failure: outer.failure.or(failure), ..outer }));
    }
}

pub(super) fn current() -> Option<ScopeState> {
    SCOPE.get()
}

/// Returns whether this thread has a scope.
pub(super) fn record_failure(extent: Extent) -> bool {
    let scope = current().map(|scope| ScopeState { failure: scope.failure.or(Some(extent)), ..scope });
    SCOPE.set(scope);
    scope.is_some()
}

/// Whether the running query or command has read a corrupt value. Its result is then discarded, so it must not put
/// what it has read into a cache.
pub fn has_read_failed() -> bool {
    current().is_some_and(|scope| scope.failure.is_some())
}
