//! The etcd methods, requests and fields that the workloads use. The field numbers come from etcd's `rpc.proto`.

use crate::protobuf::Message;

pub(crate) const PUT: &str = "/etcdserverpb.KV/Put";
pub(crate) const RANGE: &str = "/etcdserverpb.KV/Range";
pub(crate) const TXN: &str = "/etcdserverpb.KV/Txn";
pub(crate) const WATCH: &str = "/etcdserverpb.Watch/Watch";
pub(crate) const GRANT: &str = "/etcdserverpb.Lease/LeaseGrant";
pub(crate) const KEEP_ALIVE: &str = "/etcdserverpb.Lease/LeaseKeepAlive";
pub(crate) const STATUS: &str = "/etcdserverpb.Maintenance/Status";

pub(crate) const HEADER_MEMBER: &[u64] = &[1, 2];
pub(crate) const HEADER_REVISION: &[u64] = &[1, 3];
pub(crate) const RANGE_VALUE: &[u64] = &[2, 5];
pub(crate) const TXN_SUCCEEDED: &[u64] = &[2];
pub(crate) const WATCH_CREATED: &[u64] = &[3];
pub(crate) const WATCH_CANCELED: &[u64] = &[4];
pub(crate) const EVENT_VALUE: &[u64] = &[11, 2, 5];
pub(crate) const LEASE_ID: &[u64] = &[2];
pub(crate) const LEASE_TTL: &[u64] = &[3];
pub(crate) const STATUS_LEADER: &[u64] = &[4];
pub(crate) const STATUS_TERM: &[u64] = &[6];

pub(crate) fn put(key: &[u8], value: &[u8]) -> Message {
    Message::default().bytes(1, key).bytes(2, value)
}

pub(crate) fn range(key: &[u8]) -> Message {
    Message::default().bytes(1, key)
}

pub(crate) fn put_if_unchanged(key: &[u8], mod_revision: u64, value: &[u8]) -> Message {
    const TARGET_MOD: u64 = 2;
    let compare = Message::default().number(2, TARGET_MOD).bytes(3, key).number(6, mod_revision);
    Message::default().bytes(1, compare).bytes(2, Message::default().bytes(2, put(key, value)))
}

pub(crate) fn watch(key: &[u8]) -> Message {
    Message::default().bytes(1, Message::default().bytes(1, key))
}

pub(crate) fn grant(ttl_s: u64) -> Message {
    Message::default().number(1, ttl_s)
}

pub(crate) fn keep_alive(lease: u64) -> Message {
    Message::default().number(1, lease)
}
