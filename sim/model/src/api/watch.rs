//! TODO

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WatchRequest {}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WatchResponse {}

impl WatchRequest {
    pub(super) fn semantics(&self) -> super::Semantics {
        match *self {}
    }
}

impl WatchResponse {
    pub(super) fn allows(&self, received: &Self) -> bool {
        self == received
    }
}
