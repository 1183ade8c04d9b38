//! TODO

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LockRequest {}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LockResponse {}

impl LockRequest {
    pub(super) fn semantics(&self) -> super::Semantics {
        match *self {}
    }
}

impl LockResponse {
    pub(super) fn allows(&self, received: &Self) -> bool {
        self == received
    }
}
