//! Who has logged in, and who has administered what at this node.

use std::net::IpAddr;

use quorate::inside::Platform;
use quorate_kv::access::{Caller, NAME_BYTES_MAX};
use serde::Serialize;

use crate::service::{Error, Store};

const SUBJECT_BYTES_MAX: usize = 1024;

/// Takes the events. It must not wait.
pub(crate) trait Auditor: Send + Sync {
    fn record(&self, event: &Event<'_>);
}

/// One line of the audit log. It has no secret.
#[derive(Serialize)]
pub(crate) struct Event<'a> {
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

impl<P: Platform> Store<P> {
    /// A store keeps its first auditor.
    pub(crate) fn audit_to(&self, auditor: impl Auditor + 'static) {
        self.guard.auditor.get_or_init(|| Box::new(auditor));
    }

    pub(crate) fn is_audited(&self) -> bool {
        self.guard.auditor.get().is_some()
    }

    /// Notes what the caller does, once its outcome is known.
    pub(crate) fn audit_begin(&self, action: &str, subject: &str) -> Entry<P> {
        let error = Some("the outcome is unknown: the client has left".to_owned());
        Entry { store: self.clone(), action: action.to_owned(), subject: subject.to_owned(), error }
    }

    pub(super) fn audit(&self, user: Option<&str>, action: &str, subject: &str, error: Option<&str>) {
        let Some(auditor) = self.guard.auditor.get() else { return };
        auditor.record(&Event {
            node: self.node.name(),
            action: cut(action, SUBJECT_BYTES_MAX),
            subject: cut(subject, SUBJECT_BYTES_MAX),
            user: user.map(|name| cut(name, NAME_BYTES_MAX)),
            address: self.visitor.origin.address,
            by_node: *self.caller() == Caller::Node,
            ok: error.is_none(),
            error,
        });
    }
}

/// An event under way. It is noted when it is dropped, so a client cannot keep it out of the log by hanging up.
pub(crate) struct Entry<P: Platform> {
    store: Store<P>,
    action: String,
    subject: String,
    error: Option<String>,
}

impl<P: Platform> Entry<P> {
    pub(crate) fn end(mut self, error: Option<String>) {
        self.error = error;
    }

    /// Ends with the result of `work`.
    pub(crate) async fn around<T>(self, work: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
        let result = work.await;
        self.end(result.as_ref().err().map(ToString::to_string));
        result
    }
}

impl<P: Platform> Drop for Entry<P> {
    fn drop(&mut self) {
        self.store.audit(self.store.caller().name(), &self.action, &self.subject, self.error.as_deref());
    }
}

fn cut(text: &str, bytes_max: usize) -> &str {
    &text[..text.floor_char_boundary(bytes_max)]
}
