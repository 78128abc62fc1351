name: ClusterFuzzLite

on:
  pull_request:
    paths:
      - .clusterfuzzlite/**
      - fuzz/**
      - gossip/**
      - replication/**
      - resp/**
      - slots/**
  schedule:
    - cron: "17 9 * * *"
    # This run prunes the corpora. One run cannot upload two artifacts with the same name.
    - cron: "17 7 * * 0"
  workflow_dispatch:

# The corpora are artifacts of earlier runs, which each run downloads.
permissions:
  actions: read
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  fuzz:
    runs-on: ubuntu-latest
    timeout-minutes: 180
    steps:
      - uses: google/clusterfuzzlite/actions/build_fuzzers@v1
        with:
          language: rust
          github-token: ${{ secrets.GITHUB_TOKEN }}
      # The image lacks the committed corpora, because .dockerignore excludes them.
      - uses: actions/checkout@v4
        with:
          path: seeds
          sparse-checkout: fuzz/corpus
          persist-credentials: false
      - name: Add the committed corpora
        run: |
          for corpus in seeds/fuzz/corpus/*; do
            target=build-out/${corpus##*/}
            if [ -f "$target" ]; then
              sudo zip -qjr "${target}_seed_corpus.zip" "$corpus"
            fi
          done
      - uses: google/clusterfuzzlite/actions/run_fuzzers@v1
        with:
          language: rust
          github-token: ${{ secrets.GITHUB_TOKEN }}
          mode: >-
            ${{ github.event_name == 'pull_request' && 'code-change'
            || github.event.schedule == '17 7 * * 0' && 'prune' || 'batch' }}
          fuzz-seconds: ${{ github.event_name == 'pull_request' && 600 || 3600 }}
