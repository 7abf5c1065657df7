#!/usr/bin/env bash
# Runs a command in this repository on current Debian stable, using the host's Rust toolchain.
#
#   tests/scripts/debian.sh cargo test
#
# Requires root and debootstrap. The first run installs a minimal system with a C compiler, openssl
# and tcpdump into DEBIAN_ROOT (target/debian/root by default), and later runs reuse it. Delete that
# directory to pick up a newer release. Build output goes to target/debian/target.
set -euo pipefail
script=$(realpath "$0")
cd "$(dirname "$script")/../.."
root=$(realpath --canonicalize-missing "${DEBIAN_ROOT:-target/debian/root}")

if [ $$ != 1 ]; then
    : "${1:?expected a command, such as cargo test}"
    if [ "$(id -u)" != 0 ] || ! command -v debootstrap >/dev/null; then
        echo "error: running on Debian stable requires root and debootstrap" >&2
        exit 1
    fi
    # Fetching on the host means that the chroot needs no CA certificates or proxy settings.
    cargo fetch --quiet --locked
    exec unshare --mount --propagation private --pid --kill-child "$script" "$@"
fi

# From here on we are PID 1 of a new namespace. The host never sees our mounts, so deleting the root
# can't reach through them. When we exit, the mounts disappear along with every process.
umask 022
if [ ! -f "$root/etc/debian_version" ]; then
    # On other distributions nothing matches, which leaves the choice to debootstrap.
    # shellcheck disable=SC2016 # apt expands the field.
    mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Origin: Debian' 'Label: Debian' | sed -n 1p) || true
    echo "installing Debian stable into $root"
    # An interrupted installation must not be mistaken for a complete one.
    rm -rf --one-file-system "$root.partial"
    mkdir -p "$root.partial"
    log=$(debootstrap --variant=minbase --include=gcc,libc6-dev,openssl,tcpdump \
        stable "$root.partial" ${mirror:+"${mirror%/}"} 2>&1) || { echo "$log" >&2; exit 1; }
    mv --no-target-directory "$root.partial" "$root"
fi

cp /etc/hosts /etc/resolv.conf "$root/etc"
mkdir -p target/debian/target
mount --rbind /dev "$root/dev"
mount --rbind /sys "$root/sys"
mount -t proc proc "$root/proc"
mount --mkdir --bind "$(rustc --print sysroot)" "$root/opt/rust"
mount --mkdir --bind "${CARGO_HOME:-$HOME/.cargo}" "$root/opt/cargo"
mount --mkdir --bind . "$root/opt/phalanx"
mount --bind target/debian/target "$root/opt/phalanx/target"

chroot "$root" /usr/bin/env -i --chdir=/opt/phalanx HOME=/root PATH=/opt/rust/bin:/usr/sbin:/usr/bin \
    CARGO_HOME=/opt/cargo CARGO_NET_OFFLINE=true "$@"
