# shellcheck shell=bash
# put, get, del, txn, watch, compaction, lease

test_put() {
    expect "get, empty store" 1 json .header.revision get a
    expect "put" OK ctl put a 1
    expect "put --prev-kv" "OK a 1" ctl put a 3 --prev-kv
    expect "put from stdin" OK ctl put ab < <(printf 2)
    expect "put, revision" 5 json .header.revision put b 1
    expect "put --ignore-value" OK ctl put ab --ignore-value
    expect_error "put --ignore-value, no key" "key not found" ctl put none --ignore-value
    expect_error "put, empty key" "key is not provided" ctl put "" 1
    expect_error "put, too large" "request is too large" ctl put large < <(head -c 1600000 /dev/zero)
}

test_get() {
    expect "get" "a 3" ctl get a
    expect "get, no key" "" ctl get none
    expect "get, range" "a 3 ab 2" ctl get a b
    expect "get --prefix" "a 3 ab 2" ctl get a --prefix
    expect "get --from-key" "ab 2 b 1" ctl get ab --from-key
    expect "get --limit" "1 true 3" json '(.kvs | length), .more, .count' get "" --prefix --limit 1
    expect "get --order" "b ab a" ctl get "" --prefix --keys-only --order DESCEND
    expect "get --sort-by VALUE" "1 2 3" ctl get "" --prefix --print-value-only --sort-by VALUE
    expect "get --sort-by MODIFY" "a b ab" ctl get "" --prefix --keys-only --sort-by MODIFY
    expect "get --rev" "a 1" ctl get a --rev 2
    expect "get, fields" '*"CreateRevision" : 2 "ModRevision" : 3 "Version" : 2 "Value" : "3" "Lease" : 0 *' ctl get a -w fields
    expect_soon "get --consistency s" "b 1" ctl get b --consistency s
    expect_error "get --rev, future" "mvcc: required revision is a future revision" ctl get a --rev 99
    [[ "$release" = 3.4.* ]] || expect "get --count-only" '*"Count" : 2' ctl get a --prefix --count-only -w fields
}

test_del() {
    expect "del, no key" 0 ctl del none
    expect "del --prefix --prev-kv" "2 a 3 ab 2" ctl del a --prefix --prev-kv
    expect "del --from-key" 1 ctl del a --from-key
}

test_txn() {
    local create=$'create("t") = "0"\n\nput t 1\nput u 2\n\nget t\n'
    expect "txn, success" "SUCCESS OK OK" ctl txn <<<"$create"
    expect "txn, failure" "FAILURE t 1" ctl txn <<<"$create"
    expect "txn, three conditions" "SUCCESS 1" ctl txn <<<$'value("t") = "1"\nmod("u") = "9"\nversion("u") < "2"\n\ndel u\n\n'
    expect_error "txn, one key twice" "duplicate key given in txn request" ctl txn <<<$'\nput t 1\nput t 2\n\n'
}

test_watch() {
    start_ctl key watch a --rev 1 --prev-kv
    start_ctl prefix watch a --prefix --rev 6
    start_ctl command watch a --rev 11 -- printenv ETCD_WATCH_REVISION
    expect_soon "watch --rev --prev-kv" "PUT a 1 PUT a 1 a 3 DELETE a 3 a" cat key.log
    ctl put a new >/dev/null
    expect_soon "watch --prefix" "PUT ab 2 DELETE a DELETE ab PUT a new" cat prefix.log
    expect_soon "watch with a command" "PUT a new 11" cat command.log
    stop key && stop prefix && stop command

    mkfifo typed && exec 3<>typed
    "$etcdctl" --endpoints "$endpoints" watch --interactive <&3 >interactive.log 2>&1 &
    pids[interactive]=$!
    echo "watch a --rev 11" >&3
    expect_soon "watch --interactive" "PUT a new" cat interactive.log
    echo progress >&3
    expect_soon "watch, progress" "PUT a new progress notify: 11" cat interactive.log
    stop interactive
}

test_compaction() {
    local compacted="mvcc: required revision has been compacted" at=n1
    expect "compaction" "compacted revision 3" ctl compaction 3
    expect "compaction --physical" "compacted revision 5" ctl compaction 5 --physical
    expect_error "compaction, again" "$compacted" ctl compaction 5
    expect_error "compaction, future" "mvcc: required revision is a future revision" ctl compaction 99
    expect "get at the compaction" "a 3" ctl get a --rev 5
    expect_error "get before the compaction" "$compacted" ctl get a --rev 4
    expect "watch before the compaction" "watch was canceled (etcdserver: $compacted)*" ctl watch a --rev 4
}

test_lease() {
    local lease
    expect "lease grant" "lease $hex granted with TTL(600s)" ctl lease grant 600
    read -r _ lease _ <<<"$said"
    expect "put --lease" OK ctl put leased 1 --lease "$lease"
    expect "put --ignore-lease" OK ctl put leased 2 --ignore-lease
    expect_soon "lease list" "found 1 leases $lease" ctl lease list
    expect "lease timetolive" "lease $lease granted with TTL(600s), remaining([56]??s), attached keys(\[leased\])" \
        ctl lease timetolive "$lease" --keys
    expect "lease keep-alive --once" "lease $lease keepalived with TTL(600)" ctl lease keep-alive "$lease" --once
    expect "lease revoke" "lease $lease revoked" ctl lease revoke "$lease"
    expect "lease revoke deletes keys" "" ctl get leased
    expect "lease timetolive, revoked" "lease $lease already expired" ctl lease timetolive "$lease"
    expect "lease keep-alive, revoked" "lease $lease expired or revoked." ctl lease keep-alive "$lease"
    expect_error "lease revoke, again" "requested lease not found)" ctl lease revoke "$lease"
    expect_error "put --lease, revoked" "requested lease not found" ctl put leased 1 --lease "$lease"

    read -r _ lease _ < <(ctl lease grant 4)
    start_ctl keep-alive lease keep-alive "$lease"
    ctl put leased 1 --lease "$lease" >/dev/null
    expect_soon "lease keep-alive" "lease $lease keepalived with TTL(4)" sed -n 2p keep-alive.log
    stop keep-alive
    expect_soon "a lease expires" "" ctl get leased
}
