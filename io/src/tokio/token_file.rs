//! Reads a peer token from a file.

use std::path::Path;

use super::tls::{BYTE_ORDER_MARK, read_file};
use crate::platform::security::PeerToken;

impl PeerToken {
    /// Reads the token from a file, without its byte order mark: see [`PeerToken::new`].
    ///
    /// # Errors
    /// The file cannot be read, or the token is too short.
    pub fn from_file(path: impl AsRef<Path>) -> Result<Self, String> {
        let path = path.as_ref();
        let secret = read_file(path).map_err(|error| error.to_string())?;
        Self::new(secret.strip_prefix(BYTE_ORDER_MARK).unwrap_or(&secret))
            .map_err(|why| format!("{}: {why}", path.display()))
    }
}
