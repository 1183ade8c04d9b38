//! CAs and certificates for tests.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};

use quorate::TlsFiles;
use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};

pub struct Ca {
    issuer: CertifiedIssuer<'static, KeyPair>,
    pub path: PathBuf,
    issued: AtomicU32,
}

fn params(name: &str, hosts: &[&str]) -> CertificateParams {
    let mut params = CertificateParams::new(hosts.iter().map(ToString::to_string).collect::<Vec<_>>()).unwrap();
    params.distinguished_name.push(DnType::CommonName, name);
    params
}

impl Ca {
    pub fn new(dir: &Path, name: &str) -> Self {
        let mut params = params(name, &[]);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let issuer = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
        let path = dir.join(format!("{name}.pem"));
        fs::write(&path, issuer.pem()).unwrap();
        Self { issuer, path, issued: AtomicU32::new(0) }
    }

    /// A node's, for the loopback interface.
    pub fn node(&self, name: &str) -> TlsFiles {
        self.issue(name, &["127.0.0.1"], |_| {})
    }

    pub fn client(&self, name: &str) -> TlsFiles {
        self.issue(name, &[], |params| params.extended_key_usages = vec![ClientAuth])
    }

    pub fn issue(&self, name: &str, hosts: &[&str], change: impl FnOnce(&mut CertificateParams)) -> TlsFiles {
        let (mut params, key) = (params(name, hosts), KeyPair::generate().unwrap());
        params.extended_key_usages = vec![ServerAuth, ClientAuth];
        change(&mut params);
        let number = self.issued.fetch_add(1, Ordering::Relaxed);
        let path = |end: &str| self.path.with_extension(format!("{number}.{end}"));
        fs::write(path("crt"), params.signed_by(&key, &self.issuer).unwrap().pem()).unwrap();
        fs::write(path("key"), key.serialize_pem()).unwrap();
        TlsFiles::new(path("crt"), path("key")).trust(&self.path)
    }
}

/// Files behind a link that is turned, as Kubernetes mounts a secret.
pub struct Mount {
    dir: PathBuf,
    version: u32,
}

impl Mount {
    pub fn new(dir: PathBuf, pair: &TlsFiles, cas: &[&Ca]) -> Self {
        let mut mount = Self { dir, version: 0 };
        mount.set(pair, cas);
        mount
    }

    pub fn set(&mut self, pair: &TlsFiles, cas: &[&Ca]) {
        self.version += 1;
        let to = self.dir.join(self.version.to_string());
        fs::create_dir_all(&to).unwrap();
        fs::copy(&pair.cert, to.join("tls.crt")).unwrap();
        fs::copy(&pair.key, to.join("tls.key")).unwrap();
        fs::write(to.join("ca.crt"), cas.iter().map(|ca| ca.issuer.pem()).collect::<String>()).unwrap();
        std::os::unix::fs::symlink(to, self.dir.join("next")).unwrap();
        fs::rename(self.dir.join("next"), self.dir.join("data")).unwrap();
    }

    pub fn files(&self) -> TlsFiles {
        let data = self.dir.join("data");
        TlsFiles::new(data.join("tls.crt"), data.join("tls.key")).trust(data.join("ca.crt"))
    }
}
