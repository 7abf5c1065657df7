#!/usr/bin/env bash
# Benchmarks requests competing with a byte stream on a network with 1% packet loss. The benchmark
# runs in its own network namespace, which requires root, iproute2 and nftables.
#
#   benches/peers/lossy.sh               run over both TCP and QUIC (takes five minutes)
#   benches/peers/lossy.sh mixed-quic    run only the named benchmark
set -euo pipefail
cd "$(dirname "$0")"
[ $# -gt 0 ] || set -- mixed-tls mixed-quic

# Build first, since Cargo can't reach the registry from inside the namespace.
cargo bench --bench speed --no-run
unshare --net bash -euc '
    # Disable segmentation offload so that 1,500-byte packets are dropped individually.
    ip link set lo up mtu 1500 gso_max_segs 1
    nft add table inet loss
    nft add chain inet loss input "{ type filter hook input priority 0; }"
    nft add rule inet loss input numgen random mod 100 "<" 1 drop
    cargo bench --offline --bench speed -- "$@"
' lossy "$@"
