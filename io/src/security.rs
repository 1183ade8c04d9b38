//! The settings that keep strangers out: certificates, a shared token, and how strictly they are demanded.

use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;

/// A shorter token could be guessed by someone who has recorded one handshake.
const TOKEN_BYTES_MIN: usize = 16;

/// The PEM files of one end of TLS connections. They are read again when they change.
///
/// ```
/// quorate::TlsFiles::new("tls/n1.pem", "tls/n1-key.pem").trust("tls/ca.pem");
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TlsFiles {
    /// The own certificate, followed by those of intermediate CAs, if there are any.
    pub cert: PathBuf,
    /// Its private key, not encrypted: PKCS#8, PKCS#1 or SEC1.
    pub key: PathBuf,
    /// The CAs whose certificates are accepted from the other end. All in the file are trusted together.
    pub trusted_ca: Option<PathBuf>,
}

impl TlsFiles {
    /// A certificate and its key.
    pub fn new(cert: impl Into<PathBuf>, key: impl Into<PathBuf>) -> Self {
        Self { cert: cert.into(), key: key.into(), trusted_ca: None }
    }

    /// Accepts certificates of the CAs in this file.
    #[must_use]
    pub fn trust(self, ca_bundle: impl Into<PathBuf>) -> Self {
        Self { trusted_ca: Some(ca_bundle.into()), ..self }
    }
}

/// How strictly a node demands TLS of its peers or, if it has no certificate, the token. A running cluster gets either without a
/// stop: restart one node after the other with `Accept`, then with `Prefer`, then with `Require`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum PeerMode {
    /// Takes connections with and without it, and dials without it.
    Accept,
    /// Takes connections with and without it, and dials with it.
    Prefer,
    /// Takes and dials only connections with it.
    #[default]
    Require,
}

impl fmt::Display for PeerMode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Accept => "accept",
            Self::Prefer => "prefer",
            Self::Require => "require",
        })
    }
}

impl FromStr for PeerMode {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let found = [Self::Accept, Self::Prefer, Self::Require].into_iter().find(|mode| mode.to_string() == text);
        found.ok_or_else(|| format!("{text:?} is no mode: use accept, prefer or require"))
    }
}

/// A secret that all nodes of a cluster share. Peers prove to each other that they know it, and never send it. It neither encrypts
/// their traffic nor keeps it from being changed on the way: that takes TLS.
///
/// ```
/// let token = quorate::PeerToken::new("kDq1v0lS7mXo4TzBf9wYc2Ne").unwrap();
/// assert_eq!(format!("{token:?}"), "PeerToken(..)");
/// ```
#[derive(Clone)]
pub struct PeerToken(Vec<u8>);

impl PeerToken {
    /// A token of these bytes, without white space at their ends. They should be random.
    ///
    /// # Errors
    /// There are fewer than 16 of them.
    pub fn new(secret: impl AsRef<[u8]>) -> Result<Self, String> {
        let secret = secret.as_ref().trim_ascii();
        if secret.len() < TOKEN_BYTES_MIN {
            return Err(format!(
                "a peer token needs at least {TOKEN_BYTES_MIN} bytes: make one with `head -c 32 /dev/urandom | base64`"
            ));
        }
        Ok(Self(secret.to_vec()))
    }

    pub(crate) fn secret(&self) -> &[u8] {
        &self.0
    }
}

impl fmt::Debug for PeerToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PeerToken(..)")
    }
}
