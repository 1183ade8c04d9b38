//! Users, roles and permissions as independent facts, each with its possible values at a moment.

use std::collections::BTreeMap;

use super::exchange::{AuthResult, Credential, Exchange};
use super::moment::Moment;
use super::request::{Access, Change, Need, ROOT, Request};
use crate::etcd::request::KeyRange;

/// How certain a statement about a moment must be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Certainty {
    /// In some order of the requests, at some point of the moment.
    Possibly,
    /// In every order, throughout the moment.
    Certainly,
}

/// A change that took effect, or may have.
#[derive(Debug)]
struct TimedChange<'a> {
    change: &'a Change,
    at: Moment,
    is_certain: bool,
}

/// The login that issued a token.
#[derive(Debug)]
struct IssuedToken {
    user: &'static str,
    password: &'static str,
    at: Moment,
    /// When the token was valid: at the login, and whenever it was accepted.
    valid_at: Vec<Moment>,
}

/// Everything known about the auth state of a run.
#[derive(Debug)]
pub struct AuthModel<'a> {
    changes: Vec<TimedChange<'a>>,
    tokens: BTreeMap<&'a str, IssuedToken>,
    /// Every key range on which a role ever had a permission.
    permissions: Vec<(&'static str, &'a KeyRange)>,
}

impl<'a> AuthModel<'a> {
    /// Collects the changes and the logins.
    pub fn of(exchanges: &'a [Exchange]) -> Self {
        let moments: Vec<Moment> = exchanges.iter().map(Moment::of).collect();
        let mut changes = Vec::new();
        let mut tokens = BTreeMap::new();
        let mut permissions = Vec::new();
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

    /// Whether authentication is disabled.
    pub(super) fn is_auth_off(&self, certainty: Certainty, at: Moment) -> bool {
        self.fact(certainty, at, true, |change| if let Change::Switch(is_on) = change { Some(!is_on) } else { None })
    }

    pub(super) fn is_valid(&self, certainty: Certainty, at: Moment, credential: &Credential) -> bool {
        match credential {
            Credential::Nobody => false,
            Credential::Password(user, password) => self.has_password(certainty, at, user, password),
            Credential::Token(token) => {
                self.tokens.get(token.as_str()).is_some_and(|issued| self.is_token_live(certainty, at, issued))
            }
        }
    }

    /// Whether a node may reject a credential as invalid. A credential is not examined while authentication is
    /// disabled. A password that was set twice may have been checked against its first, obsolete hash.
    pub(super) fn may_be_invalid(&self, at: Moment, credential: &Credential) -> bool {
        let sets_password = |timed: &&TimedChange<'_>| match *timed.change {
            Change::AddUser(user, password) | Change::SetPassword(user, password) => {
                *credential == Credential::Password(user, password) && !at.is_before(timed.at)
            }
            _ => false,
        };
        match credential {
            Credential::Nobody => !self.is_auth_off(Certainty::Certainly, at),
            _ if !self.is_valid(Certainty::Certainly, at, credential) => true,
            _ if self.is_auth_off(Certainty::Possibly, at) => !self.is_auth_off(Certainty::Certainly, at),
            _ => self.changes.iter().filter(sets_password).count() > 1,
        }
    }

    /// Whether the credential's user has these permissions.
    pub(super) fn allows(&self, certainty: Certainty, at: Moment, credential: &Credential, needs: &[Need]) -> bool {
        let covers = |user, (access, span): &Need| {
            self.boundary_keys(span).iter().all(|key| self.allows_key(certainty, at, user, *access, key))
        };
        self.is_root(certainty, at, credential)
            || self.user(credential).is_some_and(|user| needs.iter().all(|need| covers(user, need)))
    }

    /// Whether the credential's user is root and has the root role.
    pub(super) fn is_root(&self, certainty: Certainty, at: Moment, credential: &Credential) -> bool {
        self.user(credential) == Some(ROOT) && self.has_role(certainty, at, ROOT, ROOT)
    }

    /// Whether a request that needs these permissions is authorized.
    pub(super) fn authorizes(&self, certainty: Certainty, at: Moment, credential: &Credential, needs: &[Need]) -> bool {
        self.is_auth_off(certainty, at)
            || (self.is_valid(certainty, at, credential) && self.allows(certainty, at, credential, needs))
    }

