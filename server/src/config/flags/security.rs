//! The TLS and peer token flags, which every dialect has. The TLS files are read when the node starts.

use std::path::PathBuf;

use quorate::inside::tls::{ClientCerts, TlsPolicy};
use quorate::{PeerMode, PeerToken, TlsFiles};
use quorate_store::inside::util::address::Address;
use quorate_store::inside::util::url::Url;

use crate::config::{ConfigError, ConfigResult, ListenerTls, Security, ServerConfig};

/// The flags for TLS and peer authentication.
#[derive(Debug, clap::Args)]
pub(crate) struct SecurityArgs {
    /// TLS for clients and peers, with the files of `quorate tls init`: DIR/ca.pem, DIR/NAME.pem and DIR/NAME-key.pem.
    /// The flags below override single files. All files are reloaded when they change
    #[arg(long, env = "QUORATE_TLS_DIR", value_name = "DIR")]
    pub(crate) tls_dir: Option<PathBuf>,

    /// Server certificate for clients. Enables TLS at every API address that does not begin with http://
    #[arg(long, env = "QUORATE_CERT_FILE", value_name = "FILE")]
    pub(crate) cert_file: Option<PathBuf>,

    /// Private key of --cert-file
    #[arg(long, env = "QUORATE_KEY_FILE", value_name = "FILE")]
    pub(crate) key_file: Option<PathBuf>,

    /// CAs that verify client certificates. The common name of a client certificate is the user
    #[arg(long, env = "QUORATE_TRUSTED_CA_FILE", value_name = "FILE")]
    pub(crate) trusted_ca_file: Option<PathBuf>,

    /// Reject clients without such a certificate
    #[arg(long, env = "QUORATE_CLIENT_CERT_AUTH")]
    pub(crate) client_cert_auth: bool,

    /// Revocation lists (PEM or DER) for client certificates
    #[arg(long, env = "QUORATE_CLIENT_CRL_FILE", value_name = "FILE")]
    pub(crate) client_crl_file: Option<PathBuf>,

    /// Certificate for peer connections. Enables mutual TLS between peers
    #[arg(long, env = "QUORATE_PEER_CERT_FILE", value_name = "FILE")]
    pub(crate) peer_cert_file: Option<PathBuf>,

    /// Private key of --peer-cert-file
    #[arg(long, env = "QUORATE_PEER_KEY_FILE", value_name = "FILE")]
    pub(crate) peer_key_file: Option<PathBuf>,

    /// CAs that verify peer certificates
    #[arg(long, env = "QUORATE_PEER_TRUSTED_CA_FILE", value_name = "FILE")]
    pub(crate) peer_trusted_ca_file: Option<PathBuf>,

    /// Revocation lists (PEM or DER) for peer certificates
    #[arg(long, env = "QUORATE_PEER_CRL_FILE", value_name = "FILE")]
    pub(crate) peer_crl_file: Option<PathBuf>,

    /// To enable TLS or a token in a running cluster, restart all nodes with `accept`, then `prefer`, then `require`
    /// [default: require]
    #[arg(long, env = "QUORATE_PEER_TLS", value_name = "STEP")]
    pub(crate) peer_tls: Option<PeerMode>,

    /// File with a shared secret of at least 16 bytes, the same on all nodes, which authenticates peers without TLS
    #[arg(long, env = "QUORATE_PEER_TOKEN_FILE", value_name = "FILE")]
    pub(crate) peer_token_file: Option<PathBuf>,

    /// File with a second peer token, which is accepted while the token is rotated
    #[arg(long, env = "QUORATE_PEER_EXTRA_TOKEN_FILE", value_name = "FILE")]
    pub(crate) peer_extra_token_file: Option<PathBuf>,
}

