//! Restricts the other endpoint to certificates with certain names, where a CA also signs for others.

use super::certificate::Certificate;
use crate::platform::security::TlsFiles;

/// An empty list allows all names.
#[derive(Clone, Debug, Default)]
pub(super) struct AllowedNames {
    common_names: Vec<String>,
    hosts: Vec<String>,
}

impl AllowedNames {
    pub(super) fn of(files: &TlsFiles) -> Self {
        Self { common_names: files.allowed_common_names.clone(), hosts: files.allowed_hosts.clone() }
    }

    pub(super) fn allows_all(&self) -> bool {
        self.common_names.is_empty() && self.hosts.is_empty()
    }

    /// The error continues a sentence about the certificate.
    pub(super) fn check(&self, certificate: &Certificate) -> Result<(), String> {
        // As in Go, a missing common name is an empty one.
        let common_name = certificate.common_name.as_deref().unwrap_or_default();
        if !self.common_names.is_empty() && !self.common_names.iter().any(|allowed| allowed == common_name) {
            return Err(format!(
                "is not allowed: its common name {common_name:?} is none of {:?}; allow that name, or use another \
                 certificate",
                self.common_names
            ));
        }
        let is_valid_for = |host: &String| !host.is_empty() && certificate.is_valid_for(host);
        if !self.hosts.is_empty() && !self.hosts.iter().any(is_valid_for) {
            return Err(format!(
                "is not allowed: it is valid for {}, and for none of {:?}; allow one of its hosts, or use another \
                 certificate",
                certificate.listed_names().escape_debug(),
                self.hosts
            ));
        }
        Ok(())
    }
}
