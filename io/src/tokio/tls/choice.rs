//! The versions and ciphers that a listener offers.

use rustls::crypto::CryptoProvider;
use rustls::version::{TLS12, TLS13};
use rustls::{ConfigBuilder, ServerConfig, SupportedCipherSuite, WantsVerifier};

use super::error::TlsError;
use super::material::provider;

/// What a listener offers. The default is all that rustls has of TLS 1.3 and 1.2.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Choice {
    /// TLS 1.2 is refused.
    pub without_12: bool,
    /// TLS 1.3 is refused.
    pub without_13: bool,
    /// If there are any, TLS 1.2 has only the cipher suites with these names of IANA. Unknown ones are left out.
    pub suites_12: Vec<String>,
}

impl Choice {
    pub(super) fn builder(&self) -> Result<ConfigBuilder<ServerConfig, WantsVerifier>, TlsError> {
        let mut provider = CryptoProvider::clone(&provider());
        provider.cipher_suites.retain(|suite| self.has(*suite));
        let versions = [(&TLS13, self.without_13), (&TLS12, self.without_12)];
        let versions: Vec<_> = versions.into_iter().filter(|(_, is_out)| !is_out).map(|(version, _)| version).collect();
        ServerConfig::builder_with_provider(provider.into()).with_protocol_versions(&versions).map_err(|_| {
            TlsError("no cipher suite is left: allow TLS 1.3, or a suite of ECDHE with GCM or CHACHA20".to_owned())
        })
    }

    fn has(&self, suite: SupportedCipherSuite) -> bool {
        let name = format!("{:?}", suite.suite());
        // Go also has the names of CHACHA20 without their end.
        let is_it = |listed: &String| *listed == name || name == format!("{listed}_SHA256");
        suite.tls13().is_some() || self.suites_12.is_empty() || self.suites_12.iter().any(is_it)
    }
}
