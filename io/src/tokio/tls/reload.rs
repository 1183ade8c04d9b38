//! Hot reload of certificates, keys, CA bundles and revocation lists.
//!
//! A thread polls the paths and compares the bytes, which detects in-place writes, renames, and symlink swaps as in
//! Kubernetes. A change is loaded once two reads agree, because a half-written bundle may be valid. The key pair and
//! the CAs are loaded independently, so an invalid pair does not keep an old CA trusted. An invalid file leaves
//! its last valid content in use, except for the revocation lists: then all certificates are rejected.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::fmt;
use std::io;
use std::path::PathBuf;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use tokio::sync::watch;

use super::allowed::AllowedNames;
use super::anchors::{Anchors, TlsRole};
use super::certificate::{date, now};
use super::error::TlsError;
use super::explain;
use super::material::{CertUsage, TlsIdentity, TlsMaterial, TlsStatus, provider};
use super::pem::read_file;
use super::revocation::{self, Revocations};
use super::trust::TrustChanges;
use crate::platform::security::TlsFiles;
use crate::sync::lock;

const POLL_INTERVAL: Duration = Duration::from_millis(400);
const DAY_SECONDS: i64 = 24 * 60 * 60;
/// Expiry warnings are logged daily in the last fifth of a certificate's lifetime, but at most this long before its
/// end.
const NOTICE_SECONDS_MAX: i64 = 30 * DAY_SECONDS;

/// The TLS files of one endpoint, and how it uses them.
#[derive(Debug)]
pub(super) struct TlsPaths {
    /// Certificate and key.
    pub(super) own: Option<(PathBuf, PathBuf)>,
    pub(super) trusted_ca: Option<PathBuf>,
    pub(super) crl: Option<PathBuf>,
    pub(super) allowed: AllowedNames,
    pub(super) usage: CertUsage,
}

/// A configuration of type `T`, built from the last valid files. Clones share it.
#[derive(Clone)]
pub(super) struct TlsReloader<T> {
    shared: Arc<ReloaderState<T>>,
    /// Dropping the last clone ends the thread.
    _used: mpsc::Sender<Infallible>,
}

type BuildConfig<T> = Box<dyn Fn(&TlsMaterial) -> Result<T, TlsError> + Send + Sync>;

struct ReloaderState<T> {
    paths: TlsPaths,
    build: BuildConfig<T>,
    /// The file contents of the material in use. Locked throughout a reload.
    active: Mutex<TlsContents>,
    current: Mutex<CurrentTls<T>>,
    /// The material as of the last change of the CAs or the revocation lists.
    trust: watch::Sender<Arc<TlsMaterial>>,
}

struct CurrentTls<T> {
    material: Arc<TlsMaterial>,
    built: T,
    problem: Option<TlsError>,
}

type FileBytes = Result<Vec<u8>, TlsError>;

#[derive(Clone, Default, PartialEq)]
struct TlsContents {
    own: Option<(FileBytes, FileBytes)>,
    trusted_ca: Option<FileBytes>,
    crl: Option<Result<Arc<Vec<u8>>, TlsError>>,
}

impl TlsPaths {
    pub(super) fn of(files: &TlsFiles, usage: CertUsage) -> Self {
        Self {
            own: Some((files.cert.clone(), files.key.clone())),
            trusted_ca: files.trusted_ca.clone(),
            crl: files.crl.clone(),
            allowed: AllowedNames::of(files),
            usage,
        }
    }

    fn read(&self) -> TlsContents {
        TlsContents {
            own: self.own.as_ref().map(|(cert, key)| (read_file(cert), read_file(key))),
            trusted_ca: self.trusted_ca.as_deref().map(read_file),
            crl: self.crl.as_deref().map(revocation::read_file),
        }
    }

    fn own(&self, contents: &TlsContents) -> Result<Option<TlsIdentity>, TlsError> {
        let (Some((cert_path, key_path)), Some((cert, key))) = (&self.own, contents.own.clone()) else {
            return Ok(None);
        };
        TlsIdentity::parse((cert_path, &cert?), (key_path, &key?), self.usage).map(Some)
    }

