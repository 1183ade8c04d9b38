//! Caches the key ranges of roles, so that the cost of a request does not depend on the number of permissions.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate::inside::lock;
use quorate::inside::store::has_read_failed;
use quorate::{Bytes, Context, Layout, StateMachine, StateMut, StateRef};
use quorate_core::probe;
use quorate_kv::Kv;
use quorate_kv::auth::{RoleCache, RoleKeys};

/// The roles of the newest auth revision that one node has used. It needs no eviction: the state contains them all.
#[derive(Debug, Default)]
pub(crate) struct NewestRoles(Mutex<RolesAt>);

#[derive(Debug, Default)]
struct RolesAt {
    auth_revision: u64,
    roles: BTreeMap<String, Arc<RoleKeys>>,
}

impl RoleCache for NewestRoles {
    fn get_or_read(&self, auth_revision: u64, role: &str, read: &dyn Fn() -> RoleKeys) -> Arc<RoleKeys> {
        let cached = lock(&self.0);
        if let Some(keys) = cached.roles.get(role).filter(|_| cached.auth_revision == auth_revision) {
            probe!("auth: the keys of a role are cached");
            return keys.clone();
        }
        // The read may wait for the disk.
        drop(cached);
        let keys = Arc::new(read());
        if has_read_failed() {
            return keys;
        }
        let mut cached = lock(&self.0);
        if auth_revision > cached.auth_revision {
            *cached = RolesAt { auth_revision, roles: BTreeMap::new() };
        }
        if auth_revision == cached.auth_revision {
            cached.roles.insert(role.to_owned(), keys.clone());
        }
        keys
    }
}

/// [`Kv`] with a cache of roles. Each node needs its own: auth revisions identify roles only within one cluster.
#[derive(Debug, Default)]
pub struct CachingKv(NewestRoles);

// A method left at its default would make this machine behave differently from `Kv`.
#[deny(clippy::missing_trait_methods)]
impl StateMachine for CachingKv {
    fn apply(&self, context: &Context, command: &Bytes, state: &mut dyn StateMut) -> Bytes {
        Kv.apply_cached(&self.0, context, command, state)
    }

    fn next_deadline(&self, context: &Context, state: &dyn StateRef) -> Option<Duration> {
        Kv.next_deadline(context, state)
    }

    fn on_deadline(&self, context: &Context, state: &mut dyn StateMut) {
        Kv.on_deadline(context, state);
    }

    fn version(&self) -> u32 {
        Kv.version()
    }

    fn layout(&self) -> Layout {
        Kv.layout()
    }

    fn archive_revisions(&self) -> Option<&'static dyn quorate_core::Revisions> {
        Kv.archive_revisions()
    }

    fn authentication(&self) -> Option<&'static dyn quorate_core::Authentication> {
        Kv.authentication()
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[test]
    fn a_role_is_read_once_per_auth_revision_and_old_views_evict_nothing() {
        let cache = NewestRoles::default();
        let is_read = |(auth_revision, role)| {
            let is_read = Cell::new(false);
            cache.get_or_read(auth_revision, role, &|| {
                is_read.set(true);
                RoleKeys::default()
            });
            is_read.get()
        };
        assert_eq!([(5, "a"), (5, "b"), (5, "a"), (5, "b")].map(is_read), [true, true, false, false]);
        assert_eq!([(6, "a"), (5, "a"), (5, "b"), (6, "a"), (6, "b")].map(is_read), [true, true, true, false, true]);
    }
}
