//! Authorization, and changes of users and roles, in the [replay](super::replay) of etcd's WAL.
//!
//! etcd logs a request before it checks the permission, so a WAL also has the requests that were denied.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use prost::Message;
use quorate_core::{Context, LogId, StateMachine};
use sha2::{Digest, Sha256};

use crate::api::{PutRequest, Request, RequestOp, TxnRequest};
use crate::auth::{
    AuthAdminError, AuthCommand, AuthResponse, AuthStatus, Caller, Password, Permission, Permissions, Proof, Role,
    RolePermission, User, UserRole,
};
use crate::etcd::error::EtcdResult;
use crate::etcd::schema::{self, decode, fields};
use crate::etcd::staging::StagedState;
use crate::{Kv, KvCommand, each_attached};

/// The fields of etcd's `InternalRaftRequest`.
mod field {
    pub(super) const ENABLE: u64 = 1000;
    pub(super) const DISABLE: u64 = 1011;
    pub(super) const ADD_USER: u64 = 1100;
    pub(super) const DELETE_USER: u64 = 1101;
    pub(super) const CHANGE_PASSWORD: u64 = 1103;
    pub(super) const GRANT_ROLE: u64 = 1104;
    pub(super) const REVOKE_ROLE: u64 = 1105;
    pub(super) const ADD_ROLE: u64 = 1200;
    pub(super) const DELETE_ROLE: u64 = 1201;
    pub(super) const GRANT_PERMISSION: u64 = 1203;
    pub(super) const REVOKE_PERMISSION: u64 = 1204;
}

/// The header of a request.
#[derive(Message)]
pub(super) struct Requester {
    #[prost(bytes = "bytes", tag = "2")]
    user: Bytes,
    /// etcd's auth revision when the token was issued.
    #[prost(uint64, tag = "3")]
    auth_revision: u64,
}

impl Requester {
    /// Whether etcd permits the command. The error says that its releases disagree.
    pub(super) fn is_permitted(&self, state: &StagedState, command: &KvCommand) -> Result<bool, String> {
        let auth = AuthStatus::read(state);
        if !auth.is_required {
            return Ok(true);
        }
        // etcd's revision is greater by one. It denies every key to a token from before the last change.
        let current = self.permissions(state).filter(|_| self.auth_revision > auth.revision);
        let allows = |txn: &TxnRequest| current.as_ref().is_some_and(|current| current.txn(state, txn).is_ok());
        match command {
            KvCommand::Put(put) => {
                let success = vec![Request::Put(put.request.clone()).into()];
                Ok(allows(&TxnRequest { success, ..TxnRequest::default() }))
            }
            KvCommand::Txn(txn) if allows(txn) => Ok(true),
            KvCommand::Txn(txn) if allows(&checked_by_all_releases(txn)) => {
                Err("only some releases of etcd permit this transaction".to_owned())
            }
            KvCommand::Txn(_) => Ok(false),
            KvCommand::LeaseRevoke { id } => {
                let owns_keys = current.is_some_and(|current| current.write_lease(state, *id).is_ok());
                Ok(owns_keys || self.is_root(state) || !has_keys(state, *id))
            }
            // etcd checks no permission when it applies a compaction or a grant.
            _ => Ok(true),
        }
    }

    /// True for everyone while authentication is disabled.
    fn is_root(&self, state: &StagedState) -> bool {
        self.permissions(state).is_some_and(|permissions| permissions.root().is_ok())
    }

    /// `None` if there is no such user.
    fn permissions(&self, state: &StagedState) -> Option<Permissions> {
        Permissions::of(state, &Caller::User { name: schema::name(&self.user), proof: Proof::Certificate(()) }).ok()
    }
}

