#!/usr/bin/env bash
# Fuzzes every decoder for a while, guided by coverage, on a stable compiler.
#
#   scripts/fuzz.sh [SECONDS [TARGET...]]     60 seconds a target, and all targets, unless told otherwise
#
#   STRONGROOM_FUZZ_SEED     what inputs are drawn from: 1 unless given, so that a check of one commit says the same
#                            twice, as far as time allows; 0 draws a new one, for whoever hunts
#   STRONGROOM_FUZZ_KEEP=1   after a run of all targets without a finding, replace fuzz/corpus.tar.xz with the minimised corpus
#
# It starts from the corpus that fuzz/corpus.py writes. An input that breaks a target is left in fuzz/artifacts/ and
# printed as base64; given as the only argument to the program it runs again.

set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../fuzz"

readonly SECONDS_EACH=${1:-60}
shift || true
HOST=$(rustc -vV | sed -n 's/^host: //p')
readonly HOST
# What `cargo fuzz` passes too, short of the sanitizers, which only a nightly compiler has.
readonly COUNTERS="-Cpasses=sancov-module -Cllvm-args=-sanitizer-coverage-level=4 \
-Cllvm-args=-sanitizer-coverage-inline-8bit-counters -Cllvm-args=-sanitizer-coverage-pc-table \
-Cllvm-args=-sanitizer-coverage-trace-compares"

scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT

# With a target named, flags hold for it alone and not for build scripts.
RUSTFLAGS="$COUNTERS" cargo build --quiet --profile fuzz --locked --target "$HOST" --package strongroom-fuzz --features libfuzzer
readonly PROGRAM="${CARGO_TARGET_DIR:-../target}/$HOST/fuzz/strongroom-fuzz"

targets=("$@")
((${#targets[@]})) || mapfile -t targets < <(sed -n 's/^    ("\([a-z-]*\)", .*/\1/p' src/targets.rs)

python3 -B corpus.py "$scratch/corpus"

run() {
    local target=$1
    mkdir -p artifacts "$scratch/corpus/$target"
    if STRONGROOM_FUZZ_TARGET=$target "$PROGRAM" "$scratch/corpus/$target" "$scratch/corpus/seeds" \
        -seed="${STRONGROOM_FUZZ_SEED:-1}" -max_total_time="$SECONDS_EACH" -max_len=65536 -rss_limit_mb=2048 -timeout=20 \
        -artifact_prefix="artifacts/$target-" >"$scratch/$target.log" 2>&1; then
        sed -n "s/^Done \([0-9]*\) runs.*/fuzz $target: \1 inputs/p" "$scratch/$target.log"
    else
        grep -v '^#' "$scratch/$target.log" | tail -n 60
        grep -A2 'panicked at' "$scratch/$target.log" >"$scratch/$target.failed"
        sed -n 's/^SUMMARY: //p; s/^Base64: /input, as base64: /p' "$scratch/$target.log" >>"$scratch/$target.failed"
        return 1
    fi
}

# As many at a time as there are processors.
failed=0
running=0
for target in "${targets[@]}"; do
    if ((running >= $(nproc))); then
        wait -n || failed=1
        running=$((running - 1))
    fi
    run "$target" &
    running=$((running + 1))
done
while ((running)); do
    wait -n || failed=1
    running=$((running - 1))
done
# Last, since reports of other checks may keep only the end.
for report in "$scratch"/*.failed; do
    [[ ! -e $report ]] || sed "s/^/fuzz $(basename "$report" .failed) FAILED: /" "$report"
done
if ((failed == 0 && $# == 0)) && [[ ${STRONGROOM_FUZZ_KEEP-} == 1 ]]; then
    for target in "${targets[@]}"; do
        mkdir -p "$scratch/minimised/$target"
        STRONGROOM_FUZZ_TARGET=$target "$PROGRAM" -merge=1 -use_counters=0 "$scratch/minimised/$target" "$scratch/corpus/$target" 2>/dev/null
    done
    tar --create --xz --file corpus.tar.xz --sort=name --owner=0 --group=0 --numeric-owner --mtime=@0 \
        --directory "$scratch/minimised" "${targets[@]}"
fi
exit "$failed"
