//! TODO

use super::{Context, State};
use crate::api::Rejection;
use crate::api::cluster::{ClusterRequest, ClusterResponse};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Cluster;

impl State {
    pub(super) fn execute_cluster(
        &mut self,
        _context: &Context,
        _request: &ClusterRequest,
    ) -> Result<ClusterResponse, Rejection> {
        Err(Rejection::UnsupportedVersion)
    }
}
