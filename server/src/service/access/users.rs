//! Shows and changes users and roles.

use std::fmt;
use std::sync::atomic::Ordering;
use std::time::Duration;

use openraft_rt::AsyncRuntime;
use quorate::inside::Platform;
use quorate::{Bytes, Consistency};
use quorate_core::StateRef;
use quorate_kv::access::{
    self, Barred, Edit, Edited, Login, Password, ROOT, Rejection, Rights, Role, RolePermission, User,
};
use quorate_kv::api::ResponseHeader;

use super::password::{NewPassword, random};
use crate::percent;
use crate::service::{Denial, Error, Store};

const SECRET_BYTES: usize = 32;
const TRIES_EVERY: Duration = Duration::from_millis(200);

/// The password of root that a node is started with. `Debug` does not show it.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct RootPassword {
    pub(crate) password: String,
    /// Whether it also holds for a cluster that has users.
    pub(crate) resets: bool,
}

impl<P: Platform> Store<P> {
    /// Whether a login is required. Everybody may know that.
    pub(crate) async fn login(&self) -> Result<(ResponseHeader, Login), Error> {
        let view = self.newest().await?.view;
        Ok((self.header_of(&view)?, view.query(|state| Login::read(state))?))
    }

    pub(crate) async fn users(&self) -> Result<(ResponseHeader, Vec<(String, User)>), Error> {
        self.list(|state| User::all(state)).await
    }

    pub(crate) async fn user(&self, name: &str) -> Result<(ResponseHeader, User), Error> {
        self.look(|rights| rights.user(name), |state| User::read(state, name).ok_or(Rejection::UserNotFound)).await
    }

    /// The caller, as far as this node knows; `None` if no login is required.
    pub(crate) async fn own_user(&self) -> Result<Option<(&str, User)>, Error> {
        let view = self.newest().await?.view;
        let is_asked = self.rights(&view)?.is_asked();
        let Some(name) = self.caller().name().filter(|_| is_asked) else { return Ok(None) };
        Ok(view.query(|state| User::read(state, name))?.map(|user| (name, user)))
    }

    pub(crate) async fn roles(&self) -> Result<(ResponseHeader, Vec<(String, Role)>), Error> {
        self.list(|state| Role::all(state)).await
    }

    pub(crate) async fn role(&self, name: &str) -> Result<(ResponseHeader, Role), Error> {
        self.look(|rights| rights.role(name), |state| Role::read(state, name).ok_or(Rejection::RoleNotFound)).await
    }

