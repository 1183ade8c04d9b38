//! The writes that the earlier cluster has committed. They depend only on the plan.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_core::{Context, LogId, StateMachine};
use quorate_kv::api::{DeleteRangeRequest, PutRequest, Request, TxnRequest};
use quorate_kv::{Kv, KvCommand};
use quorate_sim::SplitMix;

use super::spec::{MigrationSpec, Variant};

/// The id of the earlier cluster, in Quorate's terms.
pub(super) const EARLIER_CLUSTER: u64 = 1;
/// The id of etcd's lease. No client grants a lease with this id.
pub(super) const LEASE: i64 = 0xe7cd;
/// The keys are those of the first clients, so that these read and overwrite them.
const KEYS: [&str; 6] = ["a/0", "b/0", "a/1", "b/1", "a/2", "b/2"];

/// A write of the earlier cluster.
#[derive(Clone, Debug)]
pub(super) enum EarlierWrite {
    Put { key: &'static str, value: String, lease: i64 },
    Delete { key: &'static str },
    Grant { ttl_s: i64 },
}

/// The committed writes, in order.
#[derive(Clone, Debug)]
pub(super) struct EarlierHistory {
    pub(super) writes: Vec<EarlierWrite>,
    /// How many of them precede the rollback; all of them if there is none.
    pub(super) before_rollback: usize,
}

impl EarlierHistory {
    pub(super) fn of(spec: &MigrationSpec) -> Self {
        let rng = &mut SplitMix::labelled(spec.seed, "earlier history");
        let mut writes = Vec::new();
        add_writes(&mut writes, rng);
        let mut before_rollback = writes.len();
        if spec.has(Variant::Rollback) {
            add_writes(&mut writes, rng);
        }
        if spec.has(Variant::EtcdLease) {
            writes.push(EarlierWrite::Grant { ttl_s: rng.between(1, 12).cast_signed() });
            writes.push(EarlierWrite::Put { key: "a/leased", value: "\"leased\"".to_owned(), lease: LEASE });
            // Later writes let the grant be in a database, too.
            add_writes(&mut writes, rng);
        }
        if !spec.has(Variant::Rollback) {
            before_rollback = writes.len();
        }
        Self { writes, before_rollback }
    }

    /// The TTL of etcd's lease, if there is one.
    pub(super) fn ttl_s(&self) -> Option<u64> {
        self.writes.iter().find_map(|write| match write {
            EarlierWrite::Grant { ttl_s } => Some(ttl_s.unsigned_abs()),
            _ => None,
        })
    }
}

impl EarlierWrite {
    fn command(&self) -> KvCommand {
        match self {
            Self::Put { key, value, lease } => {
                let key = Bytes::from(*key);
                let request = PutRequest { key, value: value.clone().into(), lease: *lease, ..PutRequest::default() };
                KvCommand::Put(request.into())
            }
            Self::Delete { key } => {
                let request = DeleteRangeRequest { key: Bytes::from(*key), ..DeleteRangeRequest::default() };
                KvCommand::Txn(TxnRequest { success: vec![Request::DeleteRange(request).into()], ..Default::default() })
            }
            Self::Grant { ttl_s } => KvCommand::LeaseGrant { id: LEASE, ttl_s: *ttl_s },
        }
    }
}

/// The commands that make a store of this cluster with these writes.
pub(super) fn commands(cluster: u64, writes: &[EarlierWrite]) -> Vec<Bytes> {
    let commands = [KvCommand::Init { cluster }].into_iter().chain(writes.iter().map(EarlierWrite::command));
    commands.map(|command| command.encode()).collect()
}

/// The rows of the earlier cluster's store after these writes.
pub(super) fn state_after(writes: &[EarlierWrite]) -> BTreeMap<Bytes, Bytes> {
    let context = Context::new(LogId::new(1, 1)).as_version(Kv.version());
    let mut state = BTreeMap::new();
    for command in commands(EARLIER_CLUSTER, writes) {
        Kv.apply(&context, &command, &mut state);
    }
    state
}

/// The first write is a put, so that a store without any of them differs.
fn add_writes(writes: &mut Vec<EarlierWrite>, rng: &mut SplitMix) {
    for number in 0..rng.between(1, 30) {
        let key = KEYS[rng.below(KEYS.len() as u64) as usize];
        writes.push(if number > 0 && rng.chance(150) {
            EarlierWrite::Delete { key }
        } else {
            EarlierWrite::Put { key, value: format!("\"earlier-{}\"", writes.len()), lease: 0 }
        });
    }
}
