# shellcheck shell=bash
# endpoint, defrag, alarm, move-leader, snapshot, make-mirror

# The number of responses, and their distinct hashes.
hashes() {
    json 'length, (map(.HashKV.hash) | unique[])' endpoint hashkv --cluster "$@"
}

test_endpoint() {
    local url="http://127.0.0.1:$number" before revision
    local healthy="$url is healthy: successfully committed proposal: took = +([! ])" finished="Finished defragmenting etcd member\[$url\]"
    expect "endpoint health" "$healthy $healthy $healthy" ctl endpoint health
    at=n1 expect "endpoint health --cluster" "true true true" json '.[].health' endpoint health --cluster
    at=n2 expect "endpoint status" "$url, $(id_of n2), 3.*, [1-9]*B, @(true|false), false, $number, $number, $number, " ctl endpoint status
    at=n1 expect "endpoint status --cluster" "3 1 1" json \
        'map(.Status) | map(.header.member_id), map(.header.cluster_id), map(.leader) | unique | length' endpoint status --cluster

    expect_soon "endpoint hashkv" "3 $number" hashes
    before="$said" revision="$(json .header.revision get a)"
    ctl put hashed 1 >/dev/null
    expect_soon "endpoint hashkv, after a write" "3 !(${before#3 }|*[!0-9]*)" hashes
    expect "endpoint hashkv --rev" "3 ${before#3 }" hashes --rev "$revision"
    expect "endpoint hashkv, compacted" "*required revision has been compacted (status $number)" ctl endpoint hashkv --rev 2
    expect "endpoint hashkv, future" "*required revision is a future revision (status $number)" ctl endpoint hashkv --rev 999

    at=n1 expect "defrag --cluster" "$finished $finished $finished" ctl defrag --cluster
    expect "defrag keeps the keys" "hashed 1" ctl get hashed
}

test_alarm() {
    local id alarm
    printf -v id %u "0x$(id_of n1)"
    alarm="memberID:$id alarm:NOSPACE*( )"
    expect "alarm list, none" "" ctl alarm list
    expect "alarm disarm, none" "" ctl alarm disarm
    # etcdctl cannot raise an alarm.
    curl -sS -o alarm.log "http://${api[n1]}/v3/maintenance/alarm" -d "{\"action\": \"ACTIVATE\", \"memberID\": \"$id\", \"alarm\": \"NOSPACE\"}"
    at=n2 expect "alarm list" "$alarm" ctl alarm list
    at=n2 expect "endpoint status, alarm" "*, $alarm" ctl endpoint status
    expect_error "put, alarm" "mvcc: database space exceeded" ctl put a 1
    expect "del, alarm" 1 ctl del hashed
    expect "alarm disarm" "$alarm" ctl alarm disarm
    expect "alarm list, disarmed" "" ctl alarm list
    expect "put, disarmed" OK ctl put a 1
}

test_move_leader() {
    local old new=n1
    old="$(leader)" || fail "a node leads"
    [ "$old" != n1 ] || new=n2
    expect_error "move-leader, no member" "bad leader transferee" ctl move-leader 1234
    at=$new expect "move-leader, at a follower" "Error: no leader endpoint given*" ctl move-leader "$(id_of $new)"
    expect "move-leader" "Leadership transferred from $(id_of "$old") to $(id_of $new)" ctl move-leader "$(id_of $new)"
    expect "move-leader has moved it" "$new" leader
}

# Leaves the node `copy` running.
test_snapshot() {
    local lease initial_cluster restore=("$binary" restore --peer-url)
    local keys=(json '.kvs[] | @base64' get "" --prefix)
    read -r _ lease _ < <(ctl lease grant 600)
    ctl put leased 1 --lease "$lease" >/dev/null
    # More than one message of the stream.
    head -c 1200000 /dev/urandom | at=n3 ctl put large >/dev/null
    at=n3 expect "snapshot save" "Snapshot saved at saved.db" ctl snapshot save saved.db
    expect "snapshot status" "*[0-9a-f], $number, $number, * MB" ctl snapshot status saved.db
    expect "snapshot restore" "!(*status [1-9]*)" ctl snapshot restore saved.db --data-dir unused

    give_addresses copy
    initial_cluster="copy=http://${peer[copy]}"
    if is_etcd; then restore=("$etcd35/etcdutl" snapshot restore --initial-advertise-peer-urls); fi
    "${restore[@]}" "http://${peer[copy]}" --initial-cluster "$initial_cluster" --name copy --data-dir copy saved.db >restore.log 2>&1 ||
        fail "the snapshot is restored"
    start_node copy
    eventually 30 are_ready copy || fail "the restored node is ready"
    expect "there are keys to restore" true json '.count > 0' get "" --prefix --limit 1
    expect "a restored node has the keys" "" cmp <("${keys[@]}") <(at=copy "${keys[@]}")
    at=copy expect "a restored node has the leases" "*attached keys(\[leased\])" ctl lease timetolive "$lease" --keys
    at=copy expect "a restored node is alone" copy json '.members[].name' member list
}

test_make_mirror() {
    ctl txn <<<$'\nput from/a 1\nput from/b 2\n\n' >/dev/null
    start_ctl mirror make-mirror --prefix from/ --dest-prefix to/ "${api[copy]}"
    at=copy expect_soon "make-mirror copies" "to/a 1 to/b 2" ctl get to/ --prefix
    ctl txn <<<$'\ndel from/a\nput from/c 3\n\n' >/dev/null
    at=copy expect_soon "make-mirror follows" "to/b 2 to/c 3" ctl get to/ --prefix
    stop mirror && stop copy
}
