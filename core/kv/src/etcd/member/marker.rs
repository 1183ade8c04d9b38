//! The marker: a text file in the place of etcd's database, `member/snap/db`.
//!
//! etcd cannot open it, so it fails to start. A node that was never migrated has a marker, too: programs such as k0s
//! take the file as the sign that a member has joined.

/// Every marker starts with this.
const MARKER: &str = "This is not an etcd database. Quorate keeps its data in the directory above member/.\n";
/// Follows it in a sealed directory.
const MIGRATED: &str = "The data was migrated from etcd, and has changed since. etcd's files here are outdated.\n";
/// Precedes the generation, in hexadecimal.
const GENERATION: &str = "Generation ";
/// bbolt takes a short file for a new database, or maps more than the file has.
const MARKER_BYTES: usize = 16 << 10;
/// The text of a marker fits into this many bytes.
pub(super) const TEXT_BYTES_MAX: usize = 256;

/// Whether a file that starts with these bytes is the marker in the place of etcd's database.
pub fn is_marker(start: &[u8]) -> bool {
    start.starts_with(MARKER.as_bytes())
}

/// What a marker says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Marker {
    /// Whether it has replaced etcd's database.
    pub(super) is_migrated: bool,
    /// See [`stamp`](super::stamp); 0 for none.
    pub(super) generation: u64,
}

impl Marker {
    /// The marker that seals a directory.
    pub(super) const SEAL: Self = Self { is_migrated: true, generation: 0 };

    /// `None` if the file that starts with these bytes is no marker.
    pub(super) fn decode(start: &[u8]) -> Option<Self> {
        let text = String::from_utf8_lossy(start.strip_prefix(MARKER.as_bytes())?);
        let generation = text.lines().find_map(|line| u64::from_str_radix(line.strip_prefix(GENERATION)?, 16).ok());
        Some(Self { is_migrated: text.starts_with(MIGRATED), generation: generation.unwrap_or(0) })
    }

    pub(super) fn encode(self) -> Vec<u8> {
        let mut text = MARKER.to_owned();
        if self.is_migrated {
            text.push_str(MIGRATED);
        }
        if self.generation != 0 {
            text.push_str(&format!("{GENERATION}{:016x}", self.generation));
        }
        assert!(text.len() < TEXT_BYTES_MAX, "a reader must see the whole text");
        let mut bytes = text.into_bytes();
        bytes.resize(MARKER_BYTES, b'\n');
        bytes
    }
}
