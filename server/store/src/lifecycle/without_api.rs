//! Replaces `frontend` in a build without the feature `api`. It acts like a frontend that has no listeners.

use std::sync::Arc;
use std::time::Duration;

use quorate::StartError;
use quorate_kv::auth::Caller;

use super::host::CertSource;
use super::settings::{BindError, Settings};
use crate::handle::Store;
use crate::observability::metrics::MetricsExporter;
use crate::service::memory::MemoryPool;
use crate::service::{ClientRates, RequestObserver, RequestPhase, RevisionWriter, SlowRequest, WriteEffect};

/// Has no values: there is no server for routes.
pub(crate) enum AppRoutes {}

pub(super) struct Frontend {
    request_log: Arc<EmptyRequestLog>,
}

impl Frontend {
    pub(super) fn new(settings: &Settings, _: Option<AppRoutes>) -> Result<Self, StartError> {
        Ok(Self { request_log: Arc::new(EmptyRequestLog { slow_threshold: settings.slow_threshold }) })
    }

    pub(super) async fn bind(
        &mut self,
        _: &mut Settings,
        _: &MemoryPool,
        _is_migrating: bool,
    ) -> Result<(), BindError> {
        Ok(())
    }

    pub(super) fn api_urls(&self) -> Vec<String> {
        Vec::new()
    }

    pub(super) fn observer(&self) -> Arc<dyn RequestObserver> {
        self.request_log.clone()
    }

    pub(super) fn certificates(&self) -> Option<CertSource> {
        None
    }

    pub(super) fn open(&mut self, _: &Store, _: &MetricsExporter) {}

    pub(super) fn stop(&self) {}

    pub(super) async fn stopped(&mut self) {}
}

/// Without an observer, this node would tell other members that it does not know its clients, not that it has none.
struct EmptyRequestLog {
    slow_threshold: Duration,
}

impl RequestObserver for EmptyRequestLog {
    fn record_key(&self, _: &[u8]) {}

    fn record_phase(&self, _: RequestPhase, _: Duration) {}

    fn record_forwarded(&self, _: u64) {}

    fn record_write(&self, _: Option<WriteEffect<'_>>, _: Option<&Arc<Caller>>) {}

    fn slow_threshold(&self) -> Duration {
        self.slow_threshold
    }

    fn slow_requests(&self) -> Vec<SlowRequest> {
        Vec::new()
    }

    fn clients(&self) -> Vec<ClientRates> {
        Vec::new()
    }

    fn writers(&self, _: &[u64]) -> Vec<RevisionWriter> {
        Vec::new()
    }
}
