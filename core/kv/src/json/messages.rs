//! The JSON field names of the store's messages.

use crate::Alarm;
use crate::api::{
    Compare, DeleteRangeRequest, DeleteRangeResponse, Event, KeyValue, Operand, PutRequest, PutResponse, RangeRequest,
    RangeResponse, Request, RequestOp, Response, ResponseHeader, ResponseOp, TxnRequest, TxnResponse,
};
use crate::auth::Permission;

crate::json_message! {
    ResponseHeader { cluster_id, member_id, revision, raft_term }
    KeyValue { key, create_revision, mod_revision, version, value, lease }
    RangeRequest {
        key, range_end, limit, revision,
        sort_order ["NONE", "ASCEND", "DESCEND"],
        sort_target ["KEY", "VERSION", "CREATE", "MOD", "VALUE"],
        serializable, keys_only, count_only,
        min_mod_revision, max_mod_revision, min_create_revision, max_create_revision,
    }
    RangeResponse { header, kvs, more, count }
    PutRequest { key, value, lease, prev_kv, ignore_value, ignore_lease }
    PutResponse { header, prev_kv }
    DeleteRangeRequest { key, range_end, prev_kv }
    DeleteRangeResponse { header, deleted, prev_kvs }
    Compare {
        result ["EQUAL", "GREATER", "LESS", "NOT_EQUAL"],
        target ["VERSION", "CREATE", "MOD", "VALUE", "LEASE"],
        key,
        operand {
            Operand::Version: "version", Operand::CreateRevision: "create_revision",
            Operand::ModRevision: "mod_revision", Operand::Value: "value", Operand::Lease: "lease"
        },
        range_end,
    }
    RequestOp {
        request {
            Request::Range: "request_range", Request::Put: "request_put", Request::DeleteRange: "request_delete_range",
            Request::Txn: "request_txn"
        }
    }
    ResponseOp {
        response {
            Response::Range: "response_range", Response::Put: "response_put",
            Response::DeleteRange: "response_delete_range", Response::Txn: "response_txn"
        }
    }
    TxnRequest { compare, success, failure }
    TxnResponse { header, succeeded, responses }
    Alarm { member "memberID", kind "alarm" ["NONE", "NOSPACE", "CORRUPT"] }
    Permission { access "permType" ["READ", "WRITE", "READWRITE"], key, range_end }
    Event { r#type "type" ["PUT", "DELETE"], kv, prev_kv }
}
