//! The allowed values of request labels. A path that is not listed here counts as [`OTHER`].

/// The route of all unknown paths, and the name of all rare HTTP methods.
pub(super) const OTHER: &str = "other";
/// The route of all requests to a dialect's listener, where any path may be a key.
pub(super) const DIALECT: &str = "dialect";
pub(super) const KEY: &str = "/kv/{key}";
const HISTORY: &str = "/history/{key}";
const LEASE: &str = "/leases/{id}";
const RENEW: &str = "/leases/{id}/renew";
const LOCK: &str = "/locks/{name}";
const MEMBER: &str = "/cluster/nodes/{name}";
const PROMOTE: &str = "/cluster/nodes/{name}/promote";
const USER: &str = "/auth/users/{name}";
const ROLE: &str = "/auth/roles/{name}";

pub(super) const HTTP_METHODS: [&str; 5] = ["GET", "PUT", "POST", "DELETE", OTHER];

/// HTTP routes: a prefix, and its possible suffixes.
pub(super) const ROUTES: &[(&str, &[&str])] = &[
    ("", &["/", KEY, HISTORY, MEMBER, PROMOTE, DIALECT, OTHER]),
    ("/", &["healthz", "livez", "readyz", "health", "version", "metrics", "openapi.json", "kv"]),
    ("/", &["ui"]),
    ("", &["/txn", "/watch", "/leases", LEASE, RENEW, LOCK]),
    ("/cluster/", &["slow", "clients", "usage", "writers", "metrics", "log-level"]),
    ("/cluster/", &["health", "nodes", "leader", "history", "limits", "snapshot"]),
    ("", &["/auth", "/auth/login", "/auth/me", "/auth/users", "/auth/roles", USER, ROLE]),
    ("/v3/", &["watch"]),
    ("/v3/kv/", &["range", "put", "deleterange", "txn", "compaction"]),
    ("/v3/kv/lease/", &["revoke", "timetolive", "leases"]),
    ("/v3/lease/", &["grant", "revoke", "keepalive", "timetolive", "leases"]),
    ("/v3/cluster/member/", &["add", "remove", "update", "list", "promote"]),
    ("/v3/maintenance/", &["alarm", "status", "defragment", "hash", "hashkv", "snapshot"]),
    ("/v3/maintenance/", &["transfer-leadership", "downgrade"]),
    ("/v3/auth/", &["enable", "disable", "status", "authenticate"]),
    ("/v3/auth/user/", &["add", "get", "list", "delete", "changepw", "grant", "revoke"]),
    ("/v3/auth/role/", &["add", "get", "list", "delete", "grant", "revoke"]),
    ("/v3/lock/", &["lock", "unlock"]),
    ("/v3/election/", &["campaign", "proclaim", "leader", "observe", "resign"]),
];

/// gRPC services and their methods.
pub(super) const SERVICES: &[(&str, &[&str])] = &[
    ("etcdserverpb.KV", &["Range", "RangeStream", "Put", "DeleteRange", "Txn", "Compact"]),
    ("etcdserverpb.Watch", &["Watch"]),
    ("etcdserverpb.Lease", &["LeaseGrant", "LeaseRevoke", "LeaseKeepAlive", "LeaseTimeToLive", "LeaseLeases"]),
    ("etcdserverpb.Cluster", &["MemberAdd", "MemberRemove", "MemberUpdate", "MemberList", "MemberPromote"]),
    (
        "etcdserverpb.Maintenance",
        &["Alarm", "Status", "Defragment", "Hash", "HashKV", "Snapshot", "MoveLeader", "Downgrade"],
    ),
    ("etcdserverpb.Auth", &["AuthEnable", "AuthDisable", "AuthStatus", "Authenticate"]),
    ("etcdserverpb.Auth", &["UserAdd", "UserGet", "UserList", "UserDelete", "UserChangePassword"]),
    ("etcdserverpb.Auth", &["UserGrantRole", "UserRevokeRole", "RoleGrantPermission", "RoleRevokePermission"]),
    ("etcdserverpb.Auth", &["RoleAdd", "RoleGet", "RoleList", "RoleDelete"]),
    ("v3lockpb.Lock", &["Lock", "Unlock"]),
    ("v3electionpb.Election", &["Campaign", "Proclaim", "Leader", "Observe", "Resign"]),
    ("grpc.health.v1.Health", &["Check", "Watch"]),
    ("quoratepb.Client", &["Put", "Txn", "Time"]),
];

/// gRPC's codes by number, as Go spells them.
pub(super) const GRPC_CODES: [&str; 17] = [
    "OK",
    "Canceled",
    "Unknown",
    "InvalidArgument",
    "DeadlineExceeded",
    "NotFound",
    "AlreadyExists",
    "PermissionDenied",
    "ResourceExhausted",
    "FailedPrecondition",
    "Aborted",
    "OutOfRange",
    "Unimplemented",
    "Internal",
    "Unavailable",
    "DataLoss",
    "Unauthenticated",
];

/// Which sides of a call stream.
pub(super) fn grpc_type(service: &str, method: &str) -> &'static str {
    match (service, method) {
        ("etcdserverpb.Watch", _) | (_, "LeaseKeepAlive") => "bidi_stream",
        (_, "RangeStream" | "Snapshot" | "Observe" | "Watch") => "server_stream",
        _ => "unary",
    }
}

/// Whether a unary method waits for other clients. Its duration says nothing about the node, and would trigger etcd's
/// alert `etcdGRPCRequestsSlow`.
pub(super) fn waits_for_clients(method: &str) -> bool {
    matches!(method, "Lock" | "Campaign")
}

/// Reduces a path to the pattern of its route, without keys, names and the gateway's version.
pub(super) fn pattern(path: &str) -> &str {
    match path {
        _ if path.starts_with("/kv/") => KEY,
        _ if path.starts_with("/history/") => HISTORY,
        _ if path.starts_with("/locks/") => LOCK,
        _ if path.strip_prefix("/leases/").is_some_and(|rest| rest.ends_with("/renew")) => RENEW,
        _ if path.starts_with("/leases/") => LEASE,
        _ if path.strip_prefix("/cluster/nodes/").is_some_and(|rest| rest.ends_with("/promote")) => PROMOTE,
        _ if path.starts_with("/cluster/nodes/") => MEMBER,
        _ if path.starts_with("/auth/users/") => USER,
        _ if path.starts_with("/auth/roles/") => ROLE,
        _ if path.starts_with("/livez/") => "/livez",
        _ if path.starts_with("/readyz/") => "/readyz",
        _ if path.starts_with("/ui/") => "/ui",
        _ => path.strip_prefix("/v3/").or_else(|| path.strip_prefix("/v3beta/")).unwrap_or(path),
    }
}
