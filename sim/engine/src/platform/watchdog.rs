//! Ends a run whose application spins, blocks its thread or calls tokio. Otherwise the first two would never end, and
//! the third would fail with a message that does not mention the simulator.

use std::cell::OnceCell;
use std::future::poll_fn;
use std::panic::{self, PanicHookInfo};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Mutex, Once};
use std::time::Duration;

use futures_util::future::BoxFuture;
use madsim::task::NodeId;
use quorate::inside::lock;

use super::time::global_now;

/// More polls than this in a simulated second are a busy loop. A run with that many would take minutes.
pub(crate) const POLLS_PER_SECOND_MAX: u64 = 500_000;
/// A poll that takes this long in real time is taken to be endless.
pub(crate) const POLL_TIMEOUT: Duration = Duration::from_secs(10);
/// The timeout is counted in checks, so that it does not expire while a debugger has stopped the process.
const CHECKS: u32 = 100;

/// A part of the message with which tokio panics outside of its runtime.
const TOKIO_PANIC: &str = "context of a Tokio 1.x runtime";

thread_local! {
    /// Set on the thread of a watched run.
    static ACTIVITY: OnceCell<Arc<Mutex<Activity>>> = const { OnceCell::new() };
}

/// Why the watchdog has ended a run: the payload of its panic. Machines are given by their numbers.
#[derive(Debug)]
pub(crate) enum Misuse {
    /// Tasks keep running, and hardly any simulated time passes.
    Spins { machine: u32 },
    /// A poll does not return.
    Blocks { machine: u32 },
    /// A function that needs tokio's runtime was called at this location.
    CallsTokio { location: String },
}

/// What the thread of a run shares with the thread that waits for it.
#[derive(Default)]
struct Activity {
    polls: u64,
    /// The machine whose task is being polled.
    polling: Option<NodeId>,
    /// The current second of the run, and the polls in it.
    second: u64,
    polls_in_second: u64,
    /// The location of a call that has panicked for lack of tokio's runtime.
    tokio_call: Option<String>,
}

/// Calls `run` on a new thread, and waits for it. A thread that blocks cannot be ended, and is left behind.
///
/// # Panics
/// With a [`Misuse`], or with the panic of `run`.
pub(super) fn watch_thread<T: Send + 'static>(run: impl FnOnce() -> T + Send + 'static) -> T {
    install_panic_hook();
    let activity = Arc::<Mutex<Activity>>::default();
    let shared = activity.clone();
    let (running, ended) = mpsc::channel::<()>();
    let thread = std::thread::spawn(move || {
        let _running = running;
        ACTIVITY.with(|activity| drop(activity.set(shared)));
        run()
    });
    let mut last_polls = 0;
    let mut checks_in_poll = 0;
    while ended.recv_timeout(POLL_TIMEOUT / CHECKS) == Err(RecvTimeoutError::Timeout) {
        let Activity { polls, polling, .. } = *lock(&activity);
        checks_in_poll = if polls == last_polls { checks_in_poll + 1 } else { 0 };
        last_polls = polls;
        if let Some(node) = polling.filter(|_| checks_in_poll >= CHECKS) {
            end_run(Misuse::Blocks { machine: number_of(node) });
        }
    }
    thread.join().unwrap_or_else(|panic| {
        let tokio_call = lock(&activity).tokio_call.take();
        match tokio_call {
            Some(location) => end_run(Misuse::CallsTokio { location }),
            None => panic::resume_unwind(panic),
        }
    })
}

/// Counts the polls of a task, if its run is watched.
pub(super) fn watch_task<T: 'static>(mut task: BoxFuture<'static, T>) -> BoxFuture<'static, T> {
    let Some(activity) = current_activity() else { return task };
    Box::pin(poll_fn(move |cx| {
        let node = madsim::plugin::node();
        let polls_in_second = lock(&activity).begin_poll(node);
        if polls_in_second > POLLS_PER_SECOND_MAX {
            end_run(Misuse::Spins { machine: number_of(node) });
        }
        let polled = task.as_mut().poll(cx);
        lock(&activity).polling = None;
        polled
    }))
}

impl Activity {
    /// Returns the number of polls in the current second.
    fn begin_poll(&mut self, node: NodeId) -> u64 {
        let second = global_now() / 1_000_000_000;
        if second != self.second {
            self.second = second;
            self.polls_in_second = 0;
        }
        self.polling = Some(node);
        self.polls += 1;
        self.polls_in_second += 1;
        self.polls_in_second
    }
}

fn current_activity() -> Option<Arc<Mutex<Activity>>> {
    // The value may be gone if the thread is ending.
    ACTIVITY.try_with(|activity| activity.get().cloned()).ok().flatten()
}

/// Unwinds without the panic hook, which would print a second message.
fn end_run(misuse: Misuse) -> ! {
    panic::resume_unwind(Box::new(misuse))
}

/// madsim numbers its nodes as the world numbers its machines, but only prints the number.
fn number_of(node: NodeId) -> u32 {
    node.to_string().parse().unwrap_or(0)
}

/// Only a hook learns the location of a panic. This one passes all other panics on to the previous hook.
fn install_panic_hook() {
    static INSTALL: Once = Once::new();
    INSTALL.call_once(|| {
        let previous = panic::take_hook();
        panic::set_hook(Box::new(move |info| match current_activity().filter(|_| lacks_tokio(info)) {
            Some(activity) => lock(&activity).tokio_call = info.location().map(ToString::to_string),
            None => previous(info),
        }));
    });
}

fn lacks_tokio(info: &PanicHookInfo<'_>) -> bool {
    info.payload_as_str().is_some_and(|message| message.contains(TOKIO_PANIC))
}
