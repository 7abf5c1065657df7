#!/usr/bin/env bash
# Runs a command in an environment resembling a slim container, and fails if it leaves any processes
# behind. The command runs as `nobody`, with IPv6 disabled, a limit of 1,024 open files, and nothing
# installed but Debian's essential programs, Rust and a linker.
#
#   tests/scripts/minimal.sh cargo test
#
# Build the tests first, since there is no network access and Cargo's registry isn't writable. If the
# environment can't be set up on this machine, the script reports a skip and runs the command directly.
set -euo pipefail
script=$(realpath "$0")
cd "$(dirname "$script")/../.."

if [ $$ != 1 ]; then
    if ! command -v dpkg-query >/dev/null; then
        echo "skipped: the minimal environment needs a Debian-based system"
    elif [ "$(id -u)" != 0 ] || ! unshare --mount --net true; then
        echo "skipped: the minimal environment needs permission to create namespaces"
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

# From here on we are PID 1 in new namespaces, so all mounts and processes disappear when we exit.
root=$1
shift
ip link set lo up
if [ -d /proc/sys/net/ipv6 ]; then
    echo 1 >/proc/sys/net/ipv6/conf/all/disable_ipv6
fi

# Keep the same paths inside the new root, or Cargo would rebuild everything. Mounting the
# directories also makes them accessible to the `nobody` user when they live under a private
# home directory.
sysroot=$(rustc --print sysroot)
cargo_home=${CARGO_HOME:-$HOME/.cargo}
mount -t tmpfs -o mode=755 tmpfs "$root"
mkdir -m 1777 "$root/tmp"
umask 022
for directory in /dev /etc /lib /lib64 /sys /usr "$sysroot" "$cargo_home" "$PWD"; do
    [ ! -d "$directory" ] || mount --mkdir --rbind "$directory" "$root$directory"
done
mount --mkdir -t proc proc "$root/proc"

# Restricting PATH isn't enough to hide other programs, because some tests clear the environment.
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
