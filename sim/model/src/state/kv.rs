//! TODO

use super::{Context, State};
use crate::api::Rejection;
use crate::api::kv::{KvRequest, KvResponse};

impl State {
    pub(super) fn execute_kv(&mut self, _context: &Context, _request: &KvRequest) -> Result<KvResponse, Rejection> {
        Err(Rejection::UnsupportedVersion)
    }

    pub(crate) fn init(&mut self, _context: &Context, cluster: u64) {
        self.mvcc.cluster = Some(cluster);
    }
}
