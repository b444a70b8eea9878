name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  # Together these jobs are .ci/run all, which a house rule checks. They use no cache, so that they do not evict the gate's.
  all:
    strategy:
      fail-fast: false
      matrix:
        include:
          - steps: build test demo readme home
          - steps: system
          - steps: race_virtual
          - steps: race_real
          - steps: lint lint_rest platforms
          - steps: s3 alerts dashboard browser deploy ingress manual
          - steps: adapter hashiraft hashicorp
          - steps: bench ssh table peers
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    # .ci/run installs Debian's packages as root, and its tests create namespaces, mounts and TUN devices.
    container:
      image: golang:1.27-bookworm
      options: --privileged --init
    defaults:
      run:
        shell: bash
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the tests build earlier releases from the history
          persist-credentials: false
      - name: Let root use the runner's checkout
        run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - name: Install micromamba
        uses: mamba-org/setup-micromamba@v3
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - run: .ci/run all ${{ matrix.steps }}

  govulncheck:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          check-latest: true # the standard library is checked too
          cache: false
      - run: make vulncheck
