# shellcheck shell=bash
# The steps of .ci/run. The step NAME is the function step_NAME, and runs in a subshell.

# ---- Default steps

step_prepare() {
    local tools=(
        cc gcc g++ g++
        # Some tests trace the system calls of a real node, or give each node its own address.
        strace strace ip iproute2
        # The documented commands are run verbatim.
        curl curl jq jq ps procps openssl openssl script bsdutils age-keygen age
        # Some tests create their own file systems for data directories.
        mkfs.ext4 e2fsprogs mkfs.xfs xfsprogs mkfs.btrfs btrfs-progs
        # make builds the container image.
        make make
    )
    need "${tools[@]}"
    # The Kubernetes manifests are checked against the schemas of Kubernetes.
    if ! command -v kubernetes-validate >/dev/null; then
        python3 -c 'import ensurepip' 2>/dev/null || need ensurepip python3-venv
        python3 -m venv "$CARGO_TARGET_DIR/venv"
        "$CARGO_TARGET_DIR/venv/bin/pip" install --quiet --no-compile kubernetes-validate==1.37.0
    fi
    cargo fmt --version >/dev/null 2>&1 || rustup component add rustfmt
    cargo clippy --version >/dev/null 2>&1 || rustup component add clippy
    cargo fetch --locked --quiet
}

step_test() {
    with_lints timeout 4200 cargo test --workspace --locked --no-fail-fast
}

step_fmt() {
    cargo fmt --all --check
}

# Fails for any warning of rustc, clippy or rustdoc. After `test`, it compiles only the benchmarks.
step_lint() {
    local findings
    need jq jq
    findings="$(with_lints cargo build --workspace --all-targets --locked --message-format json | jq -r '
        if .reason == "compiler-message" then
            .message.rendered
        elif .reason == "compiler-artifact" and .target.kind == ["lib"] and (.target.test | not)
            and (.package_id | startswith("path+")) then
            "\(.manifest_path): remove `test = false`, or clippy does not see this library"
        else
            empty
        end')" || { echo "$findings" && exit 1; }
    [ -z "$findings" ] || { echo "$findings" && exit 1; }
}

# Checks the dependencies against deny.toml.
step_deny() {
    # The example project has its own lock file, which otherwise only a slow group reads.
    cargo update --workspace --locked --quiet --manifest-path tests/docs/outside/Cargo.toml
    if from_conda cargo-deny=0.19.0; then PATH="$conda:$PATH"; else from_crates cargo-deny 0.19.0; fi
    cargo-deny --locked check licenses bans sources \
        --deny unmatched-skip --deny unnecessary-skip --deny license-not-encountered --deny license-exception-not-encountered
    if timeout --foreground 120 cargo-deny --locked fetch db >"$CARGO_TARGET_DIR/advisories.log" 2>&1; then
        cargo-deny --locked check advisories --disable-fetch --deny advisory-not-detected
    else
        echo "NOT RUN: the check for advisories and yanked crates needs the internet, for RustSec's database; see $CARGO_TARGET_DIR/advisories.log"
    fi
}