    async fn list<T: Send + 'static>(&self, read: fn(&dyn StateRef) -> T) -> Result<(ResponseHeader, T), Error> {
        let view = self.read_timed(Consistency::Linearizable).await?;
        self.rights(&view)?.root()?;
        Ok((self.header_of(&view)?, self.query(&view, read).await?))
    }

    async fn look<T>(
        &self,
        check: impl FnOnce(&Rights) -> Result<(), Barred>,
        read: impl FnOnce(&dyn StateRef) -> Result<T, Rejection>,
    ) -> Result<(ResponseHeader, T), Error> {
        let view = self.read_timed(Consistency::Linearizable).await?;
        check(&self.rights(&view)?)?;
        Ok((self.header_of(&view)?, view.query(read)??))
    }

    /// Switches the login on or off. It is not switched on if root could not get in afterwards.
    pub(crate) async fn require_login(&self, is_required: bool) -> Result<(ResponseHeader, Login), Error> {
        let read = |state: &dyn StateRef| Ok((Login::read(state), User::read(state, ROOT)));
        let (header, (login, root)) = self.look(Rights::root, read).await?;
        if login.is_required == is_required {
            return Ok((header, login));
        }
        let has_certificate = self.visitor.origin.certificate_name.as_deref() == Some(ROOT);
        if is_required && !has_certificate && root.is_some_and(|root| root.password_hash.is_empty()) {
            return Err(Denial::RootCannotLogIn.into());
        }
        let edited = self.commit(Edit::Require(is_required)).await?;
        Ok((self.header(edited.revision), edited.login))
    }

    pub(crate) async fn add_user(&self, name: String, password: NewPassword) -> Result<ResponseHeader, Error> {
        self.check_early("user add", &name, Rights::root).await?;
        self.edit(Edit::AddUser(self.secrets(name, password).await?)).await
    }

    pub(crate) async fn set_password(&self, name: String, password: NewPassword) -> Result<ResponseHeader, Error> {
        self.check_early("user passwd", &name, |rights| rights.password_of(&name)).await?;
        self.edit(Edit::SetPassword(self.secrets(name, password).await?)).await
    }

    /// Who may not, shall not make the node hash.
    async fn check_early(
        &self,
        action: &str,
        name: &str,
        check: impl FnOnce(&Rights) -> Result<(), Barred>,
    ) -> Result<(), Error> {
        let checked = self.look(check, |_| Ok(())).await;
        if let Err(refusal @ Error::Barred(Barred::NotPermitted)) = &checked {
            self.audit(self.caller().name(), action, name, Some(&refusal.to_string()));
        }
        checked.map(drop)
    }

    pub(crate) async fn end_tokens(&self, name: String) -> Result<ResponseHeader, Error> {
        self.edit(Edit::EndTokens(self.secrets(name, NewPassword::None).await?)).await
    }

    /// For the edits that have no function of their own.
    pub(crate) async fn edit(&self, edit: Edit) -> Result<ResponseHeader, Error> {
        Ok(self.header(self.commit(edit).await?.revision))
    }

    /// Admits nobody until the result has given root this password.
    pub(crate) fn begin_with_root(&self, root: RootPassword) -> impl Future<Output = ()> + use<P> {
        self.guard.awaits_root.store(true, Ordering::Release);
        self.as_node().keep_trying(root)
    }

    async fn keep_trying(self, root: RootPassword) {
        if root.resets {
            tracing::warn!("--reset-root-password needs a quorum, and no client is served here until then");
        }
        let mut told = None;
        while let Err(error) = self.try_with_root(&root).await {
            if matches!(error, Error::NotReady(_)) && told.as_ref() != Some(&error) {
                tracing::warn!("the user root cannot be made yet, and no client is served until then: {error}");
                told = Some(error);
            }
            P::Runtime::sleep(TRIES_EVERY).await;
        }
        self.guard.awaits_root.store(false, Ordering::Release);
    }

    async fn try_with_root(&self, RootPassword { password, resets }: &RootPassword) -> Result<(), Error> {
        let mut login = self.node.read(Consistency::Stale).await?.query(|state| Login::read(state))?;
        if *resets || login.revision == 0 {
            login = self.node.read(Consistency::Linearizable).await?.query(|state| Login::read(state))?;
        }
        if *resets || login.revision == 0 {
            self.check_version(access::VERSION).await?;
            let secrets = self.secrets(ROOT.to_owned(), NewPassword::Plain(password.clone())).await?;
            let edited =
                self.commit(if *resets { Edit::ResetRoot(secrets) } else { Edit::BeginWithRoot(secrets) }).await?;
            if edited.has_changed {
                tracing::info!("root has the password of --root-password-file, and clients must log in");
            }
            login = edited.login;
        }
        if *resets {
            tracing::warn!("--reset-root-password acts at every start, and ends the tokens of root: remove it now");
        } else if !login.is_required {
            tracing::warn!(
                "this cluster has had users, so --root-password-file does nothing, and NO LOGIN IS REQUIRED: run `quorate auth enable`"
            );
        }
        Ok(())
    }

    async fn secrets(&self, name: String, password: NewPassword) -> Result<Password, Error> {
        let hash = self.guard.hasher.hash::<P>(password).await?;
        Ok(Password { name, hash, secret: Bytes::copy_from_slice(&random::<P, SECRET_BYTES>()) })
    }

    async fn commit(&self, edit: Edit) -> Result<Edited, Error> {
        let (action, subject) = describe(&edit);
        let edited = async {
            self.check_version(access::VERSION).await?;
            let written = self.write(edit.into_command()).await?;
            let edited = Edited::from_response(&written.response)?.accepted()?;
            self.note_login(edited.login.is_required);
            // The next request of this client finds the change at this node, also if it reads stale.
            drop(self.wait_for_own_write(written.log_id.index).await);
            Ok(edited)
        };
        self.audit_begin(action, &subject).around(edited).await
    }
}

impl fmt::Debug for RootPassword {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RootPassword").field("resets", &self.resets).finish_non_exhaustive()
    }
}

/// For the audit log.
fn describe(edit: &Edit) -> (&'static str, String) {
    let range = |RolePermission { role, permission }: &RolePermission| {
        let permission = permission.clone().unwrap_or_default();
        format!("{role} key={} range_end={}", percent::encode(&permission.key), percent::encode(&permission.range_end))
    };
    match edit {
        Edit::Require(true) => ("auth enable", String::new()),
        Edit::Require(false) => ("auth disable", String::new()),
        Edit::AddUser(user) => ("user add", user.name.clone()),
        Edit::DeleteUser(name) => ("user delete", name.clone()),
        Edit::SetPassword(user) => ("user passwd", user.name.clone()),
        Edit::EndTokens(user) => ("user logout", user.name.clone()),
        Edit::GrantRole(pair) => ("user grant", format!("{} role={}", pair.user, pair.role)),
        Edit::RevokeRole(pair) => ("user revoke", format!("{} role={}", pair.user, pair.role)),
        Edit::AddRole(name) => ("role add", name.clone()),
        Edit::DeleteRole(name) => ("role delete", name.clone()),
        Edit::GrantPermission(grant) => {
            let access = format!("{:?}", grant.permission.clone().unwrap_or_default().access()).to_lowercase();
            ("role grant", format!("{} access={access}", range(grant)))
        }
        Edit::RevokePermission(grant) => ("role revoke", range(grant)),
        Edit::BeginWithRoot(_) => ("root begin", String::new()),
        Edit::ResetRoot(_) => ("root reset", String::new()),
        _ => ("other edit", String::new()),
    }
}