impl SecurityArgs {
    /// The settings of the node with this name.
    pub(crate) fn security(self, name: &str) -> ConfigResult<Security> {
        let in_dir = |file: String| self.tls_dir.as_ref().map(|dir| dir.join(file));
        let files = |prefix: &str, cert: Option<PathBuf>, key: Option<PathBuf>, ca: Option<PathBuf>| {
            let ca = ca.or_else(|| in_dir("ca.pem".to_owned()));
            let own = match (cert, key) {
                (Some(cert), Some(key)) => Some((cert, key)),
                (Some(_), None) => return Err(needs(&format!("--{prefix}cert-file"), &format!("--{prefix}key-file"))),
                (None, Some(_)) => return Err(needs(&format!("--{prefix}key-file"), &format!("--{prefix}cert-file"))),
                (None, None) => in_dir(format!("{name}.pem")).zip(in_dir(format!("{name}-key.pem"))),
            };
            match (own, ca) {
                (Some((cert, key)), Some(ca)) => Ok(Some(TlsFiles::new(cert, key).trust(ca))),
                (Some((cert, key)), None) => Ok(Some(TlsFiles::new(cert, key))),
                (None, Some(_)) => Err(needs(&format!("--{prefix}trusted-ca-file"), &format!("--{prefix}cert-file"))),
                (None, None) => Ok(None),
            }
        };
        let mut clients = files("", self.cert_file, self.key_file, self.trusted_ca_file)?;
        let mut peer_tls = files("peer-", self.peer_cert_file, self.peer_key_file, self.peer_trusted_ca_file)?;
        let has_ca = clients.as_ref().is_some_and(|files| files.trusted_ca.is_some());
        let certificates = match (has_ca, self.client_cert_auth) {
            (true, true) => ClientCerts::Required,
            (true, false) => ClientCerts::Optional,
            (false, true) => return Err(needs("--client-cert-auth", "--cert-file and --trusted-ca-file")),
            (false, false) => ClientCerts::None,
        };
        if peer_tls.as_ref().is_some_and(|files| files.trusted_ca.is_none()) {
            return Err(needs("--peer-cert-file", "--peer-trusted-ca-file, since peers check each other"));
        }
        if let Some(crl) = self.client_crl_file {
            let files = clients.as_mut().filter(|_| has_ca);
            files.ok_or_else(|| needs("--client-crl-file", "--cert-file and --trusted-ca-file"))?.crl = Some(crl);
        }
        if let Some(crl) = self.peer_crl_file {
            let files = peer_tls.as_mut();
            files.ok_or_else(|| needs("--peer-crl-file", "--peer-cert-file or --tls-dir"))?.crl = Some(crl);
        }
        let read_token = |flag: &str, file: Option<PathBuf>| {
            file.map(PeerToken::from_file).transpose().map_err(|why| ConfigError::Usage(format!("{flag}: {why}")))
        };
        let mut peer_token = read_token("--peer-token-file", self.peer_token_file)?;
        if let Some(extra) = read_token("--peer-extra-token-file", self.peer_extra_token_file)? {
            let own = peer_token.ok_or_else(|| needs("--peer-extra-token-file", "--peer-token-file"))?;
            peer_token = Some(own.accepting(extra));
        }
        if self.peer_tls.is_some() && peer_tls.is_none() && peer_token.is_none() {
            return Err(needs("--peer-tls", "--peer-cert-file, --tls-dir or --peer-token-file"));
        }
        let clients = clients.map(|files| ListenerTls {
            files,
            is_self_signed: false,
            certificates,
            cn_is_user: true,
            allowed_hosts: Vec::new(),
            policy: TlsPolicy::default(),
        });
        Ok(Security { clients, peer_tls, peer_token, peer_mode: self.peer_tls, ..Security::default() })
    }
}

impl Security {
    /// Registers a client address that `flag` sets.
    pub(crate) fn listen_at(&mut self, flag: &str, url: Url) -> ConfigResult<Address> {
        if url.is_https() && self.clients.is_none() {
            return Err(needs(&format!("{flag} {url}"), "--cert-file and --key-file, or --tls-dir"));
        }
        if url.is_tls == Some(false) {
            self.plain.insert(url.address.clone());
        }
        Ok(url.address)
    }

    /// Rejects `https://` in the value of `flag` if peers have no TLS. `http://` implies nothing, so that a cluster's
    /// lists need no change when it enables TLS.
    pub(crate) fn check_peers(&self, flag: &str, value: &str) -> ConfigResult<()> {
        if self.peer_tls.is_none() && value.to_ascii_lowercase().contains("https://") {
            let files = "--peer-cert-file, --peer-key-file and --peer-trusted-ca-file, or --tls-dir";
            return Err(needs(&format!("{flag} with https://"), files));
        }
        Ok(())
    }
}

/// Rejects an address that is listed both with and without TLS.
pub(crate) fn check_distinct<'a>(urls: impl IntoIterator<Item = &'a Url> + Clone) -> ConfigResult<()> {
    let is_plain = |url: &&Url| url.is_tls == Some(false);
    let has_twin = |url: &&Url| urls.clone().into_iter().any(|other| other.is_https() && other.address == url.address);
    match urls.clone().into_iter().filter(is_plain).find(has_twin) {
        Some(url) => Err(ConfigError::Usage(format!("{url} is given with http:// and with https://; use two ports"))),
        None => Ok(()),
    }
}

