//! The released names of the coverage targets, by which a program can override their minimums.

pub(crate) fn current_name(name: &str) -> &str {
    match name {
        "cores that served alone" => "healthy quorums that served alone",
        "nodes that no leader reaches and that say so" => "leaderless nodes that reported not ready",
        "machines that got another address" => "address changes",
        "machines that kept their name at another address" => "address changes under the same host name",
        "nodes that knew of a follower that could not keep up" => "nodes that reported a slow follower",
        "torn tails cut" => "torn tails truncated",
        "logs that got shorter" => "log truncations",
        "nodes that came back after their disk had failed" => "restarts after a disk failure",
        "damaged nodes that refused to start" => "starts that failed on corruption",
        "damage that was not allowed" => "corruptions skipped by the fault model",
        "disks that were full for a while" => "temporarily full disks",
        "full disks that reserve nothing" => "full disks without preallocation",
        "writes refused for a full disk" => "writes rejected for a full disk",
        "nodes that stopped because their store was damaged" => "nodes that stopped on store corruption",
        "nodes that came back after their store was found damaged" => "restarts after store corruption",
        "wiped nodes that stayed out" => "wiped nodes that did not participate",
        "first nodes without a list that lost their disks" => "wiped first nodes without an initial cluster list",
        "writes that clients sent again" => "writes retried by clients",
        "clusters bootstrapped by a part of the list" => "clusters bootstrapped by a subset of the initial members",
        "nodes that were stopped in good order" => "graceful shutdowns",
        "leaderships handed over on request" => "requested leadership transfers",
        "leaders that were missed at once" => "leader failures detected immediately",
        "new versions that replicas went over to" => "machine version upgrades",
        "runs of maintenance" => "maintenance runs",
        "memories lost" => "in-memory states lost",
        "operations refused for want of space" => "operations rejected for lack of space",
        "look-ups that failed" => "failed DNS lookups",
        _ => name,
    }
}
