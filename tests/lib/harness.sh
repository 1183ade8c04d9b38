# shellcheck shell=bash
# The harness of the test scripts, most of which start like this:
#
#     . "$(dirname "$0")/../../lib/harness.sh"
#     begin "$@"
#
# Needs curl, flock, ip, jq, openssl, ss and unshare.
set -euo pipefail
. "$(dirname "${BASH_SOURCE[0]}")/tools.sh"

script="$(realpath "$0")"
here="$(dirname "$script")"
# For the Python package `harness`.
export PYTHONPATH="$repository/tests/lib"
declare -A pids api peer
scheme=http curl_tls=()

# begin <binary> <cache>: sets $binary and $cache, and calls enter_directory.
begin() {
    if [ "$#" -lt 2 ] || [ ! -f "$1" ] || [ ! -x "$1" ]; then
        echo "usage: $0 BINARY CACHE, where BINARY is the program quorate (or etcd), and CACHE is a folder for what is installed" >&2
        exit 2
    fi
    mkdir -p "$2"
    binary="$(realpath "$1")" cache="$(realpath "$2")"
    more_arguments=("${@:3}")
    enter_directory
}

# Changes to a new $directory. On exit, all started processes are killed, and it is removed unless KEEP is set.
enter_directory() {
    directory="$(mktemp -d)"
    cd "$directory"
    trap finish EXIT
    trap 'exit 1' INT TERM
    [ -z "${IN_PRIVATE_NETWORK:-}" ] || ip link set lo up
}

finish() {
    local status=$?
    # shellcheck disable=SC2046 # they are words
    { kill -9 $(jobs -p) || true; wait; jobs; } &>/dev/null
    if [ -n "${KEEP:-}" ]; then echo "kept: $directory" >&2; else rm -rf "$directory"; fi
    exit "$status"
}

