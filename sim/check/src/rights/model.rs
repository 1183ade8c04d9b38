//! Users, roles and permissions as single facts, each with the values that it can have at a moment.

use std::collections::BTreeMap;

use super::exchange::{Answer, Credential, Exchange};
use super::moment::Moment;
use super::request::{Access, Change, Need, ROOT, Request};
use crate::etcd::request::Span;

/// How sure a statement about a moment is to be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Holds {
    /// In some order of the requests, at some point of the moment.
    Possibly,
    /// In every order, all the time.
    Certainly,
}

/// A change that was carried out, or may have been.
#[derive(Debug)]
struct Made<'a> {
    change: &'a Change,
    at: Moment,
    is_certain: bool,
}

/// The login that a token is from.
#[derive(Debug)]
struct Login {
    user: &'static str,
    password: &'static str,
    at: Moment,
    /// When the token was valid: at the login, and whenever it was accepted.
    valid_at: Vec<Moment>,
}

/// All that is known about the rights in a run.
#[derive(Debug)]
pub struct Rights<'a> {
    changes: Vec<Made<'a>>,
    logins: BTreeMap<&'a str, Login>,
    /// For which keys each role ever had a permission.
    permissions: Vec<(&'static str, &'a Span)>,
}

impl<'a> Rights<'a> {
    /// Collects the changes and the logins.
    pub fn of(exchanges: &'a [Exchange]) -> Self {
        let moments: Vec<Moment> = exchanges.iter().map(Moment::of).collect();
        let (mut changes, mut logins, mut permissions) = (Vec::new(), BTreeMap::new(), Vec::new());
        for (exchange, at) in exchanges.iter().zip(&moments) {
            match (&exchange.request, &exchange.credential, &exchange.answer) {
                (Request::Change(change), _, answer) if answer.may_have_effect() => {
                    changes.push(Made { change, at: at.among(&moments), is_certain: answer.is_served() });
                    if let Change::Permit(role, span, _) = change {
                        permissions.push((*role, span));
                    }
                }
                (_, &Credential::Password(user, password), Answer::Token(token)) => {
                    let at = at.among(&moments);
                    logins.insert(token.as_str(), Login { user, password, at, valid_at: vec![at] });
                }
                _ => {}
            }
        }
        permissions.sort_unstable();
        permissions.dedup();
        let mut rights = Self { changes, logins, permissions };
        for (exchange, at) in exchanges.iter().zip(moments).filter(|(exchange, _)| exchange.answer.is_served()) {
            if let Credential::Token(token) = &exchange.credential
                && !rights.is_open(Holds::Possibly, at)
                && let Some(login) = rights.logins.get_mut(token.as_str())
            {
                login.valid_at.push(at);
            }
        }
        rights
    }

    /// Whether everybody may do everything.
    pub(super) fn is_open(&self, holds: Holds, at: Moment) -> bool {
        self.fact(holds, at, true, |change| if let Change::Switch(is_on) = change { Some(!is_on) } else { None })
    }

    /// Whether a credential is valid.
    pub(super) fn is_valid(&self, holds: Holds, at: Moment, credential: &Credential) -> bool {
        match credential {
            Credential::Nobody => false,
            Credential::Password(user, password) => self.has_password(holds, at, user, password),
            Credential::Token(token) => {
                self.logins.get(token.as_str()).is_some_and(|login| self.lives(holds, at, login))
            }
        }
    }

