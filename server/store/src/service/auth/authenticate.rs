//! Authentication: resolves a token, a password or a client certificate to a user.

use std::sync::Arc;
use std::time::Duration;

use openraft_rt::AsyncRuntime;
use quorate::inside::Runtime;
use quorate::{Consistency, View};
use quorate_core::probe;
use quorate_kv::auth::{AuthStatus, Caller, PermissionError, Proof, User};

use super::AuthView;
use super::login_throttle::{GuessKey, LoginAttempt, RepeatedFailure};
use super::password::HashPermit;
use super::token::AuthToken;
use crate::service::uncancellable::uncancellable;
use crate::service::{Error, Result, Service, ServiceError};

/// A request's credentials. Deliberately not `Debug`.
pub(crate) enum Credentials {
    Token(String),
    Password { name: String, password: String },
}

/// A user whose password is correct, and the cluster time.
struct VerifiedUser {
    user: User,
    now: Duration,
}

/// A password that the throttle has admitted for hashing.
struct PasswordCheck {
    name: String,
    password: String,
    /// `None` if no user has the name.
    user: Option<User>,
    guess: GuessKey,
    attempt: LoginAttempt,
}

impl Service {
    /// Verifies a password, and issues a token.
    pub(crate) async fn login(&self, name: &str, password: &str) -> Result<String> {
        let AuthView { view, is_confirmed } = self.auth_view().await?;
        if !is_auth_enabled(&view)? {
            return Err(if is_confirmed { ServiceError::AuthNotEnabled.into() } else { unconfirmed_error() });
        }
        let VerifiedUser { user, now } = self.verify_password(name, password, view).await?;
        let token = AuthToken { name: name.to_owned(), revision: user.secret_revision, issued: now };
        let text = token.signed(&user.secret, self.node.cluster_id());
        let caller = user_caller(name, Proof::Token(token.revision));
        self.auth.sessions.add(self.auth.sessions.key(&[&text]), caller, self.session_lifetime(&token, now));
        self.audit(Some(name), "login", "", None);
        Ok(text)
    }

    pub(super) fn by_certificate(&self) -> Option<Arc<Caller>> {
        Some(user_caller(self.context.origin.certificate_name.as_ref()?, Proof::Certificate(())))
    }

    /// With authentication disabled, invalid credentials are ignored: a proxy may forward its own.
    pub(super) async fn authenticate(&mut self, credentials: Credentials) -> Result<Option<Arc<Caller>>> {
        let caller = match &credentials {
            Credentials::Token(text) => self.by_token(text).await?,
            Credentials::Password { name, password } => self.by_password(name, password).await?,
        };
        if caller.is_none() {
            self.context.unverified_user = match credentials {
                Credentials::Token(text) => AuthToken::parse(&text).map(|token| token.name.into()),
                Credentials::Password { name, .. } => Some(name.into()),
            };
        }
        Ok(caller)
    }

    async fn by_password(&mut self, name: &str, password: &str) -> Result<Option<Arc<Caller>>> {
        let Ok(mut view) = self.node.read(Consistency::Stale).await else { return Ok(self.ignore_credentials(false)) };
        if !is_auth_enabled(&view)? {
            let newest = self.auth_view().await?;
            if !is_auth_enabled(&newest.view)? {
                return Ok(self.ignore_credentials(newest.is_confirmed));
            }
            view = newest.view;
        }
        match self.verify_password(name, password, view).await {
            Ok(VerifiedUser { user, .. }) => Ok(Some(user_caller(name, Proof::Password(user.password_revision)))),
            Err(Error::Service(ServiceError::AuthNotEnabled)) => Ok(None),
            Err(error) => Err(error),
        }
    }

    fn ignore_credentials(&mut self, is_confirmed: bool) -> Option<Arc<Caller>> {
        self.context.is_unconfirmed = !is_confirmed;
        None
    }

    async fn by_token(&mut self, text: &str) -> Result<Option<Arc<Caller>>> {
        let key = self.auth.sessions.key(&[text]);
        if let Some(caller) = self.auth.sessions.find(&key) {
            return Ok(Some(caller));
        }
        let Ok(AuthView { view, is_confirmed }) = self.auth_view().await else {
            return Ok(self.ignore_credentials(false));
        };
        let is_unexpired = |token: &AuthToken| view.now().saturating_sub(token.issued) < self.options.token_ttl;
        let token = AuthToken::parse(text).filter(is_unexpired);
        let user = match view.query(|state| User::read(state, &token.as_ref()?.name)) {
            // A row that is corrupt until its repair does not revoke a token.
            Err(error) if is_auth_enabled(&view)? => return Err(error.into()),
            read => read.ok().flatten(),
        };
        let is_signed = user.is_some_and(|user| AuthToken::verify(text, &user.secret, self.node.cluster_id()));
        let Some(token) = token.filter(|_| is_signed) else {
            return if is_auth_enabled(&view)? {
                Err(if is_confirmed { PermissionError::Revoked.into() } else { unconfirmed_error() })
            } else {
                Ok(self.ignore_credentials(is_confirmed))
            };
        };
        let caller = user_caller(&token.name, Proof::Token(token.revision));
        probe!("auth: a token is accepted without the leader", !is_confirmed);
        // Without the leader, the cluster time is unknown.
        if is_confirmed {
            self.auth.sessions.add(key, caller.clone(), self.session_lifetime(&token, view.now()));
        }
        Ok(Some(caller))
    }