# fail <what was expected>: prints the message and the tails of all logs, and exits.
fail() {
    echo "FAILED: $1"
    tail -n 15 -- "$directory"/*.log
    exit 1
}

# private_network [more flags of unshare...]: reruns the script in a network namespace that has only loopback.
# Install first: no registry is reachable from there.
private_network() {
    [ -z "${IN_PRIVATE_NETWORK:-}" ] || return 0
    local unshare=(unshare --net "$@")
    "${unshare[@]}" true 2>/dev/null || unshare+=(--map-root-user)
    "${unshare[@]}" true 2>/dev/null || not_run "this machine does not allow a network namespace"
    cd / && rm -rf "$directory"
    IN_PRIVATE_NETWORK=1 exec "${unshare[@]}" "$script" "$binary" "$cache" "${more_arguments[@]}"
}

# ---- Installing

# install_once <folder> <description> <command...>: runs the command once, in the empty folder $cache/<folder>.
# If the command fails, the script is reported as not run.
install_once() {
    local there="$cache/$1" what="$2"
    shift 2
    # In the background, because `set -e` has no effect on the left of `||`.
    (
        flock 9
        [ "$(cat "$there/complete" 2>/dev/null)" != "$*" ] || exit 0
        rm -rf "$there" && mkdir -p "$there" && cd "$there"
        "$@" >"$there.log" 2>&1
        echo "$*" >"$there/complete"
    ) 9>"$there.lock" &
    wait $! || not_run "this machine cannot install $what; see $there.log"
}

# debian_apt <suite> <arguments of apt-get...>: uses private lists in ./apt, so that the system is unchanged.
debian_apt() {
    local suite="$1" mirror
    shift
    local options=(-qq -o Dir::Etc::sourcelist="$PWD/apt/sources.list" -o Dir::Etc::sourceparts=- -o Acquire::Languages=none
        -o Dir::State::lists="$PWD/apt/lists" -o Dir::Cache="$PWD/apt/cache" -o APT::Sandbox::User="$(id -un)")
    local kind=deb
    [ "$1" != source ] || kind=deb-src
    mirror="$(awk '/^URIs:/ { print $2; exit }' /etc/apt/sources.list.d/debian.sources 2>/dev/null || true)"
    mkdir -p apt/lists/partial apt/cache/archives/partial
    echo "$kind [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] ${mirror:-http://deb.debian.org/debian} $suite main" >apt/sources.list
    apt-get "${options[@]}" update
    apt-get "${options[@]}" "$@"
    rm -rf apt
}

# unpack_debian <suite> <packages...>: into the current folder, without their dependencies.
unpack_debian() {
    local package
    debian_apt "$1" download "${@:2}"
    for package in ./*.deb; do dpkg -x "$package" .; done
    rm ./*.deb
}

# Sets $etcd35 to a folder with etcd, etcdctl and etcdutl. Debian keeps only the newest patch release.
need_etcd35() {
    install_once etcd-3.5 "etcd 3.5 from Debian sid" unpack_debian sid 'etcd-server=3.5.*' 'etcd-client=3.5.*'
    etcd35="$cache/etcd-3.5/usr/bin"
}

# Sets $etcd34 to a folder with etcdctl.
need_etcdctl34() {
    install_once etcd-3.4 "etcdctl 3.4 from Debian 12" unpack_debian bookworm 'etcd-client=3.4.*'
    etcd34="$cache/etcd-3.4/usr/bin"
}

# need_venv <name> <requirements...>: sets $venv to a Python environment with these packages.
need_venv() {
    install_once "venv-$1" "$1 from PyPI" make_venv "${@:2}"
    venv="$cache/venv-$1"
}

make_venv() {
    python3 -m venv .
    bin/pip install --quiet --no-compile --disable-pip-version-check "$@"
}

# ---- Processes

# start <name> <command...>: runs the command in the background, logging to <name>.log.
start() {
    local name="$1"
    shift
    "$@" >>"$directory/$name.log" 2>&1 </dev/null &
    pids[$name]=$!
}

stop() { # <name> [signal]
    { kill "-${2:-KILL}" "${pids[$1]}" && wait "${pids[$1]}"; } 2>/dev/null || true
}

# eventually <seconds> <command...>: retries the command until it succeeds. The last output is in last-try.log.
eventually() {
    local deadline=$((SECONDS + $1))
    shift
    until "$@" >"$directory/last-try.log" 2>&1; do
        [ "$SECONDS" -lt "$deadline" ] || return 1
        sleep 0.2
    done
}

# Prints an unused port, never the same twice. It is outside the ephemeral range, so it is still free after a restart.
free_port() {
    local port
    while port="$(shuf -n 1 -i 12000-31999)"; do
        if ! grep -qsx "$port" "$directory/ports" && [ -z "$(ss -Hltn "sport = :$port")" ]; then break; fi
    done
    echo "$port" | tee -a "$directory/ports"
}

# ---- TLS

# Enables peer TLS and client TLS with certificates for later clusters. Sets $scheme, $curl_tls (flags) and $tls, a
# folder with ca.pem, NAME.pem and NAME-key.pem. openssl creates them, independently of the binary under test.
use_tls() {
    scheme=https tls="$directory/tls"
    curl_tls=(--cacert "$tls/ca.pem" --cert "$tls/client.pem" --key "$tls/client-key.pem")
    mkdir -p "$tls"
    certify ca
    certify client ca extendedKeyUsage=clientAuth
}

# certify <name> [<its CA> <extensions...>]: creates a certificate unless it exists. Without a CA, creates a CA.
certify() {
    [ ! -e "$tls/$1.pem" ] || return 0
    local flags=() extension
    [ "$#" = 1 ] || flags=(-CA "$tls/$2.pem" -CAkey "$tls/$2-key.pem" -addext basicConstraints=CA:FALSE)
    for extension in "${@:3}"; do flags+=(-addext "$extension"); done
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -days 365 -subj "/CN=$1" "${flags[@]}" \
        -keyout "$tls/$1-key.pem" -out "$tls/$1.pem" 2>"$directory/openssl.log" || fail "openssl makes a certificate for $1"
}

# tls_flags <name>: sets $tls_flags for a Quorate or etcd node. Empty without `use_tls`.
tls_flags() {
    tls_flags=()
    [ "$scheme" = https ] || return 0
    certify "$1" ca extendedKeyUsage=serverAuth,clientAuth subjectAltName=IP:127.0.0.1,DNS:localhost
    tls_flags=(--{,peer-}cert-file="$tls/$1.pem" --{,peer-}key-file="$tls/$1-key.pem" --{,peer-}trusted-ca-file="$tls/ca.pem" --client-cert-auth)
    if is_etcd; then tls_flags+=(--peer-client-cert-auth); fi
}

# ---- A cluster of $binary, which may also be etcd, to show which tests fail there too

is_etcd() {
    [[ "$("$binary" --version)" = "etcd Version"* ]]
}

# start_cluster <names...>: waits until the nodes are ready. Sets $nodes, $endpoints (URLs with commas), and
# ${api[name]} and ${peer[name]} (host:port) unless they are set.
start_cluster() {
    local node
    nodes=("$@") initial_cluster="" endpoints=""
    for node in "$@"; do
        give_addresses "$node"
        initial_cluster+="${initial_cluster:+,}$node=$scheme://${peer[$node]}"
        endpoints+="${endpoints:+,}$scheme://${api[$node]}"
    done
    for node in "$@"; do start_node "$node"; done
    eventually 60 are_ready "$@" || fail "the nodes $* are ready"
}

give_addresses() { # <name>
    : "${api[$1]:=127.0.0.1:$(free_port)}" "${peer[$1]:=127.0.0.1:$(free_port)}"
}

# start_node <name> [flags...]: starts or restarts a node of the last cluster. etcd's timeouts suit a busy machine.
start_node() {
    local node="$1" timeout_ms="${ELECTION_TIMEOUT_MS:-1000}"
    local flags=(--name "$node" --data-dir "$directory/$node" --initial-cluster "$initial_cluster")
    if is_etcd; then
        flags+=(--listen-client-urls "$scheme://${api[$node]}" --advertise-client-urls "$scheme://${api[$node]}"
            --listen-peer-urls "$scheme://${peer[$node]}" --initial-advertise-peer-urls "$scheme://${peer[$node]}"
            --election-timeout "$timeout_ms")
    else
        flags+=(--api-addr "${api[$node]}" --peer-url "$scheme://${peer[$node]}" --log-format text
            --heartbeat-ms 100 --election-timeout-min-ms "$timeout_ms" --election-timeout-max-ms $((2 * timeout_ms)))
    fi
    tls_flags "$node"
    start "$node" "$binary" "${flags[@]}" "${tls_flags[@]}" "${@:2}"
}

# start_with_etcds_flags <name> [flags...]: starts a node as an etcd user would; single unless told about other members.
start_with_etcds_flags() {
    local node="$1" dialect=()
    is_etcd || dialect=(--dialect etcd)
    give_addresses "$node"
    start "$node" "$binary" "${dialect[@]}" --data-dir "$directory/$node" --listen-peer-urls "http://${peer[$node]}" \
        --listen-client-urls "http://${api[$node]}" --advertise-client-urls "http://${api[$node]}" "${@:2}"
}

are_ready() { # <names...>
    local node
    for node in "$@"; do curl -sSf --max-time 5 "${curl_tls[@]}" "$scheme://${api[$node]}/readyz" || return; done
}

# Prints the leader's name. Call need_etcd35 first.
leader() {
    local node status
    for node in "${nodes[@]}"; do
        kill -0 "${pids[$node]}" 2>/dev/null || continue
        status="$("$etcd35/etcdctl" --endpoints "${api[$node]}" endpoint status 2>/dev/null)" || continue
        if [ "$(cut -d, -f5 <<<"$status")" = " true" ]; then echo "$node" && return; fi
    done
    return 1
}

# run_load <quorate> <load> <clients> <seconds of warm-up> <seconds>: runs `quorate bench` on the leader of $nodes, and
# prints the figures of harness/load.py. Needs python3.
run_load() {
    local node addresses="" node_pids=""
    for node in "${nodes[@]}"; do
        addresses+="${addresses:+,}${api[$node]}"
        node_pids+="${node_pids:+,}${pids[$node]}"
    done
    python3 -B -m harness.load "$@" "$addresses" "$node_pids" ${tls:+"$tls"}
}

# ---- Results

# must <what is expected> <command...>: runs the command once, and ends the script if it fails.
must() {
    local began="$SECONDS"
    "${@:2}" >"$directory/step.log" 2>&1 || fail "$1"
    grep '^NOT RUN: ' "$directory/step.log" || echo "ok, took $((SECONDS - began)) s: $1"
}

# within <seconds> <what is expected> <command...>: retries the command, and ends the script if it never succeeds.
within() {
    eventually "$1" "${@:3}" || fail "$2 (waited $1 s)"
    echo "ok, $SECONDS s: $2"
}

# check <test> <command...>: runs the command once, and adds its outcome to the file `results`, for `report`.
check() {
    if "${@:2}" >check.log 2>&1; then
        echo "passed $1" >>results
    else
        echo "failed $1" >>results
        tail -n 30 check.log | cut -c -400
    fi
}

# report <name> <file>: the file has lines `passed TEST`, `failed TEST` and `skipped TEST`. Prints the failures and the line RESULT.
# Fails if no test has passed, or if the failures differ from the file `known`. Its lines are `TEST # reason`, or
# `TEST: CASES # reason` if only some cases of the test fail. An entry that passes is an error, unless its reason begins with
# `intermittent:`, or $binary is etcd.
report() {
    local strict=1
    if is_etcd; then strict=0; fi
    awk -v name="$1" -v known="$here/known" -v strict="$strict" '
        BEGIN { while ((getline line <known) > 0) if (at = index(line, " # ")) reason[substr(line, 1, at - 1)] = substr(line, at + 3) }
        { count[$1]++; test = substr($0, length($1) + 2); seen[$1, test] }
        $1 == "failed" && test in reason { print "known: " test ": " reason[test] }
        $1 == "failed" && !(test in reason) { print "FAILED: " test; errors++ }
        END {
            for (entry in reason) {
                test = entry
                if (!(("passed", test) in seen)) sub(/: .*/, "", test)
                if (strict && ("passed", test) in seen && !(("failed", entry) in seen) && reason[entry] !~ /^intermittent:/) {
                    print "FAILED: " entry " passes now: remove it from " known
                    errors++
                }
            }
            printf "RESULT %s: %d passed, %d failed, %d skipped\n", name, count["passed"], count["failed"], count["skipped"]
            exit errors || !count["passed"]
        }' "$2"
}
