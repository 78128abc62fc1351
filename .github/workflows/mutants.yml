name: Mutants

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 2 * * 0"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.event_name == 'pull_request' && github.ref || github.run_id }}
  cancel-in-progress: true

jobs:
  # A push or a pull request selects the patches of the changed files, and other events select all.
  select:
    runs-on: ubuntu-latest
    timeout-minutes: 10
    outputs:
      parts: ${{ steps.select.outputs.parts }}
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
          persist-credentials: false
      - id: select
        name: Divide the patches among jobs
        shell: bash
        env:
          BASE: ${{ github.event.pull_request.base.sha || github.event.before }}
          # A patch usually takes a minute or two, but a search that it fails can take much longer.
          PATCHES_PER_JOB: 20
        run: |
          options=(--list)
          # The base of a forced push may no longer exist.
          if [ -n "$BASE" ] && git cat-file -e "$BASE^{commit}"; then
            options+=(--changed "$BASE")
          fi
          parts=$(fuzz/mutants/run "${options[@]}" | xargs -r -n "$PATCHES_PER_JOB" |
            jq --compact-output --raw-input --null-input '[inputs]')
          echo "parts=$parts" >>"$GITHUB_OUTPUT"

  run:
    name: part ${{ strategy.job-index }}
    needs: select
    if: needs.select.outputs.parts != '[]'
    strategy:
      fail-fast: false
      matrix:
        patches: ${{ fromJSON(needs.select.outputs.parts) }}
    runs-on: ubuntu-latest
    timeout-minutes: 240
    container:
      image: rust:1.100-bookworm
      options: --init
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - name: Check that the tests detect each patch
        env:
          PATCHES: ${{ matrix.patches }}
        run: |
          git config --global --add safe.directory '*'
          echo "$PATCHES" | xargs fuzz/mutants/run
