#!/usr/bin/env bash
# Fuzzes all code that parses untrusted input. The targets are listed in `fuzz/src/lib.rs`.
#
#   tests/scripts/fuzz.sh SECONDS            run every target for SECONDS each
#   tests/scripts/fuzz.sh SECONDS TARGET     run a single target (libFuzzer only)
#
# Runs shorter than a minute feed each target its corpus along with random mutations of it. Longer
# runs use libFuzzer for coverage-guided fuzzing, which requires a C++ compiler. libFuzzer saves
# failing inputs in fuzz/artifacts. Copy them to fuzz/corpus so that future runs cover them.
set -euo pipefail
cd "$(dirname "$0")/../.."
seconds=${1:?"expected a duration in seconds"}
# Allow inputs as large as the first data a peer can send, so that the timeout catches code with
# superlinear running time.
limits=(-max_len=65536 -timeout=20 -rss_limit_mb=1024)

# Including an example selects the same features as `cargo test`, so only the fuzz targets need compiling.
cargo build --quiet --profile test --workspace --exclude replicated_kv --example mutate --example embed
if [ "$seconds" -lt 60 ]; then
    exec target/debug/examples/mutate "$seconds"
fi
target/debug/examples/mutate

# Naming the target keeps the instrumentation out of build scripts. We have no unsafe code, so
# there's no need for a sanitizer, which would require nightly Rust.
host=$(rustc --print host-tuple)
coverage=(level=4 inline-8bit-counters pc-table trace-compares)
RUSTFLAGS="-Cdebug-assertions -Ccodegen-units=1 -Cpasses=sancov-module ${coverage[*]/#/-Cllvm-args=-sanitizer-coverage-}" \
    cargo build --quiet --release --target "$host" --target-dir target/fuzz \
    --package phalanx-fuzz --features libfuzzer --example libfuzzer
for target in ${2:-$(ls fuzz/corpus)}; do
    echo "fuzzing $target for $seconds s"
    mkdir -p "fuzz/artifacts/$target"
    # Few of the generated inputs are worth keeping, so write them to a temporary directory.
    found=$(mktemp -d)
    PHALANX_FUZZ_TARGET=$target "target/fuzz/$host/release/examples/libfuzzer" "$found" "fuzz/corpus/$target" \
        "${limits[@]}" -artifact_prefix="fuzz/artifacts/$target/" -max_total_time="$seconds" -print_final_stats=1 \
        2>"$found.log" || { tail -n 50 "$found.log"; exit 1; }
    grep -E 'number_of_executed_units' "$found.log"
    rm -r "$found" "$found.log"
done
