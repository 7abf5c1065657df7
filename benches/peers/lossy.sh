#!/usr/bin/env bash
# Measures requests beside a stream on a network that loses 1 % of all packets. The benchmark runs in
# a network namespace of its own, so the script needs root, iproute2 and nftables.
#
#   benches/peers/lossy.sh               over TCP and over QUIC, which takes five minutes
#   benches/peers/lossy.sh mixed-quic    only the lines with this name
set -euo pipefail
cd "$(dirname "$0")"
[ $# -gt 0 ] || set -- mixed-tls mixed-quic

# The namespace has no route to a registry, so the benchmark is built before.
cargo bench --bench speed --no-run
unshare --net bash -euc '
    # Without segmentation offload, each packet of 1,500 bytes can be lost alone.
    ip link set lo up mtu 1500 gso_max_segs 1
    nft add table inet loss
    nft add chain inet loss input "{ type filter hook input priority 0; }"
    nft add rule inet loss input numgen random mod 100 "<" 1 drop
    cargo bench --offline --bench speed -- "$@"
' lossy "$@"
