//! Client requests and the permissions that they need, according to etcd's documentation.

use crate::etcd::request::KeyRange;

/// The user with all permissions. It is never modified after its creation.
pub const ROOT: &str = "root";

/// What a permission allows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// Read only.
    Read,
    /// Write only.
    Write,
    /// Read and write.
    Both,
}

/// A change of users, roles or permissions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// Enables or disables authentication.
    Switch(bool),
    /// Adds a user with a password.
    AddUser(&'static str, &'static str),
    /// Deletes a user with its role assignments and tokens.
    DeleteUser(&'static str),
    /// Sets a user's password. Invalidates the user's tokens, even if the password is unchanged.
    SetPassword(&'static str, &'static str),
    /// Revokes a user's tokens.
    EndTokens(&'static str),
    /// Adds a role.
    AddRole(&'static str),
    /// Deletes a role and revokes it from all users.
    DeleteRole(&'static str),
    /// Grants (`true`) or revokes a user's role.
    Assign(&'static str, &'static str, bool),
    /// Sets or revokes (`None`) a role's permission on a key range.
    Permit(&'static str, KeyRange, Option<Access>),
}

/// A key operation, on its own or in a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Reads keys.
    Get(KeyRange),
    /// Sets a key.
    Put {
        /// The key.
        key: &'static str,
        /// The value, unique among all requests.
        value: String,
        /// The lease; 0 for none.
        lease: i64,
        /// Whether the response includes the previous value (`prev_kv`).
        wants_before: bool,
    },
    /// Deletes keys.
    Delete {
        /// The key range.
        span: KeyRange,
        /// Whether the response includes the previous values (`prev_kv`).
        wants_before: bool,
    },
    /// A transaction.
    If {
        /// The key whose existence is the condition.
        exists: &'static str,
        /// The success branch.
        then: Box<Step>,
        /// The failure branch.
        otherwise: Box<Step>,
    },
}

/// One request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// An administrative change.
    Change(Change),
    /// Exchanges the request's password for a token.
    LogIn,
    /// Reads keys.
    Read {
        /// The key range.
        span: KeyRange,
        /// The revision to read; 0 for the latest. The current permissions apply in either case.
        revision: u64,
        /// Whether a stale read is acceptable.
        is_stale: bool,
    },
    /// A put, a delete or a transaction.
    Write(Step),
    /// Grants a lease with this id, which outlives the run.
    Grant(i64),
    /// Renews a lease.
    Renew(i64),
    /// Revokes a lease, which deletes its keys.
    Revoke(i64),
    /// Lists the keys of a lease.
    Inspect(i64),
    /// Watches keys.
    Watch {
        /// The key range.
        span: KeyRange,
        /// The start revision; 0 for the next revision.
        from: u64,
    },
}

/// A permission that a request needs: [`Access::Read`] or [`Access::Write`] on every key of a range.
pub type Need = (Access, KeyRange);

impl Step {
    /// The steps of both branches, with nested transactions flattened.
    pub fn leaves(&self) -> Vec<&Self> {
        match self {
            Self::If { then, otherwise, .. } => [then.leaves(), otherwise.leaves()].concat(),
            _ => vec![self],
        }
    }

    fn needs(&self) -> Vec<Need> {
        let write = |span: KeyRange, wants_before: bool| {
            wants_before.then(|| (Access::Read, span.clone())).into_iter().chain([(Access::Write, span)]).collect()
        };
        match self {
            Self::Get(span) => vec![(Access::Read, span.clone())],
            Self::Put { key, wants_before, .. } => write(KeyRange::key(*key), *wants_before),
            Self::Delete { span, wants_before } => write(span.clone(), *wants_before),
            Self::If { exists, then, otherwise } => {
                [vec![(Access::Read, KeyRange::key(*exists))], then.needs(), otherwise.needs()].concat()
            }
        }
    }
}

impl Request {
    /// The permissions that the request needs in every state.
    pub fn needs(&self) -> Vec<Need> {
        match self {
            Self::Read { span, .. } | Self::Watch { span, .. } => vec![(Access::Read, span.clone())],
            Self::Write(step) => step.needs(),
            _ => Vec::new(),
        }
    }

    /// The access that the request also needs to all keys of the leases that it names.
    pub fn needs_of_leases(&self) -> Vec<(Access, i64)> {
        match self {
            Self::Renew(id) | Self::Revoke(id) => vec![(Access::Write, *id)],
            Self::Inspect(id) => vec![(Access::Read, *id)],
            _ => self.attaches().into_iter().map(|(_, id)| (Access::Write, id)).collect(),
        }
    }

    /// The keys that the request may attach to leases.
    pub fn attaches(&self) -> Vec<(&'static str, i64)> {
        let attached = |step: &Step| match step {
            Step::Put { key, lease, .. } if *lease != 0 => Some((*key, *lease)),
            _ => None,
        };
        self.leaves().into_iter().filter_map(attached).collect()
    }

    /// The flattened steps of a write. See [`Step::leaves`].
    pub fn leaves(&self) -> Vec<&Step> {
        if let Self::Write(step) = self { step.leaves() } else { Vec::new() }
    }

    /// Whether a node may respond from its local state. This includes logins, which must work without a quorum.
    pub fn is_stale(&self) -> bool {
        matches!(self, Self::LogIn | Self::Read { is_stale: true, .. } | Self::Watch { .. })
    }

    /// Whether the request may change the store.
    pub fn is_write(&self) -> bool {
        !matches!(self, Self::Read { .. } | Self::Inspect(_) | Self::Watch { .. })
    }
}
