//! A CA for a test, and a node with its certificates.

use std::fs;
use std::path::{Path, PathBuf};

use e2e::{Cluster, DEADLINE, eventually, free_port, http};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, date_time_ymd};

pub struct TestCa(CertifiedIssuer<'static, KeyPair>);

/// A certificate and its key, as PEM.
pub struct CertAndKey {
    pub cert: String,
    pub key: String,
}

impl TestCa {
    pub fn new(name: &str) -> Self {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        Self(CertifiedIssuer::self_signed(params, KeyPair::generate().expect("a key")).expect("a CA"))
    }

    pub fn pem(&self) -> String {
        self.0.pem()
    }

    /// Issues a certificate for `name` and 127.0.0.1 that expires at the start of `year`.
    pub fn issue(&self, name: &str, year: i32) -> CertAndKey {
        let mut params = CertificateParams::new([name.to_owned(), "127.0.0.1".to_owned()]).expect("hosts");
        params.distinguished_name.push(DnType::CommonName, name);
        params.not_after = date_time_ymd(year, 1, 1);
        params.serial_number = Some(serial_of(name));
        let key = KeyPair::generate().expect("a key");
        CertAndKey { cert: params.signed_by(&key, &self.0).expect("a certificate").pem(), key: key.serialize_pem() }
    }

    /// A list in PEM that revokes the certificates of these names.
    pub fn revocation_list(&self, names: &[&str]) -> String {
        let entry = |name: &&str| rcgen::RevokedCertParams {
            serial_number: serial_of(name),
            revocation_time: date_time_ymd(2001, 1, 1),
            reason_code: None,
            invalidity_date: None,
        };
        let params = rcgen::CertificateRevocationListParams {
            this_update: date_time_ymd(2001, 1, 1),
            next_update: date_time_ymd(2999, 1, 1),
            crl_number: 1.into(),
            issuing_distribution_point: None,
            revoked_certs: names.iter().map(entry).collect(),
            key_identifier_method: rcgen::KeyIdMethod::Sha256,
        };
        params.signed_by(&self.0).and_then(|list| list.pem()).expect("a revocation list")
    }
}

fn serial_of(name: &str) -> rcgen::SerialNumber {
    name.as_bytes().to_vec().into()
}

impl CertAndKey {
    /// Writes both files, and returns the paths of the certificate and the key.
    pub fn write(&self, dir: &Path, name: &str) -> [String; 2] {
        [(".pem", &self.cert), ("-key.pem", &self.key)].map(|(end, text)| {
            let path = dir.join(format!("{name}{end}"));
            fs::write(&path, text).expect("the directory is writable");
            path.display().to_string()
        })
    }
}

/// One node with `--tls-dir`.
pub struct TlsNode {
    pub cluster: Cluster,
    pub authority: TestCa,
    pub dir: PathBuf,
    pub port: u16,
    pub metrics_port: u16,
}

impl TlsNode {
    pub fn start(test: &str, flags: &[&str]) -> Self {
        let mut cluster = Cluster::new(test, 1);
        let authority = TestCa::new("first");
        let metrics_port = free_port();
        let dir = cluster.directory().path().to_owned();
        fs::write(dir.join("ca.pem"), authority.pem()).expect("the directory is writable");
        authority.issue("n1", 2999).write(&dir, "n1");
        cluster.flags =
            vec![format!("--tls-dir={}", dir.display()), format!("--metrics-addr=127.0.0.1:{metrics_port}")];
        cluster.flags.extend(flags.iter().map(|flag| (*flag).to_owned()));
        cluster.start(0);
        wait_ready(metrics_port);
        Self { port: cluster.nodes[0].api_port, cluster, authority, dir, metrics_port }
    }

    pub fn log(&mut self) -> String {
        self.cluster.nodes[0].process().log()
    }
}

pub fn wait_ready(port: u16) {
    eventually("it is ready", DEADLINE, || match http::get(port, "/readyz")? {
        response if response.status == 200 => Ok(()),
        response => Err(response.text().to_owned()),
    });
}