    /// For how long after the cluster time `now` a token that is in use stays valid; `None` means indefinitely.
    fn session_lifetime(&self, token: &AuthToken, now: Duration) -> Option<Duration> {
        let age = now.saturating_sub(token.issued);
        (!self.options.use_extends_tokens).then(|| self.options.token_ttl.saturating_sub(age))
    }

    /// A password that this node has verified before is not hashed again, if the user still has it in `view`.
    async fn verify_password(&self, name: &str, password: &str, view: View) -> Result<VerifiedUser> {
        let sessions = &self.auth.sessions;
        let throttle = &self.auth.throttle;
        let address = self.context.origin.address;
        let key = sessions.key(&[name, password]);
        let verified = |view: &View, user| VerifiedUser { user, now: view.now() };
        let cached = |view: &View| {
            let caller = sessions.find(&key)?;
            let user = view.query(|state| User::read(state, name)).ok()??;
            matches!(*caller, Caller::User { proof: Proof::Password(at), .. } if at == user.password_revision)
                .then(|| verified(view, user))
        };
        // While throttled, even a correct password waits: a fast response would confirm a guess.
        if throttle.is_free(address, name)
            && let Some(verified) = cached(&view)
        {
            return Ok(verified);
        }
        drop(view);
        let mut attempt = throttle.start(address, name).await?;
        // Attempts queued behind the first check pass at once. With a round trip each, the queue might never drain.
        let local = self.node.read(Consistency::Stale).await?;
        if let Some(verified) = cached(&local) {
            probe!("auth: a password that waited for the throttle is cached");
            attempt.release();
            return Ok(verified);
        }
        let guess = self.guess_key(name, password, &local)?;
        drop(local);
        if let Some(repeated) = attempt.repeats(guess) {
            probe!("auth: a wrong password is tried again");
            attempt.release();
            self.reject_repeated(name, password, guess, repeated).await?;
            attempt = throttle.start(address, name).await?;
        }
        let AuthView { view, is_confirmed } = self.auth_view().await?;
        if !is_auth_enabled(&view)? {
            attempt.release();
            return Err(if is_confirmed { ServiceError::AuthNotEnabled.into() } else { unconfirmed_error() });
        }
        if let Some(verified) = cached(&view) {
            attempt.release();
            return Ok(verified);
        }
        let user = view.query(|state| User::read(state, name))?;
        let guess = self.guess_key(name, password, &view)?;
        drop(view);
        attempt.acquire_address().await?;
        let hasher = self.auth.hasher.acquire().await;
        let check = PasswordCheck { name: name.to_owned(), password: password.to_owned(), user, guess, attempt };
        // A client that times out here must find its password cached when it retries, and a guess must count.
        let user = uncancellable(self.clone().check_hash(check, hasher)).await?;
        let user = user.ok_or_else(|| wrong_password_error(is_confirmed))?;
        // The wait must not shorten the life of a token.
        Ok(verified(&self.node.read(Consistency::Stale).await?, user))
    }

    /// Hashes the password, and records the outcome. Returns the user if it is correct.
    async fn check_hash(self, check: PasswordCheck, hasher: HashPermit) -> Result<Option<User>> {
        let PasswordCheck { name, password, user, guess, attempt } = check;
        let is_correct = hasher.verify(&password, user.as_ref().map_or("", |user| &user.password_hash)).await?;
        let Some(user) = user.filter(|_| is_correct) else {
            self.audit_wrong_password(&name);
            attempt.fail(guess);
            return Ok(None);
        };
        let sessions = &self.auth.sessions;
        sessions.add(
            sessions.key(&[&name, &password]),
            user_caller(&name, Proof::Password(user.password_revision)),
            None,
        );
        attempt.release();
        self.audit(Some(&name), "password accepted", "", None);
        Ok(Some(user))
    }

    /// Fails without a hash, unless the newest state has another password for the name or needs none.
    async fn reject_repeated(
        &self,
        name: &str,
        password: &str,
        guess: GuessKey,
        repeated: RepeatedFailure,
    ) -> Result<()> {
        let AuthView { view, is_confirmed } = self.auth_view().await?;
        if !is_auth_enabled(&view)? || self.guess_key(name, password, &view)? != guess {
            return Ok(());
        }
        drop(view);
        // Otherwise anyone could flood the audit log.
        if repeated.is_counted {
            self.audit_wrong_password(name);
        }
        Runtime::sleep_until(repeated.reject_at).await;
        Err(wrong_password_error(is_confirmed))
    }

    fn guess_key(&self, name: &str, password: &str, view: &View) -> Result<GuessKey> {
        let stored = view.query(|state| User::read(state, name))?.unwrap_or_default().password_hash;
        Ok(self.auth.sessions.key(&[name, password, &stored]))
    }

    fn audit_wrong_password(&self, name: &str) {
        self.audit(Some(name), "login", "", Some("wrong name or password"));
    }
}

fn wrong_password_error(is_confirmed: bool) -> Error {
    if is_confirmed { ServiceError::WrongPassword.into() } else { unconfirmed_error() }
}

fn user_caller(name: &str, proof: Proof) -> Arc<Caller> {
    Arc::new(Caller::User { name: name.to_owned(), proof })
}

fn is_auth_enabled(view: &View) -> Result<bool> {
    Ok(view.query(|state| AuthStatus::read(state).is_required)?)
}

pub(super) fn unconfirmed_error() -> Error {
    let why = "this node does not accept the credentials, and cannot reach a leader to check for newer ones; check \
               them, or try another node";
    Error::NotReady(why.to_owned())
}
