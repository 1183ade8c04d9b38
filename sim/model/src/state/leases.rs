//! Leases: a key that is attached to one is deleted when the lease is revoked or expires.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use super::auth::Caller;
use super::kv::HISTORY_VERSION;
use super::{Context, State};
use crate::api::lease::{LeaseRequest, LeaseResponse, LeaseStatus};
use crate::api::{ByteString, Rejection, Request};

pub const TTL_S_MAX: i64 = 9_000_000_000;
/// The leases of a page without a `limit`.
const PAGE_LEASES: usize = 100;

/// Ordered by their ids as unsigned numbers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Leases(Rc<BTreeMap<u64, Lease>>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lease {
    pub id: i64,
    pub ttl_s: i64,
    /// In cluster time. The lease exists until a tick revokes it, and can be renewed until then.
    pub expiry: Duration,
}

impl Leases {
    pub fn get(&self, id: i64) -> Option<&Lease> {
        self.0.get(&id.cast_unsigned())
    }

    pub fn exists(&self, id: i64) -> bool {
        self.get(id).is_some()
    }

    pub fn iter(&self) -> impl Iterator<Item = &Lease> {
        self.0.values()
    }

    /// Grants the lease `id`, or [`Context::new_lease`] if that is 0. A TTL is at least one second.
    pub(super) fn grant(&mut self, context: &Context, id: i64, ttl_s: i64) -> Result<Lease, Rejection> {
        if ttl_s > TTL_S_MAX {
            return Err(Rejection::TtlTooLarge);
        }
        let id = if id == 0 { context.new_lease } else { id };
        if self.exists(id) { Err(Rejection::LeaseExists) } else { Ok(self.start(context, id, ttl_s.max(1))) }
    }

    /// Lets a lease live for its TTL from now on.
    fn start(&mut self, context: &Context, id: i64, ttl_s: i64) -> Lease {
        let lease = Lease { id, ttl_s, expiry: context.time + Duration::from_secs(ttl_s.unsigned_abs()) };
        Rc::make_mut(&mut self.0).insert(id.cast_unsigned(), lease);
        lease
    }
}

impl Lease {
    pub(crate) fn status(&self, time: Duration) -> LeaseStatus {
        let remaining_s = self.expiry.saturating_sub(time).as_secs().cast_signed();
        LeaseStatus { id: self.id, ttl_s: self.ttl_s, remaining_s }
    }
}

impl State {
    /// The keys that are attached to a lease.
    pub fn lease_keys(&self, id: i64) -> impl Iterator<Item = &ByteString> {
        self.mvcc.keys().values().filter(move |kv| id != 0 && kv.lease == id).map(|kv| &kv.key)
    }

    /// How many ticks it takes at most to expire all leases.
    pub(crate) fn expiry_ticks(&self) -> u32 {
        let keys = self.mvcc.keys().values().filter(|kv| kv.lease != 0).count();
        1 + ((self.leases.iter().count() + keys) / self.thresholds.expiry_due_max) as u32
    }

    pub(super) fn execute_lease(
        &mut self,
        context: &Context,
        caller: &Caller,
        request: &LeaseRequest,
    ) -> Result<LeaseResponse, Rejection> {
        if context.version < HISTORY_VERSION {
            return Err(Rejection::UnsupportedVersion);
        }
        self.mvcc.cluster.ok_or(Rejection::NoHistory)?;
        let revision = self.mvcc.revision;
        Ok(match *request {
            LeaseRequest::Grant { id, ttl_s } => {
                let Lease { id, ttl_s, .. } = self.leases.grant(context, id, ttl_s)?;
                LeaseResponse::Ttl { revision: Some(revision), id, ttl_s }
            }
            LeaseRequest::Renew { id } => {
                let ttl_s = self.leases.get(id).copied().map_or(0, |it| self.leases.start(context, id, it.ttl_s).ttl_s);
                LeaseResponse::Ttl { revision: Some(revision), id, ttl_s }
            }
            LeaseRequest::KeepAlive { .. } => unreachable!("a stream is compound"),
            LeaseRequest::Revoke { id } => {
                self.revoke(id)?;
                LeaseResponse::Revoked { revision: self.mvcc.revision }
            }
            LeaseRequest::TimeToLive { id, keys } => LeaseResponse::TimeToLive {
                revision: Some(revision),
                lease: self.leases.get(id).map(|lease| lease.status(context.time)),
                keys: self.lease_keys(id).filter(|_| keys).cloned().collect(),
            },
            LeaseRequest::List => LeaseResponse::List { revision, ids: self.leases.iter().map(|it| it.id).collect() },
            LeaseRequest::Page { after, limit } => {
                let may_read = |id| {
                    let request = Request::Lease(LeaseRequest::TimeToLive { id, keys: true });
                    self.authorize(context, caller, &request).is_ok()
                };
                let later = self.leases.iter().filter(|it| it.id.cast_unsigned() > after.cast_unsigned());
                let mut listed = later.filter(|it| may_read(it.id)).map(|it| it.status(context.time));
                let leases: Vec<_> = listed.by_ref().take(limit.unwrap_or(PAGE_LEASES)).collect();
                LeaseResponse::Page { next: listed.next().and(leases.last()).map(|last| last.id), leases }
            }
        })
    }

    /// Deletes a lease, and its keys in one revision.
    pub(crate) fn revoke(&mut self, id: i64) -> Result<(), Rejection> {
        Rc::make_mut(&mut self.leases.0).remove(&id.cast_unsigned()).ok_or(Rejection::LeaseNotFound)?;
        self.mvcc.delete(|kv| kv.lease == id);
        self.mvcc.commit();
        Ok(())
    }
}
