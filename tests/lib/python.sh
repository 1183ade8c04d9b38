# shellcheck shell=bash
# Runs the test suite in the source distribution of a client from PyPI.
. "$(dirname "${BASH_SOURCE[0]}")/harness.sh"

# need_suite <package> <version> <more requirements...>: installs the package, and sets $suite to its source.
need_suite() {
    need_venv "$1" "$1==$2" "${@:3}"
    install_once "source-$1" "the source of $1 from PyPI" unpack_sdist "$1" "$2"
    suite="$cache/source-$1"
}

unpack_sdist() { # <package> <version>
    "$venv/bin/pip" download --quiet --no-deps --no-binary "$1" "$1==$2"
    tar -xf "$1-$2.tar.gz" --strip-components 1 --no-same-owner
}

# The suites expect pifpaf's cluster: three nodes with these names, the first at etcd's port. They check with etcdctl.
# One suite finds nodes by name to pause them, so the machine's processes are hidden from it, like the network.
start_cluster_for_suite() {
    need_etcd35
    private_network --pid --fork --kill-child --mount-proc
    export PATH="$etcd35:$PATH"
    api[pifpaf0]=127.0.0.1:2379
    start_cluster pifpaf0 pifpaf1 pifpaf2
}

# run_suite <name> <arguments of pytest...>: pytest also gets the arguments of the script after the second.
run_suite() {
    local status=0
    cp -r "$suite" suite
    (cd suite && timeout 1200 "$venv/bin/python" -m pytest --verbose --tb=short --show-capture=stderr --disable-warnings \
        -o addopts= "${@:2}" "${more_arguments[@]}") >pytest.out 2>&1 || status=$?
    # A test has a second line if its teardown fails.
    sed -nE 's/^[^ ]+\.py::(.*) (PASSED|FAILED|ERROR|SKIPPED|XFAIL|XPASS)\b.*/\2 \1/p' pytest.out | awk '
        { outcome[substr($0, length($1) + 2)] = $1 ~ /PASS/ ? "passed" : $1 ~ /SKIPPED|XFAIL/ ? "skipped" : "failed" }
        END { for (test in outcome) print outcome[test], test }' | sort >results
    [ "$status" -le 1 ] || echo "failed pytest, which ended with status $status" >>results
    report "$1" results >/dev/null || grep -v ' PASSED' pytest.out
    report "$1" results
}
