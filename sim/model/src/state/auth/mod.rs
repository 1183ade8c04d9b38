//! Users and roles, as in etcd. `permissions` has what each request requires.

mod permissions;

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

pub use self::permissions::Requirement;
use super::{Context, State};
use crate::api::auth::{Access, AuthRequest, AuthResponse, Change, Login, NewPassword, Permission, ROOT};
use crate::api::{KeyRange, Rejection};

/// The machine version that added users.
const VERSION: u32 = 3;
const NAME_BYTES_MAX: usize = 255;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Auth {
    pub is_enabled: bool,
    /// Counts the changes.
    pub revision: u64,
    users: Rc<BTreeMap<String, User>>,
    roles: Rc<BTreeMap<String, Role>>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct User {
    roles: BTreeSet<String>,
    password: Option<&'static str>,
    /// The auth revision that set the password.
    password_since: u64,
    /// The auth revision that last revoked the user's tokens.
    tokens_since: u64,
}

type Role = BTreeMap<KeyRange, Access>;

/// Who makes a request. A credential stands for its user until a change invalidates it, even if a later change
/// restores the same name and password.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Caller {
    /// A member, which has all permissions. The log is replayed as this caller.
    Node,
    /// A client without a valid credential.
    Anonymous,
    /// A user, and the auth revision since which the credential is valid.
    Password(&'static str, u64),
    Token(&'static str, u64),
}

impl Caller {
    pub fn user(&self) -> Option<&'static str> {
        if let Self::Password(user, _) | Self::Token(user, _) = self { Some(user) } else { None }
    }
}

impl State {
    pub(super) fn execute_auth(
        &mut self,
        context: &Context,
        caller: &Caller,
        request: &AuthRequest,
    ) -> Result<AuthResponse, Rejection> {
        let auth = &mut self.auth;
        let response = match request {
            AuthRequest::Status => AuthResponse::default(),
            AuthRequest::Login(_) if !auth.is_enabled => return Err(Rejection::AuthNotEnabled),
            AuthRequest::Login(login) => {
                auth.verify(login).map(|_| Default::default()).ok_or(Rejection::Unauthenticated)?
            }
            AuthRequest::Me => auth.describe_users(|name| auth.is_enabled && caller.user() == Some(name)),
            AuthRequest::GetUser(user) if !auth.users.contains_key(user) => return Err(Rejection::UserNotFound),
            AuthRequest::GetUser(user) => auth.describe_users(|name| name == user),
            AuthRequest::ListUsers => auth.describe_users(|_| true),
            AuthRequest::GetRole { name, with_root } => Some(auth.describe_roles(*with_root, |role| role == name))
                .filter(|found| found.names != Some(Vec::new()))
                .ok_or(Rejection::RoleNotFound)?,
            AuthRequest::ListRoles { with_root } => auth.describe_roles(*with_root, |_| true),
            AuthRequest::Change(change) => auth.change(context, change).map(|()| AuthResponse::default())?,
        };
        // etcd counts from 1.
        let status = Some((auth.is_enabled, auth.revision + 1));
        Ok(AuthResponse { revision: Some(self.mvcc.revision), status, ..response })
    }
}

impl Auth {
    pub(crate) fn roles_by_user(&self) -> BTreeMap<String, BTreeSet<String>> {
        self.users.iter().map(|(name, user)| (name.clone(), user.roles.clone())).collect()
    }

    /// If the password is correct: the caller that it stands for, and the caller that a token for it stands for.
    pub(crate) fn verify(&self, login: &Login) -> Option<(Caller, Caller)> {
        let user = self.users.get(login.user).filter(|user| user.password == Some(login.password))?;
        Some((Caller::Password(login.user, user.password_since), Caller::Token(login.user, user.tokens_since)))
    }

    fn describe_users(&self, selects: impl Fn(&str) -> bool) -> AuthResponse {
        let users = || self.users.iter().filter(|(name, _)| selects(name));
        AuthResponse {
            names: Some(users().map(|(name, _)| name.clone()).collect()),
            roles: Some(users().map(|(_, user)| user.roles.iter().cloned().collect()).collect()),
            has_password: Some(users().map(|(_, user)| user.password.is_some()).collect()),
            ..AuthResponse::default()
        }
    }

    fn describe_roles(&self, with_root: bool, selects: impl Fn(&str) -> bool) -> AuthResponse {
        let mut roles = (*self.roles).clone();
        if with_root || roles.contains_key(ROOT) {
            roles.insert(ROOT.to_owned(), Role::from([(KeyRange::all(), Access::ReadWrite)]));
        }
        let (names, permissions) =
            roles.into_iter().filter(|(name, _)| selects(name)).map(|(name, it)| (name, Vec::from_iter(it))).unzip();
        AuthResponse { names: Some(names), permissions: Some(permissions), ..AuthResponse::default() }
    }

    fn change(&mut self, context: &Context, change: &Change) -> Result<(), Rejection> {
        use Rejection::{RoleNotFound, UserNotFound};
        let has_role = |user: &str, role: &str| self.users.get(user).map(|user| user.roles.contains(role));
        match change {
            Change::Enable(is_enabled) if *is_enabled == self.is_enabled => return Ok(()),
            Change::AddUser(_, NewPassword::BadHash(_)) | Change::SetPassword(_, NewPassword::BadHash(_)) => {
                return Err(Rejection::BadHash);
            }
            _ if context.version < VERSION => return Err(Rejection::UnsupportedVersion),
            _ if self.is_enabled && removes_root(change) => return Err(Rejection::InvalidAuthChange),
            Change::GrantRole { user, role } if has_role(user, role) == Some(true) => return Ok(()),
            Change::Enable(true) => require(has_role(ROOT, ROOT).ok_or(Rejection::NoRootUser)?, Rejection::NoRootRole)?,
            _ => {}
        }
        self.revision += 1;
        let users = Rc::make_mut(&mut self.users);
        let roles = Rc::make_mut(&mut self.roles);
        let now = self.revision;
        match change {
            Change::Enable(is_enabled) => self.is_enabled = *is_enabled,
            Change::AddUser(name, password) => {
                // As in etcd, this is the error of a missing credential.
                check_name(name, Rejection::Unauthenticated)?;
                require(!users.contains_key(name), Rejection::UserExists)?;
                users.entry(name.clone()).or_default().set_password(*password, now);
            }
            Change::DeleteUser(name) => _ = users.remove(name).ok_or(UserNotFound)?,
            Change::SetPassword(name, password) => {
                users.get_mut(name).ok_or(UserNotFound)?.set_password(*password, now)
            }
            Change::RevokeTokens(name) => users.get_mut(name).ok_or(UserNotFound)?.tokens_since = now,
            Change::GrantRole { user, role } => {
                users.get_mut(user).ok_or(UserNotFound)?.roles.insert(role.clone());
                require(role == ROOT || roles.contains_key(role), RoleNotFound)?;
            }
            Change::RevokeRole { user, role } => {
                require(users.get_mut(user).ok_or(UserNotFound)?.roles.remove(role), Rejection::RoleNotGranted)?;
            }
            Change::AddRole(name) => {
                check_name(name, Rejection::BadName)?;
                require(roles.insert(name.clone(), Role::new()).is_none(), Rejection::RoleExists)?;
            }
            Change::DeleteRole(name) => {
                roles.remove(name).ok_or(RoleNotFound)?;
                for user in users.values_mut() {
                    user.roles.remove(name);
                }
            }
            Change::GrantPermission(role, permission) => {
                let (range, access): Permission = permission.clone().ok_or(Rejection::NoPermissionGiven)?;
                require(!range.key.is_empty() && range.contains(&range.key), Rejection::InvalidAuthChange)?;
                roles.get_mut(role).ok_or(RoleNotFound)?.insert(range, access);
            }
            Change::RevokePermission(role, range) => {
                roles.get_mut(role).ok_or(RoleNotFound)?.remove(range).ok_or(Rejection::PermissionNotGranted)?;
            }
        }
        Ok(())
    }
}

impl User {
    fn set_password(&mut self, new: NewPassword, revision: u64) {
        self.password = if let NewPassword::Plain(it) | NewPassword::Hashed(it) = new { Some(it) } else { None };
        self.password_since = revision;
        self.tokens_since = revision;
    }
}

fn removes_root(change: &Change) -> bool {
    match change {
        Change::DeleteUser(name) | Change::DeleteRole(name) | Change::SetPassword(name, NewPassword::None) => {
            name == ROOT
        }
        Change::RevokeRole { user, role } => user == ROOT && role == ROOT,
        _ => false,
    }
}

fn check_name(name: &str, if_empty: Rejection) -> Result<(), Rejection> {
    require(!name.is_empty(), if_empty)?;
    require(name.len() <= NAME_BYTES_MAX && !name.contains(char::is_control), Rejection::BadName)
}

fn require(condition: bool, otherwise: Rejection) -> Result<(), Rejection> {
    condition.then_some(()).ok_or(otherwise)
}
