#!/usr/bin/env bash
# Rolls three brokers from one binary to another and back, with and without TLS. It follows
# docs/howto/rolling-restart.md. It fails if a broker does not get the metadata of all others after a
# restart, or if one reports a suspicion or a violation of the protocol.
#
#   tests/scripts/upgrade.sh OLD_BINARY NEW_BINARY
set -euo pipefail
old=$(realpath "${1:?which old binary?}")
new=$(realpath "${2:?which new binary?}")
folder=$(mktemp -d)
# Each broker has a port for the cluster and one for its management, below the ephemeral ports.
base=${PHALANX_BASE_PORT:-$((20000 + $$ % 1000 * 6))}
pids=()

finish() {
    local code=$?
    [ ${#pids[@]} = 0 ] || kill "${pids[@]}" 2>/dev/null || true
    wait
    [ $code = 0 ] || tail -n 30 "$folder"/*/*.log >&2
    rm -rf "$folder"
}
trap finish EXIT

admin() { echo "http://127.0.0.1:$((base + 3 + $1))"; }

# Starts the broker $1 with the binary $2.
start() {
    local config=()
    [ "$mode" = plaintext ] || config=(--config "nodes/node$1.yaml")
    ZEEBE_BROKER_CLUSTER_NODEID=$1 \
        ZEEBE_BROKER_CLUSTER_INITIALCONTACTPOINTS=127.0.0.1:$base,127.0.0.1:$((base + 1)) \
        ZEEBE_BROKER_NETWORK_HOST=127.0.0.1 \
        ZEEBE_BROKER_NETWORK_INTERNALAPI_PORT=$((base + $1)) \
        MANAGEMENT_SERVER_PORT=$((base + 3 + $1)) \
        "$2" broker "${config[@]}" 2>>"node$1.log" &
    pids[$1]=$!
    binaries[$1]=$2
}

# Waits until all brokers see each other, and have received new metadata from each other.
check() {
    local n
    round=$((round + 1))
    for n in 0 1 2; do
        "${binaries[n]}" members --admin "$(admin $n)" --until 0=alive,1=alive,2=alive >/dev/null
        "${binaries[n]}" metadata set round "$round" --admin "$(admin $n)" >/dev/null
    done
    for n in 0 1 2; do
        local deadline=$((SECONDS + 60))
        until [ "$("${binaries[n]}" members --admin "$(admin $n)" | grep -c "round=$round")" = 3 ]; do
            [ $SECONDS -lt $deadline ] || { echo "error: broker $n lacks metadata" >&2; exit 1; }
            sleep 0.2
        done
    done
    # Each broker probes both others in this time.
    sleep 3
}

stop() {
    "${binaries[$1]}" leave --admin "$(admin "$1")" >/dev/null
    wait "${pids[$1]}"
    unset "pids[$1]"
}

for mode in plaintext tls; do
    mkdir "$folder/$mode"
    cd "$folder/$mode"
    round=0
    if [ $mode = tls ]; then
        "$old" certs ca authority --name 'Upgrade CA' >/dev/null
        "$old" certs node nodes --ca authority/ca.pem --id 0,1,2 --contact "127.0.0.1:$base" >/dev/null
    fi
    for n in 0 1 2; do start $n "$old"; done
    check
    for binary in "$new" "$old"; do
        for n in 0 1 2; do
            stop $n
            start $n "$binary"
            check
            echo "$mode: broker $n runs $binary"
        done
    done
    for n in 0 1 2; do stop $n; done
    if grep -E 'suspected|ProtocolViolation|ProtocolMismatch|violates' ./*.log; then
        echo "error: the brokers have disturbed each other" >&2
        exit 1
    fi
done
echo "both directions work, with and without TLS"
