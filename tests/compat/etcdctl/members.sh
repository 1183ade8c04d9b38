# shellcheck shell=bash
# member. All requests go to n1, so that each one sees the effects of the earlier ones.

# etcdctl pads ids with spaces.
of_cluster="cluster +([ 0-9a-f])"

line_of() { # <name>
    at=n1 ctl member list | awk -F ', ' -v url="http://${peer[$1]}" '$4 == url'
}

id_of() { # <name>
    line_of "$1" | cut -d, -f1
}

# add_member <test> <name> [flags...]: keeps the variables that etcdctl prints.
add_member() {
    give_addresses "$2"
    # etcd rejects the request for 5 s after a member has connected.
    expect_soon "$1" "Member * added to $of_cluster ETCD_NAME=\"$2\" ETCD_INITIAL_CLUSTER=\"*n1=http://${peer[n1]}*=\"existing\"" \
        ctl member add "$2" --peer-urls "http://${peer[$2]}" "${@:3}"
    grep -o 'ETCD_[^ ]*' <<<"${said//\"/}" >"$2.env" || fail "$2 is added"
}

start_added() { # <name>
    # shellcheck disable=SC2046 # they are words
    local -x $(cat "$1.env")
    start_with_etcds_flags "$@"
}

test_member_list() {
    local node at=n1
    for node in n1 n2 n3; do
        expect "member list, $node" "$hex, started, $node, http://${peer[$node]}, http://${api[$node]}, false" line_of "$node"
    done
    expect_error "member remove, no member" "member not found" ctl member remove 1234
    expect_error "member promote, no member" "member not found" ctl member promote 1234
    expect_error "member update, no member" "member not found" ctl member update 1234 --peer-urls "http://127.0.0.1:$(free_port)"
    expect_error "member promote, a voter" "can only promote a learner member" ctl member promote "$(id_of n2)"
    expect_error "member add, address in use" "Peer URLs already exists" ctl member add twin --peer-urls "http://${peer[n2]}"
}

test_learner() {
    local id at=n1
    add_member "member add --learner" n4 --learner
    read -r _ id _ <<<"$said"
    expect "member list, not started" "$id, unstarted, , http://${peer[n4]}, , true" line_of n4
    expect_error "member promote, not started" "can only promote a learner member which is in sync with leader" ctl member promote "$id"
    expect_error "member add, a second learner" "too many learner members in cluster" \
        ctl member add more --learner --peer-urls "http://127.0.0.1:$(free_port)"

    start_added n4
    expect_soon "member list, a learner" "$id, started, n4, http://${peer[n4]}, http://${api[n4]}, true" line_of n4
    at=n4 expect_soon "get --consistency s, at a learner" "from/c 3" ctl get from/c --consistency s
    at=n4 expect_soon "endpoint status, at a learner" "*, $id, *, false, true, *" ctl endpoint status
    at=n4 expect_error "put, at a learner" "rpc not supported for learner" ctl put a 1
    at="" expect_error "move-leader, to a learner" "bad leader transferee" ctl move-leader "$id"

    expect_soon "member promote" "Member *( )$id promoted in $of_cluster" ctl member promote "$id"
    expect_soon "member list, promoted" "$id, started, n4, *, false" line_of n4
    at=n4 expect_soon "put, at a promoted member" OK ctl put a 1
}

test_member_update() {
    local id at=n1
    id="$(id_of n4)"
    expect_error "member update, address in use" "Peer URLs already exists" ctl member update "$id" --peer-urls "http://${peer[n2]}"
    peer[n4]="127.0.0.1:$(free_port)"
    expect "member update" "Member *( )$id updated in $of_cluster" ctl member update "$id" --peer-urls "http://${peer[n4]}"
    expect "member list, updated" "$id, started, n4, http://${peer[n4]}, http://${api[n4]}, false" line_of n4
    stop n4 TERM
    ctl put moved 1 >/dev/null
    start_with_etcds_flags n4 --name n4 --initial-advertise-peer-urls "http://${peer[n4]}"
    at=n4 expect_soon "get, at a member that has moved" "moved 1" ctl get moved
    expect_soon "member remove" "Member *( )$id removed from $of_cluster" ctl member remove "$id"
    expect "member list, removed" "n1 n2 n3" json '[.members[].name] | sort[]' member list
    stop n4
}

test_voter() {
    local id at=n1
    add_member "member add, by mistake" never
    read -r _ id _ <<<"$said"
    expect "member remove, not started" "Member *( )$id removed from $of_cluster" ctl member remove "$id"

    add_member "member add" n5
    read -r _ id _ <<<"$said"
    start_added n5
    expect_soon "member list, a new voter" "$id, started, n5, http://${peer[n5]}, http://${api[n5]}, false" line_of n5
    at=n5 expect_soon "get, at a new voter" "moved 1" ctl get moved
    expect_soon "endpoint hashkv, with a new voter" "4 $number" hashes
    at="" expect_soon "move-leader, to a new voter" "Leadership transferred from $hex to $id" ctl move-leader "$id"
    expect_soon "member remove, the leader" "Member *( )$id removed from $of_cluster" ctl member remove "$id"
    expect_soon "another member leads" "n[123]" leader
    expect_soon "put, after all changes" OK ctl put a 1
    expect "member list, after all changes" "n1 n2 n3" json '[.members[].name] | sort[]' member list
}
