//! TODO

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SettingsRequest {}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SettingsResponse {}

impl SettingsRequest {
    pub(super) fn semantics(&self) -> super::Semantics {
        match *self {}
    }
}

impl SettingsResponse {
    pub(super) fn allows(&self, received: &Self) -> bool {
        self == received
    }
}
