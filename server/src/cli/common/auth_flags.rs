//! The TLS and authentication flags of client commands.

use std::env;
use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::Command;

use clap::{Arg, Args};
use quorate_kv::auth::ROOT;

use crate::client::{AuthMethod, CertFiles, ClientCredentials, PasswordSource, Secret};

/// The password has no flag, because other users of a host can read command lines.
pub(crate) const PASSWORD_VARIABLE: &str = "QUORATE_PASSWORD";

#[derive(Clone, Debug, Args)]
pub(crate) struct AuthFlags {
    /// Directory of `quorate tls init`: trust its ca.pem, and present the certificate of --user (or root) if it exists
    #[arg(long, env = "QUORATE_TLS_DIR", value_name = "DIR", help_heading = HEADING)]
    tls_dir: Option<PathBuf>,
    /// CA certificates that verify the nodes' certificates [default: the system's]
    #[arg(long, env = "QUORATE_CACERT", value_name = "FILE", help_heading = HEADING)]
    cacert: Option<PathBuf>,
    /// Client certificate; without --user and --token-file, its common name is the user
    #[arg(long, env = "QUORATE_CERT", value_name = "FILE", requires = "cert_key", help_heading = HEADING)]
    cert: Option<PathBuf>,
    /// Private key of --cert
    #[arg(long = "key", alias = "key-file", env = "QUORATE_KEY", value_name = "FILE", requires = "cert")]
    #[arg(help_heading = HEADING)]
    cert_key: Option<PathBuf>,
    /// Authenticate as this user; the password comes from --password-file, QUORATE_PASSWORD or a prompt
    #[arg(long, env = "QUORATE_USER", value_name = "NAME", value_parser = UserNameParser, help_heading = HEADING)]
    user: Option<String>,
    /// File whose first line is the password of --user; - is standard input
    #[arg(long, env = "QUORATE_PASSWORD_FILE", value_name = "FILE", help_heading = HEADING)]
    password_file: Option<PathBuf>,
    /// File with a token from `quorate auth login`; used if --user is not set
    #[arg(long, env = "QUORATE_TOKEN_FILE", value_name = "FILE", help_heading = HEADING)]
    token_file: Option<PathBuf>,
}

const HEADING: &str = "TLS and authentication";

/// Parses a user name. The error for etcdctl's `NAME:PASSWORD` form does not echo the password.
#[derive(Clone)]
pub(crate) struct UserNameParser;

impl clap::builder::TypedValueParser for UserNameParser {
    type Value = String;

    fn parse_ref(&self, _: &clap::Command, _: Option<&Arg>, name: &OsStr) -> Result<String, clap::Error> {
        let why = match name.to_str() {
            Some(name) if name.contains(':') => {
                "the name of a user has no colon; a password does not belong on a command line: use --password-file"
            }
            Some(name) if !name.is_empty() => return Ok(name.to_owned()),
            _ => "the name of a user must be text, and not empty",
        };
        Err(clap::Error::raw(clap::error::ErrorKind::ValueValidation, why))
    }
}

impl AuthFlags {
    pub(crate) fn credentials(&self) -> ClientCredentials {
        let given = self.cert.clone().zip(self.cert_key.clone()).map(|(cert, key)| CertFiles { cert, key });
        let in_dir = |name: &str| Some(cert_files_in(self.tls_dir.as_ref()?, name)).filter(|pair| pair.cert.exists());
        let of_user = in_dir(self.user.as_deref().unwrap_or(ROOT)).filter(|_| given.is_none());
        let auth = match (&self.user, self.password()) {
            (Some(_), PasswordSource::Prompt) if of_user.is_some() => None,
            (Some(user), password) => Some(AuthMethod::Password { user: user.clone(), password }),
            (None, _) => self.token_file.clone().map(AuthMethod::Token),
        };
        // In a node's environment, the node's own certificate may be the only one.
        let of_node = || in_dir(&env::var("QUORATE_NAME").ok()?);
        ClientCredentials {
            cacert: self.cacert.clone().or_else(|| Some(self.tls_dir.as_ref()?.join(CA_FILE))),
            certificate: given.or(of_user).or_else(of_node),
            auth,
            is_for_etcd: false,
        }
    }

    pub(crate) fn password(&self) -> PasswordSource {
        let given = || Secret::from_env(PASSWORD_VARIABLE).map(PasswordSource::Literal);
        self.password_file.clone().map(PasswordSource::File).or_else(given).unwrap_or(PasswordSource::Prompt)
    }

    pub(crate) fn user(&self) -> Option<&str> {
        self.user.as_deref()
    }

    pub(crate) fn token_file(&self) -> Option<&Path> {
        self.token_file.as_deref()
    }

    /// The same TLS flags, without a password or token.
    #[must_use]
    pub(crate) fn tls_only(self) -> Self {
        let ClientCredentials { cacert, certificate, .. } = self.credentials();
        let (cert, cert_key) = certificate.map(|pair| (pair.cert, pair.key)).unzip();
        Self { tls_dir: None, cacert, cert, cert_key, user: None, password_file: None, token_file: None }
    }

    /// Passes these flags to a nested `quorate` as variables. Exports file names, never the password.
    pub(crate) fn export_to(&self, command: &mut Command) {
        command.env_remove(PASSWORD_VARIABLE).envs(self.user.iter().map(|user| ("QUORATE_USER", user)));
        for (variable, path) in [
            ("QUORATE_TLS_DIR", &self.tls_dir),
            ("QUORATE_CACERT", &self.cacert),
            ("QUORATE_CERT", &self.cert),
            ("QUORATE_KEY", &self.cert_key),
            ("QUORATE_PASSWORD_FILE", &self.password_file),
            ("QUORATE_TOKEN_FILE", &self.token_file),
        ] {
            // The command may change its working directory. A pipe has already been consumed.
            let reusable = path.as_ref().filter(|path| path.is_file() || path.is_dir());
            match reusable.and_then(|path| std::path::absolute(path).ok()) {
                Some(path) => command.env(variable, path),
                None => command.env_remove(variable),
            };
        }
    }
}

/// The CA bundle in a `quorate tls init` directory.
pub(crate) const CA_FILE: &str = "ca.pem";

/// The files of a node or a user in such a directory.
pub(crate) fn cert_files_in(dir: &Path, name: &str) -> CertFiles {
    CertFiles { cert: dir.join(format!("{name}.pem")), key: dir.join(format!("{name}-key.pem")) }
}

/// The TLS files of the node in whose environment this command runs, if its variables set a certificate.
pub(super) fn local_node_credentials() -> Option<ClientCredentials> {
    let path = |name| env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    let pair = CertFiles { cert: path("QUORATE_CERT_FILE")?, key: path("QUORATE_KEY_FILE")? };
    let is_required = env::var("QUORATE_CLIENT_CERT_AUTH").is_ok_and(|set| !["", "0", "false"].contains(&set.as_str()));
    Some(ClientCredentials {
        cacert: path("QUORATE_TRUSTED_CA_FILE"),
        certificate: is_required.then_some(pair),
        ..ClientCredentials::default()
    })
}
