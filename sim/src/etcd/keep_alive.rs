//! Lease renewal over a `LeaseKeepAlive` stream.

use axum::Router;
use axum::body::Body;
use futures_util::stream;
use quorate_check::etcd::request::{WriteOutput, WriteResponse};

use super::translate::revision;
use crate::grpc::{GrpcCode, GrpcStatus, frame, open};
use crate::messages::{LeaseId, LeaseTtl};

/// Renews leases, and closes the stream.
pub(super) async fn renew(services: &Router, ids: &[i64]) -> Result<WriteResponse, GrpcStatus> {
    let requests: Vec<_> = ids.iter().map(|id| Ok::<_, std::io::Error>(frame(&LeaseId { id: *id }))).collect();
    let mut responses = open(services, "Lease/LeaseKeepAlive", Body::from_stream(stream::iter(requests))).await;
    let (mut at, mut ttls) = (0, Vec::new());
    for id in ids {
        let response: Option<LeaseTtl> = responses.next().await?;
        let lost = || GrpcStatus { code: GrpcCode::Unavailable, text: "the stream ended".to_owned() };
        let renewed = response.ok_or_else(lost)?;
        assert_eq!(renewed.id, *id, "renewal responses arrive in order");
        at = revision(renewed.header.as_ref());
        ttls.push(renewed.ttl);
    }
    Ok(WriteResponse { revision: at, outcome: Ok(WriteOutput::Ttls(ttls)) })
}
