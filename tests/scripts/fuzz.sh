#!/usr/bin/env bash
# Runs random bytes through all code that reads untrusted input. `fuzz/src/lib.rs` lists the
# targets.
#
#   tests/scripts/fuzz.sh SECONDS            all targets, each for this time
#   tests/scripts/fuzz.sh SECONDS TARGET     one target
#
# For less than a minute, the stable compiler runs them with their kept inputs and with changed
# copies of these. From a minute on, libFuzzer looks for inputs that reach new code. It needs a
# nightly compiler. Without one, this script says so. If libFuzzer breaks a target, the input is
# kept in fuzz/artifacts. Add it to fuzz/corpus, so that later runs try it too.
set -euo pipefail
cd "$(dirname "$0")/../.."
seconds=${1:?"how many seconds?"}
# An input is as long as the first bytes of a peer can be. Therefore the time limit finds code whose
# work grows faster than its input.
limits=(-max_len=65536 -timeout=20 -rss_limit_mb=1024)

# With an example, the features are those of `cargo test`, so that only the targets must be built.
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
    echo "$target, for $seconds s"
    # New inputs go into a separate folder, because only a few of them are kept.
    found=$(mktemp -d)
    code=0
    # A sanitizer is useless, because there is no unsafe code.
    cargo +nightly fuzz run --features libfuzzer --target-dir target/fuzz --sanitizer none "$target" "$found" "fuzz/corpus/$target" -- \
        "${limits[@]}" -max_total_time="$seconds" -print_final_stats=1 2>"$found.log" || code=$?
    [ $code = 0 ] || { tail -n 50 "$found.log"; exit 1; }
    grep -E 'number_of_executed_units' "$found.log"
    rm -r "$found" "$found.log"
done
