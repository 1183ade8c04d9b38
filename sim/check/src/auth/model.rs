//! Users, roles and permissions as single facts, each with the values that it can have at a moment.

use std::collections::BTreeMap;

use super::exchange::{AuthResult, Credential, Exchange};
use super::moment::Moment;
use super::request::{Access, Change, Need, ROOT, Request};
use crate::etcd::request::Span;

/// How sure a statement about a moment is to be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Certainty {
    /// In some order of the requests, at some point of the moment.
    Possibly,
    /// In every order, all the time.
    Certainly,
}

/// A change that was carried out, or may have been.
#[derive(Debug)]
struct TimedChange<'a> {
    change: &'a Change,
    at: Moment,
    is_certain: bool,
}

/// The login that a token is from.
#[derive(Debug)]
struct IssuedToken {
    user: &'static str,
    password: &'static str,
    at: Moment,
    /// When the token was valid: at the login, and whenever it was accepted.
    valid_at: Vec<Moment>,
}

/// All that is known about the rights in a run.
#[derive(Debug)]
pub struct AuthModel<'a> {
    changes: Vec<TimedChange<'a>>,
    tokens: BTreeMap<&'a str, IssuedToken>,
    /// For which keys each role ever had a permission.
    permissions: Vec<(&'static str, &'a Span)>,
}

impl<'a> AuthModel<'a> {
    /// Collects the changes and the logins.
    pub fn of(exchanges: &'a [Exchange]) -> Self {
        let moments: Vec<Moment> = exchanges.iter().map(Moment::of).collect();
        let (mut changes, mut tokens, mut permissions) = (Vec::new(), BTreeMap::new(), Vec::new());
        for (exchange, at) in exchanges.iter().zip(&moments) {
            match (&exchange.request, &exchange.credential, &exchange.answer) {
                (Request::Change(change), _, response) if response.may_have_effect() => {
                    changes.push(TimedChange { change, at: at.narrowed(&moments), is_certain: response.is_served() });
                    if let Change::Permit(role, span, _) = change {
                        permissions.push((*role, span));
                    }
                }
                (_, &Credential::Password(user, password), AuthResult::Token(token)) => {
                    let at = at.narrowed(&moments);
                    tokens.insert(token.as_str(), IssuedToken { user, password, at, valid_at: vec![at] });
                }
                _ => {}
            }
        }
        permissions.sort_unstable();
        permissions.dedup();
        let mut permissions = Self { changes, tokens, permissions };
        for (exchange, at) in exchanges.iter().zip(moments).filter(|(exchange, _)| exchange.answer.is_served()) {
            if let Credential::Token(token) = &exchange.credential
                && !permissions.is_auth_off(Certainty::Possibly, at)
                && let Some(issued) = permissions.tokens.get_mut(token.as_str())
            {
                issued.valid_at.push(at);
            }
        }
        permissions
    }

    /// Whether everybody may do everything.
    pub(super) fn is_auth_off(&self, holds: Certainty, at: Moment) -> bool {
        self.fact(holds, at, true, |change| if let Change::Switch(is_on) = change { Some(!is_on) } else { None })
    }

    /// Whether a credential is valid.
    pub(super) fn is_valid(&self, holds: Certainty, at: Moment, credential: &Credential) -> bool {
        match credential {
            Credential::Nobody => false,
            Credential::Password(user, password) => self.has_password(holds, at, user, password),
            Credential::Token(token) => {
                self.tokens.get(token.as_str()).is_some_and(|issued| self.is_token_live(holds, at, issued))
            }
        }
    }

