//! The summary and the warnings of an import.

use quorate_kv::api::KeyValue;

use crate::cli::common::pluralize;

/// etcd's default request size limit.
const REQUEST_BYTES_MAX: usize = 1536 << 10;

#[derive(Debug, Default)]
pub(super) struct ImportReport {
    pub(super) revision: i64,
    /// The source's revision when the import ended.
    pub(super) last_revision: i64,
    pub(super) keys: u64,
    /// Keys too large for any request to write again.
    pub(super) large_keys: u64,
    pub(super) leases: u64,
}

impl ImportReport {
    pub(super) fn count(&mut self, kv: &KeyValue) {
        self.keys += 1;
        self.large_keys += u64::from(kv.key.len() + kv.value.len() > REQUEST_BYTES_MAX);
    }

    pub(super) fn summary(&self) -> String {
        format!(
            "{} and {} at revision {}\n\
             not carried: the history (old values and deleted keys), users and roles, members, alarms\n\
             next: run `quorate restore` with this file on one node",
            pluralize(self.keys, "key"),
            pluralize(self.leases, "lease"),
            self.revision
        )
    }

    pub(super) fn warnings(&self) -> Vec<String> {
        let Self { revision, last_revision, large_keys, .. } = *self;
        let mut warnings = Vec::new();
        if last_revision != revision {
            warnings.push(format!(
                "the source was written to meanwhile: it is at revision {last_revision}, and the file has no change \
                 after {revision}. Unless only leases have expired, stop its clients and import again"
            ));
        }
        if large_keys > 0 {
            warnings.push(format!(
                "the file has {} of more than 1.5 MiB: clients can read such a value, but a request that writes it is \
                 too large",
                pluralize(large_keys, "value")
            ));
        }
        warnings
    }
}
