//! Calls a handler with the parts of a request that it takes.
//!
//! axum's `Handler` does the same, but awaits each argument and handles its rejection, in code that is compiled for
//! every handler. No argument here can wait or fail.

use std::mem;

use axum::RequestExt;
use axum::body::Body;
use axum::extract::rejection::PathRejection;
use axum::extract::{Path, Request, State};
use axum::http::{HeaderMap, Method, Uri};
use axum::response::{IntoResponse, Response};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;

use super::api::RestApi;

pub(super) type BoxResponse = BoxFuture<'static, Response>;

/// An `async fn` that takes the state, and then up to three parts of the request.
pub(super) trait RestHandler<Parts>: Clone + Send + Sync + 'static {
    fn call(self, request: Request, api: RestApi) -> BoxResponse;
}

macro_rules! rest_handler {
    ($($part:ident: $Part:ident),*) => {
        impl<H, F, $($Part: RequestPart),*> RestHandler<($($Part,)*)> for H
        where
            H: FnOnce(State<RestApi>, $($Part),*) -> F + Clone + Send + Sync + 'static,
            F: Future<Output: IntoResponse> + Send,
        {
            #[allow(unused_mut, unused_variables, reason = "some handlers take no part")]
            fn call(self, mut request: Request, api: RestApi) -> BoxResponse {
                $(let $part = $Part::take(&mut request);)*
                Box::pin(async move { self(State(api), $($part),*).await.into_response() })
            }
        }
    };
}

rest_handler!();
rest_handler!(first: A);
rest_handler!(first: A, second: B);
rest_handler!(first: A, second: B, third: C);

/// An argument of a handler.
trait RequestPart: Send + 'static {
    fn take(request: &mut Request) -> Self;
}

/// It leaves an empty request, so it must be the last argument.
impl RequestPart for Request {
    fn take(request: &mut Request) -> Self {
        mem::take(request)
    }
}

impl RequestPart for Body {
    fn take(request: &mut Request) -> Self {
        mem::take(request.body_mut())
    }
}

impl RequestPart for HeaderMap {
    fn take(request: &mut Request) -> Self {
        request.headers().clone()
    }
}

impl RequestPart for Method {
    fn take(request: &mut Request) -> Self {
        request.method().clone()
    }
}

impl RequestPart for Uri {
    fn take(request: &mut Request) -> Self {
        request.uri().clone()
    }
}

impl RequestPart for Result<Path<String>, PathRejection> {
    fn take(request: &mut Request) -> Self {
        request.extract_parts().now_or_never().expect("the router has stored the parameters in the request")
    }
}
