# shellcheck shell=bash
# Matches the output of $etcdctl against shell patterns. Lines are joined by spaces, and etcdctl's own log is omitted.
# Each match is a test, and adds a line to the file `results`.
shopt -s extglob
hex='+([0-9a-f])' number='+([0-9])'

# Runs etcdctl against $endpoints, or only against the node $at.
ctl() {
    local where="$endpoints"
    [ -z "${at:-}" ] || where="$scheme://${api[$at]}"
    timeout "${patience:-30}" "$etcdctl" --endpoints "$where" --dial-timeout 10s --command-timeout 20s "$@"
}

start_ctl() { # <name> <arguments...>
    start "$1" "$etcdctl" --endpoints "$endpoints" --dial-timeout 10s "${@:2}"
}

json() { # <filter of jq> <arguments...>
    ctl --write-out json "${@:2}" | jq -rc "$1"
}

# matches <pattern> <command...>: sets $said to the output, followed by the exit status if it is not 0.
matches() {
    said="$({ "${@:2}" 2>&1 || echo "(status $?)"; } | awk 'NF && !/^\{"level"/ { printf "%s%s", space, $0; space = " " }')"
    # shellcheck disable=SC2053 # it is a pattern
    [[ "$said" = $1 ]]
}

record() { # <test> <pattern> <command...>
    if "${@:3}"; then
        echo "passed $1" >>results
    else
        echo "failed $1" >>results
        grep -qsF "$1 # " "$here/known" || printf '%s\n  expected: %s\n  got:      %s\n' "$1" "$2" "$said"
    fi
}

expect() { # <test> <pattern> <command...>
    record "$1" "$2" matches "${@:2}"
}

expect_soon() { # <test> <pattern> <command...>
    record "$1" "$2" eventually 20 matches "${@:2}"
}

expect_error() { # <test> <error of the server> <command...>
    expect "$1" "Error: *etcdserver: $2 (status $number)" "${@:3}"
}

# for_both_releases <name suffix> <function>: runs it for etcdctl 3.4 and 3.5 in parallel directories, and reports.
for_both_releases() {
    local etcdctl release runs=() run status=0
    need_etcdctl34
    need_etcd35
    private_network --pid --fork --kill-child --mount-proc
    touch ports
    for etcdctl in "$etcd34/etcdctl" "$etcd35/etcdctl"; do
        release="$("$etcdctl" version | sed -n 's/^etcdctl version: //p')"
        (
            directory="$directory/$release"
            mkdir "$directory" && cd "$directory"
            ln -s ../ports ports
            trap finish EXIT
            "$2"
            report "etcdctl $release$1" results
        ) >"$release.out" 2>&1 &
        runs+=($!)
    done
    for run in "${runs[@]}"; do wait "$run" || status=1; done
    cat ./*.out
    return "$status"
}
