//! Password hashing with argon2id. It precedes the proposal, so no log, snapshot or peer sees a password.
//!
//! A user who was migrated from etcd has a bcrypt hash, until the password changes.

use argon2::password_hash::phc::PasswordHash;
use argon2::password_hash::{PasswordHasher, PasswordVerifier};
use argon2::{Argon2, Params};
use openraft_rt::AsyncRuntime;
use quorate::inside::Runtime;
use rand::Rng;

use crate::service::limiter::{WorkLimiter, WorkPermit};
use crate::service::{Error, Result, ServiceError};

/// Each hash takes a thread and 19 MiB.
pub(super) const RUNNING_MAX: u32 = 2;
/// The highest cost that a client-supplied hash may impose on each login.
const MEMORY_KIB_MAX: u32 = 64 << 10;
const PASSES_MAX: u32 = 10;
const SALT_BYTES: usize = 16;

/// A user's new password. Deliberately not `Debug`.
pub(crate) enum NewPassword {
    /// The user authenticates only with a certificate.
    None,
    Plain(String),
    /// A PHC string.
    Hashed(String),
}

/// Limits how many hashes run at a time.
pub(super) struct PasswordPool(WorkLimiter);

impl PasswordPool {
    pub(super) fn new() -> Self {
        Self(WorkLimiter::new(RUNNING_MAX as usize))
    }

    /// Returns the hash to store.
    pub(super) async fn hash(&self, password: NewPassword) -> Result<String> {
        let plain = match password {
            NewPassword::None => return Ok(String::new()),
            NewPassword::Hashed(hash) if is_within_limits(&hash) => return Ok(hash),
            NewPassword::Hashed(_) => return Err(ServiceError::BadHash.into()),
            NewPassword::Plain(plain) => plain,
        };
        let salt = random::<SALT_BYTES>();
        let hash = self.acquire().await.run(move || hash(&plain, &salt)).await?;
        hash.ok_or_else(|| Error::Internal("the password could not be hashed".to_owned()))
    }

    pub(super) async fn acquire(&self) -> HashPermit {
        HashPermit(self.0.acquire().await)
    }
}

/// The permit for one hash.
pub(super) struct HashPermit(WorkPermit);

impl HashPermit {
    /// Takes equally long without a stored hash, so timing does not reveal which users exist.
    pub(super) async fn verify(self, password: &str, stored: &str) -> Result<bool> {
        let password = password.to_owned();
        let stored = stored.to_owned();
        self.run(move || match PasswordHash::new(&stored) {
            _ if stored.starts_with("$2") => bcrypt::verify(&password, &stored).unwrap_or(false),
            Ok(stored) => Argon2::default().verify_password(password.as_bytes(), &stored).is_ok(),
            Err(_) => {
                std::hint::black_box(hash(&password, &[0; SALT_BYTES]));
                false
            }
        })
        .await
    }

    async fn run<T: Send + 'static>(self, work: impl FnOnce() -> T + Send + 'static) -> Result<T> {
        let Self(permit) = self;
        let done = Runtime::spawn_blocking(move || (work(), permit)).await;
        done.map(|(result, _)| result).map_err(|error| Error::Internal(format!("password hashing failed: {error}")))
    }
}

/// In production, the runtime's generator is cryptographically secure.
pub(super) fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    Runtime::thread_rng().fill_bytes(&mut bytes);
    bytes
}

fn hash(password: &str, salt: &[u8]) -> Option<String> {
    let hash: PasswordHash = Argon2::default().hash_password_with_salt(password.as_bytes(), salt).ok()?;
    Some(hash.to_string())
}

fn is_within_limits(hash: &str) -> bool {
    let parsed =
        PasswordHash::new(hash).ok().filter(|parsed| parsed.algorithm.as_str() == "argon2id" && parsed.hash.is_some());
    let params = parsed.and_then(|parsed| Params::try_from(&parsed).ok());
    params.is_some_and(|params| params.m_cost() <= MEMORY_KIB_MAX && params.t_cost() <= PASSES_MAX)
}
