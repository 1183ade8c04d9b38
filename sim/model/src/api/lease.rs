//! Leases. A response's revision is `None` where the REST API reports none.

use super::{ByteString, Semantics};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LeaseRequest {
    /// The server chooses the id if it is 0.
    Grant {
        id: i64,
        ttl_s: i64,
    },
    Renew {
        id: i64,
    },
    /// One stream of renewals. Each is checked as a `Renew`.
    KeepAlive {
        ids: Vec<i64>,
    },
    Revoke {
        id: i64,
    },
    TimeToLive {
        id: i64,
        keys: bool,
    },
    /// etcd's list. It requires read permission for the keys of all leases.
    List,
    /// A page of REST's list. It omits the leases with a key that the caller may not read.
    Page {
        after: i64,
        limit: Option<usize>,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LeaseResponse {
    /// The response to a grant or a renewal. The TTL is 0 if the lease does not exist.
    Ttl {
        revision: Option<i64>,
        id: i64,
        ttl_s: i64,
    },
    /// The end of a stream of renewals.
    Ended,
    Revoked {
        revision: i64,
    },
    TimeToLive {
        revision: Option<i64>,
        lease: Option<LeaseStatus>,
        keys: Vec<ByteString>,
    },
    List {
        revision: i64,
        ids: Vec<i64>,
    },
    Page {
        leases: Vec<LeaseStatus>,
        next: Option<i64>,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaseStatus {
    pub id: i64,
    pub ttl_s: i64,
    /// Rounded down.
    pub remaining_s: i64,
}

impl LeaseRequest {
    pub(super) fn semantics(&self) -> Semantics {
        match self {
            Self::Grant { .. } | Self::Renew { .. } | Self::Revoke { .. } => Semantics::Write,
            Self::KeepAlive { .. } => Semantics::Compound { is_write: true },
            Self::TimeToLive { .. } | Self::List | Self::Page { .. } => Semantics::Read,
        }
    }
}

impl LeaseResponse {
    /// Time passes between entries, so less of a lease may remain than in the model. `rules::leases` bounds how much.
    pub(super) fn allows(&self, received: &Self) -> bool {
        let mut expected = self.clone();
        if let (
            Self::Ttl { revision, .. } | Self::TimeToLive { revision, .. },
            Self::Ttl { revision: None, .. } | Self::TimeToLive { revision: None, .. },
        ) = (&mut expected, received)
        {
            *revision = None;
        }
        let statuses = match &mut expected {
            Self::TimeToLive { lease, .. } => lease.as_mut_slice(),
            Self::Page { leases, .. } => leases,
            _ => &mut [],
        };
        for (expected, received) in statuses.iter_mut().zip(received.statuses()) {
            expected.remaining_s = received.remaining_s.clamp(0, expected.remaining_s);
        }
        expected == *received
    }

    pub(crate) fn statuses(&self) -> &[LeaseStatus] {
        match self {
            Self::TimeToLive { lease, .. } => lease.as_slice(),
            Self::Page { leases, .. } => leases,
            _ => &[],
        }
    }
}
