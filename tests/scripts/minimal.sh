#!/usr/bin/env bash
# Runs a command as in a slim container: as the user nobody, with only Debian's essential programs,
# Rust and the linker, without IPv6, and with 1,024 open files. It fails if the command leaves a
# process behind.
#
#   tests/scripts/minimal.sh cargo test
#
# Build the tests first, because there is no network, and Cargo's registry cannot be written. If
# this machine cannot make such an environment, the script says so and runs the command as it is.
set -euo pipefail
script=$(realpath "$0")
cd "$(dirname "$script")/../.."

if [ $$ != 1 ]; then
    if ! command -v dpkg-query >/dev/null; then
        echo "skipped: the minimal environment needs Debian or a descendant"
    elif [ "$(id -u)" != 0 ] || ! unshare --mount --net true; then
        echo "skipped: the minimal environment needs the permission to make namespaces"
    else
        root=$(mktemp -d)
        owner=$(stat -c %u:%g target/debug)
        trap 'rmdir "$root"; chown -R "$owner" target/debug' EXIT
        chown -R nobody target/debug
        unshare --mount --net --pid --kill-child "$script" "$root" "$@"
        exit
    fi
    exec "$@"
fi

# This is process 1 of new namespaces, so all mounts and processes end with it.
root=$1
shift
ip link set lo up
if [ -d /proc/sys/net/ipv6 ]; then
    echo 1 >/proc/sys/net/ipv6/conf/all/disable_ipv6
fi

# Cargo rebuilds everything whose path changes, so the new root has the same paths. It also lets
# nobody reach them below a private home folder.
sysroot=$(rustc --print sysroot)
cargo_home=${CARGO_HOME:-$HOME/.cargo}
mount -t tmpfs -o mode=755 tmpfs "$root"
mkdir -m 1777 "$root/tmp"
umask 022
for directory in /dev /etc /lib /lib64 /sys /usr "$sysroot" "$cargo_home" "$PWD"; do
    [ ! -d "$directory" ] || mount --mkdir --rbind "$directory" "$root$directory"
done
mount --mkdir -t proc proc "$root/proc"

# Some tests clear the environment, so a short PATH would not hide the other programs from them.
programs=$root/bin
mkdir "$programs"
mapfile -t essential < <(dpkg-query -Wf '${Essential} ${binary:Package}\n' | sed -n 's/^yes //p')
dpkg-query -L "${essential[@]}" | grep -E '^(/usr)?/s?bin/.' | xargs cp --force --dereference -t "$programs"
for program in cc ld; do
    cp --dereference "$(command -v $program)" "$programs"
done
for directory in /usr/bin /usr/sbin /usr/local/bin /usr/local/sbin; do
    mount --bind "$programs" "$root$directory"
done

ulimit -n 1024
mapfile -t settings < <(env | grep -E '^(CARGO|PHALANX|RUST_|RUSTFLAGS)')
chroot --userspec=65534:65534 --groups= "$root" env -i --chdir="$PWD" "${settings[@]}" \
    PATH="$sysroot/bin:/usr/bin" HOME=/tmp CARGO_HOME="$cargo_home" CARGO_NET_OFFLINE=true "$@"

# A process that a test has just killed needs a moment to end.
for _ in $(seq 50); do
    processes=("$root"/proc/[0-9]*)
    [ ${#processes[@]} -gt 1 ] || exit 0
    sleep 0.1
done
echo "error: these processes are left behind:" >&2
for process in "${processes[@]:1}"; do
    tr '\0' ' ' <"$process/cmdline" >&2
    echo >&2
done
exit 1
