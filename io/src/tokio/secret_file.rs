//! Reads the file of a peer token, a key or a certificate.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use crate::platform::security::PeerToken;

/// Many times the size of the public CA bundle.
const FILE_MIB_MAX: u64 = 4;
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
    read_up_to(path, FILE_MIB_MAX)
}

pub(super) fn read_up_to(path: &Path, mib_max: u64) -> Result<Vec<u8>, String> {
    let bytes_max = mib_max << 20;
    let mut bytes = Vec::new();
    match File::open(path).and_then(|file| file.take(bytes_max + 1).read_to_end(&mut bytes)) {
        Err(error) => Err(format!("{}: cannot be read: {error}", path.display())),
        Ok(count) if count as u64 > bytes_max => {
            Err(format!("{}: is larger than {mib_max} MiB: is it the right file?", path.display()))
        }
        Ok(_) => Ok(bytes),
    }
}
