//! One request, from its head until its answer begins. Whatever works for it finds it in its task.

use std::cell::{Cell, OnceCell};
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::http::{Method, Uri};
use futures_util::FutureExt;

use super::identity::ClientIdentity;
use super::slow::{FinishedRequest, PhaseTimes};
use super::text::printable;
use crate::service::RequestPhase;
use crate::util::percent;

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
    static TRACE: RequestTrace;
}

/// See the [module](self). It ends when it is dropped.
pub(crate) struct RequestTrace {
    caller: Arc<ClientIdentity>,
    /// `None` if it lasts as long as its client wants.
    target: Option<(Method, Uri)>,
    started: Instant,
    times: PhaseTimes,
    /// Its first bytes, and its length.
    key: OnceCell<([u8; KEY_BYTES_MAX], usize)>,
    awaits_body: Cell<bool>,
    has_response: Cell<bool>,
}

/// The whole body of this task's request has arrived.
pub(crate) fn body_arrived() {
    RequestTrace::current(|trace| {
        if trace.awaits_body.replace(false) {
            trace.times.add_rest(RequestPhase::Body, trace.started.elapsed());
        }
    });
}

impl RequestTrace {
    pub(super) fn new(caller: Arc<ClientIdentity>, target: Option<(Method, Uri)>, has_body: bool) -> Self {
        let (times, key, has_response) = Default::default();
        Self { caller, target, started: Instant::now(), times, key, awaits_body: has_body.into(), has_response }
    }

    /// Follows the work for the request.
    pub(crate) fn scope<F: Future>(self, response: F) -> impl Future<Output = F::Output> {
        TRACE.scope(self, response.inspect(|_| Self::current(|trace| trace.has_response.set(true))))
    }

    /// Does nothing in a task that works for no request.
    pub(super) fn current(with: impl FnOnce(&Self)) {
        let _ = TRACE.try_with(with);
    }

    pub(super) fn caller(&self) -> &Arc<ClientIdentity> {
        &self.caller
    }

    pub(super) fn record_phase(&self, phase: RequestPhase, time: Duration) {
        self.times.add(phase, time);
    }

    pub(super) fn record_forwarded(&self, log_index: u64) {
        self.times.log_index.set(Some(log_index));
    }

    pub(super) fn record_key(&self, key: &[u8]) {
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
        self.times.add_rest(if self.awaits_body.get() { RequestPhase::Body } else { RequestPhase::Other }, total);
        let target = uri.path_and_query().map_or("", |target| target.as_str());
        self.caller.slow.add(FinishedRequest {
            request: printable(format!("{method} {target}").as_bytes()),
            key: self.key.get().map(|(first, len)| match first.get(..*len) {
                Some(whole) => percent::encode(whole),
                None => percent::encode(first) + "...",
            }),
            client: self.caller.address,
            agent: self.caller.agent(),
            has_response: self.has_response.get(),
            total,
            times: &self.times,
        });
    }
}

impl Drop for RequestTrace {
    fn drop(&mut self) {
        let (Some((method, uri)), threshold) = (&self.target, self.caller.slow.threshold()) else { return };
        let total = self.started.elapsed();
        if total >= threshold && !threshold.is_zero() {
            self.report(method, uri, total);
        }
    }
}
