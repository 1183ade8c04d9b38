//! What an import tells the operator.

use std::time::Duration;

use quorate_kv::api::KeyValue;
use tokio::time::Instant;

use crate::task::frame::tell;

const PROGRESS_EVERY: Duration = Duration::from_secs(2);
/// The longest request of etcd's API, unless a flag has raised it.
const REQUEST_BYTES_MAX: usize = 1536 << 10;

/// What was read.
#[derive(Debug, Default)]
pub(super) struct Report {
    pub(super) revision: i64,
    /// The revision of the source at the end.
    pub(super) last_revision: i64,
    pub(super) keys: u64,
    /// Those that no request could write again.
    pub(super) large_keys: u64,
    pub(super) leases: u64,
}

impl Report {
    pub(super) fn count(&mut self, kv: &KeyValue) {
        self.keys += 1;
        self.large_keys += u64::from(kv.key.len() + kv.value.len() > REQUEST_BYTES_MAX);
    }

    pub(super) fn summary(&self) -> String {
        format!(
            "{} and {} at revision {}\n\
             not carried: the history (old values and deleted keys), users and roles, members, alarms\n\
             next: run `quorate restore` with this file on one node",
            counted(self.keys, "key"),
            counted(self.leases, "lease"),
            self.revision
        )
    }

    pub(super) fn warnings(&self) -> Vec<String> {
        let Self { revision, last_revision, large_keys, .. } = *self;
        let mut warnings = Vec::new();
        if last_revision != revision {
            warnings.push(format!(
                "the source was written to meanwhile: it is at revision {last_revision}, and the file has no change after \
                 {revision}. Unless only leases have expired, stop its clients and import again"
            ));
        }
        if large_keys > 0 {
            warnings.push(format!(
                "the file has {} of more than 1.5 MiB: clients can read such a value, but a request that writes it is too large",
                counted(large_keys, "value")
            ));
        }
        warnings
    }
}

/// A line at the first step, and then one every few seconds.
pub(super) struct Progress {
    things: &'static str,
    next: Instant,
}

impl Progress {
    pub(super) fn of(things: &'static str) -> Self {
        Self { things, next: Instant::now() }
    }

    pub(super) fn tell(&mut self, done: u64, all: u64) {
        if done < all && Instant::now() >= self.next {
            self.next = Instant::now() + PROGRESS_EVERY;
            tell(&format!("read {done} of {all} {}", self.things));
        }
    }
}

fn counted(count: u64, thing: &str) -> String {
    format!("{count} {thing}{}", if count == 1 { "" } else { "s" })
}
