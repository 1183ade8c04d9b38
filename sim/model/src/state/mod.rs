//! The sequential specification: a state, and what each request does to it.

pub mod auth;
pub mod cluster;
mod kv;
pub mod leases;
pub mod locks;
pub mod mvcc;
pub mod settings;
pub mod thresholds;
pub(crate) mod work;

use std::time::Duration;

use self::auth::Caller;
pub use self::kv::KEY_BYTES_MAX;
pub(crate) use self::kv::{COMPLETE_HISTORY_VERSION, HISTORY_VERSION};
use crate::api::{Rejection, Request, Response};

/// The replicated state. A clone shares what it does not change, and comparing clones is cheap.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct State {
    pub mvcc: mvcc::Mvcc,
    pub leases: leases::Leases,
    pub auth: auth::Auth,
    pub settings: settings::Settings,
    pub cluster: cluster::Cluster,
    pub thresholds: thresholds::Thresholds,
}

/// What a request's result depends on, besides the state.
#[derive(Clone, Copy, Debug, Default)]
pub struct Context {
    /// The cluster time.
    pub time: Duration,
    /// The machine version.
    pub version: u32,
    /// The id of a lease that the request creates without naming it.
    pub new_lease: i64,
}

impl State {
    /// Executes a request that is not [compound](crate::api::Semantics::Compound). Returns the next state too.
    ///
    /// # Errors
    /// The request is rejected, and changes nothing.
    pub fn execute(
        &self,
        context: &Context,
        caller: &Caller,
        request: &Request,
    ) -> Result<(Response, Self), Rejection> {
        self.authorize(context, caller, request)?;
        self.check_limits(context, request)?;
        let mut next = self.clone();
        let response = match request {
            Request::Kv(request) => Response::Kv(next.execute_kv(context, request)?),
            Request::Lease(request) => Response::Lease(next.execute_lease(context, caller, request)?),
            Request::Lock(request) => Response::Lock(next.execute_lock(context, caller, request)?),
            Request::Auth(request) => Response::Auth(next.execute_auth(context, caller, request)?),
            Request::Settings(request) => Response::Settings(next.execute_settings(context, request)?),
            Request::Watch(_) | Request::Cluster(_) => unreachable!("{request} is compound"),
        };
        next.mvcc.commit();
        Ok((response, next))
    }
}
