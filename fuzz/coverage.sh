#!/usr/bin/env bash
# Reports which code the fuzz targets reach, for each crate and each decoder.
#
#   fuzz/coverage.sh [LAYER]...
#
# The targets run as in the replay tests, so SHOAL_FUZZ_INPUTS=$PWD/fuzz/grown adds the inputs of a
# campaign. Without layers, all targets run. The details are written to fuzz/artifacts/coverage.
#
# The exit status is 1 if a target fails, or if less than SHOAL_COVERAGE_MIN percent (95) of the
# lines in a decoder's entered functions are reached. LLVM_TOOLS can name a directory with the
# llvm-cov and llvm-profdata of the LLVM version that rustc uses.
set -euo pipefail
cd "$(dirname "$0")/.."
export CARGO_TERM_COLOR=never

# Each decoder's layer and directory.
decoders='resp resp/src
gossip gossip/src/wire
gossip gossip/src/nodes_conf
replication replication/aof/src
replication replication/rdb/src
node node/config/src'

[ $# -gt 0 ] || set -- resp slots gossip replication node
host=$(rustc --print host-tuple)
llvm=${LLVM_TOOLS:-$(rustc --print sysroot)/lib/rustlib/$host/bin}
if [ ! -x "$llvm/llvm-cov" ]; then
    echo "llvm-cov is missing: run 'rustup component add llvm-tools', or set LLVM_TOOLS" >&2
    exit 1
fi
out=$PWD/fuzz/artifacts/coverage
rm -rf "$out"
mkdir -p "$out"

# With --target, build scripts are not instrumented.
program=$(RUSTFLAGS=-Cinstrument-coverage cargo test --package shoal-replay --test replay --no-run \
    --no-default-features --features "$*" --target "$host" --target-dir fuzz/coverage \
    --message-format json-render-diagnostics | sed -n 's/.*"executable":"\([^"]*\)".*/\1/p')

# The counters are not atomic, so the targets run on one thread.
status=0
LLVM_PROFILE_FILE=$out/replay.profraw "$program" --test-threads 1 --skip :: >&2 || status=1

"$llvm/llvm-profdata" merge --sparse "$out/replay.profraw" --output "$out/replay.profdata"
report=(--instr-profile "$out/replay.profdata" "$program" --sources)
for layer in "$@"; do report+=("$PWD/$layer"); done
"$llvm/llvm-cov" export --format=lcov "${report[@]}" >"$out/lcov.info"
"$llvm/llvm-cov" show --format=html --show-instantiations=false --output-dir "$out/html" "${report[@]}"

awk -F '[:,]' -v root="$PWD/" -v list="$out/never-entered.txt" -v layers=" $* " \
    -v decoders="${decoders//$'\n'/ }" -v least="${SHOAL_COVERAGE_MIN:-95}" '
    BEGIN {
        words = split(decoders, word, " ")
        for (i = 1; i < words; i += 2) if (index(layers, " " word[i] " ")) decoder[++count] = word[i + 1]
        printf "%-28s %7s %8s %10s %14s\n", "crate", "lines", "reached", "functions", "never entered"
    }
    /^SF:/ {
        file = substr($2, length(root) + 1)
        last = 0
        delete start; delete entered; delete runs
    }
    # A closure counts as a part of the function around it, and a generic function counts once.
    /^FN:/ && $3 !~ /^_RNC|closure/ { start[$3] = $2; entered[$2] += 0 }
    /^FNDA:/ && $2 > 0 && $3 in start { entered[start[$3]] = 1 }
    /^DA:/ { runs[$2] = $3; last = $2 }
    /^end_of_record/ && match(file, /\/src\//) {
        crate = substr(file, 1, RSTART - 1)
        if (!(crate in lines)) order[++crates] = crate
        is_inside = 0
        for (line = 1; line <= last; line++) {
            getline text <file
            if (line in entered) {
                is_inside = entered[line]
                functions[crate]++
                if (!is_inside) { never[crate]++; sub(/^ +/, "", text); print file ":" line ": " text >list }
            }
            if (!(line in runs)) continue
            lines[crate]++
            reached[crate] += runs[line] > 0
            for (i = 1; is_inside && i <= count; i++)
                if (index(file, decoder[i]) == 1) { inside[i]++; inside_reached[i] += runs[line] > 0 }
        }
        close(file)
    }
    END {
        for (i = 1; i <= crates; i++) {
            crate = order[i]
            printf "%-28s %7d %7.1f%% %10d %14d\n", crate, lines[crate], 100 * reached[crate] / lines[crate],
                functions[crate], never[crate]
        }
        printf "\n%-28s %7s %8s\n", "entered functions of decoder", "lines", "reached"
        for (i = 1; i <= count; i++) {
            share = inside[i] ? 100 * inside_reached[i] / inside[i] : 0
            printf "%-28s %7d %7.1f%%\n", decoder[i], inside[i], share
            if (share < least) failed = 1
        }
        exit failed
    }' "$out/lcov.info" || status=1
echo "See $out/never-entered.txt and $out/html/index.html."
exit "$status"
