//! The leader's part of the [cluster's time](quorate_core::cluster_time).
//!
//! In every command the leader says how long it has led. Nothing is proposed only to let time pass, unless the state waits for it: when its
//! [deadline](quorate_core::StateMachine::next_deadline) has come, the leader proposes a *tick*, which is a command that has only the time.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use quorate_core::Command;
use quorate_core::cluster_time::LeaderClock;
use quorate_core::wire::{Answer, Response};

use crate::jobs::lock;
use crate::node::Node;
use crate::platform::{AsyncRuntime, Instant, Moment, Platform};
use crate::store;
use crate::view::View;

/// From this [feature level](quorate_core::FEATURE_LEVEL) on, all members know the time.
const TIME: u32 = 2;

/// How long this node has led.
pub(crate) struct LeaderTime<I> {
    /// The clock counts from here.
    started: I,
    clock: Mutex<LeaderClock>,
    /// The term of the leader that this node has last asked for a read index, and how long that one had led.
    heard: Mutex<(u64, u64)>,
    /// Whether a tick is under way. There is one at a time, however slowly it is applied.
    is_telling: AtomicBool,
}

impl<I: Instant> LeaderTime<I> {
    pub(crate) fn new() -> Self {
        Self { started: I::now(), clock: Mutex::default(), heard: Mutex::default(), is_telling: AtomicBool::default() }
    }
}

impl<P: Platform> Node<P> {
    /// A command as the leader of `term` proposes it now.
    pub(crate) fn timed(&self, term: u64, command: Command) -> Command {
        Command { led_ns: self.knows_time().then(|| self.led_ns(term)), ..command }
    }

    /// Whether all members know the time. The clock must not count before: it would jump with the first command that has the time.
    fn knows_time(&self) -> bool {
        self.inner.store.feature_level() >= TIME
    }

    /// How long this node has led in this term, in nanoseconds.
    fn led_ns(&self, term: u64) -> u64 {
        let time = &self.inner.leaders.time;
        let now = Moment::<P>::now().saturating_duration_since(time.started);
        lock(&time.clock).read(term, now, self.confirmation_lasts())
    }

    /// How long this node has led in this term, in nanoseconds, if it still does and all members know the time.
    pub(crate) fn has_led(&self, term: u64) -> Option<u64> {
        let led_ns = self.knows_time().then(|| self.led_ns(term))?;
        // Asked last: the clock may have begun with a later term.
        (self.leads_in() == Some(term)).then_some(led_ns)
    }

    /// Takes the time from what a leader answers.
    pub(crate) fn hear(&self, answer: Answer) -> Response {
        if let (Response::ReadIndex(index), Some(led_ns)) = (&answer.response, answer.led_ns) {
            let mut heard = lock(&self.inner.leaders.time.heard);
            *heard = (*heard).max((index.term, led_ns));
        }
        answer.response
    }

    /// The state with the time by the leader of this term, which a quorum has just confirmed.
    pub(crate) fn with_time(&self, term: u64, view: store::View) -> View {
        let by_itself = self.has_led(term).map(|led_ns| (term, led_ns));
        let (term, led_ns) = by_itself.unwrap_or_else(|| *lock(&self.inner.leaders.time.heard));
        let now = view.time().heard(term, led_ns);
        View::new(view).read_at(now)
    }

    /// For so long after a quorum has confirmed a leader, its time counts.
    fn confirmation_lasts(&self) -> Duration {
        Duration::from_millis(self.inner.config.timing.election_timeout_max_ms())
    }

    /// While this node leads: notes when a quorum confirms it, and proposes a tick when the state waits for one.
    pub(crate) async fn keep_time(&self) {
        let every = Duration::from_millis(self.inner.config.timing.heartbeat_ms());
        let mut watch = self.inner.consensus.watch();
        while watch.until(|roles| roles.is_leader).await.is_ok() {
            // While writes are refused for want of space, nobody can renew anything.
            if self.knows_time()
                && !self.no_space_to_commit()
                && let Some((term, at)) = self.inner.consensus.progress().confirmed()
            {
                // First the time that the last confirmation covers.
                let led_ns = self.led_ns(term);
                let time = &self.inner.leaders.time;
                lock(&time.clock).confirm(term, at.saturating_duration_since(time.started));
                if self.inner.store.is_due(term, led_ns) && !time.is_telling.swap(true, Ordering::AcqRel) {
                    let node = self.clone();
                    self.spawn(async move {
                        // Whatever becomes of it: if the state still waits afterwards, there will be another one.
                        let _ = node.propose(term, Command::tick(), node.inner.config.request_timeout).await;
                        node.inner.leaders.time.is_telling.store(false, Ordering::Release);
                    });
                }
            }
            P::Runtime::sleep(every).await;
        }
    }
}
