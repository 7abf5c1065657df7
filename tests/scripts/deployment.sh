#!/usr/bin/env bash
# Tests the files in docs/deploy with the programs that read them. It starts containers, lets
# systemd check and run the unit, and checks the manifest with the schemas of Kubernetes. If a
# program is missing on this machine, the script says so and skips that part.
#
#   tests/scripts/deployment.sh target/dist/phalanx
set -euo pipefail
cd "$(dirname "$0")/../.."
binary=$(realpath "$1")

tests/scripts/containers.py "$binary"
tests/scripts/systemd.py "$binary"

unit=docs/deploy/systemd/phalanx-broker.service
if command -v systemd-analyze >/dev/null; then
    # systemd looks for the binary at the path in the unit, so a copy of the unit gets the present
    # path.
    copy=target/phalanx-broker.service
    sed "s|/usr/local/bin/phalanx|$binary|" "$unit" >"$copy"
    output=$(systemd-analyze verify "$copy" 2>&1) || { echo "$output"; exit 1; }
    # systemd before version 254 does not know growing intervals. It ignores both keys, and prints a
    # warning.
    output=$(grep -vE "Unknown key (name )?'Restart(Steps|MaxDelaySec)'" <<<"$output" || true)
    [ -z "$output" ] || { echo "$output"; exit 1; }
    echo "systemd finds nothing wrong with $unit"
else
    echo "skipped: $unit needs the program systemd-analyze"
fi

manifest=docs/deploy/kubernetes/phalanx.yaml
venv=target/kubernetes-validate
if [ ! -x "$venv/bin/kubernetes-validate" ]; then
    { python3 -m venv "$venv" && "$venv/bin/pip" install --quiet kubernetes-validate; } >/dev/null 2>&1 || true
fi
if [ -x "$venv/bin/kubernetes-validate" ]; then
    # Kubernetes has no schemas for cert-manager's kinds.
    "$venv/bin/kubernetes-validate" "$manifest" 2>&1 | grep -v "Couldn't find schema for kind .* cert-manager.io" |
        { ! grep -v " passed for resource "; } || exit 1
    echo "Kubernetes' schemas find nothing wrong with $manifest"
else
    echo "skipped: $manifest needs the program kubernetes-validate"
fi
