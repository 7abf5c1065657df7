#!/usr/bin/env bash
# Builds Phalanx for 64-bit ARM and runs it under QEMU, checking that it simulates exactly like a
# native build of the same code and that the two can share a cluster.
#
#   tests/scripts/arm.sh NATIVE_BINARY
set -euo pipefail
native=$(realpath "${1:?expected the path to the native binary}")
cd "$(dirname "$0")/../.."

target=aarch64-unknown-linux-gnu
folder=target/arm
[ -d "$(rustc --print target-libdir --target $target)" ] || rustup target add $target
CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER=aarch64-linux-gnu-gcc \
    cargo build --locked --package phalanx-cli --target $target --target-dir $folder

# Unlike binfmt_misc, a wrapper works without root.
emulated=$folder/phalanx
cat >$emulated <<END
#!/bin/sh
exec qemu-aarch64 -L /usr/aarch64-linux-gnu "\$(dirname "\$0")/$target/debug/phalanx" "\$@"
END
chmod +x $emulated

scenarios=(
    # With TLS.
    simulations/admission/unknown-authority.yaml
    simulations/attacks/tampered-datagrams.yaml
    simulations/partitions/restart-cut-off-tls.yaml
    simulations/rotation/authority-in-place.yaml
    # Without TLS.
    simulations/basics/host-vanishes.yaml
    simulations/chaos/chaos-small.yaml
    simulations/clocks/wall-clock-jump.yaml
    simulations/links/burst-loss.yaml
    simulations/links/wan-two-zones.yaml
    simulations/slowness/pause-one-long.yaml
)
"$native" simulate --format json --no-shrink "${scenarios[@]}" >$folder/native.json
$emulated simulate --format json --no-shrink "${scenarios[@]}" >$folder/emulated.json
diff $folder/native.json $folder/emulated.json
hashes=$(grep -c trace_hash $folder/emulated.json)
echo "$hashes scenarios have the same trace hash on ARM and $(uname -m)"

# Moving three brokers to ARM one at a time covers every mix of the two builds.
tests/scripts/upgrade.sh "$native" $emulated