    fn trust(&self, contents: &TlsContents) -> Result<Option<Arc<Anchors>>, TlsError> {
        let (Some(path), Some(bytes)) = (&self.trusted_ca, contents.trusted_ca.clone()) else { return Ok(None) };
        Ok(Some(Arc::new(Anchors::parse(path, &bytes?, provider())?)))
    }

    fn revocations(&self, contents: &TlsContents) -> Result<Option<Arc<Revocations>>, TlsError> {
        let (Some(path), Some(bytes)) = (&self.crl, contents.crl.clone()) else { return Ok(None) };
        Ok(Some(Arc::new(Revocations::parse(path, &bytes?)?)))
    }
}

impl<T: Clone + Send + 'static> TlsReloader<T> {
    pub(super) fn load(
        paths: TlsPaths,
        build: impl Fn(&TlsMaterial) -> Result<T, TlsError> + Send + Sync + 'static,
    ) -> Result<Self, TlsError> {
        let contents = paths.read();
        let material = Arc::new(TlsMaterial {
            own: paths.own(&contents)?,
            trust: paths.trust(&contents)?,
            revocations: paths.revocations(&contents)?,
            allowed: paths.allowed.clone(),
        });
        let trust = watch::Sender::new(material.clone());
        let current = Mutex::new(CurrentTls { built: build(&material)?, material, problem: None });
        let shared =
            Arc::new(ReloaderState { paths, build: Box::new(build), active: Mutex::new(contents), current, trust });
        let (used, unused) = mpsc::channel();
        let reloader = shared.clone();
        let span = tracing::Span::current();
        let watch = move || span.in_scope(|| reloader.watch(&unused));
        let started = thread::Builder::new().name("certificates".to_owned()).spawn(watch);
        started.map_err(|error| TlsError(format!("cannot start the thread that watches certificates: {error}")))?;
        Ok(Self { shared, _used: used })
    }

    pub(super) fn get(&self) -> T {
        lock(&self.shared.current).built.clone()
    }

    pub(super) fn material(&self) -> Arc<TlsMaterial> {
        lock(&self.shared.current).material.clone()
    }

    /// For a connection whose remote end has this role.
    pub(super) fn trust_changes(&self, role: TlsRole) -> TrustChanges {
        TrustChanges { material: self.shared.trust.subscribe(), role }
    }

    pub(super) fn loaded(&self) -> TlsStatus {
        let current = lock(&self.shared.current);
        TlsStatus {
            certificate: current.material.own.as_ref().map(|own| own.certificate.clone()),
            trusted: current.material.trust.as_ref().map(|trust| trust.certificates()).unwrap_or_default(),
            problem: current.problem.as_ref().map(TlsError::to_string),
        }
    }

    pub(super) fn reload(&self) -> Result<bool, TlsError> {
        let mut active = lock(&self.shared.active);
        self.shared.apply(&mut active, self.shared.paths.read())
    }

    pub(super) fn explain(&self, error: &io::Error) -> String {
        let material = self.material();
        let own = material.own.as_ref().map(|own| (own.path.as_path(), &own.certificate));
        explain::failure(error, own, self.shared.paths.trusted_ca.as_deref())
    }
}

impl<T> fmt::Debug for TlsReloader<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.shared.paths.fmt(f)
    }
}

impl<T> ReloaderState<T> {
    fn watch(&self, unused: &mpsc::Receiver<Infallible>) {
        let mut before = TlsContents::default();
        let mut warned = None;
        while unused.recv_timeout(POLL_INTERVAL) == Err(RecvTimeoutError::Timeout) {
            let mut active = lock(&self.active);
            let contents = self.paths.read();
            if contents == std::mem::replace(&mut before, contents.clone()) {
                // `apply` logs errors. It is retried at every poll, because a certificate may become valid.
                let _ = self.apply(&mut active, contents);
            }
            self.warn_of_expiry(&mut warned);
        }
    }

