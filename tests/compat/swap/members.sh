# shellcheck shell=bash
# shellcheck disable=SC2154 # the harness sets the variables
# The steps of docs/src/how-to/from-etcd.md for three members that run with etcd's flags. Source it after harness.sh.
# If $binary is etcd, the swap only restarts the members, which shows what clients survive with etcd alone.

# Sets $nodes, $initial_cluster and $endpoints. For TLS, call use_tls first.
plan_members() {
    local node
    nodes=(n1 n2 n3) initial_cluster="" endpoints="" cluster_token=etcd-cluster
    for node in "${nodes[@]}"; do
        give_addresses "$node"
        initial_cluster+="${initial_cluster:+,}$node=$scheme://${peer[$node]}"
        endpoints+="${endpoints:+,}$scheme://${api[$node]}"
    done
}

# identity <name>: sets $identity to the flags that etcd and etcdutl have in common.
identity() {
    identity=(--name "$1" --data-dir "$1" --initial-advertise-peer-urls "$scheme://${peer[$1]}"
        --initial-cluster "$initial_cluster" --initial-cluster-token "$cluster_token")
}

# member_flags <name>: sets $member_flags, which are the same for every program.
member_flags() {
    identity "$1"
    tls_flags "$1"
    [ "$scheme" = http ] || tls_flags+=(--peer-client-cert-auth)
    member_flags=("${identity[@]}" "${tls_flags[@]}" --quota-backend-bytes 8589934592
        --listen-peer-urls "$scheme://${peer[$1]}" --{listen,advertise}-client-urls="$scheme://${api[$1]}")
}

start_member() { # <name> <program...>
    member_flags "$1"
    start "$1" "${@:2}" "${member_flags[@]}"
}

# Runs the preflight on every member, and leaves the last report in preflight.json.
preflight() {
    local node
    if is_etcd; then return; fi
    for node in "${nodes[@]}"; do
        member_flags "$node"
        "$binary" migrate --check -o json "${member_flags[@]}" >preflight.json 2>preflight.log ||
            fail "the preflight passes on $node: $(cat preflight.json)"
    done
}

start_etcd() {
    local node
    for node in "${nodes[@]}"; do start_member "$node" "$etcd35/etcd"; done
}

# swap <signal> <names...>: replaces etcd on these members at the same time.
swap() {
    local node flags=()
    is_etcd || flags=(--dialect etcd --migrate-from-etcd)
    for node in "${@:2}"; do kill "-$1" "${pids[$node]}"; done
    for node in "${@:2}"; do
        wait "${pids[$node]}" 2>/dev/null || true
        start_member "$node" "$binary" "${flags[@]}"
    done
}

stop_members() { # <signal>
    local node
    for node in "${nodes[@]}"; do kill "-$1" "${pids[$node]}"; done
    for node in "${nodes[@]}"; do wait "${pids[$node]}" 2>/dev/null || true; done
}

# restore_etcd <snapshot> [flags of etcdutl...]: replaces the data of the stopped members, and starts etcd on them.
restore_etcd() {
    local node
    for node in "${nodes[@]}"; do
        identity "$node"
        rm -rf "$node"
        "$etcd35/etcdutl" snapshot restore "$@" "${identity[@]}" >>etcdutl.log 2>&1 || fail "etcdutl restores $1"
    done
    start_etcd
}
