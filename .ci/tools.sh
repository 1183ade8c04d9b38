# shellcheck shell=bash
# Installs the tools that the steps need, and builds the binaries that they test.

. tests/lib/tools.sh
# Where the steps and the test scripts install tools.
cache="$CARGO_TARGET_DIR/tools"

# need <command> <apt package> [<command> <apt package>...]
need() {
    local missing=() sudo=()
    while [ "$#" -gt 0 ]; do
        command -v "$1" >/dev/null || missing+=("$2")
        shift 2
    done
    [ "${#missing[@]}" -gt 0 ] || return 0
    [ "$(id -u)" = 0 ] || sudo=(sudo -n)
    export DEBIAN_FRONTEND=noninteractive
    "${sudo[@]}" apt-get update -qq
    "${sudo[@]}" apt-get install -qq -y --no-install-recommends "${missing[@]}" >/dev/null
}

# from_crates <crate> <version>: installs a tool from crates.io once, and adds it to PATH. The build is unoptimised,
# because optimising would take longer than the tool's work.
from_crates() {
    local root="$cache/$1-$2"
    if [ ! -x "$root/bin/$1" ]; then
        cargo install "$1" --version "$2" --locked --quiet --root "$root" --target-dir "$root/build" --debug \
            --config profile.dev.debug=false --config 'profile.dev.package."*".opt-level=0'
        rm -rf "$root/build"
    fi
    PATH="$root/bin:$PATH"
}

# with_lints <command...>: runs a command whose builds of the workspace are those of the steps `test` and `lint`.
with_lints() {
    RUSTC_WORKSPACE_WRAPPER="$PWD/.ci/rustc-lint" "$@"
}

# Sets $quorate to the binary that the tests use. After the step `test`, nothing has to be built.
need_test_binary() {
    quorate="$CARGO_TARGET_DIR/debug/quorate"
    with_lints cargo test --quiet --no-run --workspace --test process --locked
}

# Sets $quorate to the binary that users build, and that published benchmarks measure.
need_release_binary() {
    quorate="$CARGO_TARGET_DIR/release/quorate"
    cargo build --release --locked
}

# selected_tests <arguments of cargo test...>: fails if the filter selects no test, which cargo counts as a success.
selected_tests() {
    local output
    output="$(mktemp -p "$scratch")"
    with_lints timeout 2700 cargo test --workspace --locked "$@" 2>&1 | tee "$output"
    grep -aq '^test result: ok\. [1-9]' "$output" || { echo "FAILED: no test matches: $*" && exit 1; }
}
