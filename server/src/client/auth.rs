//! Client credentials: trusted CAs, the client certificate, and the password or token.

use std::panic::RefUnwindSafe;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use axum::http::HeaderValue;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use quorate::inside::tls::ClientTls;
use tokio::sync::OnceCell;
use tokio::time::sleep;

use super::secret::Secret;

/// A key and its certificate are replaced one after the other, and do not match in between.
const RELOAD_RETRY_DELAY: Duration = Duration::from_millis(200);

/// The credentials as configured. No file is read until a request needs it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ClientCredentials {
    /// Defaults to the system's CAs: `SSL_CERT_FILE` or the standard locations.
    pub(crate) cacert: Option<PathBuf>,
    pub(crate) certificate: Option<CertFiles>,
    pub(crate) auth: Option<AuthMethod>,
    /// The server is the source of `quorate import`, which has no `--tls-dir`.
    pub(crate) is_for_etcd: bool,
}

/// A certificate file and its key file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CertFiles {
    pub(crate) cert: PathBuf,
    pub(crate) key: PathBuf,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum AuthMethod {
    /// Sent with every request, so nothing expires however long a command runs.
    Password { user: String, password: PasswordSource },
    /// The file is read for every request, so that another process can replace an expired token.
    Token(PathBuf),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum PasswordSource {
    File(PathBuf),
    Literal(Secret),
    Prompt,
}

impl PasswordSource {
    pub(crate) async fn read(&self, user: &str) -> Result<Secret, String> {
        match self {
            Self::File(path) => Secret::read("password", path).await,
            Self::Literal(password) => Ok(password.clone()),
            Self::Prompt => Secret::prompt(&format!("Password of {user}")).await?.ok_or_else(|| {
                format!("the user {user} needs a password, and there is no terminal to prompt on; add --password-file")
            }),
        }
    }
}

/// [`ClientCredentials`] with their loaded contents. All connections of a command share one, so it prompts only once.
#[derive(Debug, Default)]
pub(crate) struct ClientAuth {
    pub(super) credentials: ClientCredentials,
    tls: OnceCell<Result<ClientTls, String>>,
    authorization: OnceCell<Result<HeaderValue, String>>,
}

// The cells only cache what was read, so a panic leaves no partial update.
impl RefUnwindSafe for ClientAuth {}

impl ClientAuth {
    pub(crate) fn new(credentials: ClientCredentials) -> Arc<Self> {
        Arc::new(Self { credentials, ..Self::default() })
    }

    /// The TLS configuration. It reloads changed files, so a long-running command survives a renewal.
    pub(super) async fn tls(&self) -> Result<&ClientTls, String> {
        let ClientCredentials { cacert, certificate, .. } = &self.credentials;
        let own = certificate.as_ref().map(|pair| (pair.cert.as_path(), pair.key.as_path()));
        let of_system = || std::env::var_os("SSL_CERT_FILE").filter(|file| !file.is_empty()).map(PathBuf::from);
        let cacert = cacert.clone().or_else(of_system);
        let attempt = || ClientTls::load(cacert.as_deref(), own, &[]).map_err(|error| error.to_string());
        let load = || async {
            if let Ok(tls) = attempt() {
                return Ok(tls);
            }
            sleep(RELOAD_RETRY_DELAY).await;
            attempt()
        };
        self.tls.get_or_init(load).await.as_ref().map_err(String::clone)
    }

    /// The `Authorization` header, if a password or token is configured.
    pub(super) async fn authorization(&self) -> Result<Option<HeaderValue>, String> {
        let Some(auth) = &self.credentials.auth else { return Ok(None) };
        match auth {
            AuthMethod::Token(path) if path.is_file() => auth.header().await.map(Some),
            // A pipe can be read only once.
            _ => self.authorization.get_or_init(|| auth.header()).await.clone().map(Some),
        }
    }
}

impl AuthMethod {
    async fn header(&self) -> Result<HeaderValue, String> {
        let text = match self {
            Self::Password { user, password } => {
                format!("Basic {}", STANDARD.encode(format!("{user}:{}", password.read(user).await?.text())))
            }
            Self::Token(path) => format!("Bearer {}", Secret::read("token", path).await?.text().trim()),
        };
        let invalid = |_| "the file of --token-file has no token; `quorate auth login` writes one".to_owned();
        let mut header = HeaderValue::try_from(text).map_err(invalid)?;
        header.set_sensitive(true);
        Ok(header)
    }
}
