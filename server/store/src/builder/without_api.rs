//! Replaces `serve.rs` in a build without the feature `api`.
//!
//! Programs could set `default-features = false` before there were default features, so these calls still compile. The
//! deprecation lets the compiler warn of them.

use quorate::TlsFiles;

use super::Builder;
use crate::lifecycle::missing_feature;

impl Builder {
    /// Makes [`start`](Self::start) fail.
    #[deprecated(note = "enable the feature `api` of quorate-store, or the node will not start")]
    pub fn serve(self, _address: impl AsRef<str>) -> Self {
        self.reject("Builder::serve")
    }

    /// Makes [`start`](Self::start) fail.
    #[deprecated(note = "enable the feature `api` of quorate-store, or the node will not start")]
    pub fn serve_metrics(self, _address: impl AsRef<str>) -> Self {
        self.reject("Builder::serve_metrics")
    }

    /// Makes [`start`](Self::start) fail.
    #[deprecated(note = "enable the feature `api` of quorate-store, or the node will not start")]
    pub fn tls(self, _files: TlsFiles) -> Self {
        self.reject("Builder::tls")
    }

    fn reject(mut self, setting: &str) -> Self {
        self.error.get_or_insert(missing_feature(setting, "api"));
        self
    }
}
