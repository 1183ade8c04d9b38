# shellcheck shell=bash
# For the scripts that get programs from conda-forge. Read it after lib.sh.

# need_conda <package> <version> [flags of micromamba...]: sets $conda to a folder with the programs of the package.
need_conda() {
    install_once "conda-$1" "$1 $2, which needs micromamba and conda-forge" \
        timeout 900 micromamba create --quiet --yes --prefix ./prefix --override-channels --channel conda-forge "$1=$2" "${@:3}"
    conda="$cache/conda-$1/prefix/bin"
}
