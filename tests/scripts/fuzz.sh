#!/usr/bin/env bash
# Fuzzes all code that parses untrusted input. The targets are listed in `fuzz/src/lib.rs`.
#
#   tests/scripts/fuzz.sh SECONDS            run every target for SECONDS each
#   tests/scripts/fuzz.sh SECONDS TARGET     run a single target (libFuzzer only)
#
# Runs shorter than a minute work on stable Rust, and feed each target its corpus along with random
# mutations of it. Longer runs use libFuzzer for coverage-guided fuzzing, which is skipped unless a
# nightly toolchain is installed. libFuzzer saves failing inputs in fuzz/artifacts. Copy them to
# fuzz/corpus so that future runs cover them.
set -euo pipefail
cd "$(dirname "$0")/../.."
seconds=${1:?"expected a duration in seconds"}
# Allow inputs as large as the first data a peer can send, so that the timeout catches code with
# superlinear running time.
limits=(-max_len=65536 -timeout=20 -rss_limit_mb=1024)

# Including an example selects the same features as `cargo test`, so only the fuzz targets need compiling.
cargo build --quiet --profile test --workspace --exclude replicated_kv --bin phalanx-fuzz --example embed
if [ "$seconds" -lt 60 ]; then
    exec target/debug/phalanx-fuzz "$seconds"
fi
target/debug/phalanx-fuzz

if ! cargo +nightly --version >/dev/null 2>&1; then
    echo "skipped: libFuzzer needs a nightly compiler (rustup toolchain install nightly)"
    exit 0
fi
if ! command -v cargo-fuzz >/dev/null; then
    echo "installing cargo-fuzz"
    cargo install cargo-fuzz --locked --debug --target-dir target/cargo-fuzz >/dev/null 2>&1 || {
        echo "skipped: libFuzzer needs the program cargo-fuzz"
        exit 0
    }
fi
for target in ${2:-$(cargo +nightly fuzz list)}; do
    echo "fuzzing $target for $seconds s"
    # Few of the generated inputs are worth keeping, so write them to a temporary directory.
    found=$(mktemp -d)
    code=0
    # We have no unsafe code, so there's no point in running a sanitizer.
    cargo +nightly fuzz run --features libfuzzer --target-dir target/fuzz --sanitizer none "$target" "$found" "fuzz/corpus/$target" -- \
        "${limits[@]}" -max_total_time="$seconds" -print_final_stats=1 2>"$found.log" || code=$?
    [ $code = 0 ] || { tail -n 50 "$found.log"; exit 1; }
    grep -E 'number_of_executed_units' "$found.log"
    rm -r "$found" "$found.log"
done