step_workflow() {
    need_conda actionlint=1.7
    PATH="$conda:$PATH" actionlint .github/workflows/*.yml
}

step_chart() {
    tests/deploy/chart/run "$cache"
}

# Compiles libFuzzer in two translation units. Its build script would parse the C++ library's headers for each file.
build_libfuzzer() {
    local manifest crate folder level="${fuzz_opt_level:-0}"
    local compile=(g++ -x c++ -std=c++17 "-O$level" -fPIC -fno-omit-frame-pointer -w -c)
    manifest="$(cargo metadata --format-version 1 --locked --manifest-path fuzz/Cargo.toml |
        jq -r '.packages[] | select(.name == "libfuzzer-sys") | .manifest_path')"
    crate="$(dirname "$manifest")"
    folder="$CARGO_TARGET_DIR/fuzz/$(basename "$crate")-O$level"
    export CUSTOM_LIBFUZZER_PATH="$folder/libfuzzer.a"
    [ ! -e "$CUSTOM_LIBFUZZER_PATH" ] || return 0
    mkdir -p "$folder"
    # A name in FuzzerFork conflicts with another file. The interceptors are only for programs without a sanitizer.
    "${compile[@]}" -o "$folder/fork.o" "$crate/libfuzzer/FuzzerFork.cpp"
    printf '#include "%s"\n' "$crate"/libfuzzer/*.cpp | grep -Ev 'Fuzzer(Fork|Interceptors)' |
        "${compile[@]}" -o "$folder/rest.o" -
    ar crs "$CUSTOM_LIBFUZZER_PATH" "$folder"/*.o
}

# Builds the targets with the instrumentation of `cargo fuzz build`, without compiling that tool first. Sets $fuzzers to
# their folder. Optimising would take longer than the smoke test runs.
step_fuzz_build() {
    local host flags=(
        --cfg fuzzing -Cpasses=sancov-module -Cllvm-args=-simplifycfg-branch-fold-threshold=0
        -Cllvm-args=-sanitizer-coverage-{level=4,inline-8bit-counters,pc-table,trace-compares,stack-depth}
        # Our crates forbid unsafe code, so AddressSanitizer is not worth its cost. This sanitizer instruments nothing,
        # but has the allocator hooks without which libFuzzer ignores -malloc_limit_mb.
        -Zsanitizer=leak
    )
    need g++ g++ jq jq
    build_libfuzzer
    host="$(rustc --print host-tuple)"
    export fuzzers="$CARGO_TARGET_DIR/fuzz/$host/release"
    # With RUSTC_BOOTSTRAP the stable compiler accepts -Z. With --target the flags do not apply to build scripts. A
    # separate directory avoids waiting for the lock of another build.
    RUSTC_BOOTSTRAP=1 RUSTFLAGS="${flags[*]}" cargo build --manifest-path fuzz/Cargo.toml --locked --bins --release \
        --config=profile.release.{debug=false,codegen-units=1,opt-level="${fuzz_opt_level:-0}"} \
        --target "$host" --target-dir "$CARGO_TARGET_DIR/fuzz"
}

fuzz_target() { # <target>
    # New inputs go to the first folder. The committed corpus is read-only.
    local found="$CARGO_TARGET_DIR/fuzz/found/$1" seconds="${FUZZ_SECONDS:-1}" output status=0
    mkdir -p "$found" "fuzz/artifacts/$1"
    output="$(timeout $((seconds + 120)) "$fuzzers/$1" "$found" "fuzz/corpus/$1" -artifact_prefix="fuzz/artifacts/$1/" \
        -max_total_time="$seconds" -max_len=4096 -malloc_limit_mb=256 -verbosity=0 -print_final_stats=1 2>&1)" || status=1
    printf -- '-- %s\n%s\n' "$1" "$output"
    return "$status"
}

# A smoke test: the targets build and find nothing quickly. Earlier findings are in the corpus, which `cargo test`
# replays.
step_fuzz() {
    step_fuzz_build
    export -f fuzz_target
    # shellcheck disable=SC2016 # the new shell expands it
    basename --suffix .rs fuzz/fuzz_targets/*.rs | xargs --max-procs "$(nproc)" --max-args 1 bash -c 'fuzz_target "$1"' -
}

# ---- Slow groups

# Runs a real Kubernetes control plane on three nodes, and two API servers that share a store.
step_kubernetes() {
    with_tools tests/compat/kubernetes/run
    with_tools tests/compat/kubernetes/share
}

# with_tools <script> [arguments...]: runs a script that installs third-party tools and tests the binary with them.
with_tools() {
    need_test_binary
    "$1" "$quorate" "$cache" "${@:2}"
}

# Each run has new seeds, so it adds to the earlier ones.
step_clients() {
    OPERATIONS=1000 with_tools tests/compat/run differential
}

step_long_fuzz() {
    fuzz_opt_level=2 FUZZ_SECONDS="${FUZZ_SECONDS:-60}" step_fuzz
}

step_semver() {
    compare_api "$latest_release"
}

step_upgrade() {
    upgrade_from "$latest_release"
}

step_old_upgrade() {
    local release
    for release in "${older_releases[@]}"; do upgrade_from "$release"; done
}

step_openapi() {
    with_tools tests/docs/openapi/run
}

# finds_planted_bug <arguments of cargo test...>: with the feature `bug`, the example project's simulated test must
# fail, name the property, and write the plan and the timeline of a shrunk run. Without it, that plan must pass.
finds_planted_bug() {
    local output plan
    if output="$(cargo test --locked --test simulated --features bug "$@" 2>&1)"; then
        echo "FAILED: the planted bug was not found" && exit 1
    fi
    if ! grep "seed .* violates: " <<<"$output" || ! [[ "$output" =~ SIM_PLAN=([^ ]+) ]]; then
        printf '%s\nFAILED: the failure does not name the property and the plan\n' "$output" && exit 1
    fi
    plan="${BASH_REMATCH[1]}"
    ls -l "$plan" "${plan%.plan}.html"
    SIM_PLAN="$plan" cargo test --locked --test simulated "$@"
}

step_example() {
    with_lints finds_planted_bug --workspace
}

# Builds the example project as a user would: outside this repository, with its own lock file and configuration.
step_outside() {
    local project="$scratch/outside"
    cp -r tests/docs/outside "$project"
    sed -i "s|\.\./\.\./\.\./|$PWD/|" "$project/Cargo.toml"
    cd "$project"
    export CARGO_TARGET_DIR="$CARGO_TARGET_DIR/outside"
    cargo test --locked
    finds_planted_bug
}

step_embedding() {
    tests/docs/embedding/run "$CARGO_TARGET_DIR/embedding"
}

# The handle against real etcd, and a project that is only a client.
step_handle() {
    with_lints with_tools tests/compat/run handle
    with_tools tests/docs/client/run
}

# The default steps compile the libraries only with all their features.
step_features() {
    local minimal=(--locked --no-default-features --package quorate --package quorate-store --features embedded)
    local tests=(--test nodes --test without_features)
    cargo clippy "${minimal[@]}" --lib "${tests[@]}" -- -D warnings
    cargo clippy "${minimal[@]}" --lib "${tests[@]}" --features tls -- -D warnings
    cargo clippy --locked --no-default-features --package quorate-store --features client -- -D warnings
    cargo clippy --locked --no-default-features --package quorate-store --features client,tls -- -D warnings
    # Without its tests, which enable the API.
    cargo clippy --locked --package quorate-store-sim -- -D warnings
    timeout 2700 cargo test "${minimal[@]}" "${tests[@]}"
}

# Tests the library with the disk access that it has on other Unix systems, and type-checks the published crates for
# macOS.
step_portable() {
    RUSTC_WORKSPACE_WRAPPER="$PWD/.ci/rustc-portable" timeout 2700 \
        cargo test --locked --no-fail-fast --package quorate --lib --test nodes 2>&1 | tee "$scratch/portable"
    grep -aq '^test tokio::disk::portable::' "$scratch/portable" ||
        { echo "FAILED: the portable implementation was not selected" && exit 1; }
    step_macos
}

step_macos() {
    local target=aarch64-apple-darwin
    need jq jq
    find_published Cargo.toml
    # A standard library works only with the compiler that built it, and conda-forge's compiler may be older than ours.
    need_conda rust=1.96.0 "rust-std-$target=1.96.0"
    export PATH="$conda:$PATH" CARGO_TARGET_DIR="$CARGO_TARGET_DIR/macos"
    # The settings replace the build scripts of ring and mimalloc, which need Apple's SDK. A check links nothing.
    cargo check --locked --ignore-rust-version --target "$target" \
        --config "target.$target.ring_core_0_17_14_.rustc-cfg=[]" \
        --config "target.$target.mimalloc.rustc-cfg=[]" "${published[@]}"
}

# The tests check the book's links and commands; this checks that it builds.
step_book() {
    command -v mdbook >/dev/null || { from_conda mdbook && PATH="$conda:$PATH"; } || cargo install mdbook --locked --quiet
    mdbook build docs
}

step_manual() {
    with_tools tests/docs/manual/with-tools
    with_tools tests/docs/manual/clients
}

step_monitoring() {
    with_tools tests/deploy/monitoring/run
}

step_manifests() {
    with_tools tests/deploy/manifests/run
    # The last release whose chart left the peer port open.
    need_released_binary dd2b5f45e7a42546c5b29818ec22f85f973a0a20
    RELEASE="$released" with_tools tests/deploy/manifests/chart
}

step_packages() {
    need debootstrap debootstrap dpkg-shlibdeps dpkg-dev readelf binutils
    tests/deploy/packages/run "$CARGO_TARGET_DIR/packaging"
}

# with_release <script> [arguments...]: like with_tools, for the optimised binary.
with_release() {
    need_release_binary
    "$1" "$quorate" "$cache" "${@:2}"
}

step_slow_clients() {
    OPERATIONS=50000 with_release tests/compat/run etcdctl metrics etcd3 aetcd etcd3gw etcd-client etcdctl-check \
        programs kubeadm import differential certificates configuration
    with_release tests/compat/run tokens distributions
}

step_migration() {
    # The release that did not record the end of etcd's log.
    need_released_binary 3feb57240fd3cd0617c8881128870254237a06eb
    RELEASE="$released" with_release tests/compat/run migration routines swap
    tests/compat/kubernetes/migrate "$quorate" "$cache" "${MIGRATION_MEGABYTES:-100}"
}

step_etcd_e2e() {
    with_release tests/compat/run e2e
}

step_kubernetes_storage() {
    with_tools tests/compat/kubernetes/storage/run
}

step_load() {
    # Two cores do not sustain the renewals of the default number; see the caveats in the manual's performance.md.
    LEASES="${LEASES:-50000}" with_release tests/bench/load/run
    TLS="off on" LOADS="put range" CLIENTS=64 with_release tests/bench/load/run
}

step_instructions() {
    need valgrind valgrind
    with_release tests/bench/instructions/run
}

step_neighbours() {
    with_release tests/bench/neighbours/run
}

step_bursts() {
    with_release tests/bench/bursts/run
}

step_degradation() {
    need strace strace ip iproute2
    with_release tests/bench/degradation/run
}

step_repair() {
    with_release tests/bench/repair/run
}

step_backup() {
    need age-keygen age
    with_release tests/bench/backup/run
    with_release tests/compat/kubernetes/disaster
}

# Tests that are ignored because they take minutes. They run one at a time, because each can saturate two cores or the
# disk, and some have deadlines. Then the model of the bootstrap, with more cases.
step_long() {
    selected_tests --tests -- --ignored --skip upgrade::from_ --skip containers:: --skip in_chromium --test-threads 1
    PROPTEST_CASES=3000 selected_tests --lib bootstrap::model::
}

# The page at /ui and the simulator's timeline.
step_browser() {
    need chromium chromium chromedriver chromium-driver
    selected_tests --test e2e --test sim -- --ignored in_chromium
}

# The test builds the image with `make image`.
step_containers() {
    selected_tests --test e2e -- --ignored containers::
}

# `cargo test` ran the first 2,000 seeds. For a release, set SWEEP_START to a range that has never been swept.
step_sweep() {
    local start="${SWEEP_START:-2000}" seeds="${SWEEP_SEEDS:-20000}"
    # 90 minutes per 20,000 seeds.
    local limit=$((5400 * ((seeds + 19999) / 20000)))
    cargo build --profile dist --locked --package sim
    timeout --foreground "$limit" "$CARGO_TARGET_DIR/dist/sim" sweep --seeds "$start..$((start + seeds))" --jobs "$(nproc)"
    # A seed must give the same run in both builds, or reports could not be reproduced.
    SIM_SEEDS=200 SIM_BINARY="$CARGO_TARGET_DIR/dist/sim" selected_tests --test sim seeds_are_clean_and_deterministic
}

# Each plan of sim/corpus must fail with its bugs, and all other planted bugs must compile. They are built in a
# directory of their own, so that no other step can use them.
step_corpus() {
    env -u CARGO_TARGET_DIR MUTANT_DIR="$CARGO_TARGET_DIR/mutants" MUTANT_JOBS="$(nproc)" sim/mutants/run --corpus
    env -u CARGO_TARGET_DIR MUTANT_DIR="$CARGO_TARGET_DIR/mutants" tests/docs/manual/failing-seed
}
