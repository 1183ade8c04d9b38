//! What clients ask for, and the rights that it needs: as in etcd's documentation.

use crate::etcd::request::Span;

/// The user who may do everything. Nobody changes this one after it was made.
pub const ROOT: &str = "root";

/// What a permission allows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// Only to read.
    Read,
    /// Only to write.
    Write,
    /// Both.
    Both,
}

/// A change of users, roles or permissions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// Switches login on or off.
    Switch(bool),
    /// A new user, and the password.
    AddUser(&'static str, &'static str),
    /// A user goes, with its roles and tokens.
    DeleteUser(&'static str),
    /// A user, and the new password. The tokens end, even if it is the old one.
    SetPassword(&'static str, &'static str),
    /// A user's tokens end.
    EndTokens(&'static str),
    /// A new role.
    AddRole(&'static str),
    /// A role goes, and its users lose it.
    DeleteRole(&'static str),
    /// A user, a role, and whether the one has the other from now on.
    Assign(&'static str, &'static str, bool),
    /// A role, and what it may do with these keys from now on.
    Permit(&'static str, Span, Option<Access>),
}

/// A request about keys, alone or in a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Reads.
    Get(Span),
    /// Sets a key.
    Put {
        /// The key.
        key: &'static str,
        /// No other request has this value.
        value: String,
        /// 0: none.
        lease: i64,
        /// Whether the answer has what was there before.
        wants_before: bool,
    },
    /// Removes keys.
    Delete {
        /// Which.
        span: Span,
        /// Whether the answer has what was there before.
        wants_before: bool,
    },
    /// A transaction.
    If {
        /// If this key is there,
        exists: &'static str,
        /// this is done,
        then: Box<Step>,
        /// and otherwise this.
        otherwise: Box<Step>,
    },
}

/// One request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// Administration.
    Change(Change),
    /// A token for the password that the request comes with.
    LogIn,
    /// Keys.
    Read {
        /// Which.
        span: Span,
        /// At this revision; 0: now. The rights are those of now in any case.
        revision: u64,
        /// Whether an old state will do.
        is_stale: bool,
    },
    /// A put, a deletion or a transaction.
    Write(Step),
    /// A lease with this id, which outlives the run.
    Grant(i64),
    /// Renews a lease.
    Renew(i64),
    /// Ends a lease, with its keys.
    Revoke(i64),
    /// The keys of a lease.
    Inspect(i64),
    /// To be told of changes.
    Watch {
        /// Of these keys.
        span: Span,
        /// From this revision on; 0: from now on.
        from: u64,
    },
}

/// A right that a request needs: [`Access::Read`] or [`Access::Write`], to every key of a span.
pub type Need = (Access, Span);

impl Step {
    /// What it does that is no transaction, in both branches.
    pub fn leaves(&self) -> Vec<&Self> {
        match self {
            Self::If { then, otherwise, .. } => [then.leaves(), otherwise.leaves()].concat(),
            _ => vec![self],
        }
    }

    fn needs(&self) -> Vec<Need> {
        let write = |span: Span, wants_before: bool| {
            wants_before.then(|| (Access::Read, span.clone())).into_iter().chain([(Access::Write, span)]).collect()
        };
        match self {
            Self::Get(span) => vec![(Access::Read, span.clone())],
            Self::Put { key, wants_before, .. } => write(Span::key(*key), *wants_before),
            Self::Delete { span, wants_before } => write(span.clone(), *wants_before),
            Self::If { exists, then, otherwise } => {
                [vec![(Access::Read, Span::key(*exists))], then.needs(), otherwise.needs()].concat()
            }
        }
    }
}

impl Request {
    /// The rights that it needs in every state.
    pub fn needs(&self) -> Vec<Need> {
        match self {
            Self::Read { span, .. } | Self::Watch { span, .. } => vec![(Access::Read, span.clone())],
            Self::Write(step) => step.needs(),
            _ => Vec::new(),
        }
    }

    /// What it needs besides, to all keys of the leases that it names.
    pub fn needs_of_leases(&self) -> Vec<(Access, i64)> {
        match self {
            Self::Renew(id) | Self::Revoke(id) => vec![(Access::Write, *id)],
            Self::Inspect(id) => vec![(Access::Read, *id)],
            _ => self.attaches().into_iter().map(|(_, id)| (Access::Write, id)).collect(),
        }
    }

    /// The keys that it may attach to leases.
    pub fn attaches(&self) -> Vec<(&'static str, i64)> {
        let attached = |step: &Step| match step {
            Step::Put { key, lease, .. } if *lease != 0 => Some((*key, *lease)),
            _ => None,
        };
        self.leaves().into_iter().filter_map(attached).collect()
    }

    /// See [`Step::leaves`].
    pub fn leaves(&self) -> Vec<&Step> {
        if let Self::Write(step) = self { step.leaves() } else { Vec::new() }
    }

    /// Whether a node may answer from the state that it has. A login is such a request: an operator must get in without a quorum.
    pub fn is_stale(&self) -> bool {
        matches!(self, Self::LogIn | Self::Read { is_stale: true, .. } | Self::Watch { .. })
    }

    /// Whether it may change the store.
    pub fn is_write(&self) -> bool {
        !matches!(self, Self::Read { .. } | Self::Inspect(_) | Self::Watch { .. })
    }
}
