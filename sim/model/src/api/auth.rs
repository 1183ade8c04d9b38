//! TODO

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AuthRequest {}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AuthResponse {}

impl AuthRequest {
    pub(super) fn semantics(&self) -> super::Semantics {
        match *self {}
    }
}

impl AuthResponse {
    pub(super) fn allows(&self, received: &Self) -> bool {
        self == received
    }
}

/// What a client presents to authenticate.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Credential {
    #[default]
    None,
}