    /// Whether a node may call a credential invalid. One that came while login was off is not looked at. A password that was set twice may have been
    /// checked against its first hash, which no longer counts.
    pub(super) fn may_be_invalid(&self, at: Moment, credential: &Credential) -> bool {
        let sets_it = |timed: &&TimedChange<'_>| match *timed.change {
            Change::AddUser(user, password) | Change::SetPassword(user, password) => {
                *credential == Credential::Password(user, password) && !at.is_before(timed.at)
            }
            _ => false,
        };
        match credential {
            Credential::Nobody => !self.is_auth_off(Certainty::Certainly, at),
            _ if !self.is_valid(Certainty::Certainly, at, credential) => true,
            _ if self.is_auth_off(Certainty::Possibly, at) => !self.is_auth_off(Certainty::Certainly, at),
            _ => self.changes.iter().filter(sets_it).count() > 1,
        }
    }

    /// Whether the user of a credential has these rights.
    pub(super) fn allows(&self, holds: Certainty, at: Moment, credential: &Credential, needs: &[Need]) -> bool {
        let covers = |user, (access, span): &Need| {
            self.boundary_keys(span).iter().all(|key| self.allows_key(holds, at, user, *access, key))
        };
        self.is_root(holds, at, credential)
            || self.user(credential).is_some_and(|user| needs.iter().all(|need| covers(user, need)))
    }

    /// Whether the user of a credential is the administrator.
    pub(super) fn is_root(&self, holds: Certainty, at: Moment, credential: &Credential) -> bool {
        self.user(credential) == Some(ROOT) && self.has_role(holds, at, ROOT, ROOT)
    }

    /// Whether a request that needs these rights is to be served.
    pub(super) fn authorizes(&self, holds: Certainty, at: Moment, credential: &Credential, needs: &[Need]) -> bool {
        self.is_auth_off(holds, at)
            || (self.is_valid(holds, at, credential) && self.allows(holds, at, credential, needs))
    }

    fn user(&self, credential: &Credential) -> Option<&'static str> {
        match credential {
            Credential::Nobody => None,
            Credential::Password(user, _) => Some(user),
            Credential::Token(token) => self.tokens.get(token.as_str()).map(|issued| issued.user),
        }
    }

    /// If some key of a span has no permission, then the first such key is one of these: the span's first, or the one after a permission.
    fn boundary_keys(&self, span: &Span) -> Vec<String> {
        let after = |span: &Span| if span.end.is_empty() { format!("{}\0", span.first) } else { span.end.clone() };
        let ends = self.permissions.iter().map(|(_, permitted)| after(permitted));
        ends.chain([span.first.clone()]).filter(|key| span.contains(key)).collect()
    }

    fn allows_key(&self, holds: Certainty, at: Moment, user: &str, access: Access, key: &str) -> bool {
        self.permissions.iter().any(|&(role, span)| {
            let sets = |change: &Change| match change {
                Change::Permit(to, keys, given) if (*to, keys) == (role, span) => {
                    Some(given.is_some_and(|given| given == access || given == Access::Both))
                }
                Change::DeleteRole(name) if *name == role => Some(false),
                _ => None,
            };
            span.contains(key) && self.has_role(holds, at, user, role) && self.fact(holds, at, false, sets)
        })
    }

    fn has_role(&self, holds: Certainty, at: Moment, user: &str, role: &str) -> bool {
        self.fact(holds, at, false, |change| match *change {
            Change::Assign(to, name, has) if (to, name) == (user, role) => Some(has),
            Change::DeleteUser(name) if name == user => Some(false),
            Change::DeleteRole(name) if name == role => Some(false),
            _ => None,
        })
    }

    fn has_password(&self, holds: Certainty, at: Moment, user: &str, password: &str) -> bool {
        self.fact(holds, at, false, |change| match *change {
            Change::AddUser(name, new) | Change::SetPassword(name, new) if name == user => Some(new == password),
            Change::DeleteUser(name) if name == user => Some(false),
            _ => None,
        })
    }

    /// A token may also end when login is switched off.
    fn is_token_live(&self, holds: Certainty, at: Moment, issued: &IssuedToken) -> bool {
        let ends = |timed: &TimedChange<'_>| match *timed.change {
            Change::SetPassword(name, _) | Change::DeleteUser(name) | Change::EndTokens(name) => name == issued.user,
            Change::Switch(false) => holds == Certainty::Certainly,
            _ => false,
        };
        let mut ends = self.changes.iter().filter(|timed| ends(timed));
        match holds {
            Certainty::Possibly => {
                self.has_password(holds, at, issued.user, issued.password)
                    && !ends.any(|end| end.is_certain && issued.at.is_before(end.at) && end.at.is_before(at))
            }
            Certainty::Certainly => issued.valid_at.iter().any(|valid| {
                valid.is_before(at) && ends.clone().all(|end| end.at.is_before(*valid) || at.is_before(end.at))
            }),
        }
    }

    /// Whether a fact holds, given whether it does at first, and what each change makes of it. Every change counts that is not certainly later, or
    /// certainly replaced.
    fn fact(&self, holds: Certainty, at: Moment, at_first: bool, sets: impl Fn(&Change) -> Option<bool>) -> bool {
        let set: Vec<_> = self.changes.iter().filter_map(|timed| Some((timed, sets(timed.change)?))).collect();
        let done: Vec<_> = set.iter().filter(|(timed, _)| timed.is_certain && timed.at.is_before(at)).collect();
        let all = set.iter().map(|(timed, value)| (timed.at, *value)).chain([(Moment::START, at_first)]);
        let mut values = all
            .filter(|(when, _)| !at.is_before(*when) && !done.iter().rev().any(|(later, _)| when.is_before(later.at)))
            .map(|(_, value)| value);
        match holds {
            Certainty::Possibly => values.any(|value| value),
            Certainty::Certainly => values.all(|value| value),
        }
    }
}
