//! The TLS versions and cipher suites that a listener offers.

use rustls::crypto::CryptoProvider;
use rustls::version::{TLS12, TLS13};
use rustls::{ConfigBuilder, ServerConfig, SupportedCipherSuite, WantsVerifier};

use super::error::TlsError;
use super::material::provider;

/// The TLS versions and cipher suites of a listener. The default is all that rustls supports for TLS 1.3 and 1.2.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TlsPolicy {
    /// Rejects TLS 1.2.
    pub disable_tls12: bool,
    /// Rejects TLS 1.3.
    pub disable_tls13: bool,
    /// If not empty, the IANA names of the allowed TLS 1.2 cipher suites. Unknown names are ignored.
    pub tls12_suites: Vec<String>,
}

impl TlsPolicy {
    pub(super) fn builder(&self) -> Result<ConfigBuilder<ServerConfig, WantsVerifier>, TlsError> {
        let mut provider = CryptoProvider::clone(&provider());
        provider.cipher_suites.retain(|suite| self.allows(*suite));
        let versions = [(&TLS13, self.disable_tls13), (&TLS12, self.disable_tls12)];
        let versions: Vec<_> = versions.into_iter().filter(|(_, is_off)| !is_off).map(|(version, _)| version).collect();
        ServerConfig::builder_with_provider(provider.into()).with_protocol_versions(&versions).map_err(|_| {
            TlsError("no cipher suite is left: allow TLS 1.3, or a suite of ECDHE with GCM or CHACHA20".to_owned())
        })
    }

    fn allows(&self, suite: SupportedCipherSuite) -> bool {
        let name = format!("{:?}", suite.suite());
        // Go also accepts the CHACHA20 names without their suffix.
        let is_match = |listed: &String| *listed == name || name == format!("{listed}_SHA256");
        suite.tls13().is_some() || self.tls12_suites.is_empty() || self.tls12_suites.iter().any(is_match)
    }
}
