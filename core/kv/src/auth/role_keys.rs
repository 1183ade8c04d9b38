//! The keys that roles may read and write, in a form that a node can cache between requests.

use std::sync::Arc;

use bytes::Bytes;
use quorate_core::StateRef;

use super::users::{Access, Permission, Role};
use crate::KeyRange;
use crate::key_range_set::{KeyRangeSet, RangeEnd};

/// The keys of one role. Building them takes time in proportion to its permissions.
#[derive(Debug, Default)]
pub struct RoleKeys {
    readable: Arc<KeyRangeSet>,
    writable: Arc<KeyRangeSet>,
}

/// A cache of [`RoleKeys`]. It changes no result, so replicas need not have the same contents.
pub trait RoleCache {
    /// Returns what `read` returned for this role at this [auth revision](super::AuthStatus::revision), or calls it.
    fn get_or_read(&self, auth_revision: u64, role: &str, read: &dyn Fn() -> RoleKeys) -> Arc<RoleKeys>;
}

pub(crate) struct NoCache;

impl RoleCache for NoCache {
    fn get_or_read(&self, _: u64, _: &str, read: &dyn Fn() -> RoleKeys) -> Arc<RoleKeys> {
        Arc::new(read())
    }
}

impl RoleKeys {
    /// A role that does not exist has no keys.
    pub(super) fn read(state: &(impl StateRef + ?Sized), role: &str) -> Self {
        let permissions = Role::read(state, role).unwrap_or_default().permissions;
        let all_but = |only: Access| {
            Arc::new(permissions.iter().filter(|one| one.access() != only).map(Permission::key_range).collect())
        };
        Self { readable: all_but(Access::Write), writable: all_but(Access::Read) }
    }
}

/// The keys of all roles of a user. They are not merged, so that users can share the sets of their roles.
#[derive(Clone, Debug)]
pub(super) struct KeyUnion(Vec<Arc<KeyRangeSet>>);

impl KeyUnion {
    pub(super) fn readable(roles: &[Arc<RoleKeys>]) -> Self {
        Self(roles.iter().map(|role| role.readable.clone()).collect())
    }

    pub(super) fn writable(roles: &[Arc<RoleKeys>]) -> Self {
        Self(roles.iter().map(|role| role.writable.clone()).collect())
    }

    /// A range may span the keys of several roles.
    pub(super) fn covers(&self, range: &KeyRange) -> bool {
        let range_end = RangeEnd::of(range);
        let mut from = range.first();
        loop {
            match self.end_of(from) {
                Some(end @ RangeEnd::Before(next)) if *end < range_end => from = next,
                end => return end.is_some(),
            }
        }
    }

    /// The end of a range that contains this key.
    pub(super) fn end_of(&self, key: &Bytes) -> Option<&RangeEnd> {
        self.0.iter().find_map(|set| set.end_of(key))
    }
}
