#!/usr/bin/env bash
# Runs a command in a fresh copy of the working tree, under the awkward conditions that a newcomer
# might have, and fails if it leaves any processes behind.
#
#   tests/scripts/minimal.sh cargo test
#
# The copy has a space in its path and uses Cargo's new build layout. The README's variables are
# exported, and the proxy is dead.
#
# Given root on Debian, the system also resembles a slim container. The command runs as `nobody`,
# with IPv6 disabled, a limit of 1,024 open files, and nothing installed but the essential programs,
# Rust, a C compiler, curl and openssl. Otherwise, the script reports that it skipped this part.
set -euo pipefail
script=$(realpath "$0")

if [ $$ != 1 ]; then
    cd "$(dirname "$script")/../.."
    cargo fetch --quiet --locked
    scratch=$(mktemp -d)
    trap 'rm -rf "$scratch"' EXIT
    mkdir "$scratch/fresh copy" "$scratch/root"
    tar -c --exclude=./.git --exclude=./target . | tar -x -C "$scratch/fresh copy"
    cd "$scratch/fresh copy"

    unset CARGO_TARGET_DIR CARGO_BUILD_BUILD_DIR no_proxy NO_PROXY
    mapfile -t variables < <(sed -n 's/^export //p' README.md)
    variables+=({http_proxy,https_proxy,HTTPS_PROXY,ALL_PROXY}"=http://127.0.0.1:9")
    # The new layout is the default from Cargo 1.100.
    variables+=(RUSTC_BOOTSTRAP=1 CARGO_UNSTABLE_BUILD_DIR_NEW_LAYOUT=true)
    set -- env "${variables[@]}" "$@"

    if ! command -v dpkg-query >/dev/null; then
        echo "skipped: the minimal environment needs a Debian-based system"
    elif [ "$(id -u)" != 0 ] || ! unshare --mount --net true; then
        echo "skipped: the minimal environment needs permission to create namespaces"
    else
        chown -R nobody .
        set -- unshare --mount --net --pid --kill-child "$script" "$scratch/root" "$@"
    fi
    "$@"
    exit
fi

# From here on we are PID 1 in new namespaces, so all mounts and processes disappear when we exit.
root=$1
shift
ip link set lo up
if [ -d /proc/sys/net/ipv6 ]; then
    echo 1 >/proc/sys/net/ipv6/conf/all/disable_ipv6
fi

# Mounting the directories makes them accessible to `nobody` even if their parents are private.
sysroot=$(rustc --print sysroot)
cargo_home=${CARGO_HOME:-$HOME/.cargo}
mount -t tmpfs -o mode=755 tmpfs "$root"
mkdir -m 1777 "$root/tmp"
umask 022
for directory in /dev /etc /lib /lib64 /sys /usr "$sysroot" "$cargo_home" "$PWD"; do
    [ ! -d "$directory" ] || mount --mkdir --rbind "$directory" "$root$directory"
done
mount --mkdir -t proc proc "$root/proc"

# Some crates ship files that only their owner can read, so `nobody` gets its own copy.
cp -r "$cargo_home/registry/src" "$root/crates"
chown -R nobody "$root/crates"
mount --bind "$root/crates" "$root$cargo_home/registry/src"

# Hide all other programs.
programs=$root/bin
mkdir "$programs"
mapfile -t essential < <(dpkg-query -Wf '${Essential} ${binary:Package}\n' | sed -n 's/^yes //p')
dpkg-query -L "${essential[@]}" | grep -E '^(/usr)?/s?bin/.' | xargs cp --force --dereference -t "$programs"
for program in ar as cc curl ld openssl; do
    cp --dereference "$(command -v $program)" "$programs"
done
for directory in /usr/bin /usr/sbin /usr/local/bin /usr/local/sbin; do
    mount --bind "$programs" "$root$directory"
done

ulimit -n 1024
mapfile -t settings < <(env | grep -E '^(CARGO|PHALANX|RUST_|RUSTFLAGS)')
chroot --userspec=65534:65534 --groups= "$root" env -i --chdir="$PWD" "${settings[@]}" \
    PATH="$sysroot/bin:/usr/bin" HOME=/tmp CARGO_HOME="$cargo_home" "$@"

# Give any processes that were just killed a moment to exit.
for _ in $(seq 50); do
    processes=("$root"/proc/[0-9]*)
    [ ${#processes[@]} -gt 1 ] || exit 0
    sleep 0.1
done
echo "error: the command left these processes running:" >&2
for process in "${processes[@]:1}"; do
    tr '\0' ' ' <"$process/cmdline" >&2
    echo >&2
done
exit 1
