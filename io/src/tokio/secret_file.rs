//! Reads the file of a peer token, a key or a certificate.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use crate::platform::security::PeerToken;

/// Many times the size of the public CA bundle.
const FILE_BYTES_MAX: u64 = 4 << 20;
/// Some editors begin a UTF-8 file with this.
pub(super) const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

impl PeerToken {
    /// Reads the token from a file, without its byte order mark: see [`PeerToken::new`].
    ///
    /// # Errors
    /// The file cannot be read, or the token is too short.
    pub fn from_file(path: impl AsRef<Path>) -> Result<Self, String> {
        let path = path.as_ref();
        let secret = read(path)?;
        Self::new(secret.strip_prefix(BYTE_ORDER_MARK).unwrap_or(&secret))
            .map_err(|why| format!("{}: {why}", path.display()))
    }
}

/// Reads a whole file, up to the size limit.
pub(super) fn read(path: &Path) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    match File::open(path).and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)) {
        Err(error) => Err(format!("{}: cannot be read: {error}", path.display())),
        Ok(count) if count as u64 > FILE_BYTES_MAX => {
            Err(format!("{}: is larger than 4 MiB: is it the right file?", path.display()))
        }
        Ok(_) => Ok(bytes),
    }
}
