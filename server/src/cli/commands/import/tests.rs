//! Imports from a Quorate node through etcd's API. `tests/compat/import` uses a real etcd.

use std::fs;
use std::time::Duration;

use bytes::Bytes;
use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use quorate::{Consistency, Node, NodeConfig};
use quorate_kv::api::{KeyValue, PutRequest, RangeRequest, Request, RequestOp, TxnRequest};
use quorate_kv::{KEY_BYTES_MAX, Kv, KvCommand, KvResponse, SKIPPED_BY_NEW_CLUSTER};
use quorate_store::inside::util::address::Address;
use tempfile::TempDir;
use tokio::net::TcpListener;
use tower::ServiceExt;

use super::*;
use crate::{Invocation, ServerConfig};

/// The backup of an import, and the data directory to which it is restored.
struct Destination(TempDir);

impl Destination {
    fn new() -> Self {
        Self(TempDir::new().expect("a directory"))
    }

    fn path(&self, name: &str) -> String {
        self.0.path().join(name).display().to_string()
    }

    /// Reads page by page, and sorts in many short runs.
    async fn read(&self, from: &ServedNode, at: ResponseHeader) -> Result<(StagedState, ImportReport), ImportError> {
        read(&from.client, at, Revisions::Jump, false, &scratch_in(self.0.path()).with_memory(1_000)).await
    }

    async fn import(&self, from: &str) -> Result<String, String> {
        let command = Invocation::parse(["quorate", "import", &self.path("backup"), "--from", from]);
        let Invocation::Admin(request) = command.map_err(|error| error.to_string())? else { panic!("another command") };
        // Library users may spawn a request.
        tokio::spawn(request.run()).await.expect("no panic").map_err(|error| error.to_string())
    }

    async fn restore(&self) -> Result<String, String> {
        let args = ["quorate", "--name", "n1", "--data-dir", &self.path("data")];
        let config = ServerConfig::parse(args).expect("flags");
        crate::restore_from(&self.0.path().join("backup"), &config).await.map_err(|error| error.to_string())
    }

    async fn start(&self) -> ServedNode {
        ServedNode::start(NodeConfig::durable("n1", self.0.path().join("data"))).await
    }
}

/// A node that serves etcd's API on a port.
struct ServedNode {
    node: Node,
    address: String,
    client: EtcdSource,
}

impl ServedNode {
    async fn empty() -> Self {
        Self::start(NodeConfig::in_memory("old")).await
    }

    async fn start(config: NodeConfig) -> Self {
        let node = Node::start(config, Kv).await.expect("it starts");
        node.ready().await.expect("it leads");
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = Address::from_socket(listener.local_addr().expect("it is bound"));
        let routes = crate::etcd(node.clone());
        let service = service_fn(move |request| routes.clone().oneshot(request));
        tokio::spawn(async move {
            let server = http2::Builder::new(TokioExecutor::new());
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(server.serve_connection(TokioIo::new(stream), service.clone()));
            }
        });
        let client = EtcdSource::connect(&address.clone().into()).await.expect("it listens");
        client.current_header().await.expect("it responds");
        Self { node, address: address.to_string(), client }
    }

    async fn apply(&self, action: KvCommand) {
        let written = self.node.write(action.encode()).await.expect("it is committed");
        KvResponse::decode(&written.response).expect("a response").outcome.expect("it is done");
    }

    async fn put(&self, key: impl Into<Bytes>, value: impl Into<Bytes>, lease: i64) {
        let put = PutRequest { key: key.into(), value: value.into(), lease, ..PutRequest::default() };
        self.apply(KvCommand::Txn(TxnRequest {
            success: vec![RequestOp::from(Request::Put(put))],
            ..TxnRequest::default()
        }))
        .await;
    }

    async fn current_header(&self) -> ResponseHeader {
        self.client.current_header().await.expect("it responds")
    }

    async fn keys_at(&self, revision: i64) -> Vec<KeyValue> {
        let all = RangeRequest { key: "\0".into(), range_end: "\0".into(), revision, ..RangeRequest::default() };
        self.client.range(all).await.expect("it responds").kvs
    }

    /// The time to live of a lease, and its keys.
    async fn lease(&self, id: i64) -> (Option<i64>, Vec<Bytes>) {
        let view = self.node.read(Consistency::Linearizable).await.expect("it leads");
        let keys = view.query(|state| quorate_kv::attached(state, id)).expect("it is readable");
        (self.client.granted_ttl_s(id).await.expect("it responds"), keys)
    }
}

