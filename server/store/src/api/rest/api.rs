//! The state that every REST handler receives, and the result that it returns.

use axum::body::Body;
use axum::response::Response;
use quorate_kv::Limits;
use serde::de::DeserializeOwned;

use super::body::{parse_json, read_body};
use crate::api::problem::Problem;
use crate::service::Service;

pub(crate) type RestResult<T = Response> = Result<T, Problem>;

#[derive(Clone)]
pub(crate) struct RestApi {
    /// In a handler, the store acts on behalf of the authenticated caller.
    pub(super) store: Service,
    pub(super) limits: Limits,
}

impl RestApi {
    /// Reads the JSON body of an administrative request. An error shows the `example`.
    pub(super) async fn read_json<T: DeserializeOwned>(&self, body: Body, example: &str) -> RestResult<T> {
        parse_json(&read_body(body, self.limits.value_bytes_max).await?, example)
    }
}
