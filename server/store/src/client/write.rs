//! Puts and transactions, which are applied at most once.
//!
//! Quorate has methods that take an idempotency key. etcd and earlier versions reject these methods, and cannot ignore
//! a key. So a retry is safe at whichever endpoint it arrives.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use quorate_core::wire::Reason;

use super::call::frame;
use super::channel::Channel;
use super::connection::{Connection, Rpc};
use super::failure::Failure;
use crate::handle::backend::WriteKey;
use crate::handle::{Error, locked};
use crate::messages::Keyed;
use crate::runtime::{self, Moment};

/// The cluster's idempotency records are bounded. When they are full, writes go without a key for this long.
const UNKEYED_PERIOD: Duration = Duration::from_secs(10);

pub(super) const PUT: WriteRpc =
    WriteRpc { plain: Rpc::new("/etcdserverpb.KV/Put"), keyed: Rpc::new("/quoratepb.Client/Put") };
pub(super) const TXN: WriteRpc =
    WriteRpc { plain: Rpc::new("/etcdserverpb.KV/Txn"), keyed: Rpc::new("/quoratepb.Client/Txn") };

#[derive(Clone, Copy)]
pub(super) struct WriteRpc {
    pub(super) plain: Rpc,
    keyed: Rpc,
}

#[derive(Default)]
pub(super) struct Writer {
    /// When the cluster last refused a write with a key.
    refused_at: Mutex<Option<Moment>>,
}

struct Write<'a, Q> {
    rpc: WriteRpc,
    request: Keyed<Q>,
    key: &'a WriteKey,
    started: Moment,
}

impl Writer {
    pub(super) async fn write<Q: Message, A: Message + Default>(
        &self,
        channel: &Channel,
        rpc: WriteRpc,
        request: Q,
        key: &WriteKey,
    ) -> Result<A, Error> {
        let request = Keyed { request, key: key.id().clone() };
        let write = Write { rpc, request, key, started: runtime::now() };
        channel.write(|connection| self.attempt(connection, &write)).await
    }

    async fn attempt<Q: Message, A: Message + Default>(
        &self,
        connection: Arc<Connection>,
        write: &Write<'_, Q>,
    ) -> Result<A, Failure> {
        if write.key.protects() {
            if runtime::between(write.started, runtime::now()) > WriteKey::LIFETIME {
                return Err(Error::Unknown(Reason::Timeout).into());
            }
            if !connection.is_quorate() {
                return Err(Failure::unsent("the endpoint has no idempotency keys".to_owned()));
            }
            return connection.unary(write.rpc.keyed, frame(&write.request)).await;
        }
        if connection.is_quorate() && self.uses_keys() {
            // The request timeout may end this attempt at any point.
            write.key.set_protects(true);
            let failure = match connection.unary(write.rpc.keyed, frame(&write.request)).await {
                Ok(response) => return Ok(response),
                Err(failure) => failure,
            };
            write.key.set_protects(failure.may_be_applied());
            if !failure.refuses_key() {
                return Err(failure);
            }
            *locked(&self.refused_at) = Some(runtime::now());
        }
        unkeyed(&connection, write.rpc.plain, frame(&write.request.request)).await
    }

    fn uses_keys(&self) -> bool {
        locked(&self.refused_at).is_none_or(|at| runtime::between(at, runtime::now()) > UNKEYED_PERIOD)
    }
}

async fn unkeyed<A: Message + Default>(connection: &Connection, rpc: Rpc, request: Bytes) -> Result<A, Failure> {
    let result = connection.unary(rpc, request).await;
    result.map_err(|failure| Failure { is_final: failure.is_final || failure.may_be_applied(), ..failure })
}
