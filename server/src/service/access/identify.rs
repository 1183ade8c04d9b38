//! From a token, a password or a certificate to the user.

use std::sync::Arc;
use std::time::Duration;

use axum::http::{HeaderMap, header};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use quorate::inside::Platform;
use quorate::{Consistency, View};
use quorate_kv::access::{Barred, Caller, Login, Proof, User};

use super::Newest;
use super::token::Token;
use crate::service::{Denial, Error, Store};

/// What a request brings to show who sends it. It has no `Debug`.
pub(crate) enum Credentials {
    Token(String),
    Password { name: String, password: String },
}

/// A user whose password is right, and the time of the cluster.
struct Verified {
    user: User,
    now: Duration,
}

impl Credentials {
    /// etcd's clients send a token as `token`, or as `authorization` without a scheme.
    pub(crate) fn of(headers: &HeaderMap) -> Option<Self> {
        let value = headers.get(header::AUTHORIZATION).or_else(|| headers.get("token"))?;
        let text = String::from_utf8_lossy(value.as_bytes());
        let (scheme, rest) = text.split_once(' ').map_or(("", text.trim()), |(scheme, rest)| (scheme, rest.trim()));
        let basic = scheme.eq_ignore_ascii_case("basic").then(|| String::from_utf8(STANDARD.decode(rest).ok()?).ok());
        Some(match basic.flatten().as_ref().and_then(|pair| pair.split_once(':')) {
            Some((name, password)) => Self::Password { name: name.to_owned(), password: password.to_owned() },
            None if rest.is_empty() => return None,
            None => Self::Token(rest.to_owned()),
        })
    }
}

impl<P: Platform> Store<P> {
    /// A token for the user who has this password.
    pub(crate) async fn log_in(&self, name: &str, password: &str) -> Result<String, Error> {
        let Newest { view, is_confirmed } = self.newest().await?;
        if !is_required(&view)? {
            return Err(if is_confirmed { Denial::AuthNotEnabled.into() } else { unconfirmed() });
        }
        let Verified { user, now } = self.verify(name, password, view).await?;
        let token = Token { name: name.to_owned(), revision: user.secret_revision, issued: now };
        let text = token.signed(&user.secret, self.node.cluster_id());
        self.guard.sessions.add(self.guard.sessions.key(&[&text]), user_of(name, Proof::Token(token.revision)));
        self.audit(Some(name), "login", "", None);
        Ok(text)
    }

    pub(super) fn by_certificate(&self) -> Option<Arc<Caller>> {
        Some(user_of(self.visitor.origin.certificate_name.as_ref()?, Proof::Certificate(())))
    }

    /// A store that requires no login ignores what is wrong: a proxy may pass on credentials of its own.
    pub(super) async fn identify(&mut self, credentials: Credentials) -> Result<Option<Arc<Caller>>, Error> {
        let (name, password) = match credentials {
            Credentials::Token(text) => return self.by_token(&text).await,
            Credentials::Password { name, password } => (name, password),
        };
        let Ok(mut view) = self.node.read(Consistency::Stale).await else { return Ok(self.ignore(false)) };
        if !is_required(&view)? {
            let newest = self.newest().await?;
            if !is_required(&newest.view)? {
                return Ok(self.ignore(newest.is_confirmed));
            }
            view = newest.view;
        }
        match self.verify(&name, &password, view).await {
            Ok(Verified { user, .. }) => Ok(Some(user_of(&name, Proof::Password(user.password_revision)))),
            Err(Error::Denied(Denial::AuthNotEnabled)) => Ok(None),
            Err(error) => Err(error),
        }
    }

    fn ignore(&mut self, is_confirmed: bool) -> Option<Arc<Caller>> {
        self.visitor.is_unsure = !is_confirmed;
        None
    }

