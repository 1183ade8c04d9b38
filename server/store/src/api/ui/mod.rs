//! `GET /ui`: the web UI. The files in this folder are served verbatim.
//!
//! All URLs are relative, so the router can be nested under any path. The UI uses only documented API routes.

use axum::extract::{NestedPath, Request};
use axum::http::{HeaderMap, HeaderName, StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};

use super::problem::{Problem, ProblemType};

/// The Content-Security-Policy: only the UI's own files and the API, no HTML or scripts built from text, no framing.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
                      base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
                      require-trusted-types-for 'script'; trusted-types 'none'";

macro_rules! files {
    ($($name:literal)*) => { &[$(($name, include_str!($name))),*] };
}

/// The name and content of every file that the page loads.
const FILES: &[(&str, &str)] = files! {
    "activity.js" "api.js" "app.js" "chart.js" "cluster.js" "counts.js" "diff.js" "dom.js" "editor.js" "follow.js"
    "format.js" "graphs.js" "health.js" "hex.js" "history.js" "icon.svg" "key.js" "keys.js" "kubernetes-names.js"
    "kubernetes.js" "leases.js" "poll.js" "protobuf.js" "scan.js" "search.js" "session.js" "style.css" "tree.js"
    "users.js" "value.js" "viewer.js" "watch.js" "writers.js"
};

pub(crate) async fn page() -> Response {
    file_response("text/html; charset=utf-8", include_str!("index.html"))
}

/// `GET /ui/{file}`. An empty name redirects to `/ui`.
pub(crate) async fn file(uri: Uri) -> Result<Response, Problem> {
    let wanted = uri.path().strip_prefix("/ui/").unwrap_or_default();
    if wanted.is_empty() {
        return Ok(see_other("../ui"));
    }
    let Some((name, content)) = FILES.iter().find(|(name, _)| *name == wanted) else {
        return Err(ProblemType::NotFound.problem(format!("the page at /ui has no file {wanted}")));
    };
    let content_type = match name.rsplit('.').next() {
        Some("css") => "text/css; charset=utf-8",
        Some("svg") => "image/svg+xml",
        _ => "text/javascript; charset=utf-8",
    };
    Ok(file_response(content_type, content))
}

/// The redirect from `/` to the UI, if the request is a browser navigation.
pub(crate) fn redirect_browser(request: &Request) -> Option<Response> {
    // A router nested at /a/store has its root there, without a trailing slash, so "ui" would resolve to /a/ui.
    let nested = request.extensions().get::<NestedPath>().and_then(|path| path.as_str().rsplit('/').next());
    let folder = nested.filter(|last| !last.is_empty()).unwrap_or(".");
    is_navigation(request.headers()).then(|| see_other(&format!("{folder}/ui")))
}

/// Java's HTTP client also lists HTML first by default. Only browsers add XHTML.
fn is_navigation(headers: &HeaderMap) -> bool {
    let accept = headers.get(header::ACCEPT).and_then(|accept| accept.to_str().ok()).unwrap_or_default();
    accept == "text/html" || accept.starts_with("text/html,application/xhtml+xml")
}

fn see_other(location: &str) -> Response {
    (StatusCode::SEE_OTHER, [(header::LOCATION, location)]).into_response()
}

fn file_response(content_type: &'static str, content: &'static str) -> Response {
    let headers: [(HeaderName, &str); 3] = [
        (header::CONTENT_TYPE, content_type),
        (header::CONTENT_SECURITY_POLICY, POLICY),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    ];
    (headers, content).into_response()
}
