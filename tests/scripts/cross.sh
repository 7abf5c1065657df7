#!/usr/bin/env bash
# Type-checks all packages, with their tests, examples and benchmarks, for other systems.
# Nothing is linked or run, so a target needs its standard library, but no C compiler.
#
#   tests/scripts/cross.sh [TARGET...]
set -euo pipefail
cd "$(dirname "$0")/../.."

targets=("$@")
[ $# -gt 0 ] || targets=(aarch64-apple-darwin x86_64-pc-windows-msvc aarch64-unknown-linux-gnu)

# The C libraries in this folder are empty, so no other build may use it.
export CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-$PWD/target}/cross
mkdir -p "$CARGO_TARGET_DIR"
export TARGET_CC=$CARGO_TARGET_DIR/touch-outputs
export TARGET_AR=$TARGET_CC
cat >"$TARGET_CC" <<'END'
#!/bin/sh
# Replaces the C compiler and the archiver in build scripts. It only creates their output files.
while [ $# -gt 0 ]; do
    case $1 in
    -o) touch "$2" ;;
    -Fo*) touch "${1#-Fo}" ;;
    -out:*) touch "${1#-out:}" ;;
    *.a) touch "$1" ;;
    esac
    shift
done
END
chmod +x "$TARGET_CC"

for target in "${targets[@]}"; do
    [ -d "$(rustc --print target-libdir --target "$target")" ] || rustup target add "$target"
    cargo check --locked --workspace --all-targets --keep-going --target "$target"
    echo "checked $target"
done
