//! Administration of users and roles.

use quorate::{Bytes, Consistency, View};
use quorate_core::StateRef;
use quorate_kv::api::ResponseHeader;
use quorate_kv::auth::{
    AuthAdminError, AuthCommand, AuthResponse, AuthStatus, Password, PermissionError, Permissions, ROOT, Role,
    RolePermission, User,
};

use super::password::{NewPassword, random};
use crate::service::{Error, Result, Service, ServiceError, require_data};
use crate::util::percent;

const SECRET_BYTES: usize = 32;

/// What happens if authentication is enabled although root has no password, and the caller no certificate for root.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RootLockout {
    Reject,
    /// As in etcd. Cilium enables authentication over plain HTTP, and then restarts the node with certificates.
    Warn,
}

impl Service {
    /// Whether authentication is enabled. This is public.
    pub(crate) async fn auth_status(&self) -> Result<(ResponseHeader, AuthStatus)> {
        let view = self.auth_view().await?.view;
        require_data(&view)?;
        Ok((self.header_of(&view)?, view.query(|state| AuthStatus::read(state))?))
    }

    pub(crate) async fn users(&self) -> Result<(ResponseHeader, Vec<(String, User)>)> {
        self.list_as_root(|state| User::all(state)).await
    }

    pub(crate) async fn user(&self, name: &str) -> Result<(ResponseHeader, User)> {
        let read = |state: &dyn StateRef| User::read(state, name).ok_or(AuthAdminError::UserNotFound);
        self.read_checked(|permissions| permissions.user(name), read).await
    }

    /// The caller as this node knows it; `None` if authentication is disabled.
    pub(crate) async fn current_user(&self) -> Result<Option<(&str, User)>> {
        let view = self.auth_view().await?.view;
        let is_enabled = self.permissions(&view)?.is_auth_enabled();
        let Some(name) = self.caller().name().filter(|_| is_enabled) else { return Ok(None) };
        Ok(view.query(|state| User::read(state, name))?.map(|user| (name, user)))
    }

    pub(crate) async fn roles(&self) -> Result<(ResponseHeader, Vec<(String, Role)>)> {
        self.list_as_root(|state| Role::all(state)).await
    }

    pub(crate) async fn role(&self, name: &str) -> Result<(ResponseHeader, Role)> {
        let read = |state: &dyn StateRef| Role::read(state, name).ok_or(AuthAdminError::RoleNotFound);
        self.read_checked(|permissions| permissions.role(name), read).await
    }

