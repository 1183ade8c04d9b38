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

# build_go_test <folder of unpack_go> <import path> <output>: packages below ./src take precedence over unpacked ones.
build_go_test() {
    local go=("$1"/usr/lib/go-1.*/bin/go)
    export GOROOT="${go[0]%/bin/go}" GOPATH="$PWD:$1/usr/share/gocode" GOCACHE="$cache/go-objects"
    export GO111MODULE=off GOTOOLCHAIN=local CGO_ENABLED=0 XDG_CONFIG_HOME="$PWD/config"
    "${go[0]}" telemetry off
    # Unoptimised, for a shorter build: the tests mostly wait for other processes.
    "${go[0]}" test -c -vet=off -trimpath -gcflags=all='-N -l' -ldflags='-s -w' -o "$3" "$2"
}
