//! Hot reload of certificates, keys and CA bundles.
//!
//! A thread polls the paths and compares the bytes, which detects in-place writes, renames, and symlink swaps as in
//! Kubernetes. A change is loaded once two reads agree, because a half-written bundle may be valid. The key pair and
//! the CAs are loaded independently, so an invalid pair does not keep an old CA trusted.

use std::convert::Infallible;
use std::fmt;
use std::io;
use std::path::PathBuf;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use super::anchors::Anchors;
use super::certificate::{date, now};
use super::error::TlsError;
use super::explain;
use super::material::{CertUsage, TlsIdentity, TlsMaterial, TlsStatus, provider};
use super::pem::read_file;
use crate::sync::lock;

const POLL_INTERVAL: Duration = Duration::from_millis(400);
const DAY_SECONDS: i64 = 24 * 60 * 60;
/// Expiry warnings are logged daily in the last fifth of a certificate's lifetime, but at most this long before its
/// end.
const NOTICE_SECONDS_MAX: i64 = 30 * DAY_SECONDS;

/// The TLS files of one endpoint.
#[derive(Debug)]
pub(super) struct TlsPaths {
    /// Certificate and key.
    pub(super) own: Option<(PathBuf, PathBuf)>,
    pub(super) trusted_ca: Option<PathBuf>,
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
}

impl TlsPaths {
    fn read(&self) -> TlsContents {
        TlsContents {
            own: self.own.as_ref().map(|(cert, key)| (read_file(cert), read_file(key))),
            trusted_ca: self.trusted_ca.as_deref().map(read_file),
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
}

impl<T: Clone + Send + 'static> TlsReloader<T> {
    pub(super) fn load(
        paths: TlsPaths,
        build: impl Fn(&TlsMaterial) -> Result<T, TlsError> + Send + Sync + 'static,
    ) -> Result<Self, TlsError> {
        let contents = paths.read();
        let material = Arc::new(TlsMaterial { own: paths.own(&contents)?, trust: paths.trust(&contents)? });
        let current = Mutex::new(CurrentTls { built: build(&material)?, material, problem: None });
        let shared = Arc::new(ReloaderState { paths, build: Box::new(build), active: Mutex::new(contents), current });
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
        if found.trusted_ca != active.trusted_ca {
            match self.paths.trust(&found) {
                Ok(trust) => {
                    material.trust = trust;
                    next.trusted_ca = found.trusted_ca;
                }
                Err(error) => problem = Some(error),
            }
        }
        let is_changed = next != *active;
        if is_changed {
            match (self.build)(&material) {
                Ok(built) => {
                    self.log_change(&material, next.own != active.own, next.trusted_ca != active.trusted_ca);
                    *active = next;
                    let mut current = lock(&self.current);
                    current.material = Arc::new(material);
                    current.built = built;
                }
                Err(error) => problem = Some(error),
            }
        }
        let before = std::mem::replace(&mut lock(&self.current).problem, problem.clone());
        let Some(problem) = problem else { return Ok(is_changed) };
        if before.as_ref() != Some(&problem) {
            tracing::warn!("a changed TLS file was not loaded; the last valid one stays in use: {problem}");
        }
        Err(problem)
    }

    fn log_change(&self, material: &TlsMaterial, is_own_new: bool, is_trust_new: bool) {
        if let Some(own) = material.own.as_ref().filter(|_| is_own_new) {
            let until = date(own.certificate.not_after);
            tracing::info!("uses the new certificate in {}, valid until {until}", own.path.display());
        }
        if let Some(trust) = material.trust.as_ref().filter(|_| is_trust_new) {
            let count = trust.certificates().len();
            tracing::info!(count, "trusts the CAs that are now in {}", trust.path.display());
        }
        if let (CertUsage::Peer, Some(own), Some(trust)) = (self.paths.usage, &material.own, &material.trust)
            && let Err(error) = own.verify(trust)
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