    async fn list_as_root<T: Send + 'static>(&self, read: fn(&dyn StateRef) -> T) -> Result<(ResponseHeader, T)> {
        let view = self.read_timed(Consistency::Linearizable).await?;
        let store = self.clone();
        let read = move |view: &View, state: &dyn StateRef| {
            store.permissions(view)?.root()?;
            Ok((store.header_of(view)?, read(state)))
        };
        self.query(view, read).await
    }

    async fn read_checked<T>(
        &self,
        check: impl FnOnce(&Permissions) -> Result<(), PermissionError>,
        read: impl FnOnce(&dyn StateRef) -> Result<T, AuthAdminError>,
    ) -> Result<(ResponseHeader, T)> {
        let view = self.read_timed(Consistency::Linearizable).await?;
        check(&self.permissions(&view)?)?;
        Ok((self.header_of(&view)?, view.query(read)??))
    }

    /// Enables or disables authentication.
    pub(crate) async fn set_auth_enabled(
        &self,
        is_required: bool,
        lockout: RootLockout,
    ) -> Result<(ResponseHeader, AuthStatus)> {
        let read = |state: &dyn StateRef| Ok((AuthStatus::read(state), User::read(state, ROOT)));
        let (header, (login, root)) = self.read_checked(Permissions::root, read).await?;
        if login.is_required == is_required {
            return Ok((header, login));
        }
        if !is_required && self.auth.is_mandatory() {
            return Err(ServiceError::AuthIsMandatory.into());
        }
        let has_certificate = self.context.origin.certificate_name.as_deref() == Some(ROOT);
        let may_lock_out = is_required && !has_certificate && root.is_some_and(|root| root.password_hash.is_empty());
        if may_lock_out && lockout == RootLockout::Reject {
            return Err(ServiceError::RootCannotLogIn.into());
        }
        let edited = self.commit_edit(AuthCommand::Require(is_required)).await?;
        if may_lock_out {
            tracing::warn!(
                "authentication is enabled, and root has no password: it needs a client certificate with the common \
                 name root. To give it a password, restart a node with --root-password-file and --reset-root-password"
            );
        }
        Ok((self.header(edited.revision), edited.login))
    }

    pub(crate) async fn add_user(&self, name: String, password: NewPassword) -> Result<ResponseHeader> {
        self.check_early("user add", &name, Permissions::root).await?;
        self.edit_auth(AuthCommand::AddUser(self.secrets(name, password).await?)).await
    }

    pub(crate) async fn set_password(&self, name: String, password: NewPassword) -> Result<ResponseHeader> {
        self.check_early("user passwd", &name, |permissions| permissions.password_of(&name)).await?;
        self.edit_auth(AuthCommand::SetPassword(self.secrets(name, password).await?)).await
    }

    /// As [`Self::set_password`], but even the caller's own password requires the role root.
    pub(crate) async fn reset_password(&self, name: String, password: NewPassword) -> Result<ResponseHeader> {
        self.check_early("user passwd", &name, Permissions::root).await?;
        self.edit_auth(AuthCommand::SetPassword(self.secrets(name, password).await?)).await
    }

    /// Checks before hashing, so that an unauthorized caller cannot make the node hash.
    async fn check_early(
        &self,
        action: &str,
        name: &str,
        check: impl FnOnce(&Permissions) -> Result<(), PermissionError>,
    ) -> Result<()> {
        let checked = self.read_checked(check, |_| Ok(())).await;
        if let Err(error @ Error::Permission(PermissionError::NotPermitted)) = &checked {
            self.audit(self.caller().name(), action, name, Some(&error.to_string()));
        }
        checked.map(drop)
    }

    pub(crate) async fn revoke_tokens(&self, name: String) -> Result<ResponseHeader> {
        self.edit_auth(AuthCommand::EndTokens(self.secrets(name, NewPassword::None).await?)).await
    }

    /// For edits without a dedicated method.
    pub(crate) async fn edit_auth(&self, edit: AuthCommand) -> Result<ResponseHeader> {
        Ok(self.header(self.commit_edit(edit).await?.revision))
    }

    pub(super) async fn secrets(&self, name: String, password: NewPassword) -> Result<Password> {
        let hash = self.auth.hasher.hash(password).await?;
        Ok(Password { name, hash, secret: Bytes::copy_from_slice(&random::<SECRET_BYTES>()) })
    }

    pub(super) async fn commit_edit(&self, edit: AuthCommand) -> Result<AuthResponse> {
        let (action, subject) = describe(&edit);
        let edited = async {
            self.check_version(quorate_kv::V3_AUTH).await?;
            let written = self.write(edit.into_command()).await?;
            let edited = AuthResponse::from_response(&written.response)?.accepted()?;
            self.set_auth_hint(edited.login.is_required);
            // The client's next request sees the change at this node, even with a stale read.
            drop(self.wait_for_own_write(written.log_id.index).await);
            Ok(edited)
        };
        self.start_audit(action, &subject).finish_with(edited).await
    }
}

/// The action and the subject for the audit log.
fn describe(edit: &AuthCommand) -> (&'static str, String) {
    let range = |RolePermission { role, permission }: &RolePermission| {
        let permission = permission.clone().unwrap_or_default();
        format!("{role} key={} range_end={}", percent::encode(&permission.key), percent::encode(&permission.range_end))
    };
    match edit {
        AuthCommand::Require(true) => ("auth enable", String::new()),
        AuthCommand::Require(false) => ("auth disable", String::new()),
        AuthCommand::AddUser(user) => ("user add", user.name.clone()),
        AuthCommand::DeleteUser(name) => ("user delete", name.clone()),
        AuthCommand::SetPassword(user) => ("user passwd", user.name.clone()),
        AuthCommand::EndTokens(user) => ("user logout", user.name.clone()),
        AuthCommand::GrantRole(pair) => ("user grant", format!("{} role={}", pair.user, pair.role)),
        AuthCommand::RevokeRole(pair) => ("user revoke", format!("{} role={}", pair.user, pair.role)),
        AuthCommand::AddRole(name) => ("role add", name.clone()),
        AuthCommand::DeleteRole(name) => ("role delete", name.clone()),
        AuthCommand::GrantPermission(grant) => {
            let access = format!("{:?}", grant.permission.clone().unwrap_or_default().access()).to_lowercase();
            ("role grant", format!("{} access={access}", range(grant)))
        }
        AuthCommand::RevokePermission(grant) => ("role revoke", range(grant)),
        AuthCommand::BeginWithRoot(_) => ("root begin", String::new()),
        AuthCommand::ResetRoot(_) => ("root reset", String::new()),
        _ => ("other edit", String::new()),
    }
}