/// Applies a change of users or roles, which is the field `number` of an entry. The inner error says why it cannot be.
pub(super) fn apply(
    state: &mut StagedState,
    requester: &Requester,
    number: u64,
    request: Bytes,
    secret: [u8; 32],
) -> EtcdResult<Result<(), String>> {
    // Every field of these requests is length-delimited, and the first is a name.
    let part = |wanted| {
        let found = fields(&request).filter(|(number, _)| *number == wanted).last();
        request.slice_ref(found.map(|(_, content)| content).unwrap_or_default())
    };
    let name = schema::name(&part(1));
    let credentials = |hash: &[u8]| Password {
        name: name.clone(),
        hash: String::from_utf8_lossy(&STANDARD.decode(hash).unwrap_or_default()).into_owned(),
        secret: Sha256::new().chain_update(secret).chain_update(&name).finalize().to_vec().into(),
    };
    let command = match number {
        field::ENABLE => AuthCommand::Require(true),
        field::DISABLE => AuthCommand::Require(false),
        field::ADD_USER => {
            let has_password = !decode::<bool>("the options of a user", part(3))?;
            AuthCommand::AddUser(credentials(&if has_password { part(4) } else { Bytes::new() }))
        }
        field::DELETE_USER => AuthCommand::DeleteUser(name),
        field::CHANGE_PASSWORD => {
            let has_password = User::read(state, &name).is_some_and(|user| !user.password_hash.is_empty());
            AuthCommand::SetPassword(credentials(&if has_password { part(3) } else { Bytes::new() }))
        }
        field::GRANT_ROLE => AuthCommand::GrantRole(UserRole { user: name, role: schema::name(&part(2)) }),
        field::REVOKE_ROLE => AuthCommand::RevokeRole(UserRole { user: name, role: schema::name(&part(2)) }),
        field::ADD_ROLE => AuthCommand::AddRole(name),
        field::DELETE_ROLE => AuthCommand::DeleteRole(name),
        field::GRANT_PERMISSION => {
            let permission = Some(decode("a permission", part(2))?);
            AuthCommand::GrantPermission(RolePermission { role: name, permission })
        }
        field::REVOKE_PERMISSION => {
            let permission = Some(Permission { key: part(2), range_end: part(3), ..Permission::default() });
            AuthCommand::RevokePermission(RolePermission { role: name, permission })
        }
        _ => return Ok(Err(format!("it is a request of the unknown type {number}"))),
    };
    if !requester.is_root(state) {
        return Ok(Ok(()));
    }
    if let AuthCommand::GrantPermission(grant) = &command
        && may_add_duplicate(state, grant)
    {
        return Ok(Err("etcd may add this permission beside the one that it should replace".to_owned()));
    }
    let is_plaintext = matches!(number, field::ADD_USER | field::CHANGE_PASSWORD) && !part(2).is_empty();
    Ok(execute(state, command, is_plaintext))
}

/// `is_plaintext` tells that the command lacks the hash of its password.
fn execute(state: &mut StagedState, command: AuthCommand, is_plaintext: bool) -> Result<(), String> {
    let before = AuthStatus::read(state);
    let context = Context::new(LogId::default()).as_version(Kv.version()).at(state.time);
    let response = Kv.apply(&context, &Caller::Node.sign(command.into_command()), state);
    match AuthResponse::from_response(&response).map_err(|error| error.to_string())?.accepted() {
        Ok(_) if is_plaintext => Err("it has a password that etcd 3.4 has not hashed yet".to_owned()),
        Ok(response) => {
            // Enabling authentication does not advance etcd's revision, so it outdates no token.
            if response.login.is_required && !before.is_required {
                AuthStatus { revision: before.revision, ..response.login }.write(state);
            }
            Ok(())
        }
        Err(error @ AuthAdminError::BadName) => Err(format!("Quorate rejects it ({error})")),
        // etcd has rejected it, too.
        Err(_) => Ok(()),
    }
}

/// etcd replaces only the first permission with the same key, and their order is lost in the conversion.
fn may_add_duplicate(state: &StagedState, grant: &RolePermission) -> bool {
    let Some((role, granted)) = Role::read(state, &grant.role).zip(grant.permission.as_ref()) else { return false };
    let same_key: Vec<_> = role.permissions.iter().filter(|other| other.key == granted.key).collect();
    same_key.len() > 1 && same_key.iter().any(|other| other.range_end == granted.range_end && *other != granted)
}

/// Early releases check neither nested transactions, nor the lease and `prev_kv` of a put in a transaction.
fn checked_by_all_releases(txn: &TxnRequest) -> TxnRequest {
    let checked = |op: &RequestOp| match op.request.as_ref()? {
        Request::Txn(_) => None,
        Request::Put(put) => Some(Request::Put(PutRequest { key: put.key.clone(), ..PutRequest::default() }).into()),
        _ => Some(op.clone()),
    };
    TxnRequest {
        compare: txn.compare.clone(),
        success: txn.success.iter().filter_map(checked).collect(),
        failure: txn.failure.iter().filter_map(checked).collect(),
    }
}

fn has_keys(state: &StagedState, lease: i64) -> bool {
    let mut has_keys = false;
    each_attached(state, lease, &[], &mut |_| {
        has_keys = true;
        false
    });
    has_keys
}
