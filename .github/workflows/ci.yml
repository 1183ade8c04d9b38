name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_dispatch:
    inputs:
      steps:
        description: Steps of .ci/run, such as "semver sweep", or none for the default. The groups packages and containers need Docker, which this job lacks.
        required: false

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}-${{ inputs.steps }}
  cancel-in-progress: true

jobs:
  ci:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    # The tests install Debian packages, create namespaces and mount loop devices. GitHub sets CI=true, so none of them may be skipped.
    container:
      image: rust:bookworm
      options: --privileged --init
      volumes:
        - /dev:/dev
    steps:
      - uses: actions/checkout@v4
        with:
          # The upgrade test and the API check build earlier releases.
          fetch-depth: 0
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - name: Run .ci/run
        env:
          STEPS: ${{ inputs.steps }}
        shell: bash
        run: |
          git config --global --add safe.directory "$PWD"
          read -ra steps <<<"${STEPS:+prepare $STEPS}"
          .ci/run "${steps[@]}"