    /// Loads the changed files that are valid. Returns whether any had changed.
    fn apply(&self, active: &mut TlsContents, found: TlsContents) -> Result<bool, TlsError> {
        let mut material = TlsMaterial::clone(&lock(&self.current).material);
        let mut next = active.clone();
        let mut problem = None;
        if found.own != active.own {
            match self.paths.own(&found) {
                Ok(own) => {
                    material.own = own;
                    next.own = found.own.clone();
                }
                Err(error) => problem = Some(error),
            }
        }
        if found.crl != active.crl {
            let unknown = |error| Some(Arc::new(Revocations::Unknown(error)));
            material.revocations = self.paths.revocations(&found).unwrap_or_else(unknown);
            next.crl = found.crl.clone();
        }
        if found.trusted_ca != active.trusted_ca {
            match self.paths.trust(&found) {
                Ok(trust) => {
                    material.trust = trust;
                    next.trusted_ca = found.trusted_ca;
                }
                Err(error) => problem = Some(error),
            }
        }
        let invalid_crl = match material.revocations.as_deref() {
            Some(Revocations::Unknown(error)) => Some(error.clone()),
            _ => None,
        };
        let is_changed = next != *active;
        if is_changed {
            match (self.build)(&material) {
                Ok(built) => {
                    self.log_change(&material, active, &next);
                    let is_trust_changed = next.trusted_ca != active.trusted_ca || next.crl != active.crl;
                    *active = next;
                    let mut current = lock(&self.current);
                    current.material = Arc::new(material);
                    current.built = built;
                    if is_trust_changed {
                        self.trust.send_replace(current.material.clone());
                    }
                }
                Err(error) => problem = Some(error),
            }
        }
        let reported = problem.clone().or(invalid_crl.clone());
        let before = std::mem::replace(&mut lock(&self.current).problem, reported);
        let Some(problem) = problem else { return invalid_crl.map_or(Ok(is_changed), Err) };
        if before.as_ref() != Some(&problem) {
            tracing::warn!("a changed TLS file was not loaded; the last valid one stays in use: {problem}");
        }
        Err(problem)
    }

    fn log_change(&self, material: &TlsMaterial, old: &TlsContents, new: &TlsContents) {
        if let Some(own) = material.own.as_ref().filter(|_| new.own != old.own) {
            let until = date(own.certificate.not_after);
            tracing::info!("uses the new certificate in {}, valid until {until}", own.path.display());
        }
        if let Some(trust) = material.trust.as_ref().filter(|_| new.trusted_ca != old.trusted_ca) {
            let count = trust.certificates().len();
            tracing::info!(count, "trusts the CAs that are now in {}", trust.path.display());
        }
        match material.revocations.as_deref().filter(|_| new.crl != old.crl) {
            Some(Revocations::Listed { path, serials }) => {
                let count: usize = serials.values().map(BTreeSet::len).sum();
                tracing::info!(count, "rejects the certificates that {} now revokes", path.display());
            }
            Some(Revocations::Unknown(error)) => {
                tracing::error!("all certificates are rejected until the revocation list is valid again: {error}");
            }
            None => {}
        }
        if matches!(self.paths.usage, CertUsage::Peer)
            && let Err(error) = material.verify_own()
        {
            tracing::warn!("peers with the same CAs will reject this node: {error}");
        }
    }

    /// `warned` is the number of whole days that were left at the last warning.
    fn warn_of_expiry(&self, warned: &mut Option<i64>) {
        let material = lock(&self.current).material.clone();
        let Some(TlsIdentity { path, certificate, .. }) = &material.own else { return };
        let left = certificate.not_after - now();
        let days = left.div_euclid(DAY_SECONDS);
        if left > NOTICE_SECONDS_MAX.min((certificate.not_after - certificate.not_before) / 5) {
            *warned = None;
        } else if warned.replace(days) != Some(days) {
            let path = path.display();
            let end = date(certificate.not_after);
            if left < 0 {
                tracing::error!("the certificate in {path} expired on {end}, so new connections fail: renew it");
            } else {
                tracing::warn!("the certificate in {path} expires on {end}: renew it");
            }
        }
    }
}
