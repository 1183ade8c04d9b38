//! TODO

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LeaseRequest {}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LeaseResponse {}

impl LeaseRequest {
    pub(super) fn semantics(&self) -> super::Semantics {
        match *self {}
    }
}

impl LeaseResponse {
    pub(super) fn allows(&self, received: &Self) -> bool {
        self == received
    }
}
