//! The leases of the store, page by page.

use std::time::Duration;

use quorate::Consistency;
use quorate::inside::Platform;
use quorate_core::StateRef;

use super::{Error, Store};

/// A lease in a list.
pub(crate) struct Living {
    pub(crate) id: i64,
    pub(crate) ttl_s: i64,
    pub(crate) remaining: Duration,
}

impl<P: Platform> Store<P> {
    /// The first leases after an id, which is compared without a sign. Also whether there are more.
    pub(crate) async fn leases_after(&self, after: i64, limit: usize) -> Result<(Vec<Living>, bool), Error> {
        let view = self.view(Consistency::Linearizable).await?;
        self.rights(&view)?;
        let now = view.now();
        let read = move |state: &dyn StateRef| {
            let ids = quorate_kv::leases(state);
            let rest = &ids[ids.partition_point(|id| id.cast_unsigned() <= after.cast_unsigned())..];
            let living = |id: &i64| {
                let lease = quorate_kv::lease(state, *id)?;
                Some(Living { id: *id, ttl_s: lease.ttl_s, remaining: lease.expires.saturating_sub(now) })
            };
            (rest.iter().take(limit).filter_map(living).collect(), rest.len() > limit)
        };
        Ok(self.scans.query(&self.node, &view, read).await?)
    }
}
