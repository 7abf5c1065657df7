#!/usr/bin/env bash
# Tests the files in docs/deploy with the real tools: starts the containers, verifies and runs the
# systemd unit, and validates the manifest against the Kubernetes schemas. Any check whose tool isn't
# installed is reported as skipped.
#
#   tests/scripts/deployment.sh target/dist/phalanx
set -euo pipefail
cd "$(dirname "$0")/../.."
binary=$(realpath "$1")

tests/scripts/containers.py "$binary"
tests/scripts/systemd.py "$binary"

unit=docs/deploy/systemd/phalanx-broker.service
if command -v systemd-analyze >/dev/null; then
    # systemd checks that the binary exists, so verify a copy of the unit that points at our build.
    copy=target/phalanx-broker.service
    sed "s|/usr/local/bin/phalanx|$binary|g" "$unit" >"$copy"
    output=$(systemd-analyze verify "$copy" 2>&1) || { echo "$output"; exit 1; }
    # Restart backoff was added in systemd 254. Older versions ignore these two keys with a warning.
    output=$(grep -vE "Unknown key (name )?'Restart(Steps|MaxDelaySec)'" <<<"$output" || true)
    [ -z "$output" ] || { echo "$output"; exit 1; }
    echo "$unit passed systemd-analyze verify"
else
    echo "skipped: $unit needs the program systemd-analyze"
fi

manifest=docs/deploy/kubernetes/phalanx.yaml
venv=target/kubernetes-validate
if [ ! -x "$venv/bin/kubernetes-validate" ]; then
    { python3 -m venv "$venv" && "$venv/bin/pip" install --quiet kubernetes-validate; } >/dev/null 2>&1 || true
fi
if [ -x "$venv/bin/kubernetes-validate" ]; then
    # The Kubernetes schemas don't cover cert-manager's custom resources.
    "$venv/bin/kubernetes-validate" "$manifest" 2>&1 | grep -v "Couldn't find schema for kind .* cert-manager.io" |
        { ! grep -v " passed for resource "; } || exit 1
    echo "$manifest matches the Kubernetes schemas"
else
    echo "skipped: $manifest needs the program kubernetes-validate"
fi
