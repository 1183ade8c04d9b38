//! Audit events: logins and administrative operations at this node.

use std::net::IpAddr;

use quorate_kv::auth::{Caller, NAME_BYTES_MAX};
use serde::Serialize;

use crate::service::{Result, Service};

const SUBJECT_BYTES_MAX: usize = 1024;

/// A sink for audit events. It must not block.
pub trait Auditor: Send + Sync {
    fn record(&self, event: &AuditEvent<'_>);

    /// Waits briefly until all events are written.
    fn flush(&self);
}

/// One line of the audit log. It contains no secrets.
#[derive(Serialize)]
pub struct AuditEvent<'a> {
    node: &'a str,
    action: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    subject: &'a str,
    user: Option<&'a str>,
    address: Option<IpAddr>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    by_node: bool,
    ok: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<&'a str>,
}

impl Service {
    /// Only the first call has an effect.
    pub(crate) fn set_auditor(&self, auditor: Box<dyn Auditor>) {
        self.auth.auditor.get_or_init(|| auditor);
    }

    pub(crate) fn flush_audit(&self) {
        self.auth.auditor.get().inspect(|auditor| auditor.flush());
    }

    pub(crate) fn is_audited(&self) -> bool {
        self.auth.auditor.get().is_some()
    }

    /// Starts an event that is recorded once its outcome is known.
    pub(crate) fn start_audit(&self, action: &str, subject: &str) -> PendingAudit {
        let error = Some("the outcome is unknown: the client has left".to_owned());
        PendingAudit { store: self.clone(), action: action.to_owned(), subject: subject.to_owned(), error }
    }

    pub(super) fn audit(&self, user: Option<&str>, action: &str, subject: &str, error: Option<&str>) {
        let Some(auditor) = self.auth.auditor.get() else { return };
        auditor.record(&AuditEvent {
            node: self.node.name(),
            action: truncate(action, SUBJECT_BYTES_MAX),
            subject: truncate(subject, SUBJECT_BYTES_MAX),
            user: user.map(|name| truncate(name, NAME_BYTES_MAX)),
            address: self.context.origin.address,
            by_node: *self.caller() == Caller::Node,
            ok: error.is_none(),
            error,
        });
    }
}

/// An event in flight. It is recorded on drop, so a client cannot avoid the audit log by disconnecting.
pub(crate) struct PendingAudit {
    store: Service,
    action: String,
    subject: String,
    error: Option<String>,
}

impl PendingAudit {
    pub(crate) fn finish(mut self, error: Option<String>) {
        self.error = error;
    }

    /// Finishes with the result of `work`.
    pub(crate) async fn finish_with<T>(self, work: impl Future<Output = Result<T>>) -> Result<T> {
        let result = work.await;
        self.finish(result.as_ref().err().map(ToString::to_string));
        result
    }
}

impl Drop for PendingAudit {
    fn drop(&mut self) {
        self.store.audit(self.store.caller().name(), &self.action, &self.subject, self.error.as_deref());
    }
}

fn truncate(text: &str, bytes_max: usize) -> &str {
    &text[..text.floor_char_boundary(bytes_max)]
}
