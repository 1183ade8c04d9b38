//! The knobs and probes of the simulated run on the current thread. Each run has its own thread.

use std::cell::RefCell;
use std::collections::BTreeMap;

use super::name::TuningName;

/// Whether this build can run in the simulator.
pub const IS_SIMULATED: bool = true;

/// The keys of both maps are the hashes of names.
#[derive(Default)]
struct RunTuning {
    values: BTreeMap<u64, u64>,
    hit: BTreeMap<u64, &'static str>,
}

thread_local! {
    /// `None` outside a run.
    static RUN: RefCell<Option<RunTuning>> = const { RefCell::new(None) };
}

/// Gives the knobs of the current thread other values, and records probes, until it is dropped.
#[derive(Debug)]
pub struct TunedThread(());

impl TunedThread {
    /// Sets knobs by name. The others keep their defaults.
    ///
    /// # Panics
    /// If the thread is already tuned.
    pub fn new(values: &BTreeMap<String, u64>) -> Self {
        let values = values.iter().map(|(name, value)| (TuningName::hash_of(name), *value)).collect();
        let previous = RUN.replace(Some(RunTuning { values, ..RunTuning::default() }));
        assert!(previous.is_none(), "a thread has one run at a time");
        Self(())
    }

    /// The probes that were hit so far.
    pub fn probes_hit(&self) -> Vec<&'static str> {
        RUN.with_borrow(|run| run.iter().flat_map(|run| run.hit.values().copied()).collect())
    }
}

impl Drop for TunedThread {
    fn drop(&mut self) {
        RUN.set(None);
    }
}

// The destructors of other thread locals may reach a knob or a probe after `RUN` is gone, hence `try_with`.

#[inline(never)]
pub(super) fn drawn_value(name: &TuningName) -> Option<u64> {
    RUN.try_with(|run| run.borrow().as_ref()?.values.get(&name.hash).copied()).ok()?
}

/// Records that a probe was hit.
#[inline(never)]
pub fn hit(name: &TuningName) {
    let _ = RUN.try_with(|run| {
        if let Some(run) = run.borrow_mut().as_mut() {
            run.hit.entry(name.hash).or_insert(name.text);
        }
    });
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tuning::{ms, secs};

    crate::tuning! {
        /// A queue.
        const QUEUE: QueueTuning = "queue" {
            /// The length of a batch.
            batch_max: usize = 100, drawn 1..=8;
            /// The wait for a batch.
            timeout: std::time::Duration = secs(1), drawn ms(5)..=ms(50);
        }
    }

    #[test]
    fn knob_has_its_drawn_value_only_on_the_tuned_thread() {
        let thread = TunedThread::new(&BTreeMap::from([("queue.timeout".to_owned(), 7)]));
        assert_eq!(QUEUE.timeout.get(), ms(7));
        assert_eq!(QUEUE.batch_max.get(), 100);
        drop(thread);
        assert_eq!(QUEUE.timeout.get(), secs(1));
        assert_eq!(knobs()[1].drawn, 5..=50);
    }

    #[test]
    fn comparisons_record_their_side() {
        let thread = TunedThread::new(&BTreeMap::from([("queue.batch_max".to_owned(), 3)]));
        assert!(!QUEUE.batch_max.is_exceeded_by(3));
        crate::probe!("a false condition", QUEUE.batch_max.get() == 4);
        assert_eq!(thread.probes_hit(), ["queue.batch_max: within"]);
        assert!(QUEUE.batch_max.is_reached_by(3));
        assert_eq!(QUEUE.batch_max.limit(4), 3);
        crate::probe!("a branch");
        let mut probes = thread.probes_hit();
        probes.sort_unstable();
        assert_eq!(probes, ["a branch", "queue.batch_max: beyond", "queue.batch_max: within"]);
    }
}
