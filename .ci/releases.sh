# shellcheck shell=bash
# Checks against earlier releases: rolling upgrades, and the public Rust API.

latest_release=dd2b5f45e7a42546c5b29818ec22f85f973a0a20
# The other releases from which a cluster can be upgraded node by node.
older_releases=(
    3feb57240fd3cd0617c8881128870254237a06eb
    0780322eff3ba02be64be6f3beaa461601d5de5e
    07010118b4b4c166851fdeaeb2f042fc8301e137
)

# unpack_release <commit>: sets $source to a checkout of the release, outside this tree and its cargo configuration.
unpack_release() {
    git cat-file -e "$1" 2>/dev/null || timeout 60 git fetch --quiet origin "$1" ||
        not_run "this clone does not have the release $1, and cannot fetch it"
    source="$(mktemp -d -p "$scratch")"
    git archive "$1" | tar -x -C "$source"
}

# build_release <commit> <binary>
build_release() {
    local built="$CARGO_TARGET_DIR/debug" target="$CARGO_TARGET_DIR/releases/build" package flags=()
    unpack_release "$1"
    # Reuse the dependencies that have not changed since the release.
    rm -rf "$target" && mkdir -p "$target/debug/build"
    find "$built/build" -mindepth 1 -maxdepth 1 ! -name 'quorate*' ! -name sim ! -name e2e-tests \
        -exec cp -at "$target/debug/build" {} +
    # Cargo reuses a dependency only if its profile is the same. Every release's manifest ends with its profiles.
    sed -i '/^\[profile\./,$d' "$source/Cargo.toml"
    sed -n '/^\[profile\./,$p' Cargo.toml >>"$source/Cargo.toml"
    # Optimising the release's own code would take longer than the tests. Unlike today's code, it has debug assertions.
    for package in quorate quorate-core quorate-kv quorate-store quorate-server; do
        flags+=("--config=profile.dev.package.$package."{opt-level=0,debug-assertions=true})
    done
    # This builds the binary with the features that its dependencies have in the tests.
    (cd "$source" && cargo test --no-run --workspace --test process --locked --target-dir "$target" "${flags[@]}")
    mv "$target/debug/quorate" "$2"
    rm -rf "$target"
}

# need_released_binary <commit>: sets $released to the binary of this release.
need_released_binary() {
    released="$CARGO_TARGET_DIR/releases/quorate-${1:0:7}"
    need_test_binary
    [ -x "$released" ] || build_release "$1" "$released"
}

# upgrade_from <commit>: runs the tests in tests/e2e/tests/upgrade that name this release. They run one at a time,
# because each saturates two cores, and some limit the pause in writes.
upgrade_from() {
    export E2E_RELEASES="$CARGO_TARGET_DIR/releases"
    need_released_binary "$1"
    E2E_QUORATE="$quorate" selected_tests --test e2e -- --ignored --test-threads 1 "upgrade::from_${1:0:7}"
}

# describe_api <directory>: writes rustdoc's JSON for each published crate of the workspace in the current directory.
describe_api() {
    local target="$CARGO_TARGET_DIR/semver"
    find_published Cargo.toml
    # Only the dependencies are shared. Cargo would treat our crates from the other commit as fresh.
    rm -rf "$target"/debug/build/quorate* "$target/doc"
    RUSTC_BOOTSTRAP=1 RUSTDOCFLAGS="--cfg madsim -Z unstable-options --output-format json --document-private-items \
        --document-hidden-items --cap-lints allow" cargo doc --quiet --lib --no-deps --locked --target-dir "$target" "${published[@]}"
    mv "$target/doc" "$1"
}

# reexports <rustdoc JSON>: prints the public re-exports of other crates' items, which cargo-semver-checks misses.
reexports() {
    jq -r '.index as $items
        | def walk($path):
            $items[.inner.module.items[] | tostring] | select(.visibility == "public")
            | if .inner.module then walk("\($path)::\(.name)")
              elif .inner.use and $items[.inner.use.id | tostring] == null then
                "\($path)::\(if .inner.use.is_glob then "* of \(.inner.use.source)" else .inner.use.name end)"
              else empty end;
        $items[.root | tostring] | walk(.name)' "$1" | sort -u
}

# compare_api <commit>: fails if a library crate breaks a program that was written against this release.
compare_api() {
    local crate old new status=0
    need jq jq
    from_crates cargo-semver-checks 0.51.0
    unpack_release "$1"
    (cd "$source" && describe_api "$scratch/api-old")
    describe_api "$scratch/api-new"
    for old in "$scratch"/api-old/*.json; do
        crate="$(basename "$old" .json)" new="$scratch/api-new/$crate.json"
        echo "-- $crate"
        cargo-semver-checks semver-checks --release-type minor --baseline-rustdoc "$old" --current-rustdoc "$new" || status=1
        reexports "$old" >"$scratch/reexports-old"
        reexports "$new" >"$scratch/reexports-new"
        if comm -23 "$scratch"/reexports-{old,new} | sed 's/^/FAILED: no longer exported: /' | grep .; then status=1; fi
    done
    return "$status"
}
