# shellcheck shell=bash
# Shared by the steps of .ci/run and the test scripts: how a check installs a tool, and what it does without the tool.

# skip <why>: reports a check that cannot run on this machine. With CI=true that is a failure, and ends the script.
skip() {
    echo "NOT RUN: $1"
    [ "${CI:-}" != true ] || { echo "FAILED: with CI=true no check may be skipped" && exit 1; }
}

# not_run <why>: skips the rest of the script or step.
not_run() {
    skip "$1"
    exit 0
}

# find_published <manifest>: sets $published to a --package flag for each crate of this workspace that goes to crates.io.
find_published() {
    local flags
    flags="$(cargo metadata --manifest-path "$1" --no-deps --format-version 1 --locked |
        jq -er '.packages[] | select(.publish != []) | "--package=" + .name')" || return
    mapfile -t published <<<"$flags"
}

# from_conda <package=version...>: installs the packages in $cache unless they are there, and sets $conda to the folder
# with their binaries. Fails if they cannot be installed.
from_conda() {
    local prefix="$cache/conda-${1%%=*}"
    conda="$prefix/bin"
    mkdir -p "$cache"
    (
        flock 9
        [ "$(cat "$prefix/complete" 2>/dev/null)" != "$*" ] || exit 0
        rm -rf "$prefix"
        timeout --foreground 900 micromamba create --quiet --yes --prefix "$prefix" --override-channels --channel conda-forge "$@" &&
            echo "$*" >"$prefix/complete"
    ) 9>"$prefix.lock"
}

# need_conda <package=version...>: the same, but skips the rest of the script or step if they cannot be installed.
need_conda() {
    from_conda "$@" || not_run "this machine cannot install $1, which needs micromamba and conda-forge"
}

# Adds helm to PATH, and keeps its files in the current directory.
need_helm() {
    need_conda kubernetes-helm=4.2.0
    export PATH="$conda:$PATH" HELM_{CACHE,CONFIG,DATA}_HOME="$PWD/helm-home"
}

repository="$(realpath "$(dirname "${BASH_SOURCE[0]}")/../..")"

# block_after <file> <pattern> <number>: prints the first code block after the given match of the pattern.
block_after() {
    awk -v pattern="$2" -v wanted="$3" '
        !inside && $0 ~ pattern && ++seen == wanted { is_next = 1 }
        is_next && /^ *```/ { if (inside) exit; inside = 1; margin = index($0, "`"); next }
        inside { print substr($0, margin) }
        END { exit !inside }' "$repository/$1"
}

# block <page> <number>: prints a block of the manual, counting those that are marked `tested by`. If there is none, it
# prints a command that fails, because `set -e` ignores the status of a substitution in an argument.
block() {
    block_after "docs/src/$1" '<!-- tested by: ' "$2" || echo "echo 'the manual has no block $*' >&2; exit 1"
}
