//! The files of a CA. Nodes may read them at any time, so each is replaced atomically.

use std::ffi::OsStr;
use std::fmt::Display;
use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};

use quorate::inside::tls::Certificate;
use rcgen::KeyPair;

use crate::cli::commands::atomic_file::AtomicFile;
use crate::cli::common::{AdminError, CmdResult, cert_files_in};
use crate::client::CertFiles;

/// A directory, locked against concurrent `quorate tls` commands.
pub(super) struct TlsDir {
    path: PathBuf,
    _lock: File,
}

impl TlsDir {
    pub(super) fn create(path: &Path) -> CmdResult<Self> {
        DirBuilder::new().recursive(true).mode(0o700).create(path).map_err(path_error(path))?;
        Self::open(path)
    }

    pub(super) fn open(path: &Path) -> CmdResult<Self> {
        let lock = File::open(path).map_err(|error| {
            AdminError::new(format!("{}: {error}; set --dir to a directory of `quorate tls init`", path.display()))
        })?;
        lock.lock().map_err(path_error(path))?;
        Ok(Self { path: path.to_owned(), _lock: lock })
    }

    pub(super) fn ca(&self) -> CertFiles {
        self.pair("ca")
    }

    pub(super) fn pair(&self, name: &str) -> CertFiles {
        cert_files_in(&self.path, name)
    }

    /// The names of all certificates except the CA's.
    pub(super) fn names(&self) -> CmdResult<Vec<String>> {
        let files = certificates_in(&self.path)?;
        let names = files.iter().filter_map(|file| file.file_name()?.to_str()?.strip_suffix(".pem"));
        Ok(names.filter(|name| *name != "ca").map(str::to_owned).collect())
    }
}

/// The files in a directory that have certificate file names, sorted.
pub(super) fn certificates_in(dir: &Path) -> CmdResult<Vec<PathBuf>> {
    let is_certificate = |name: &str| name.ends_with(".crt") || name.ends_with(".pem") && !name.ends_with("key.pem");
    // A user may be called "monkey".
    let has_key = |name: &str| name.strip_suffix(".pem").is_some_and(|name| cert_files_in(dir, name).key.exists());
    let files = fs::read_dir(dir).and_then(|files| files.map(|file| Ok(file?.path())).collect::<io::Result<Vec<_>>>());
    let mut files = files.map_err(path_error(dir))?;
    files.retain(|file| file.file_name().and_then(OsStr::to_str).is_some_and(|it| is_certificate(it) || has_key(it)));
    files.sort();
    Ok(files)
}

/// The first certificate of a file.
pub(super) fn read_certificate(path: &Path) -> CmdResult<Certificate> {
    Ok(Certificate::read(path).map_err(AdminError::new)?.swap_remove(0))
}

pub(super) fn read_key(path: &Path) -> CmdResult<KeyPair> {
    let text = fs::read_to_string(path).map_err(path_error(path))?;
    let invalid = |_| AdminError::new(format!("{} has no private key in PKCS #8 that can sign", path.display()));
    KeyPair::from_pem(&text).map_err(invalid)
}

pub(super) fn write_key(path: &Path, key: &KeyPair) -> CmdResult<()> {
    write(path, &key.serialize_pem(), 0o600).map_err(path_error(path))
}

pub(super) fn write_certificates(path: &Path, pem: &str) -> CmdResult<()> {
    write(path, pem, 0o644).map_err(path_error(path))
}

/// A replaced file keeps its owner and mode: root may renew files that a node reads as another user.
fn write(path: &Path, text: &str, mode: u32) -> io::Result<()> {
    let mut new = AtomicFile::replacing(path)?;
    new.file.write_all(text.as_bytes())?;
    new.file.set_permissions(path.metadata().map_or(Permissions::from_mode(mode), |old| old.permissions()))?;
    new.commit()
}

pub(super) fn path_error<E: Display>(path: &Path) -> impl FnOnce(E) -> AdminError {
    move |error| AdminError::new(format!("{}: {error}", path.display()))
}
