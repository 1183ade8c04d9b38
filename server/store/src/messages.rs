//! The protobuf messages that only etcd's API and its client use. The store's messages are in [`quorate_kv::api`].

use bytes::{Buf, BufMut, Bytes};
use prost::encoding::{self, DecodeContext, WireType};
use prost::{DecodeError, Message};
use quorate_kv::api::{Event, KeyValue, RangeResponse, ResponseHeader};
use quorate_kv::auth::Permission;
use quorate_kv::json::{Json, Names};
use quorate_kv::{Alarm, json_message};

/// Quorate's own gRPC service. A health check for this name tells a client whether the server has it.
pub(crate) const CLIENT_SERVICE: &str = "quoratepb.Client";
/// The text with which that service refuses a write because of its key.
pub(crate) const IDEMPOTENCY_CACHE_FULL: &str = "the idempotency cache is full; try again later, or without a key";
/// The field of the idempotency key, far above those of etcd's messages.
const KEY_FIELD: u32 = 1_000;

/// Defines messages for protobuf and JSON. A field name may be followed by its JSON name, and by the names of its enum
/// values.
macro_rules! messages {
    ($($message:ident {$(
        #[$($prost:tt)*] $field:ident $($name:literal)? $([$($value:literal),*])?: $type:ident$(<$inner:ident>)?,
    )*})*) => {$(
        #[derive(Clone, PartialEq, prost::Message)]
        pub struct $message {
            $(#[$($prost)*] pub $field: $type$(<$inner>)?,)*
        }

        json_message! { $message { $($field $($name)? $([$($value),*])?),* } }
    )*};
}

messages! {
    Empty {}
    HeaderOnly {
        #[prost(message, optional, tag = "1")] header: Option<ResponseHeader>,
    }

    // KV
    RangeStreamResponse {
        #[prost(message, optional, tag = "1")] range_response: Option<RangeResponse>,
    }
    CompactionRequest {
        #[prost(int64, tag = "1")] revision: i64,
        #[prost(bool, tag = "2")] physical: bool,
    }

    // Watch
    WatchCreate {
        #[prost(bytes = "bytes", tag = "1")] key: Bytes,
        #[prost(bytes = "bytes", tag = "2")] range_end: Bytes,
        #[prost(int64, tag = "3")] start_revision: i64,
        #[prost(bool, tag = "4")] progress_notify: bool,
        #[prost(int32, repeated, tag = "5")] filters ["NOPUT", "NODELETE"]: Vec<i32>,
        #[prost(bool, tag = "6")] prev_kv: bool,
        #[prost(int64, tag = "7")] watch_id: i64,
        #[prost(bool, tag = "8")] fragment: bool,
    }
    WatchCancel {
        #[prost(int64, tag = "1")] watch_id: i64,
    }
    WatchProgress {}
    WatchResponse {
        #[prost(message, optional, tag = "1")] header: Option<ResponseHeader>,
        #[prost(int64, tag = "2")] watch_id: i64,
        #[prost(bool, tag = "3")] created: bool,
        #[prost(bool, tag = "4")] canceled: bool,
        #[prost(int64, tag = "5")] compact_revision: i64,
        #[prost(string, tag = "6")] cancel_reason: String,
        #[prost(bool, tag = "7")] fragment: bool,
        #[prost(message, repeated, tag = "11")] events: Vec<Event>,
    }

    // Lease
    LeaseGrantRequest {
        #[prost(int64, tag = "1")] ttl "TTL": i64,
        #[prost(int64, tag = "2")] id "ID": i64,
    }
    LeaseGrantResponse {
        #[prost(message, optional, tag = "1")] header: Option<ResponseHeader>,
        #[prost(int64, tag = "2")] id "ID": i64,
        #[prost(int64, tag = "3")] ttl "TTL": i64,
        #[prost(string, tag = "4")] error: String,
    }
    LeaseId {
        #[prost(int64, tag = "1")] id "ID": i64,
    }
    LeaseKeepAliveResponse {
        #[prost(message, optional, tag = "1")] header: Option<ResponseHeader>,
        #[prost(int64, tag = "2")] id "ID": i64,
        #[prost(int64, tag = "3")] ttl "TTL": i64,
    }
    LeaseTimeToLiveRequest {
        #[prost(int64, tag = "1")] id "ID": i64,
        #[prost(bool, tag = "2")] keys: bool,
    }
    LeaseTimeToLiveResponse {
        #[prost(message, optional, tag = "1")] header: Option<ResponseHeader>,
        #[prost(int64, tag = "2")] id "ID": i64,
        #[prost(int64, tag = "3")] ttl "TTL": i64,
        #[prost(int64, tag = "4")] granted_ttl "grantedTTL": i64,
        #[prost(bytes = "bytes", repeated, tag = "5")] keys: Vec<Bytes>,
    }
    LeaseLeasesResponse {
        #[prost(message, optional, tag = "1")] header: Option<ResponseHeader>,
        #[prost(message, repeated, tag = "2")] leases: Vec<LeaseId>,
    }

    // Cluster
    Member {
        #[prost(uint64, tag = "1")] id "ID": u64,
        #[prost(string, tag = "2")] name: String,
        #[prost(string, repeated, tag = "3")] peer_urls "peerURLs": Vec<String>,
        #[prost(string, repeated, tag = "4")] client_urls "clientURLs": Vec<String>,
        #[prost(bool, tag = "5")] is_learner "isLearner": bool,
    }
    MemberAddRequest {
        #[prost(string, repeated, tag = "1")] peer_urls "peerURLs": Vec<String>,
        #[prost(bool, tag = "2")] is_learner "isLearner": bool,
    }
    MemberAddResponse {
        #[prost(message, optional, tag = "1")] header: Option<ResponseHeader>,
        #[prost(message, optional, tag = "2")] member: Option<Member>,
        #[prost(message, repeated, tag = "3")] members: Vec<Member>,
    }
    MemberId {
        #[prost(uint64, tag = "1")] id "ID": u64,
    }
    MemberUpdateRequest {
        #[prost(uint64, tag = "1")] id "ID": u64,
        #[prost(string, repeated, tag = "2")] peer_urls "peerURLs": Vec<String>,
    }
    MemberListRequest {
        #[prost(bool, tag = "1")] linearizable: bool,
    }
    Members {
        #[prost(message, optional, tag = "1")] header: Option<ResponseHeader>,
        #[prost(message, repeated, tag = "2")] members: Vec<Member>,
    }

    // Maintenance
    StatusResponse {
        #[prost(message, optional, tag = "1")] header: Option<ResponseHeader>,
        #[prost(string, tag = "2")] version: String,
        #[prost(int64, tag = "3")] db_size "dbSize": i64,
        #[prost(uint64, tag = "4")] leader: u64,
        #[prost(uint64, tag = "5")] raft_index "raftIndex": u64,
        #[prost(uint64, tag = "6")] raft_term "raftTerm": u64,
        #[prost(uint64, tag = "7")] raft_applied_index "raftAppliedIndex": u64,
        #[prost(string, repeated, tag = "8")] errors: Vec<String>,
        #[prost(int64, tag = "9")] db_size_in_use "dbSizeInUse": i64,
        #[prost(bool, tag = "10")] is_learner "isLearner": bool,
        #[prost(string, tag = "11")] storage_version "storageVersion": String,
        #[prost(int64, tag = "12")] db_size_quota "dbSizeQuota": i64,
        #[prost(message, optional, tag = "13")] downgrade_info "downgradeInfo": Option<Empty>,
    }
    AlarmRequest {
        #[prost(int32, tag = "1")] action ["GET", "ACTIVATE", "DEACTIVATE"]: i32,
        #[prost(uint64, tag = "2")] member "memberID": u64,
        #[prost(int32, tag = "3")] alarm ["NONE", "NOSPACE", "CORRUPT"]: i32,
    }
    AlarmResponse {
        #[prost(message, optional, tag = "1")] header: Option<ResponseHeader>,
        #[prost(message, repeated, tag = "2")] alarms: Vec<Alarm>,
    }
    HashRequest {
        #[prost(int64, tag = "1")] revision: i64,
    }
    HashResponse {
        #[prost(message, optional, tag = "1")] header: Option<ResponseHeader>,
        #[prost(uint32, tag = "2")] hash: u32,
        #[prost(int64, tag = "3")] compact_revision: i64,
        #[prost(int64, tag = "4")] hash_revision: i64,
    }
    SnapshotResponse {
        #[prost(message, optional, tag = "1")] header: Option<ResponseHeader>,
        #[prost(uint64, tag = "2")] remaining_bytes: u64,
        #[prost(bytes = "bytes", tag = "3")] blob: Bytes,
        #[prost(string, tag = "4")] version: String,
    }
    MoveLeaderRequest {
        #[prost(uint64, tag = "1")] target "targetID": u64,
    }

    // Lock and Election
    LockRequest {
        #[prost(bytes = "bytes", tag = "1")] name: Bytes,
        #[prost(int64, tag = "2")] lease: i64,
    }
    LockResponse {
        #[prost(message, optional, tag = "1")] header: Option<ResponseHeader>,
        #[prost(bytes = "bytes", tag = "2")] key: Bytes,
    }
    UnlockRequest {
        #[prost(bytes = "bytes", tag = "1")] key: Bytes,
    }
    CampaignRequest {
        #[prost(bytes = "bytes", tag = "1")] name: Bytes,
        #[prost(int64, tag = "2")] lease: i64,
        #[prost(bytes = "bytes", tag = "3")] value: Bytes,
    }
    CampaignResponse {
        #[prost(message, optional, tag = "1")] header: Option<ResponseHeader>,
        #[prost(message, optional, tag = "2")] leader: Option<LeaderKey>,
    }
    LeaderKey {
        #[prost(bytes = "bytes", tag = "1")] name: Bytes,
        #[prost(bytes = "bytes", tag = "2")] key: Bytes,
        #[prost(int64, tag = "3")] rev: i64,
        #[prost(int64, tag = "4")] lease: i64,
    }
    ProclaimRequest {
        #[prost(message, optional, tag = "1")] leader: Option<LeaderKey>,
        #[prost(bytes = "bytes", tag = "2")] value: Bytes,
    }
    ResignRequest {
        #[prost(message, optional, tag = "1")] leader: Option<LeaderKey>,
    }
    LeaderRequest {
        #[prost(bytes = "bytes", tag = "1")] name: Bytes,
    }
    LeaderResponse {
        #[prost(message, optional, tag = "1")] header: Option<ResponseHeader>,
        #[prost(message, optional, tag = "2")] kv: Option<KeyValue>,
    }

    // Auth
    AuthStatusResponse {
        #[prost(message, optional, tag = "1")] header: Option<ResponseHeader>,
        #[prost(bool, tag = "2")] enabled: bool,
        #[prost(uint64, tag = "3")] auth_revision "authRevision": u64,
    }
    NameAndPassword {
        #[prost(string, tag = "1")] name: String,
        #[prost(string, tag = "2")] password: String,
    }
    AuthenticateResponse {
        #[prost(message, optional, tag = "1")] header: Option<ResponseHeader>,
        #[prost(string, tag = "2")] token: String,
    }
    UserAddOptions {
        #[prost(bool, tag = "1")] no_password: bool,
    }
    UserAddRequest {
        #[prost(string, tag = "1")] name: String,
        #[prost(string, tag = "2")] password: String,
        #[prost(message, optional, tag = "3")] options: Option<UserAddOptions>,
        #[prost(string, tag = "4")] hashed "hashedPassword": String,
    }
    UserChangePasswordRequest {
        #[prost(string, tag = "1")] name: String,
        #[prost(string, tag = "2")] password: String,
        #[prost(string, tag = "3")] hashed "hashedPassword": String,
    }
    Name {
        #[prost(string, tag = "1")] name: String,
    }
    RoleName {
        #[prost(string, tag = "1")] role: String,
    }
    UserGrantRoleRequest {
        #[prost(string, tag = "1")] user: String,
        #[prost(string, tag = "2")] role: String,
    }
    UserRevokeRoleRequest {
        #[prost(string, tag = "1")] name: String,
        #[prost(string, tag = "2")] role: String,
    }
    RoleGrantPermissionRequest {
        #[prost(string, tag = "1")] name: String,
        #[prost(message, optional, tag = "2")] perm: Option<Permission>,
    }
    RoleRevokePermissionRequest {
        #[prost(string, tag = "1")] role: String,
        #[prost(bytes = "bytes", tag = "2")] key: Bytes,
        #[prost(bytes = "bytes", tag = "3")] range_end: Bytes,
    }
    UserNames {
        #[prost(message, optional, tag = "1")] header: Option<ResponseHeader>,
        #[prost(string, repeated, tag = "2")] users: Vec<String>,
    }
    RoleNames {
        #[prost(message, optional, tag = "1")] header: Option<ResponseHeader>,
        #[prost(string, repeated, tag = "2")] roles: Vec<String>,
    }
    RoleGetResponse {
        #[prost(message, optional, tag = "1")] header: Option<ResponseHeader>,
        #[prost(message, repeated, tag = "2")] perm: Vec<Permission>,
    }

    // Quorate's own
    TimeResponse {
        #[prost(uint64, tag = "1")] nanos: u64,
    }

    // Health
    HealthRequest {
        #[prost(string, tag = "1")] service: String,
    }
    HealthResponse {
        #[prost(int32, tag = "1")] status ["UNKNOWN", "SERVING", "NOT_SERVING", "SERVICE_UNKNOWN"]: i32,
    }
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct WatchRequest {
    #[prost(oneof = "WatchKind", tags = "1, 2, 3")]
    pub kind: Option<WatchKind>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
pub enum WatchKind {
    #[prost(message, tag = "1")]
    Create(WatchCreate),
    #[prost(message, tag = "2")]
    Cancel(WatchCancel),
    #[prost(message, tag = "3")]
    Progress(WatchProgress),
}

json_message! {
    WatchRequest { kind {
        WatchKind::Create: "create_request", WatchKind::Cancel: "cancel_request",
        WatchKind::Progress: "progress_request"
    } }
}

/// One of etcd's requests, with an idempotency key as a further field.
#[derive(Default)]
pub(crate) struct Keyed<Q> {
    pub(crate) request: Q,
    pub(crate) key: Bytes,
}

impl<Q: Message> Message for Keyed<Q> {
    fn encode_raw(&self, out: &mut impl BufMut) {
        self.request.encode_raw(out);
        encoding::bytes::encode(KEY_FIELD, &self.key, out);
    }

    fn merge_field(
        &mut self,
        field: u32,
        wire_type: WireType,
        input: &mut impl Buf,
        context: DecodeContext,
    ) -> Result<(), DecodeError> {
        if field == KEY_FIELD {
            encoding::bytes::merge(wire_type, &mut self.key, input, context)
        } else {
            self.request.merge_field(field, wire_type, input, context)
        }
    }

    fn encoded_len(&self) -> usize {
        self.request.encoded_len() + encoding::bytes::encoded_len(KEY_FIELD, &self.key)
    }

    fn clear(&mut self) {
        self.request.clear();
        self.key.clear();
    }
}

/// The gateway has no route for these.
impl<Q: Json> Json for Keyed<Q> {
    fn read(value: &serde_json::Value, names: Names) -> Result<Self, String> {
        Ok(Self { request: Q::read(value, names)?, key: Bytes::new() })
    }

    fn write(&self, names: Names, out: &mut String) {
        self.request.write(names, out);
    }
}