    async fn by_token(&mut self, text: &str) -> Result<Option<Arc<Caller>>, Error> {
        let key = self.guard.sessions.key(&[text]);
        if let Some(caller) = self.guard.sessions.find(&key) {
            return Ok(Some(caller));
        }
        let Ok(Newest { view, is_confirmed }) = self.newest().await else { return Ok(self.ignore(false)) };
        let is_signed = |token: &Token| {
            let user = view.query(|state| User::read(state, &token.name)).ok().flatten();
            user.is_some_and(|user| Token::verify(text, &user.secret, self.node.cluster_id()))
        };
        let is_young = |token: &Token| view.now().saturating_sub(token.issued) < self.options.token_idle;
        let Some(token) = Token::parse(text).filter(is_young).filter(is_signed) else {
            return match is_required(&view)? {
                false => Ok(self.ignore(is_confirmed)),
                true => Err(if is_confirmed { Barred::Revoked.into() } else { unconfirmed() }),
            };
        };
        let caller = user_of(&token.name, Proof::Token(token.revision));
        // Without the leader, the time of the cluster is not known.
        if is_confirmed {
            self.guard.sessions.add(key, caller.clone());
        }
        Ok(Some(caller))
    }

    /// A password that was right at this node before is not hashed again, if the user still has it in `view`.
    async fn verify(&self, name: &str, password: &str, view: View) -> Result<Verified, Error> {
        let (sessions, brakes, address) = (&self.guard.sessions, &self.guard.brakes, self.visitor.origin.address);
        let key = sessions.key(&[name, password]);
        let verified = |view: &View, user| Verified { user, now: view.now() };
        let known = |view: &View| {
            let (caller, user) = (sessions.find(&key)?, view.query(|state| User::read(state, name)).ok()??);
            matches!(*caller, Caller::User { proof: Proof::Password(at), .. } if at == user.password_revision)
                .then(|| verified(view, user))
        };
        // Under a brake even a right password waits: a quick answer would tell a guesser that it is right.
        if brakes.is_free(address, name)
            && let Some(verified) = known(&view)
        {
            return Ok(verified);
        }
        drop(view);
        let mut attempt = brakes.begin(address, name).await?;
        // Those that have waited for the first check go on at once. If each held the brake for a round trip, the queue might never end.
        if let Some(verified) = known(&self.node.read(Consistency::Stale).await?) {
            attempt.excuse();
            return Ok(verified);
        }
        let Newest { view, is_confirmed } = self.newest().await?;
        if !is_required(&view)? {
            attempt.excuse();
            return Err(if is_confirmed { Denial::AuthNotEnabled.into() } else { unconfirmed() });
        }
        if let Some(verified) = known(&view) {
            attempt.excuse();
            return Ok(verified);
        }
        let found = view.query(|state| User::read(state, name))?.map(|user| verified(&view, user));
        drop(view);
        attempt.take_turn_of_address().await?;
        let hash = found.as_ref().map_or("", |found| &found.user.password_hash);
        let is_right = self.guard.hasher.verify::<P>(password, hash).await?;
        let Some(verified) = found.filter(|_| is_right) else {
            self.audit(Some(name), "login", "", Some("wrong name or password"));
            attempt.fail().await;
            return Err(if is_confirmed { Denial::WrongPassword.into() } else { unconfirmed() });
        };
        sessions.add(key, user_of(name, Proof::Password(verified.user.password_revision)));
        attempt.excuse();
        self.audit(Some(name), "password accepted", "", None);
        Ok(verified)
    }
}

fn user_of(name: &str, proof: Proof) -> Arc<Caller> {
    Arc::new(Caller::User { name: name.to_owned(), proof })
}

fn is_required(view: &View) -> Result<bool, Error> {
    Ok(view.query(|state| Login::read(state).is_required)?)
}

pub(super) fn unconfirmed() -> Error {
    let why = "this node does not accept the login, and cannot ask a leader whether it is newer than what it knows; check it, or \
               try another node";
    Error::NotReady(why.to_owned())
}