#[tokio::test]
async fn import_preserves_keys_and_leases_and_revisions_increase() {
    let dir = Destination::new();
    let old = ServedNode::empty().await;
    for id in [-5, 7, 8] {
        old.apply(KvCommand::LeaseGrant { id, ttl_s: 1_000 + id }).await;
    }
    for n in 0..150 {
        // Each key is the immediate successor of another: pagination must not skip it.
        old.put(vec![0; 1 + n % 100], n.to_string(), [0, 7, -5][n % 3]).await;
    }
    old.put(vec![0xff; KEY_BYTES_MAX], vec![0xfe; 600_000], 7).await;
    old.put("empty", "", 0).await;
    let output = dir.import(&old.address).await.expect("it is imported");
    assert!(
        output.contains("102 keys and 3 leases at revision 153\n0 users and 0 roles; authentication is disabled"),
        "{output}"
    );
    let output = dir.restore().await.expect("it is a backup");
    assert!(output.starts_with("restored 102 keys"), "{output}");

    let new = dir.start().await;
    let first = new.current_header().await.revision;
    assert_eq!(first, 153 + SKIPPED_BY_NEW_CLUSTER.cast_signed());
    for id in [-5, 7, 8] {
        assert_eq!(new.lease(id).await, old.lease(id).await);
    }
    new.put("\0", "later", 0).await;
    new.apply(KvCommand::LeaseRevoke { id: 7 }).await;
    assert_eq!(new.keys_at(first).await, old.keys_at(0).await);
    let changed = &new.keys_at(0).await[0];
    assert_eq!((changed.create_revision, changed.mod_revision, changed.version), (2, first + 1, 3));
}

#[tokio::test]
async fn later_writes_are_omitted_with_a_warning_and_revoked_leases_expire() {
    let dir = Destination::new();
    let old = ServedNode::empty().await;
    old.apply(KvCommand::LeaseGrant { id: 7, ttl_s: 1_000 }).await;
    old.put("a", "before", 0).await;
    old.put("lock", "", 7).await;
    let at = old.current_header().await;
    old.put("a", "after", 0).await;
    old.apply(KvCommand::LeaseRevoke { id: 7 }).await;

    let (rows, report) = dir.read(&old, at).await.expect("it is read");
    assert_eq!((report.contents.keys, report.contents.leases), (2, 1));
    assert!(report.warnings().is_empty());
    let report = ImportReport { last_revision: 5, no_snapshot: Some("it has none"), ..report };
    assert!(report.warnings()[1].starts_with("AUTHENTICATION IS DISABLED"), "{report:?}");
    assert!(report.warnings()[0].contains("at revision 5, and the file has no change after 3"), "{report:?}");
    write_backup(rows, &mut fs::File::create(dir.path("backup")).expect("a file")).await.expect("it is written");
    dir.restore().await.expect("it is a backup");
    let new = dir.start().await;
    let expired = async {
        while new.lease(7).await.0.is_some() {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), expired).await.expect("the lease ends");
    assert_eq!(new.keys_at(0).await, old.keys_at(at.revision).await[..1]);

    old.apply(KvCommand::Compact { revision: 5 }).await;
    assert!(matches!(dir.read(&old, at).await, Err(ImportError::Compacted)));
}

#[tokio::test]
async fn an_empty_store_is_imported_and_no_file_is_replaced() {
    let dir = Destination::new();
    let old = ServedNode::empty().await;
    dir.import(&old.address).await.expect("it is imported");
    assert!(dir.import(&old.address).await.is_err_and(|line| line.contains("exists already")));
    assert!(dir.restore().await.is_ok_and(|output| output.starts_with("restored 0 keys")));
}

#[tokio::test]
async fn invalid_source_gives_one_line_error_and_leaves_no_file() {
    let dir = Destination::new();
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("it is bound").to_string();
    tokio::spawn(async move { while listener.accept().await.is_ok() {} });
    for (from, part) in
        [(format!("https://{address}"), "TLS"), (format!("{address},{address}"), "one member"), (address, "etcd")]
    {
        let line = dir.import(&from).await.expect_err("nothing is imported");
        assert!(line.lines().count() == 1 && line.contains(part), "{line}");
        assert_eq!(fs::read_dir(dir.0.path()).expect("it is there").count(), 0);
    }
}

#[tokio::test]
async fn truncated_etcd_snapshot_is_rejected_and_is_no_source() {
    let dir = Destination::new();
    fs::write(dir.path("backup"), [&[0; 16][..], &[0xed, 0xda, 0x0c, 0xed]].concat()).expect("a file");
    assert!(dir.restore().await.is_err_and(|line| line.contains("no etcd snapshot has 20 bytes")));
    assert!(dir.import(&dir.path("backup")).await.is_err_and(|line| line.contains("`quorate restore` takes")));
    assert!(!dir.0.path().join("data").exists());
}
