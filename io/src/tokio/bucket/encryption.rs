//! Writes and reads objects in the age format (<https://age-encryption.org/v1>).

use std::io::{self, BufReader, Cursor, ErrorKind, Read, Write};
use std::panic::{self, AssertUnwindSafe};

use age::{DecryptError, Decryptor, Encryptor, Identity, IdentityFile, Recipient};

use super::keys::Keys;

/// The start of an age file of any version.
const MAGIC: &[u8] = b"age-encryption.org/";
/// The start of the last line of a header.
const HEADER_MAC: &[u8] = b"\n--- ";
/// The age crate reads a header of any size into memory.
const HEADER_BYTES_MAX: u64 = 128 << 10;
/// A post-quantum recipient takes 1.6 KB of the header.
const RECIPIENTS_MAX: usize = 64;

/// Parsed keys.
pub(super) struct Encryption {
    recipients: Vec<Box<dyn Recipient + Send + Sync>>,
    identities: Vec<Box<dyn Identity + Send + Sync>>,
}

impl Encryption {
    /// No error repeats a key: any of them may be a secret one.
    pub(super) fn new(keys: &Keys) -> Result<Self, String> {
        if keys.recipients.len() > RECIPIENTS_MAX {
            return Err(format!("an archive can have at most {RECIPIENTS_MAX} recipients; remove some"));
        }
        let mut encryption = Self { recipients: Vec::new(), identities: Vec::new() };
        for (number, text) in (1..).zip(&keys.recipients) {
            let recipient = parse_recipient(text.trim()).map_err(|why| format!("recipient {number} {why}"))?;
            encryption.recipients.push(recipient);
        }
        for (number, text) in (1..).zip(&keys.identities) {
            let identities = parse_identities(text).map_err(|why| format!("identity file {number} {why}"))?;
            encryption.identities.extend(identities);
        }
        if !encryption.recipients.is_empty() {
            // The age crate panics on an X25519 key of low order, such as a placeholder of zeros.
            let trial = panic::catch_unwind(AssertUnwindSafe(|| encryption.encryptor()));
            let trial = trial.map_err(|_| "a recipient is not a usable key; create one with `age-keygen`")?;
            trial.map_err(|error| error.to_string())?;
        }
        Ok(encryption)
    }

    /// Encrypts to `output` what `write` writes. Without recipients, the bytes are passed through.
    pub(super) fn encrypt(
        &self,
        output: &mut dyn Write,
        write: impl FnOnce(&mut dyn Write) -> io::Result<()>,
    ) -> io::Result<()> {
        if self.recipients.is_empty() {
            return write(output);
        }
        let mut writer = self.encryptor()?.wrap_output(output)?;
        write(&mut writer)?;
        writer.finish()?;
        Ok(())
    }

    /// Decrypts an age file. Anything else is passed through.
    pub(super) fn decrypt<'a>(&self, mut input: Box<dyn Read + 'a>) -> io::Result<Box<dyn Read + 'a>> {
        let mut head = Vec::new();
        input.by_ref().take(HEADER_BYTES_MAX).read_to_end(&mut head)?;
        if !head.starts_with(MAGIC) {
            return Ok(Box::new(Cursor::new(head).chain(input)));
        }
        if !contains_whole_header(&head) {
            return Err(corrupt());
        }
        let input = BufReader::new(Cursor::new(head).chain(Ciphertext(input)));
        let decryptor = Decryptor::new_buffered(input).map_err(header_error)?;
        if self.identities.is_empty() {
            let why = "it is encrypted, and no identity was given; give the identity file with the secret key";
            return Err(io::Error::new(ErrorKind::PermissionDenied, why));
        }
        let identities = self.identities.iter().map(|identity| identity.as_ref() as &dyn Identity);
        let reader = decryptor.decrypt(identities).map_err(header_error)?;
        Ok(Box::new(Plaintext(reader)))
    }

    fn encryptor(&self) -> io::Result<Encryptor> {
        let recipients = self.recipients.iter().map(|recipient| recipient.as_ref() as &dyn Recipient);
        Encryptor::with_recipients(recipients).map_err(|_| {
            io::Error::other("age refuses these recipients; use only post-quantum keys (age1pq1...), or none of them")
        })
    }
}

#[allow(deprecated, reason = "age-keygen creates X25519 keys by default, and before version 1.3 no others")]
fn parse_recipient(text: &str) -> Result<Box<dyn Recipient + Send + Sync>, &'static str> {
    if let Ok(recipient) = text.parse::<age::x25519::Recipient>() {
        return Ok(Box::new(recipient));
    }
    if let Ok(recipient) = text.parse::<age::pq::Recipient>() {
        return Ok(Box::new(recipient));
    }
    if text.to_ascii_uppercase().contains("AGE-SECRET-KEY-") {
        return Err("is a secret key, which a node must not have; give the public key, which `age-keygen -y` prints");
    }
    Err("is not an age public key; give the key (age1...) that `age-keygen` prints")
}

fn parse_identities(text: &str) -> Result<Vec<Box<dyn Identity + Send + Sync>>, &'static str> {
    const INVALID: &str = "has a line that is neither a comment nor an age secret key (AGE-SECRET-KEY-...); \
                           give the file that `age-keygen` wrote, without a passphrase";
    // Some editors begin a UTF-8 file with a byte order mark.
    let text = text.trim_start_matches('\u{feff}').trim();
    let file = IdentityFile::from_buffer(text.as_bytes()).map_err(|_| INVALID)?;
    let identities = file.into_identities().map_err(|_| INVALID)?;
    if identities.is_empty() {
        return Err("contains no secret key; give the file that `age-keygen` wrote");
    }
    Ok(identities)
}

fn contains_whole_header(head: &[u8]) -> bool {
    let mac_line = head.windows(HEADER_MAC.len()).position(|window| window == HEADER_MAC);
    mac_line.is_some_and(|start| head[start + HEADER_MAC.len()..].contains(&b'\n'))
}

fn header_error(error: DecryptError) -> io::Error {
    match error {
        DecryptError::NoMatchingKeys => io::Error::new(
            ErrorKind::PermissionDenied,
            "none of the identities opens it, or its header is altered; give the identity file of a recipient that it \
             was encrypted to",
        ),
        DecryptError::Io(error) => payload_error(error),
        _ => corrupt(),
    }
}

/// A failure of the storage is not corruption, whatever its kind.
fn payload_error(error: io::Error) -> io::Error {
    match error.downcast::<StorageFailure>() {
        Ok(failure) => failure.0,
        Err(_) => corrupt(),
    }
}

fn corrupt() -> io::Error {
    io::Error::new(ErrorKind::InvalidData, "it cannot be decrypted, because it is truncated or altered")
}

/// An error of the storage on its way through the age crate.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct StorageFailure(io::Error);

/// Marks the errors of the storage.
struct Ciphertext<R>(R);

impl<R: Read> Read for Ciphertext<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.read(buffer).map_err(|error| io::Error::new(error.kind(), StorageFailure(error)))
    }
}

/// Reports all unmarked errors as corruption.
struct Plaintext<R>(R);

impl<R: Read> Read for Plaintext<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.read(buffer).map_err(payload_error)
    }
}
