#!/usr/bin/env bash
# Type-checks the whole workspace for other platforms, including tests, examples and benchmarks.
# Nothing is linked or run, so each target only needs its standard library, not a C cross-compiler.
#
#   tests/scripts/cross.sh [TARGET...]
set -euo pipefail
cd "$(dirname "$0")/../.."

targets=("$@")
[ $# -gt 0 ] || targets=(aarch64-apple-darwin x86_64-pc-windows-msvc aarch64-unknown-linux-gnu)

# Use a separate target directory, since the empty C libraries we leave in it would break a real build.
export CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-$PWD/target}/cross
mkdir -p "$CARGO_TARGET_DIR"
export TARGET_CC=$CARGO_TARGET_DIR/touch-outputs
export TARGET_CXX=$TARGET_CC TARGET_AR=$TARGET_CC
cat >"$TARGET_CC" <<'END'
#!/bin/sh
# Stands in for the C and C++ compilers and the archiver in build scripts by creating empty output files.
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
