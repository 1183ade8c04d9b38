//! TODO

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClusterRequest {}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClusterResponse {}

impl ClusterRequest {
    pub(super) fn semantics(&self) -> super::Semantics {
        match *self {}
    }
}

impl ClusterResponse {
    pub(super) fn allows(&self, received: &Self) -> bool {
        self == received
    }
}
