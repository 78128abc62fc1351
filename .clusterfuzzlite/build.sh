#!/usr/bin/env bash
# Builds the fuzz targets of all layers below `node`, and copies them with their dictionaries to
# $OUT. The targets of `node` link C code that needs the flags and options of fuzz/campaign.sh.
set -euo pipefail

# One line for each target: its name and its comma-separated features.
targets=$(awk -F '"' '
    /^name = / { name = $2 }
    /^path = / { split($2, path, "/") }
    /^required-features = / && path[2] != "node" {
        features = $2
        for (i = 4; i < NF; i += 2) features = features "," $i
        print name, features
    }' fuzz/Cargo.toml)

while read -r target features; do
    cargo fuzz build --release --debug-assertions --no-default-features --features "$features" \
        "$target" </dev/null
    cp "fuzz/target/x86_64-unknown-linux-gnu/release/$target" "${OUT:?}/"
    if [ -f "fuzz/dictionaries/$target.dict" ]; then
        cp "fuzz/dictionaries/$target.dict" "$OUT/"
    fi
done <<<"$targets"
