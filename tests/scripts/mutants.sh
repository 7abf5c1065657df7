#!/usr/bin/env bash
# Runs mutation tests of the packages phalanx-gossip and phalanx-protocol. These change the code in
# small ways, and report each change that no test notices.
#
#   tests/scripts/mutants.sh         the lines that the last 20 commits have changed, for at most three minutes
#   tests/scripts/mutants.sh BASE    the lines that have changed since this commit, to the end
#   tests/scripts/mutants.sh all     every line, which takes many hours
#
# A missed mutant is a hint, not an error, because some mutants behave like the original.
# The order is random, so that each run within the limit tests other mutants.
# cargo-mutants comes from crates.io. Its installation counts towards the limit. If the time is up before it is complete, the next
# run goes on with what is in target/.
set -euo pipefail
cd "$(dirname "$0")/../.."
commits=20

lines=()
limit=0 # none
if [ "${1:-}" != all ]; then
    # A shallow clone may have fewer commits.
    known=$(git rev-list --first-parent --count HEAD)
    base=${1:-HEAD~$((known > commits ? commits : known - 1))}
    [ -n "${1:-}" ] || limit=180
    mkdir -p target
    # The list covers all code, because git must see both places of a moved file to know that it is
    # unchanged.
    git diff --find-renames=40% -l5000 "$base" -- src >target/changed.diff
    lines=(--in-diff target/changed.diff)
fi

if ! command -v cargo-mutants >/dev/null; then
    echo "installing cargo-mutants"
    # This builds without optimisation, because the program only starts cargo.
    timeout "$limit" cargo install cargo-mutants --locked --debug --target-dir target/cargo-mutants >/dev/null 2>&1 || {
        echo "skipped: mutants needs the program cargo-mutants, which could not be installed in time"
        exit 0
    }
    # At least one second must be left, because 0 means no limit.
    [ "$limit" = 0 ] || limit=$((limit > SECONDS ? limit - SECONDS : 1))
fi

# The mutants are built from a copy of the sources, with the dependencies that are already built.
# The unchanged code is not tested first, because the other tests do that.
status=0
RUST_BACKTRACE=0 CARGO_TARGET_DIR=$PWD/target CARGO_INCREMENTAL=1 timeout --signal INT --kill-after 10 "$limit" \
    cargo mutants --package phalanx-gossip --package phalanx-protocol --output target --baseline skip --shuffle "${lines[@]}" || status=$?

count() { cat "target/mutants.out/$1.txt" 2>/dev/null | wc -l; }
echo "mutants that the tests notice: $(($(count caught) + $(count timeout))); that no test notices: $(count missed); not viable: $(count unviable)"
sed 's/^/MISSED /' target/mutants.out/missed.txt 2>/dev/null || true
case $status in
0 | 2 | 3) ;; # All were tested. Some were missed, or ran for too long.
124 | 130 | 137) echo "the time is up: the other mutants were not tested" ;;
*) exit "$status" ;;
esac
