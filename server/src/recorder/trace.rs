//! One request, from its head until its answer begins. Whatever works for it finds it in its task.

use std::cell::{Cell, OnceCell};
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::http::{Method, Uri};
use futures_util::FutureExt;

use super::caller::Caller;
use super::slow::{Ended, Times};
use super::text::printable;
use crate::percent;
use crate::service::Part;

/// So much of a key is kept.
const KEY_BYTES_MAX: usize = 96;
/// Probes, and the work of operators: they wait on purpose, or for what the requests of clients show already.
const NEVER_SLOW: [&str; 11] = [
    "/cluster/",
    "/metrics",
    "/health",
    "/livez",
    "/readyz",
    "/etcdserverpb.Cluster/",
    "/etcdserverpb.Maintenance/",
    "/v3/cluster/",
    "/v3/maintenance/",
    "/v3beta/cluster/",
    "/v3beta/maintenance/",
];

tokio::task_local! {
    static TRACE: Trace;
}

/// See the [module](self). It ends when it is dropped.
pub(crate) struct Trace {
    caller: Arc<Caller>,
    /// `None` if it lasts as long as its client wants.
    target: Option<(Method, Uri)>,
    begun: Instant,
    times: Times,
    /// Its first bytes, and its length.
    key: OnceCell<([u8; KEY_BYTES_MAX], usize)>,
    awaits_body: Cell<bool>,
    is_answered: Cell<bool>,
}

/// The whole body of this task's request has arrived.
pub(crate) fn body_arrived() {
    Trace::current(|trace| {
        if trace.awaits_body.replace(false) {
            trace.times.add_rest(Part::Body, trace.begun.elapsed());
        }
    });
}

impl Trace {
    pub(super) fn new(caller: Arc<Caller>, target: Option<(Method, Uri)>, has_body: bool) -> Self {
        let (times, key, is_answered) = Default::default();
        Self { caller, target, begun: Instant::now(), times, key, awaits_body: has_body.into(), is_answered }
    }

    /// Follows the work for the request.
    pub(crate) fn follow<F: Future>(self, answer: F) -> impl Future<Output = F::Output> {
        TRACE.scope(self, answer.inspect(|_| Self::current(|trace| trace.is_answered.set(true))))
    }

    /// Does nothing in a task that works for no request.
    pub(super) fn current(with: impl FnOnce(&Self)) {
        let _ = TRACE.try_with(with);
    }

    pub(super) fn caller(&self) -> &Arc<Caller> {
        &self.caller
    }

    pub(super) fn spent(&self, part: Part, time: Duration) {
        self.times.add(part, time);
    }

    pub(super) fn forwarded(&self, log_index: u64) {
        self.times.log_index.set(Some(log_index));
    }

    pub(super) fn about(&self, key: &[u8]) {
        self.key.get_or_init(|| {
            let (mut first, len) = ([0; KEY_BYTES_MAX], key.len().min(KEY_BYTES_MAX));
            first[..len].copy_from_slice(&key[..len]);
            (first, key.len())
        });
    }

    #[cold]
    fn report(&self, method: &Method, uri: &Uri, total: Duration) {
        if NEVER_SLOW.iter().any(|path| uri.path().starts_with(path)) {
            return;
        }
        self.times.add_rest(if self.awaits_body.get() { Part::Body } else { Part::Other }, total);
        let target = uri.path_and_query().map_or("", |target| target.as_str());
        self.caller.slow.add(Ended {
            request: printable(format!("{method} {target}").as_bytes()),
            key: self.key.get().map(|(first, len)| match first.get(..*len) {
                Some(whole) => percent::encode(whole),
                None => percent::encode(first) + "...",
            }),
            client: self.caller.address,
            agent: self.caller.agent(),
            is_answered: self.is_answered.get(),
            total,
            times: &self.times,
        });
    }
}

impl Drop for Trace {
    fn drop(&mut self) {
        let (Some((method, uri)), after) = (&self.target, self.caller.slow.after()) else { return };
        let total = self.begun.elapsed();
        if total >= after && !after.is_zero() {
            self.report(method, uri, total);
        }
    }
}
