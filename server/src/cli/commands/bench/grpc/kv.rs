//! The workloads `put`, `range` and `txn`.

use std::sync::Arc;

use quorate_kv::api::{Compare, CompareTarget, Operand, PutRequest, RangeRequest, RangeResponse};
use quorate_kv::api::{Request, TxnRequest, TxnResponse};
use quorate_store::inside::etcd_messages::HeaderOnly;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use super::connection::{BenchConnection, ensure};
use crate::cli::commands::bench::{Bench, ReadConsistency};
use crate::client::{GrpcCall, RpcResult, with_timeout};

/// Puts random keys.
pub(super) struct PutClient {
    bench: Arc<Bench>,
    rng: SmallRng,
    writer: KeyWriter,
}

/// Reads its own key.
pub(super) struct RangeClient {
    writer: KeyWriter,
    request: RangeRequest,
}

/// Puts its own key, on condition that its revision is unchanged.
pub(super) struct TxnClient {
    writer: KeyWriter,
    /// False after an error: the transaction may have been applied, or another client has written the key.
    knows_revision: bool,
}

/// Writes a key, and checks that the revision grows.
pub(super) struct KeyWriter {
    connection: BenchConnection,
    pub(super) request: PutRequest,
    /// The revision of the last acknowledged write.
    pub(super) revision: i64,
}

impl PutClient {
    pub(super) async fn prepare(bench: &Arc<Bench>, number: u64, connection: BenchConnection) -> RpcResult<Self> {
        let writer = KeyWriter::create(bench, number % bench.keys, connection).await?;
        Ok(Self { bench: bench.clone(), rng: SmallRng::seed_from_u64(number), writer })
    }

    pub(super) async fn put(&mut self) -> RpcResult<()> {
        if self.bench.random_values {
            self.writer.request.value = self.bench.binary_value().into();
        }
        let number = self.rng.random_range(0..self.bench.keys);
        self.writer.request.key = self.bench.key(number).into();
        self.writer.put().await
    }
}

impl RangeClient {
    pub(super) async fn prepare(bench: &Bench, number: u64, connection: BenchConnection) -> RpcResult<Self> {
        let writer = KeyWriter::create(bench, number, connection).await?;
        let request = RangeRequest { key: writer.request.key.clone(), ..RangeRequest::default() };
        let mut client = Self { writer, request };
        if bench.consistency == ReadConsistency::Stale {
            // After a linearizable read, the node has applied the put.
            with_timeout(client.read()).await?;
            client.request.serializable = true;
        }
        Ok(client)
    }

    pub(super) async fn read(&self) -> RpcResult<()> {
        let mut call = self.writer.connection.start("/etcdserverpb.KV/Range", &self.request)?;
        let response: RangeResponse = call.response().await?;
        let written = &self.writer.request;
        let is_written = matches!(&response.kvs[..], [kv] if kv.key == written.key && kv.value == written.value);
        ensure(is_written, "a read did not return the written value; is another benchmark running?")
    }
}

impl TxnClient {
    pub(super) async fn prepare(bench: &Bench, number: u64, connection: BenchConnection) -> RpcResult<Self> {
        Ok(Self { writer: KeyWriter::create(bench, number, connection).await?, knows_revision: true })
    }

    pub(super) async fn update(&mut self) -> RpcResult<()> {
        if !self.knows_revision {
            self.writer.put().await?;
        }
        let outcome = self.writer.put_if_unchanged().await;
        self.knows_revision = outcome.is_ok();
        outcome
    }
}

impl KeyWriter {
    /// Writes the key with this number once.
    pub(super) async fn create(bench: &Bench, number: u64, connection: BenchConnection) -> RpcResult<Self> {
        let key = bench.key(number).into();
        let value = bench.binary_value().into();
        let request = PutRequest { key, value, ..PutRequest::default() };
        let mut writer = Self { connection, request, revision: 0 };
        with_timeout(writer.put()).await?;
        Ok(writer)
    }

    pub(super) fn start_put(&self) -> RpcResult<GrpcCall> {
        self.connection.start("/etcdserverpb.KV/Put", &self.request)
    }

    pub(super) async fn finish_put(&mut self, call: &mut GrpcCall) -> RpcResult<()> {
        let response: HeaderOnly = call.response().await?;
        self.advance_to(response.header.unwrap_or_default().revision)
    }

    async fn put(&mut self) -> RpcResult<()> {
        let mut call = self.start_put()?;
        self.finish_put(&mut call).await
    }

    async fn put_if_unchanged(&mut self) -> RpcResult<()> {
        let unchanged = Compare {
            key: self.request.key.clone(),
            target: CompareTarget::Mod.into(),
            operand: Some(Operand::ModRevision(self.revision)),
            ..Compare::default()
        };
        let success = vec![Request::Put(self.request.clone()).into()];
        let request = TxnRequest { compare: vec![unchanged], success, failure: Vec::new() };
        let mut call = self.connection.start("/etcdserverpb.KV/Txn", &request)?;
        let response: TxnResponse = call.response().await?;
        ensure(response.succeeded, "a transaction found its key changed; is another benchmark running?")?;
        self.advance_to(response.header.unwrap_or_default().revision)
    }

    fn advance_to(&mut self, revision: i64) -> RpcResult<()> {
        ensure(revision > self.revision, "a write did not increase the revision")?;
        self.revision = revision;
        Ok(())
    }
}
