//! Loads the TLS configuration of the client listeners.

use std::fs::{DirBuilder, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};

use quorate::inside::tls::{Certificate, ServerTls};
use quorate::{StartError, TlsFiles};

use crate::http::AcceptorTls;
use crate::lifecycle::settings::Settings;

const ALPN: [&[u8]; 2] = [b"h2", b"http/1.1"];

/// `None` if the node has no certificate for clients.
pub(super) fn load(settings: &Settings) -> Result<Option<AcceptorTls>, StartError> {
    let Some(tls) = &settings.tls else { return Ok(None) };
    let mut files = if tls.is_self_signed { beside_etcds(&tls.files) } else { tls.files.clone() };
    files.allowed_hosts.extend_from_slice(&tls.allowed_hosts);
    if tls.is_self_signed && !files.cert.exists() {
        self_sign(&files, &settings.own_hosts).map_err(|error| {
            let file = files.cert.display();
            StartError::Config(format!("--auto-tls cannot make {file}: {error}; check --data-dir, or give --cert-file"))
        })?;
    }
    let files = ServerTls::load_with(&files, tls.certificates, &ALPN, tls.policy.clone());
    let files = files.map_err(|error| StartError::Config(format!("TLS for clients: {error}")))?;
    Ok(Some(AcceptorTls { files, cn_is_user: tls.cn_is_user }))
}

/// The files for `--auto-tls`. Those that etcd has generated have a P-521 key, which is not supported. They are kept
/// for a return to etcd.
fn beside_etcds(files: &TlsFiles) -> TlsFiles {
    let mut own = files.clone();
    if Certificate::read(&files.cert).is_ok_and(|found| found[0].subject == "O=etcd") {
        own.cert.set_file_name("quorate-cert.pem");
        own.key.set_file_name("quorate-key.pem");
        let theirs = files.cert.display();
        let ours = own.cert.display();
        tracing::warn!(
            "--auto-tls: etcd's {theirs} has an unsupported key (P-521), so this node uses {ours}; give that to \
             clients that verify the certificate"
        );
    }
    own
}

/// Generates a self-signed certificate. The certificate is written last, so it never exists without its key.
fn self_sign(files: &TlsFiles, hosts: &[String]) -> io::Result<()> {
    let hosts = hosts.iter().map(|host| host.trim_matches(['[', ']'])).chain(["localhost", "127.0.0.1"]);
    let made =
        rcgen::generate_simple_self_signed(Vec::from_iter(hosts.map(str::to_owned))).map_err(io::Error::other)?;
    for (path, text) in [(&files.key, made.signing_key.serialize_pem()), (&files.cert, made.cert.pem())] {
        path.parent().map_or(Ok(()), |dir| DirBuilder::new().recursive(true).mode(0o700).create(dir))?;
        let new = path.with_extension("new");
        let mut file = OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&new)?;
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        std::fs::rename(new, path)?;
    }
    Ok(())
}
