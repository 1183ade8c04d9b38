//! `--root-password-file`: the node enables authentication when it starts, and never serves clients without it.
//!
//! Setting root's password needs a quorum, and another node can disable authentication later. So the guarantee rests on
//! the checks of each request: [`Service::authorize`] admits no anonymous caller, and [`Service::permissions`] grants a
//! client nothing in a state that has authentication disabled.

use std::fmt;
use std::sync::atomic::Ordering;
use std::time::Duration;

use openraft_rt::AsyncRuntime;
use quorate::Consistency;
use quorate::inside::Runtime;
use quorate_kv::auth::{AuthCommand, AuthStatus, ROOT};
use quorate_kv::salvage::is_locked_out;

use super::password::NewPassword;
use crate::service::{Error, Result, Service};

const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// The root password that a node is started with. `Debug` hides it.
#[derive(Clone, PartialEq, Eq)]
pub struct RootPassword {
    pub password: String,
    /// Whether it also applies to a cluster in which root authenticates already.
    pub resets: bool,
    /// Why the password must not be set. A cluster that does not need it is unaffected.
    pub objection: Option<String>,
}

impl Service {
    /// From now on, rejects all clients unless authentication is enabled. The returned future enables it.
    pub(crate) fn bootstrap_root(&self, root: RootPassword) -> impl Future<Output = ()> + use<> {
        self.auth.awaits_root.store(true, Ordering::Release);
        self.auth.is_mandatory.store(true, Ordering::Release);
        self.as_node().retry_root_setup(root)
    }

    /// For a node without a root password. A restore of a protected store can leave it without users.
    pub(crate) async fn warn_if_locked_out(self) {
        let Ok(view) = self.node.read(Consistency::Stale).await else { return };
        if view.query(|state| is_locked_out(state)).unwrap_or(false) {
            tracing::warn!(
                "authentication is enabled, and there is no user root to administer the cluster: restart a node with \
                 --root-password-file"
            );
        }
    }

    async fn retry_root_setup(self, root: RootPassword) {
        if root.resets {
            tracing::warn!("--reset-root-password needs a quorum, and no client is served here until then");
        }
        let mut logged = None;
        while let Err(error) = self.set_up_root(&root).await {
            if matches!(error, Error::NotReady(_)) && logged.as_ref() != Some(&error) {
                tracing::warn!("root's password cannot be set yet, and no client is served until then: {error}");
                logged = Some(error);
            }
            Runtime::sleep(RETRY_INTERVAL).await;
        }
        self.auth.awaits_root.store(false, Ordering::Release);
        if root.resets {
            tracing::warn!(
                "--reset-root-password has set the password of root, and revoked its tokens: remove the flag"
            );
        }
    }

    async fn set_up_root(&self, root: &RootPassword) -> Result<()> {
        // An operator must be able to authenticate without a quorum.
        if self.lacks_root(root, Consistency::Stale).await?.is_none() {
            self.auth.awaits_root.store(false, Ordering::Release);
        }
        if self.lacks_root(root, Consistency::Linearizable).await?.is_none() {
            return Ok(());
        }
        if let Some(why) = &root.objection {
            return Err(Error::NotReady(format!("{why}, and restart the node")));
        }
        self.check_version(quorate_kv::V3_AUTH).await?;
        let secrets = self.secrets(ROOT.to_owned(), NewPassword::Plain(root.password.clone())).await?;
        // Another node may have been faster at hashing, and a second reset would revoke the tokens of its clients.
        let Some(status) = self.lacks_root(root, Consistency::Linearizable).await? else { return Ok(()) };
        // An existing password is replaced too: in an open cluster, anybody may have set it.
        let is_new = !root.resets && status == AuthStatus::default();
        let edit = if is_new { AuthCommand::BeginWithRoot(secrets) } else { AuthCommand::ResetRoot(secrets) };
        let edited = self.commit_edit(edit).await?;
        if edited.has_changed {
            tracing::info!("root has the password of --root-password-file, and clients must authenticate");
        }
        if edited.login.is_required { Ok(()) } else { Err(Error::NotReady("the users have just changed".to_owned())) }
    }

    /// The status of a state in which this node has to set root's password.
    async fn lacks_root(&self, root: &RootPassword, consistency: Consistency) -> Result<Option<AuthStatus>> {
        let view = self.node.read(consistency).await?;
        let (status, is_locked) = view.query(|state| (AuthStatus::read(state), is_locked_out(state)))?;
        Ok((root.resets || !status.is_required || is_locked).then_some(status))
    }
}

impl fmt::Debug for RootPassword {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RootPassword").field("resets", &self.resets).finish_non_exhaustive()
    }
}
