//! Leases.

use std::fmt::{self, Display, Formatter};

use super::kv::page_limit;
use super::{labeled, list, nonempty, nonzero, time, when};
use crate::api::lease::{LeaseRequest, LeaseResponse, LeaseStatus};
use crate::state::leases::Lease;

impl Display for LeaseRequest {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Grant { id: 0, ttl_s } => write!(f, "grant a lease for {ttl_s} s"),
            Self::Grant { id, ttl_s } => write!(f, "grant lease {id} for {ttl_s} s"),
            Self::Renew { id } => write!(f, "renew lease {id}"),
            Self::KeepAlive { ids } => write!(f, "renew the leases {}", list(ids)),
            Self::Revoke { id } => write!(f, "revoke lease {id}"),
            Self::TimeToLive { id, keys } => write!(f, "get the TTL{} of lease {id}", when(*keys, " and the keys")),
            Self::List => f.write_str("list the leases"),
            Self::Page { after, limit } => {
                write!(f, "list a page of leases{}{}", nonzero(" after", *after), page_limit(*limit))
            }
        }
    }
}

impl Display for LeaseResponse {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ttl { revision, id, ttl_s } => {
                write!(f, "a TTL of {ttl_s} s for lease {id}{}", labeled(" at revision", *revision))
            }
            Self::Ended => f.write_str("the end of the stream"),
            Self::Revoked { revision } => write!(f, "revision {revision}"),
            Self::TimeToLive { revision, lease, keys } => {
                let lease = lease.map_or_else(|| "no lease".to_owned(), |lease| lease.to_string());
                write!(f, "{lease}{}{}", labeled(" at revision", *revision), nonempty(", with the keys", keys))
            }
            Self::List { revision, ids } => write!(f, "revision {revision}, leases: {}", list(ids)),
            Self::Page { leases, next } => write!(f, "a page{}: {}", labeled(" that ends with", *next), list(leases)),
        }
    }
}

impl Display for LeaseStatus {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "lease {} ({} s of {} s left)", self.id, self.remaining_s, self.ttl_s)
    }
}

impl Display for Lease {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "lease {} (TTL {} s, expiry at {})", self.id, self.ttl_s, time(self.expiry))
    }
}
