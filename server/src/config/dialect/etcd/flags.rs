//! The table of all flags of etcd 3.4 to 3.7, and whether Quorate supports each.

use FlagSupport::{Ignored, Rejected, Supported};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FlagSupport {
    Supported,
    /// The flag is safe to ignore, for this reason.
    Ignored(&'static str),
    /// Any value but the default is an error, for this reason.
    Rejected(&'static str),
}

#[derive(Clone, Copy, Debug)]
pub(super) struct EtcdFlag {
    pub(super) name: &'static str,
    /// For an ignored flag, set only if the flag is a switch, or if its default is not worth a log line.
    pub(super) default: &'static str,
    pub(super) support: FlagSupport,
}

impl EtcdFlag {
    /// The flag with this current or former name.
    pub(super) fn named(name: &str) -> Option<Self> {
        // Each release drops this prefix from some flags.
        let name = match name.strip_prefix("experimental-").unwrap_or(name) {
            "log-output" => "log-outputs",
            "snapshot-catch-up-entries" => "snapshot-catchup-entries",
            name => name,
        };
        Self::all().find(|flag| flag.name == name)
    }

    /// All flags, grouped by their support.
    pub(super) fn all() -> impl Iterator<Item = Self> {
        FLAGS.iter().flat_map(|&(support, flags)| {
            flags.split_whitespace().map(move |flag| {
                let (name, default) = flag.split_once('=').unwrap_or((flag, ""));
                Self { name, default, support }
            })
        })
    }

    /// Whether the flag is boolean, so that the next argument is not its value.
    pub(super) fn is_switch(self) -> bool {
        matches!(self.default, "true" | "false")
    }
}

/// Each flag is `name` or `name=default`.
const FLAGS: &[(FlagSupport, &str)] = &[
    (
        Supported,
        "config-file name=default data-dir
         listen-client-urls=http://localhost:2379 listen-client-http-urls listen-metrics-urls advertise-client-urls
         listen-peer-urls=http://localhost:2380 initial-advertise-peer-urls
         initial-cluster initial-cluster-state=new initial-cluster-token=etcd-cluster force-new-cluster=false
         heartbeat-interval=100 election-timeout=1000 strict-reconfig-check=true max-learners=1
         quota-backend-bytes=0 max-txn-ops=128 auth-token=simple auth-token-ttl=300 max-request-bytes=1572864
         watch-progress-notify-interval=10m
         auto-compaction-mode=periodic auto-compaction-retention=0 enable-grpc-gateway=true host-whitelist=*
         log-level=info log-format=json log-outputs=default debug=false warning-unary-request-duration=300ms
         cert-file key-file trusted-ca-file client-cert-auth=false client-cert-allowed-hostname auto-tls=false
         peer-cert-file peer-key-file peer-trusted-ca-file peer-client-cert-auth=false
         peer-client-cert-file peer-client-key-file cipher-suites tls-min-version tls-max-version
         client-crl-file peer-crl-file client-cert-allowed-cn peer-cert-allowed-cn peer-cert-allowed-hostname",
    ),
    (Ignored("the log is in the data directory; only a migration reads etcd's WAL from there"), "wal-dir"),
    (Ignored("every write is synced"), "unsafe-no-fsync=false"),
    (
        Ignored("it tunes etcd's storage, and Quorate has its own"),
        "snapshot-count snapshot-catchup-entries max-snapshots max-wals backend-bbolt-freelist-type
         backend-batch-interval backend-batch-limit compaction-batch-limit compaction-sleep-interval memory-mlock=false
         txn-mode-write-with-shared-buffer=true bootstrap-defrag-threshold-megabytes stop-grpc-service-on-defrag=false",
    ),
    (
        Ignored("Quorate always checks its checksums, and compares the states of the members"),
        "initial-corrupt-check=false corrupt-check-time compact-hash-check-enabled=false compact-hash-check-time",
    ),
    (
        Ignored("Quorate has its own rules for elections and for the time of leases"),
        "pre-vote=true initial-election-tick-advance=true enable-lease-checkpoint=false
         enable-lease-checkpoint-persist=false",
    ),
    (
        Ignored("Quorate has its own limits and options for connections"),
        "max-concurrent-streams grpc-keepalive-min-time grpc-keepalive-interval grpc-keepalive-timeout
         raft-read-timeout raft-write-timeout socket-reuse-port=false socket-reuse-address=false",
    ),
    (Ignored("pages of other origins cannot read responses"), "cors"),
    (Ignored("Quorate times whole requests; set --warning-unary-request-duration"), "warning-apply-duration"),
    (
        Ignored("Quorate has its own log lines and metrics, and no profiles or traces"),
        "logger log-package-levels metrics enable-pprof=false
         enable-distributed-tracing=false distributed-tracing-address distributed-tracing-service-name
         distributed-tracing-instance-id distributed-tracing-sampling-rate",
    ),
    (
        Ignored("Quorate only appends to a log file; rotate it with logrotate's copytruncate"),
        "enable-log-rotation=false log-rotation-config-json",
    ),
    (
        Ignored("it is about differences between releases of etcd"),
        "feature-gates v2-deprecation downgrade-check-time next-cluster-version-compatible=false",
    ),
    (
        Ignored("etcd ignores it, too"),
        "cluster-active-size=false cluster-remove-delay=false cluster-sync-interval=false config=false force=false
         max-result-buffer=false max-retry-attempts=false peer-heartbeat-interval=false peer-election-timeout=false
         retry-interval=false snapshot=false v=false vv=false test.coverprofile=false test.outputdir=false",
    ),
    // etcd's own sample configurations set these.
    (
        Ignored("it tunes discovery or the v2 proxy, which are off"),
        "discovery-srv-name discovery-fallback=proxy discovery-proxy discovery-dial-timeout=2s
         discovery-request-timeout=5s discovery-keepalive-time=2s discovery-keepalive-timeout=6s
         discovery-insecure-transport=true discovery-insecure-skip-tls-verify=false
         discovery-cert discovery-key discovery-cacert discovery-user discovery-password
         proxy-failure-wait=5000 proxy-refresh-interval=30000 proxy-dial-timeout=1000 proxy-write-timeout=5000
         proxy-read-timeout=0",
    ),
    (Ignored("Quorate has no v2 API; let clients use v3"), "enable-v2=false"),
    (Ignored("the certificate of --auto-tls does not expire"), "self-signed-cert-validity"),
    (Ignored("Quorate's gateway is not a client of its own node"), "client-cert-file client-key-file"),
    (Ignored("Quorate has its own rules for the names of peers"), "peer-skip-client-san-verification=false"),
    (Ignored("Quorate hashes passwords with argon2id"), "bcrypt-cost"),
    (Rejected("peers always check each other; make their certificates with `quorate tls init`"), "peer-auto-tls=false"),
    (
        Rejected("Quorate has no discovery; list the members in --initial-cluster"),
        "discovery discovery-srv discovery-endpoints discovery-token",
    ),
    (Rejected("Quorate has no v2 API and no v2 proxy; let clients use v3"), "enable-v2v3 proxy=off"),
];
