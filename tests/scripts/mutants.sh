#!/usr/bin/env bash
# Runs mutation tests, making small changes to the code and reporting any that the package's unit
# tests fail to catch. The first three forms cover phalanx-common, phalanx-gossip and phalanx-protocol.
#
#   tests/scripts/mutants.sh                 mutate lines changed in the last 20 commits, for up to three minutes
#   tests/scripts/mutants.sh BASE            mutate lines changed since BASE, with no time limit
#   tests/scripts/mutants.sh all             mutate everything (takes many hours)
#   tests/scripts/mutants.sh admission SEED  test a sample of 80 mutants in the admission checks
#
# Missed mutants don't fail the run, since some behave exactly like the original code. Mutants are
# shuffled so that each time-limited run covers a different sample.
#
# cargo-mutants is installed from crates.io if necessary, which counts towards the time limit. If the
# installation times out, the next run resumes from the partial build in target/.
set -euo pipefail
cd "$(dirname "$0")/../.."
commits=20
sample_size=80
admission_files=(
    src/protocol/links/{handshake,local_identity}.rs
    src/protocol/join/{incoming,outgoing}.rs
    src/protocol/datagrams.rs
    src/protocol/crypto/{mac,replay,token}.rs
    src/protocol/identities/{authorize,records}.rs
    src/trust/verify/*.rs
)
# Without optimisation, these tests take most of the time, so the sample runs without them.
slow_tests=(change_log_drops extreme_values forged_record_sequences joiner_catches_up owner_returns thousand_nodes)

# Prints a sample of the mutants listed on stdin. They are ranked by a hash that leaves out line
# numbers, so a seed keeps selecting mostly the same mutants as the code changes.
sample() {
    awk -F: '{ key = $0; sub(/:[0-9]+:[0-9]+/, "", key); print key " " ++seen[key] "\t" $0 }' |
        while IFS=$'\t' read -r key mutant; do
            case $mutant in
            *": delete field "*) echo "0 $mutant" ;; # cargo-mutants 27 runs these whatever --re says.
            *) echo "$(git hash-object --stdin <<<"$1 $key") $mutant" ;;
            esac
        done | LC_ALL=C sort | sed -n "1,${sample_size}s/^[^ ]* //p"
}

mkdir -p target
selection=(--package phalanx-common --package phalanx-gossip --package phalanx-protocol --shuffle)
limit=0 # none
if [ "${1:-}" != all ] && [ "${1:-}" != admission ]; then
    # A shallow clone may have fewer commits.
    known=$(git rev-list --first-parent --count HEAD)
    base=${1:-HEAD~$((known > commits ? commits : known - 1))}
    [ -n "${1:-}" ] || limit=180
    # Diff all of src, since git can only detect a rename if it sees both the old and the new path.
    git diff --find-renames=40% -l5000 "$base" -- src >target/changed.diff
    selection+=(--in-diff target/changed.diff)
fi

if ! command -v cargo-mutants >/dev/null; then
    echo "installing cargo-mutants"
    # A debug build is fast enough, as cargo-mutants does little besides running cargo.
    timeout "$limit" cargo install cargo-mutants --locked --debug --target-dir target/cargo-mutants >/dev/null 2>&1 || {
        echo "skipped: mutants needs the program cargo-mutants, which could not be installed in time"
        exit 0
    }
    # Leave at least one second, since 0 would disable the timeout.
    [ "$limit" = 0 ] || limit=$((limit > SECONDS ? limit - SECONDS : 1))
fi

if [ "${1:-}" = admission ]; then
    seed=${2:?pass a seed, such as 1}
    selection=(--package phalanx-protocol --package phalanx-trust "${admission_files[@]/#/--file=}")
    cargo mutants "${selection[@]}" --list | sample "$seed" >target/sample.txt
    while read -r pattern; do
        selection+=("--re=^$pattern\$")
    done < <(sed 's/[][\\.+*?(){}|^$]/\\&/g' target/sample.txt)
    selection+=(-- -- "${slow_tests[@]/#/--skip=}")
fi

# Mutants are built from a copy of the source tree, reusing the dependencies already in target/. We
# skip the baseline run because the regular test suite covers the unmodified code.
status=0
RUST_BACKTRACE=0 CARGO_TARGET_DIR=$PWD/target CARGO_INCREMENTAL=1 timeout --signal INT --kill-after 10 "$limit" \
    cargo mutants --output target --baseline skip "${selection[@]}" || status=$?

count() { cat "target/mutants.out/$1.txt" 2>/dev/null | wc -l; }
echo "mutants: $(($(count caught) + $(count timeout))) caught, $(count missed) missed, $(count unviable) unviable"
sed 's/^/MISSED /' target/mutants.out/missed.txt 2>/dev/null || true
case $status in
0 | 2 | 3) ;; # Every mutant was tested, though some may have been missed or timed out.
124 | 130 | 137) echo "time limit reached; the remaining mutants were not tested" ;;
*) exit "$status" ;;
esac