/// Rejects settings that appear to protect clients but do not.
pub(crate) fn check_listeners(config: &ServerConfig) -> ConfigResult<()> {
    let Some(tls) = &config.security.clients else { return Ok(()) };
    let Some(plain) = config.security.plain.first() else { return Ok(()) };
    let advice = "write https:// or no scheme in --api-addr and --client-url";
    if tls.certificates == ClientCerts::Required {
        return Err(ConfigError::Usage(format!(
            "--client-cert-auth would not hold at http://{plain}; {advice}. --metrics-addr serves probes without TLS"
        )));
    }
    if config.dialect.is_none() && !config.api_listen.iter().any(|address| config.security.has_tls_at(address)) {
        return Err(ConfigError::Usage(format!(
            "there is a certificate for clients, but http://{plain} is without TLS; {advice}, or set only the --peer-* \
             TLS flags"
        )));
    }
    Ok(())
}

fn needs(setting: &str, missing: &str) -> ConfigError {
    ConfigError::Usage(format!("{setting} needs {missing}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(args: &str) -> Result<ServerConfig, ConfigError> {
        ServerConfig::parse(std::iter::once("quorate").chain(args.split_whitespace()))
    }

    #[test]
    fn tls_dir_supplies_files_and_flags_override_them() {
        let config = parse("--name n1 --tls-dir d --cert-file c --key-file k --peer-url https://a:1").expect("valid");
        let node = config.node_config(config.api_listen());
        assert_eq!(node.peer_tls, Some(TlsFiles::new("d/n1.pem", "d/n1-key.pem").trust("d/ca.pem")));
        assert_eq!([node.peer_addrs, node.api_addrs], [["a:1"], ["https://127.0.0.1:8080"]]);
        assert_eq!(node.peer_mode, PeerMode::Require);
        let clients = config.security.clients.expect("it has TLS");
        assert_eq!(
            (clients.files, clients.certificates),
            (TlsFiles::new("c", "k").trust("d/ca.pem"), ClientCerts::Optional)
        );
    }

    #[test]
    fn clients_and_peers_have_their_own_revocation_lists() {
        let security = parse("--tls-dir d --client-crl-file c --peer-crl-file p").expect("valid").security;
        assert_eq!(security.clients.and_then(|tls| tls.files.crl), Some("c".into()));
        assert_eq!(security.peer_tls.and_then(|files| files.crl), Some("p".into()));
    }

    #[test]
    fn advertised_urls_show_tls_in_their_scheme() {
        for (args, reported) in [
            ("--tls-dir d --api-addr http://a:1 --client-url a:2", &["a:1", "https://a:2"][..]),
            ("--tls-dir d --advertise-client-url b:1", &["https://b:1"]),
            ("--advertise-client-url https://proxy:1", &["https://proxy:1"]),
        ] {
            let config = parse(args).expect(args);
            assert_eq!(config.node_config(config.api_listen()).api_addrs, reported, "{args}");
        }
    }

    #[test]
    fn conflicting_tls_flags_are_rejected() {
        for (args, part) in [
            ("--cert-file c", "--cert-file needs --key-file"),
            ("--tls-dir d --peer-key-file k", "--peer-key-file needs --peer-cert-file"),
            ("--trusted-ca-file a", "--trusted-ca-file needs --cert-file"),
            ("--cert-file c --key-file k --client-cert-auth", "--trusted-ca-file"),
            ("--peer-cert-file c --peer-key-file k", "--peer-trusted-ca-file"),
            ("--cert-file c --key-file k --client-crl-file r", "--client-crl-file needs"),
            ("--peer-crl-file r", "--peer-crl-file needs"),
            ("--peer-tls accept", "--peer-tls needs"),
            ("--tls-dir d --peer-tls maybe", "accept, prefer or require"),
            ("--peer-token-file /nowhere", "/nowhere"),
            ("--client-url https://a:1", "--client-url https://a:1 needs --cert-file"),
            ("--peer-url https://a:1", "--peer-url with https://"),
            ("--join https://a:1 --peer-url b:1", "--join with https://"),
            ("--initial-cluster default=https://a:1", "--initial-cluster with https://"),
            ("--tls-dir d --api-addr http://a:1", "http://a:1 is without TLS"),
            ("--tls-dir d --api-addr http://a:1 --client-url https://a:1", "two ports"),
            ("--tls-dir d --client-cert-auth --client-url http://a:1", "would not hold at http://a:1"),
        ] {
            let Err(ConfigError::Usage(line)) = parse(args) else { panic!("{args} was taken") };
            assert!(line.lines().count() == 1 && line.contains(part), "{args}: {line}");
        }
    }
}
