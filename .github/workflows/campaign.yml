name: Campaign

on:
  schedule:
    - cron: "43 1 * * *"
  workflow_dispatch:

permissions:
  contents: read

# Each run continues from the fuzz corpora of the previous one.
concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}

defaults:
  run:
    shell: bash

jobs:
  select:
    runs-on: ubuntu-latest
    timeout-minutes: 10
    outputs:
      steps: ${{ steps.select.outputs.steps }}
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      # The mutants take longer than one job may run, so mutants.yml divides them among several.
      - id: select
        name: List the steps
        run: |
          steps=$(.ci/campaign --list |
            jq --compact-output --raw-input --null-input '[inputs] - ["mutants"]')
          echo "steps=$steps" >>"$GITHUB_OUTPUT"

  run:
    name: ${{ matrix.step }}
    needs: select
    strategy:
      fail-fast: false
      matrix:
        step: ${{ fromJSON(needs.select.outputs.steps) }}
    runs-on: ubuntu-latest
    timeout-minutes: 360
    # Several steps create namespaces and mount file systems. The step `kubernetes` also creates
    # overlay mounts, which cannot be on the container's own overlay.
    container:
      image: rust:1.100-bookworm
      options: --privileged --init
      volumes:
        - /var/tmp
    env:
      STEP: ${{ matrix.step }}
      # The fuzz targets run one after another, and must all fit into the job.
      SECONDS_PER_TARGET: 180
    steps:
      - uses: actions/checkout@v4
        with:
          # The step `kubernetes` checks out earlier releases.
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      - uses: actions/setup-go@v5
        if: matrix.step == 'rueidis'
        with:
          go-version: stable
          cache: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - name: Install the common tools
        run: |
          git config --global --add safe.directory '*'
          apt-get update -qq
          apt-get install -y -qq jq python3-venv redis-tools
          python3 -m venv /opt/python
          echo /opt/python/bin >>"$GITHUB_PATH"
      - name: Install the tools of this step
        run: |
          case $STEP in
            deny | advisories) cargo install --locked cargo-deny ;;
            debian)
              apt-get install -y -qq debootstrap lintian redis-server
              cargo install --locked cargo-deb@3.8.0
              rustup component add llvm-tools
              ;;
            kubernetes)
              .ci/install
              apt-get install -y -qq containerd containernetworking-plugins debootstrap iptables podman runc
              ;;
            readme) cargo install --locked cargo-fuzz ;;
            guide | tests) .ci/install ;;
            reach) rustup component add llvm-tools ;;
            races)
              .ci/install
              rustup component add rust-src
              ;;
            miri) rustup toolchain install nightly --profile minimal --component miri,rust-src ;;
            fuzz)
              cargo install --locked cargo-fuzz@0.13.2
              rustup component add llvm-tools
              ;;
          esac
      - id: corpora
        uses: actions/cache/restore@v4
        if: matrix.step == 'fuzz'
        with:
          path: fuzz/grown
          key: fuzz-grown-${{ github.run_id }}-${{ github.run_attempt }}
          restore-keys: fuzz-grown-
      - run: .ci/campaign "$SECONDS_PER_TARGET" "$STEP"
        # Leaves time to save the corpora.
        timeout-minutes: 330
      - uses: actions/cache/save@v4
        if: always() && steps.corpora.outcome == 'success'
        with:
          path: fuzz/grown
          key: ${{ steps.corpora.outputs.cache-primary-key }}
      - uses: actions/upload-artifact@v4
        if: always() && matrix.step == 'fuzz'
        with:
          name: fuzz-artifacts
          path: fuzz/artifacts
