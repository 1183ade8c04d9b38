//! The summary and the warnings of an import.

use std::path::Path;

use quorate_kv::api::KeyValue;
use quorate_kv::etcd::Summary;
use serde_json::json;

use crate::cli::commands::backup_file::large_values_warning;
use crate::cli::common::{Report, pluralize};

#[derive(Debug, Default)]
pub(super) struct ImportReport {
    pub(super) contents: Summary,
    /// The source's revision when the import ended.
    pub(super) last_revision: u64,
    pub(super) has_history: bool,
    /// Why the source sent no snapshot, so that only keys and leases were read.
    pub(super) no_snapshot: Option<&'static str>,
}

impl ImportReport {
    pub(super) fn count(&mut self, kv: &KeyValue) {
        self.contents.count_key(kv.key.len() + kv.value.len());
    }

    pub(super) fn of_file(&self, file: &Path) -> Report {
        let Summary { keys, leases, revision, users, roles, is_auth_enabled, .. } = self.contents;
        let name = file.display().to_string();
        let json = json!({
            "file": name, "revision": revision, "keys": keys, "leases": leases, "users": users, "roles": roles,
            "authentication": is_auth_enabled, "history": self.has_history, "warnings": self.warnings(),
        });
        let text = if name == "-" { self.summary() } else { format!("{name}: {}", self.summary()) };
        Report { text, json, raw: name }
    }

    fn summary(&self) -> String {
        let Summary { keys, leases, revision, users, roles, is_auth_enabled, .. } = self.contents;
        let history = if self.has_history { "" } else { "the history (old values and deleted keys), " };
        let (carried, auth) = match self.no_snapshot {
            Some(_) => (String::new(), "users and roles, "),
            None => {
                let status = if is_auth_enabled { "enabled" } else { "disabled" };
                (
                    format!(
                        "{} and {}; authentication is {status}\n",
                        pluralize(users, "user"),
                        pluralize(roles, "role")
                    ),
                    "",
                )
            }
        };
        format!(
            "{} and {} at revision {revision}\n{carried}\
             not carried: {history}{auth}members, alarms\n\
             next: run `quorate restore` with this file",
            pluralize(keys, "key"),
            pluralize(leases, "lease"),
        )
    }

    pub(super) fn warnings(&self) -> Vec<String> {
        let revision = self.contents.revision;
        let last_revision = self.last_revision;
        let written = (last_revision > revision).then(|| {
            format!(
                "the source was written to meanwhile: it is at revision {last_revision}, and the file has no change \
                 after {revision}. Unless only leases have expired, stop its clients and import again"
            )
        });
        let users = self.no_snapshot.map(|why| {
            if self.contents.is_auth_enabled {
                return format!(
                    "this file has no users and roles: {why}. Authentication stays enabled, so start the nodes that \
                     are restored from it with --root-password-file, or import again with --allow-open"
                );
            }
            format!(
                "AUTHENTICATION IS DISABLED in this file, and it has no users and roles: {why}. Every client can read \
                 and write a cluster that is restored from it, unless its nodes start with --root-password-file"
            )
        });
        written.into_iter().chain(large_values_warning(self.contents.large_keys)).chain(users).collect()
    }
}
