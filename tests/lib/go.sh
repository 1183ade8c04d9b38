# shellcheck shell=bash
# Builds other projects' Go tests from Debian's source packages. Source it after harness.sh.

# unpack_go <packages...>: unpacks Go and these libraries of Debian sid, with their dependencies, in the current folder.
unpack_go() {
    local package
    mkdir -p packages/partial && touch packages/status
    # With an empty dpkg status, apt downloads every dependency.
    debian_apt sid install --download-only --no-install-recommends -o Dir::State::status="$PWD/packages/status" \
        -o Dir::Cache::archives="$PWD/packages" "$@" golang-go
    for package in packages/golang-*.deb; do
        case "$package" in
            # Large, and not imported by the tests.
            *-aws-* | *-circl-* | *-lz4-* | *-google-api-* | *-google-cloud-dev* | *-x-tools* | *-gonum-*) ;;
            *) dpkg -x "$package" . ;;
        esac
    done
    rm -rf packages
}

# use_go <folder of unpack_go>: sets $go to the command. Packages below ./src take precedence over unpacked ones.
use_go() {
    go="$(echo "$1"/usr/lib/go-1.*/bin/go)"
    export GOROOT="${go%/bin/go}" GOPATH="$PWD:$1/usr/share/gocode" GOCACHE="$cache/go-objects"
    export GO111MODULE=off GOTOOLCHAIN=local CGO_ENABLED=0 XDG_CONFIG_HOME="$PWD/config"
    "$go" telemetry off
}

# Unoptimised, for a shorter build: the programs mostly wait for other processes.
go_flags=(-trimpath -gcflags=all='-N -l' -ldflags='-s -w')

# build_go_test <folder of unpack_go> <import path> <output>
build_go_test() {
    use_go "$1"
    "$go" test -c -vet=off "${go_flags[@]}" -o "$3" "$2"
}

# build_go_program <folder of unpack_go> <source file> <name>
build_go_program() {
    mkdir -p "src/$3"
    cp "$2" "src/$3"
    # With this file, Go finds packages whose import paths have a major version.
    echo "module $3" >"src/$3/go.mod"
    use_go "$1"
    "$go" build "${go_flags[@]}" -o "$3" "$3"
}
