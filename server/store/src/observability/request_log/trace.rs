//! Traces one request from its head to the start of its response. The trace is task-local.

use std::cell::{Cell, OnceCell};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use axum::http::{Method, Uri};
use futures_util::FutureExt;

use super::identity::ClientIdentity;
use super::slow::PhaseTimes;
use super::text::{printable, timestamp};
use crate::service::{PhaseTime, RequestPhase, SlowRequest};
use crate::util::percent;

/// A key is truncated to this length.
const KEY_BYTES_MAX: usize = 96;
/// Probes and administrative requests: they wait on purpose, or for causes that client requests already show.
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

/// The trace ends on drop.
pub(crate) struct RequestTrace {
    pub(super) caller: Arc<ClientIdentity>,
    /// `None` for a long-lived request.
    target: Option<(Method, Uri)>,
    started: Instant,
    pub(super) times: PhaseTimes,
    /// The key's first bytes, and its length.
    key: OnceCell<([u8; KEY_BYTES_MAX], usize)>,
    awaits_body: Cell<bool>,
    has_response: Cell<bool>,
}

/// Records that this task's request waits for its body. The time before that is not the client's fault.
pub(crate) fn body_awaited() {
    RequestTrace::current(|trace| {
        if !trace.awaits_body.replace(true) {
            trace.times.add_rest(RequestPhase::Other, trace.started.elapsed());
        }
    });
}

/// Records that this task's request has waited this long for the memory to read its body.
pub(crate) fn memory_awaited(time: Duration) {
    RequestTrace::current(|trace| trace.times.add(RequestPhase::Memory, time));
}

/// Records that the whole body of this task's request has arrived.
pub(crate) fn body_arrived() {
    RequestTrace::current(|trace| {
        if trace.awaits_body.replace(false) {
            trace.times.add_rest(RequestPhase::Body, trace.started.elapsed());
        }
    });
}

impl RequestTrace {
    pub(super) fn new(caller: Arc<ClientIdentity>, target: Option<(Method, Uri)>) -> Self {
        Self {
            caller,
            target,
            started: Instant::now(),
            times: PhaseTimes::default(),
            key: OnceCell::default(),
            awaits_body: Cell::default(),
            has_response: Cell::default(),
        }
    }

    /// Makes this trace current while `response` runs.
    pub(crate) fn scope<F: Future>(self, response: F) -> impl Future<Output = F::Output> {
        TRACE.scope(self, response.inspect(|_| Self::current(|trace| trace.has_response.set(true))))
    }

    /// Does nothing in a task that serves no request.
    pub(super) fn current(with: impl FnOnce(&Self)) {
        let _ = TRACE.try_with(with);
    }

    pub(super) fn record_key(&self, key: &[u8]) {
        self.key.get_or_init(|| {
            let mut first = [0; KEY_BYTES_MAX];
            let len = key.len().min(KEY_BYTES_MAX);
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
        let parts = self.times.list();
        let total_ms = PhaseTime::ms(total);
        let abandoned = !self.has_response.get();
        let waited = |it: &PhaseTime| format!("it waited {:.0} of {total_ms:.0} ms {}", it.ms, it.description());
        let end = if abandoned { "; then its client gave up" } else { "" };
        self.caller.slow.add(SlowRequest {
            time: timestamp(SystemTime::now()),
            node: self.caller.slow.node.clone(),
            request: printable(format!("{method} {target}").as_bytes()),
            key: self.key.get().map(|(first, len)| match first.get(..*len) {
                Some(whole) => percent::encode(whole),
                None => percent::encode(first) + "...",
            }),
            client: self.caller.address.to_string(),
            agent: self.caller.agent(),
            abandoned,
            total_ms,
            why: parts.first().map(waited).unwrap_or_default() + end,
            parts,
            log_index: self.times.log_index.get(),
            at_leader: None,
        });
    }
}

impl Drop for RequestTrace {
    fn drop(&mut self) {
        let (Some((method, uri)), threshold) = (&self.target, self.caller.slow.threshold) else { return };
        let total = self.started.elapsed();
        if total >= threshold && !threshold.is_zero() {
            self.report(method, uri, total);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::observability::request_log::slow::{REQUESTS_MAX, SlowLog};

    #[tokio::test]
    async fn slow_log_blames_the_client_only_after_the_body_was_awaited() {
        for (is_awaited, phase) in [(false, "other"), (true, "body")] {
            let log = Arc::new(SlowLog::new("n1", Duration::ZERO));
            let total = Duration::from_secs(1000);
            let trace = RequestTrace::new(ClientIdentity::new(([10, 0, 0, 7], 4000).into(), b"", log.clone()), None);
            let report = |trace: &RequestTrace| trace.report(&Method::PUT, &Uri::from_static("/kv/a"), total);
            trace.scope(async { (is_awaited.then(body_awaited), RequestTrace::current(report)) }).await;
            assert_eq!(log.requests()[0].parts[0].name, phase);
        }
    }

    #[test]
    fn slow_log_blames_the_longest_phase_and_keeps_the_latest_requests() {
        let total = Duration::from_millis(1000);
        let log = Arc::new(SlowLog::new("n1", total));
        let trace = RequestTrace::new(ClientIdentity::new(([10, 0, 0, 7], 4000).into(), b"", log.clone()), None);
        trace.times.add(RequestPhase::Quorum, Duration::from_millis(100));
        trace.times.add(RequestPhase::LogSync, Duration::from_millis(850));
        trace.has_response.set(true);
        for number in 0..=REQUESTS_MAX {
            trace.report(&Method::PUT, &format!("/kv/{number}").parse().expect("a path"), total);
        }
        let all = log.requests();
        assert_eq!((all.len(), &*all[0].request), (REQUESTS_MAX, "PUT /kv/200"));
        assert_eq!(all[0].why, "it waited 850 of 1000 ms for the disk to sync the log");
        let parts = Vec::from_iter(all[0].parts.iter().map(|phase| (&*phase.name, phase.ms)));
        assert_eq!(parts, [("log_sync", 850.0), ("quorum", 100.0), ("other", 50.0)]);
    }
}