    /// Whether a node may call a credential invalid. One that came while login was off is not looked at. A password that was set twice may have been
    /// checked against its first hash, which no longer counts.
    pub(super) fn may_be_unknown(&self, at: Moment, credential: &Credential) -> bool {
        let sets_it = |made: &&Made<'_>| match *made.change {
            Change::AddUser(user, password) | Change::SetPassword(user, password) => {
                *credential == Credential::Password(user, password) && !at.is_before(made.at)
            }
            _ => false,
        };
        match credential {
            Credential::Nobody => !self.is_open(Holds::Certainly, at),
            _ if !self.is_valid(Holds::Certainly, at, credential) => true,
            _ if self.is_open(Holds::Possibly, at) => !self.is_open(Holds::Certainly, at),
            _ => self.changes.iter().filter(sets_it).count() > 1,
        }
    }

    /// Whether the user of a credential has these rights.
    pub(super) fn allows(&self, holds: Holds, at: Moment, credential: &Credential, needs: &[Need]) -> bool {
        let covers = |user, (access, span): &Need| {
            self.edges(span).iter().all(|key| self.allows_key(holds, at, user, *access, key))
        };
        self.is_root(holds, at, credential)
            || self.user(credential).is_some_and(|user| needs.iter().all(|need| covers(user, need)))
    }

    /// Whether the user of a credential is the administrator.
    pub(super) fn is_root(&self, holds: Holds, at: Moment, credential: &Credential) -> bool {
        self.user(credential) == Some(ROOT) && self.has_role(holds, at, ROOT, ROOT)
    }

    /// Whether a request that needs these rights is to be served.
    pub(super) fn admits(&self, holds: Holds, at: Moment, credential: &Credential, needs: &[Need]) -> bool {
        self.is_open(holds, at) || (self.is_valid(holds, at, credential) && self.allows(holds, at, credential, needs))
    }

    fn user(&self, credential: &Credential) -> Option<&'static str> {
        match credential {
            Credential::Nobody => None,
            Credential::Password(user, _) => Some(user),
            Credential::Token(token) => self.logins.get(token.as_str()).map(|login| login.user),
        }
    }

    /// If some key of a span has no permission, then the first such key is one of these: the span's first, or the one after a permission.
    fn edges(&self, span: &Span) -> Vec<String> {
        let after = |span: &Span| if span.end.is_empty() { format!("{}\0", span.first) } else { span.end.clone() };
        let ends = self.permissions.iter().map(|(_, permitted)| after(permitted));
        ends.chain([span.first.clone()]).filter(|key| span.contains(key)).collect()
    }

    fn allows_key(&self, holds: Holds, at: Moment, user: &str, access: Access, key: &str) -> bool {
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

    fn has_role(&self, holds: Holds, at: Moment, user: &str, role: &str) -> bool {
        self.fact(holds, at, false, |change| match *change {
            Change::Assign(to, name, has) if (to, name) == (user, role) => Some(has),
            Change::DeleteUser(name) if name == user => Some(false),
            Change::DeleteRole(name) if name == role => Some(false),
            _ => None,
        })
    }

    fn has_password(&self, holds: Holds, at: Moment, user: &str, password: &str) -> bool {
        self.fact(holds, at, false, |change| match *change {
            Change::AddUser(name, new) | Change::SetPassword(name, new) if name == user => Some(new == password),
            Change::DeleteUser(name) if name == user => Some(false),
            _ => None,
        })
    }

    /// A token may also end when login is switched off.
    fn lives(&self, holds: Holds, at: Moment, login: &Login) -> bool {
        let ends = |made: &Made<'_>| match *made.change {
            Change::SetPassword(name, _) | Change::DeleteUser(name) | Change::EndTokens(name) => name == login.user,
            Change::Switch(false) => holds == Holds::Certainly,
            _ => false,
        };
        let mut ends = self.changes.iter().filter(|made| ends(made));
        match holds {
            Holds::Possibly => {
                self.has_password(holds, at, login.user, login.password)
                    && !ends.any(|end| end.is_certain && login.at.is_before(end.at) && end.at.is_before(at))
            }
            Holds::Certainly => login.valid_at.iter().any(|valid| {
                valid.is_before(at) && ends.clone().all(|end| end.at.is_before(*valid) || at.is_before(end.at))
            }),
        }
    }

    /// Whether a fact holds, given whether it does at first, and what each change makes of it. Every change counts that is not certainly later, or
    /// certainly replaced.
    fn fact(&self, holds: Holds, at: Moment, at_first: bool, sets: impl Fn(&Change) -> Option<bool>) -> bool {
        let set: Vec<_> = self.changes.iter().filter_map(|made| Some((made, sets(made.change)?))).collect();
        let done: Vec<_> = set.iter().filter(|(made, _)| made.is_certain && made.at.is_before(at)).collect();
        let all = set.iter().map(|(made, value)| (made.at, *value)).chain([(Moment::BEGINNING, at_first)]);
        let mut values = all
            .filter(|(when, _)| !at.is_before(*when) && !done.iter().rev().any(|(later, _)| when.is_before(later.at)))
            .map(|(_, value)| value);
        match holds {
            Holds::Possibly => values.any(|value| value),
            Holds::Certainly => values.all(|value| value),
        }
    }
}
