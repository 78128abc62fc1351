#!/usr/bin/env bash
# Builds fuzz targets, runs them one after another, each from its corpus, and prints a summary.
#
#   fuzz/campaign.sh [SECONDS [LAYER | TARGET]...]
#
# SECONDS applies to each target. The default is 60, and 0 means no limit. Without names, all
# targets run. Only the crates that the selected targets test are built.
#
# SHOAL_FUZZ_SANITIZER=none builds without AddressSanitizer. Crashing inputs and logs go to
# fuzz/artifacts. New inputs go to fuzz/grown, from which the next campaign continues.
#
# The summary goes to standard output, and the progress of the build to standard error. The exit
# status is 1 if a target fails, and 2 if the campaign cannot start, as after a build error.
set -euo pipefail
cd "$(dirname "$0")/.."
export RUSTC_BOOTSTRAP=1 CARGO_TERM_COLOR=never

# One line for each target: its layer, its name and its comma-separated features.
table=$(awk -F '"' '
    /^name = / { name = $2 }
    /^path = / { split($2, path, "/") }
    /^required-features = / {
        features = $2
        for (i = 4; i < NF; i += 2) features = features "," $i
        print path[2], name, features
    }' fuzz/Cargo.toml)

usage_error() {
    {
        echo "error: $1"
        echo
        echo "usage: fuzz/campaign.sh [SECONDS [LAYER | TARGET]...]"
        echo
        echo "Layers and their targets:"
        awk '$1 != layer { layer = $1; printf "%s  %s:", (NR > 1 ? "\n" : ""), layer }
            { printf " %s", $2 }
            END { print "" }' <<<"$table"
    } >&2
    exit 2
}

seconds=${1:-60}
shift || true
[[ $seconds =~ ^[0-9]{1,9}$ ]] || usage_error "the duration '$seconds' is not a whole number of seconds"

selected=
for name in "$@"; do
    rows=$(awk -v name="$name" '$1 == name || $2 == name' <<<"$table")
    [ -n "$rows" ] || usage_error "'$name' is neither a layer nor a target"
    selected+=$rows$'\n'
done
# A target that is named both directly and through its layer runs once.
selected=$(awk 'NF && !seen[$2]++' <<<"${selected:-$table}")
# With the same features for all targets, each crate is compiled only once.
features=$(cut -d ' ' -f 3 <<<"$selected" | tr , '\n' | LC_ALL=C sort -u | paste -sd , -)

cargo fuzz --version >/dev/null 2>&1 ||
    usage_error "cargo-fuzz is not installed; run 'cargo install --locked cargo-fuzz'"

build_options=(--sanitizer "${SHOAL_FUZZ_SANITIZER:-address}" --no-default-features --features "$features")
count=$(awk 'END { print NR }' <<<"$selected")

print_duration() {
    local total=$((10#$seconds * count))
    if [ "$total" -eq 0 ]; then
        echo "After the build, each target runs until it fails."
    else
        printf 'After the build, fuzzing takes %d:%02d:%02d (%d x %d s).\n' \
            $((total / 3600)) $((total / 60 % 60)) $((total % 60)) "$count" $((10#$seconds))
    fi
    if grep -q '^node ' <<<"$selected"; then
        echo "The first build of the whole node layer takes about half an hour of CPU time."
    fi
}

build() {
    local target number=0
    while read -r _ target _; do
        echo "Building $target ($((++number)) of $count)"
        if ! cargo fuzz build "${build_options[@]}" "$target" </dev/null; then
            echo "error: cannot build $target, so no target has run; fix the build error above"
            exit 2
        fi
    done <<<"$selected"
}

# Prints the last value of the statistic $1 in the libFuzzer log $2.
statistic() {
    grep -oE "$1 *[0-9]+" "$2" | tail -n 1 | grep -oE '[0-9]+$' || echo 0
}

fuzz() {
    local target=$1
    local options=(-max_total_time="$seconds" -timeout=10 -rss_limit_mb=2048 -print_final_stats=1)
    mkdir -p "fuzz/grown/$target" "fuzz/corpus/$target"
    if [ -f "fuzz/dictionaries/$target.dict" ]; then
        options+=(-dict="$PWD/fuzz/dictionaries/$target.dict")
    fi
    # libFuzzer raises the input length with the number of runs, which takes too long in slow targets.
    case $target in
        coordinator | group | record | sync_set) options+=(-len_control=0 -max_len=200) ;;
        cluster_auth) options+=(-len_control=0 -max_len=800) ;;
        cluster_commands) options+=(-len_control=0 -max_len=4096 -timeout=120) ;;
        combined_run) options+=(-len_control=0 -max_len=400 -timeout=600) ;;
        archive | memory_budget | sentinel | set_aside) options+=(-timeout=120) ;;
        bus_detection | bus_membership | bus_ownership | coordinator_api | record_rules | \
            client_rules | failover_rules | primary_rules | sync_rules | rdb_reader | rdb_writer | \
            resp_values | slot_routing | slot_values) options+=(-len_control=0) ;;
        slot_export) options+=(-len_control=0 -max_len=2048) ;;
    esac
    # These targets keep a Lua state between inputs, so they can be checked for leaks only at exit.
    case $target in
        script_*) options+=(-detect_leaks=0) ;;
    esac
    cargo fuzz run "${build_options[@]}" "$target" \
        "fuzz/grown/$target" "fuzz/corpus/$target" -- "${options[@]}"
}

print_duration >&2
build >&2
mkdir -p fuzz/artifacts
printf '%-18s %12s %10s %8s  %s\n' target executions 'a second' edges result
failed=0
while read -r _ target _; do
    log=fuzz/artifacts/$target.log
    result=sound
    fuzz "$target" </dev/null >"$log" 2>&1 || { result="FAILED: $log" failed=1; }
    printf '%-18s %12s %10s %8s  %s\n' "$target" "$(statistic number_of_executed_units: "$log")" \
        "$(statistic average_exec_per_sec: "$log")" "$(statistic cov: "$log")" "$result"
done <<<"$selected"
exit "$failed"
