//! The encryption keys of an archive, as the user gives them.

use std::fmt;

/// The age keys of a bucket. Without any, objects are not encrypted.
#[derive(Clone, Default)]
pub(crate) struct Keys {
    /// Public keys (`age1...`). Each of them can decrypt the objects that are written.
    pub(crate) recipients: Vec<String>,
    /// The contents of identity files, as `age-keygen` writes them.
    pub(crate) identities: Vec<String>,
}

impl fmt::Debug for Keys {
    /// Prints only counts, because a recipient may be a secret key that was given by mistake.
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("Keys")
            .field("recipients", &self.recipients.len())
            .field("identities", &self.identities.len())
            .finish()
    }
}
