//! The durations of calls to etcd's API, by the request types of etcd's `etcd_server_request_duration_seconds`.

use quorate::Timings;
use quorate::inside::Histogram;

/// The methods that etcd times, each with its type. They are the reads of keys, and what etcd proposes to Raft.
const TYPES: [(&str, &str); 26] = [
    ("Range", "Range"),
    (READ_ONLY_TXN, READ_ONLY_TXN),
    ("Put", "Put"),
    ("DeleteRange", "DeleteRange"),
    ("Txn", "Txn"),
    ("Compact", "Compaction"),
    ("LeaseGrant", "LeaseGrant"),
    ("LeaseRevoke", "LeaseRevoke"),
    ("Alarm", "Alarm"),
    ("Authenticate", "Authenticate"),
    ("AuthEnable", "AuthEnable"),
    ("AuthDisable", "AuthDisable"),
    ("AuthStatus", "AuthStatus"),
    ("UserAdd", "AuthUserAdd"),
    ("UserDelete", "AuthUserDelete"),
    ("UserChangePassword", "AuthUserChangePassword"),
    ("UserGrantRole", "AuthUserGrantRole"),
    ("UserGet", "AuthUserGet"),
    ("UserRevokeRole", "AuthUserRevokeRole"),
    ("UserList", "AuthUserList"),
    ("RoleAdd", "AuthRoleAdd"),
    ("RoleGrantPermission", "AuthRoleGrantPermission"),
    ("RoleGet", "AuthRoleGet"),
    ("RoleRevokePermission", "AuthRoleRevokePermission"),
    ("RoleDelete", "AuthRoleDelete"),
    ("RoleList", "AuthRoleList"),
];

/// Stands for the method `Txn` if the transaction only reads.
pub(crate) const READ_ONLY_TXN: &str = "ReadonlyTxn";

/// An index into [`TYPES`], which is looked up when a route is built.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RequestType(usize);

impl RequestType {
    pub(crate) fn of(method: &str) -> Option<Self> {
        TYPES.iter().position(|(known, _)| *known == method).map(Self)
    }

    pub(crate) fn is_read(self) -> bool {
        matches!(TYPES[self.0], ("Range" | READ_ONLY_TXN, _))
    }
}

/// For each type, the histograms of the failed and of the successful requests.
#[derive(Default)]
pub(crate) struct RequestDurations([[Histogram; 2]; TYPES.len()]);

/// The durations of one type and outcome.
pub(crate) struct DurationSeries {
    pub(crate) request_type: &'static str,
    pub(crate) is_success: bool,
    pub(crate) timings: Timings,
}

impl RequestDurations {
    pub(crate) fn histogram(&self, request_type: RequestType, is_success: bool) -> &Histogram {
        &self.0[request_type.0][usize::from(is_success)]
    }

    /// The series that have had a request.
    pub(crate) fn series(&self) -> Vec<DurationSeries> {
        let mut series = Vec::new();
        for (at, (_, request_type)) in TYPES.into_iter().enumerate() {
            for is_success in [false, true] {
                let timings = self.histogram(RequestType(at), is_success).timings();
                if timings.count() > 0 {
                    series.push(DurationSeries { request_type, is_success, timings });
                }
            }
        }
        series
    }
}
