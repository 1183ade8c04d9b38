# shellcheck shell=bash
# Shared by the application scripts. Each sets $program, and is a sequence of steps that ends at the first failure.
. "$(dirname "$0")/../../lib/harness.sh"

# step <what is expected> <command...>: runs the command once.
step() {
    if "${@:2}" >step.log 2>&1; then
        echo "passed $1" >>results
        echo "ok, $SECONDS s: $1"
    else
        echo "failed $1" >>results
        tail -n 15 -- *.log
        report "$program" results
        exit 1
    fi
}

soon() { # <command...>
    eventually 240 "$@"
}

prints() { # <text> <command...>
    local output
    output="$("${@:2}")" && echo "got: $output" && [ "$output" = "$1" ]
}

etcdctl() {
    "$etcd35/etcdctl" --endpoints "$endpoints" "$@"
}

# with_each_leader_killed <command...>: three times, kills the leader, runs the command with the round number, and
# restarts the node. Each node leads once, so the node that the application is connected to is killed too.
with_each_leader_killed() {
    local victim round=0
    for victim in "${nodes[@]}"; do
        soon let_lead "$victim" || fail "$victim leads"
        stop "$victim" KILL
        "$@" $((++round))
        start_node "$victim"
        soon are_ready "$victim" || fail "$victim is ready again"
    done
}

let_lead() { # <node>
    local id
    [ "$(leader)" != "$1" ] || return 0
    id="$(etcdctl member list | awk -F ', ' -v name="$1" '$3 == name { print $1 }')"
    etcdctl move-leader "$id" && prints "$1" leader
}

# keep_doing <command...>: runs it with 1, 2, … until stop_work. Records the numbers in `succeeded` and `failed`.
keep_doing() {
    local number=0
    while [ ! -e enough ]; do
        if "$@" $((++number)); then echo "$number" >>succeeded; else echo "$number" >>failed; fi
        sleep 0.2
    done
}

start_work() { # <command...>
    touch succeeded failed
    start work keep_doing "$@"
}

stop_work() {
    touch enough
    wait "${pids[work]}"
    echo "requests: $(wc -l <succeeded) succeeded, $(wc -l <failed) failed"
}

work_goes_on() {
    soon has_succeeded $(($(wc -l <succeeded) + 10))
}

has_succeeded() { # <times>
    [ "$(wc -l <succeeded)" -ge "$1" ]
}
