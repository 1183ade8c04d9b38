# shellcheck shell=bash
# Shared by the scripts of this folder. Each starts its application once, and never restarts it.
. "$(dirname "$0")/../programs/steps.sh"
. "$here/members.sh"

# Starts an etcd cluster that has had several leaders, so that its Raft term is above that of any new cluster.
start_used_etcd() {
    local node
    plan_members
    start_etcd
    soon etcdctl endpoint health || fail "etcd is healthy"
    for node in "${nodes[@]}" "${nodes[@]}" "${nodes[@]}"; do
        soon let_lead "$node" || fail "$node leads"
    done
}

migrate() {
    preflight
    swap TERM n1
    is_etcd || soon grep 'waiting for .* to bootstrap the cluster' n1.log || fail "the first node waits for the others"
    # While clients watch, etcd takes 7 or 14 s to shut down, which alone can exceed Patroni's `retry_timeout`.
    swap KILL n2 n3
    step "the members are migrated in place" soon etcdctl endpoint health
}

# The caller must not write to the store meanwhile, because the snapshot would lack those writes.
go_back() {
    "$etcd35/etcdctl" --endpoints "${api[n2]}" snapshot save back.db >save.log 2>&1 || fail "a snapshot is saved"
    if is_etcd; then stop_members KILL; else stop_members TERM; fi
    # etcdutl derives the cluster id from the token and the peer URLs, and resets the term. With the first token, the
    # term would fall under the same cluster id, and Patroni would reject every member.
    cluster_token="${RESTORE_TOKEN:-restored}"
    restore_etcd back.db
    step "etcd is restored from a snapshot" soon etcdctl endpoint health
}

# The keys with this prefix, with their leases and revisions, which change if a lock is lost and acquired again.
queue() { # <prefix>
    etcdctl get --prefix "$1" --sort-by CREATE --write-out fields | grep -E '^"(Key|CreateRevision|Lease)"'
}

has_keys() { # <number> <prefix>
    etcdctl get --prefix "$2" --keys-only --write-out json | jq -e ".count == $1"
}

# are_renewed <prefix>: waits until the remaining TTL of each key's lease has risen. Fails if a lease expires.
are_renewed() {
    local leases lease
    leases="$(etcdctl get --prefix "$1" --write-out fields | awk '$1 == "\"Lease\"" { print $3 }')"
    [ -n "$leases" ] || return
    for lease in $leases; do is_renewed "$(printf %x "$lease")" || return; done
}

is_renewed() { # <lease>
    local before=0 now deadline=$((SECONDS + 240))
    while [ "$SECONDS" -lt "$deadline" ]; do
        now="$(etcdctl lease timetolive "$1" --write-out json | jq -e .ttl)" || return
        echo "lease $1: $now s"
        [ "$now" -ge 0 ] || return
        if [ "$before" -gt 0 ] && [ "$now" -gt "$before" ]; then return; fi
        before="$now"
        sleep 0.5
    done
    return 1
}