    fn user(&self, credential: &Credential) -> Option<&'static str> {
        match credential {
            Credential::Nobody => None,
            Credential::Password(user, _) => Some(user),
            Credential::Token(token) => self.tokens.get(token.as_str()).map(|issued| issued.user),
        }
    }

    /// The candidates for the first key of a range that no permission covers: the start of the range, and the key after
    /// each permission.
    fn boundary_keys(&self, span: &KeyRange) -> Vec<String> {
        let after = |span: &KeyRange| if span.end.is_empty() { format!("{}\0", span.first) } else { span.end.clone() };
        let ends = self.permissions.iter().map(|(_, permitted)| after(permitted));
        ends.chain([span.first.clone()]).filter(|key| span.contains(key)).collect()
    }

    fn allows_key(&self, certainty: Certainty, at: Moment, user: &str, access: Access, key: &str) -> bool {
        self.permissions.iter().any(|&(role, span)| {
            let sets = |change: &Change| match change {
                Change::Permit(to, keys, given) if (*to, keys) == (role, span) => {
                    Some(given.is_some_and(|given| given == access || given == Access::Both))
                }
                Change::DeleteRole(name) if *name == role => Some(false),
                _ => None,
            };
            span.contains(key) && self.has_role(certainty, at, user, role) && self.fact(certainty, at, false, sets)
        })
    }

    fn has_role(&self, certainty: Certainty, at: Moment, user: &str, role: &str) -> bool {
        self.fact(certainty, at, false, |change| match *change {
            Change::Assign(to, name, has) if (to, name) == (user, role) => Some(has),
            Change::DeleteUser(name) if name == user => Some(false),
            Change::DeleteRole(name) if name == role => Some(false),
            _ => None,
        })
    }

    fn has_password(&self, certainty: Certainty, at: Moment, user: &str, password: &str) -> bool {
        self.fact(certainty, at, false, |change| match *change {
            Change::AddUser(name, new) | Change::SetPassword(name, new) if name == user => Some(new == password),
            Change::DeleteUser(name) if name == user => Some(false),
            _ => None,
        })
    }

    /// A token may also become invalid when authentication is disabled.
    fn is_token_live(&self, certainty: Certainty, at: Moment, issued: &IssuedToken) -> bool {
        let ends = |timed: &TimedChange<'_>| match *timed.change {
            Change::SetPassword(name, _) | Change::DeleteUser(name) | Change::EndTokens(name) => name == issued.user,
            Change::Switch(false) => certainty == Certainty::Certainly,
            _ => false,
        };
        let mut ends = self.changes.iter().filter(|timed| ends(timed));
        match certainty {
            Certainty::Possibly => {
                self.has_password(certainty, at, issued.user, issued.password)
                    && !ends.any(|end| end.is_certain && issued.at.is_before(end.at) && end.at.is_before(at))
            }
            Certainty::Certainly => issued.valid_at.iter().any(|valid| {
                valid.is_before(at) && ends.clone().all(|end| end.at.is_before(*valid) || at.is_before(end.at))
            }),
        }
    }

    /// Whether a fact holds, given its initial value and the value that each change sets. A change counts unless it is
    /// certainly later or certainly overwritten.
    fn fact(&self, certainty: Certainty, at: Moment, initial: bool, sets: impl Fn(&Change) -> Option<bool>) -> bool {
        let set: Vec<_> = self.changes.iter().filter_map(|timed| Some((timed, sets(timed.change)?))).collect();
        let done: Vec<_> = set.iter().filter(|(timed, _)| timed.is_certain && timed.at.is_before(at)).collect();
        let all = set.iter().map(|(timed, value)| (timed.at, *value)).chain([(Moment::START, initial)]);
        let mut values = all
            .filter(|(when, _)| !at.is_before(*when) && !done.iter().rev().any(|(later, _)| when.is_before(later.at)))
            .map(|(_, value)| value);
        match certainty {
            Certainty::Possibly => values.any(|value| value),
            Certainty::Certainly => values.all(|value| value),
        }
    }
}
