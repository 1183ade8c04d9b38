//! Peer authentication settings: TLS certificates, a shared token, and how strictly they are enforced.

use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;

/// A shorter token could be brute-forced from one recorded handshake.
const TOKEN_BYTES_MIN: usize = 16;

/// The PEM files of a TLS endpoint. They are reloaded when they change.
///
/// ```
/// quorate::TlsFiles::new("tls/n1.pem", "tls/n1-key.pem").trust("tls/ca.pem");
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TlsFiles {
    /// The endpoint's certificate, followed by any intermediate CAs.
    pub cert: PathBuf,
    /// The unencrypted private key: PKCS#8, PKCS#1 or SEC1.
    pub key: PathBuf,
    /// The CAs that verify the other endpoint. All CAs in the file are trusted.
    pub trusted_ca: Option<PathBuf>,
    /// The certificate revocation lists (CRLs) for the other endpoint: see [`TlsFiles::revoke`].
    pub crl: Option<PathBuf>,
    /// If not empty, the other endpoint's certificate must have one of these common names.
    pub allowed_common_names: Vec<String>,
    /// If not empty, the other endpoint's certificate must be valid for one of these host names or IP addresses.
    pub allowed_hosts: Vec<String>,
    /// The certificate and key with which a node dials its peers, if they differ from `cert` and `key`. If that
    /// certificate is a client's, the node also accepts client certificates from its peers.
    pub peer_client: Option<(PathBuf, PathBuf)>,
}

impl TlsFiles {
    /// A certificate and its key.
    pub fn new(cert: impl Into<PathBuf>, key: impl Into<PathBuf>) -> Self {
        Self {
            cert: cert.into(),
            key: key.into(),
            trusted_ca: None,
            crl: None,
            allowed_common_names: Vec::new(),
            allowed_hosts: Vec::new(),
            peer_client: None,
        }
    }

    /// Trusts the CAs in this file.
    #[must_use]
    pub fn trust(self, ca_bundle: impl Into<PathBuf>) -> Self {
        Self { trusted_ca: Some(ca_bundle.into()), ..self }
    }

    /// Rejects the certificates whose serial numbers are in this file of revocation lists, in PEM or DER. The lists'
    /// issuers, signatures and dates are not checked. While the file is invalid, all certificates are rejected.
    ///
    /// ```
    /// quorate::TlsFiles::new("tls/n1.pem", "tls/n1-key.pem").trust("tls/ca.pem").revoke("tls/ca.crl");
    /// ```
    #[must_use]
    pub fn revoke(self, crl: impl Into<PathBuf>) -> Self {
        Self { crl: Some(crl.into()), ..self }
    }
}

/// How strictly a node enforces TLS between peers or, without a certificate, the token. To enable either without
/// downtime, do rolling restarts with `Accept`, then `Prefer`, then `Require`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum PeerMode {
    /// Accepts protected and unprotected connections, and dials unprotected.
    Accept,
    /// Accepts protected and unprotected connections, and dials protected.
    Prefer,
    /// Accepts and dials only protected connections.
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
        found.ok_or_else(|| format!("{text:?} is not a mode: use accept, prefer or require"))
    }
}

/// A secret that all nodes of a cluster share. Peers prove that they know it without sending it. It provides neither
/// encryption nor integrity: that takes TLS.
///
/// ```
/// let token = quorate::PeerToken::new("kDq1v0lS7mXo4TzBf9wYc2Ne").unwrap();
/// assert_eq!(format!("{token:?}"), "PeerToken(..)");
/// ```
#[derive(Clone)]
pub struct PeerToken {
    secret: Vec<u8>,
    /// Other tokens that a dialling peer may prove.
    extra: Vec<Vec<u8>>,
}

impl PeerToken {
    /// A token of these bytes, which should be random. Leading and trailing whitespace is trimmed.
    ///
    /// # Errors
    /// The token is shorter than 16 bytes.
    pub fn new(secret: impl AsRef<[u8]>) -> Result<Self, String> {
        let secret = secret.as_ref().trim_ascii();
        if secret.len() < TOKEN_BYTES_MIN {
            return Err(format!(
                "a peer token needs at least {TOKEN_BYTES_MIN} bytes: make one with `head -c 32 /dev/urandom | base64`"
            ));
        }
        Ok(Self { secret: secret.to_vec(), extra: Vec::new() })
    }

    /// Also accepts peers that dial with `extra`. The node still dials with this token. To rotate a token, do rolling
    /// restarts with `old.accepting(new)`, then `new.accepting(old)`, then `new`.
    ///
    /// ```
    /// use quorate::PeerToken;
    ///
    /// let old = PeerToken::new("kDq1v0lS7mXo4TzBf9wYc2Ne").unwrap();
    /// let new = PeerToken::new("R8uGh3pLz6AaW1dVxC5nJt0y").unwrap();
    /// quorate::NodeConfig::durable("n1", "data/n1").peer_token(old.accepting(new));
    /// ```
    #[must_use]
    pub fn accepting(mut self, extra: Self) -> Self {
        self.extra.push(extra.secret);
        self.extra.extend(extra.extra);
        self
    }

    /// The token with which this node dials.
    pub(crate) fn secret(&self) -> &[u8] {
        &self.secret
    }

    /// The tokens that a dialling peer may prove, this node's own first.
    pub(crate) fn accepted(&self) -> impl Iterator<Item = &[u8]> {
        std::iter::once(&self.secret).chain(&self.extra).map(Vec::as_slice)
    }
}

impl fmt::Debug for PeerToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PeerToken(..)")
    }
}
