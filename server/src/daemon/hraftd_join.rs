//! The join request of a node in hraftd's dialect.

use std::time::Duration;

use axum::http::Method;
use quorate_store::inside::util::address::Address;

use crate::client;

/// The delay between join attempts.
const JOIN_RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Sends join requests to `to` until one succeeds. hraftd tries only once, but the new node may be started first.
pub(super) async fn request_join(to: Address, request: String) {
    let mut last = String::new();
    loop {
        let body = Some(request.clone().into_bytes());
        let why = match client::send_json(&to.clone().into(), Method::POST, "/join", body).await {
            Ok(response) if response.is_success() => return tracing::info!(%to, "joined the cluster"),
            Ok(response) => format!("{} ({})", response.detail(), response.status),
            Err(error) => error.to_string(),
        };
        if why != last {
            tracing::warn!(%to, %why, "the cluster has not admitted this node yet; retrying every second");
            last = why;
        }
        tokio::time::sleep(JOIN_RETRY_INTERVAL).await;
    }
}
