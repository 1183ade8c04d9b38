name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: write
  packages: write

jobs:
  release:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    defaults:
      run:
        shell: bash
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - name: Check the tag
        run: |
          version="$(make --silent version)"
          if [ "$GITHUB_REF_NAME" != "v$version" ]; then
            echo "the tag is $GITHUB_REF_NAME, but Cargo.toml has the version $version" >&2
            exit 1
          fi
          echo "IMAGE=ghcr.io/${GITHUB_REPOSITORY,,}:$version" >>"$GITHUB_ENV"
      - name: Install the tools
        run: |
          rustup update stable --no-self-update
          cargo install cargo-deb --version 3.8.0 --locked
      # A binary needs a C library at least as new as the one that it was built with.
      - name: Build the Debian package's binary on Debian 12
        run: |
          docker run --rm --volume "$PWD:/source" --workdir /source --env RUSTFLAGS= --env SOURCE_COMMIT="$GITHUB_SHA" \
            rust:bookworm cargo build --locked --package quorate-server --profile dist --target-dir bookworm
      - name: Build the packages
        run: make release IMAGE="$IMAGE" BINARY=bookworm/dist/quorate
      - name: Publish the packages
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          docker push "$IMAGE"
          gh release create "$GITHUB_REF_NAME" --verify-tag --repo "$GITHUB_REPOSITORY" \
            --notes "The changes are listed in $GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME/CHANGELOG.md" \
            target/packages/release/*
