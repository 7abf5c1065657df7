#!/usr/bin/env bash
# Runs a single-node Kubernetes cluster. cluster.py starts this script as PID 1 in new namespaces, from
# the directory containing the configuration files. When it exits, all of its processes, mounts and
# network interfaces go with it.
set -euo pipefail
[ $$ = 1 ] || { echo "this script must be started by cluster.py" >&2; exit 2; }
address=$1

for directory in /run /var/lib /var/log; do
    mount -t tmpfs -o mode=755 tmpfs "$directory"
done

# Remount sysfs so that it only shows our own interfaces and cgroups.
umount --recursive /sys
mount -t sysfs -o ro sysfs /sys
mount -t tmpfs -o mode=755 tmpfs /sys/fs/cgroup
for hierarchy in $(cut -d: -f2 /proc/self/cgroup); do
    target=/sys/fs/cgroup/${hierarchy#name=}
    mkdir "$target"
    [[ $hierarchy != name=* ]] || hierarchy=none,$hierarchy
    mount -t cgroup -o "$hierarchy" cgroup "$target"
done
if grep -q '^0::' /proc/self/cgroup; then
    mkdir /sys/fs/cgroup/unified
    mount -t cgroup2 cgroup2 /sys/fs/cgroup/unified
fi

# The kubelet insists on sysctl values that would affect the whole machine, so fake them with regular
# files. Only the sysctls belonging to our network namespace stay writable.
mount --bind /proc/sys /proc/sys
mount --bind /proc/sys/net /proc/sys/net
mount -o remount,bind,ro /proc/sys
while read -r setting value; do
    file=$(mktemp -p /run)
    echo "$value" >"$file"
    mount --bind "$file" "/proc/sys/$setting"
done <<'END'
kernel/keys/root_maxbytes 25000000
kernel/keys/root_maxkeys 1000000
kernel/panic 10
kernel/panic_on_oops 1
vm/overcommit_memory 1
vm/panic_on_oom 0
END
mount --make-rshared /

hostname node
ip -batch - <<END
link set lo up
link add cni0 address 02:00:00:00:00:01 type bridge
address add $address/24 dev cni0
link set cni0 up
END

daemon() { "$@" >"$1.log" 2>&1 & }

daemon containerd --config containerd.toml
daemon etcd --data-dir /var/lib/etcd
daemon kube-apiserver --advertise-address "$address" --etcd-servers http://127.0.0.1:2379 \
    --authorization-mode RBAC --token-auth-file tokens.csv \
    --tls-cert-file server.crt --tls-private-key-file server.key \
    --service-account-issuer test --service-account-key-file server.key \
    --service-account-signing-key-file server.key --service-cluster-ip-range 10.96.0.0/24 \
    --kubelet-preferred-address-types InternalIP
until kubectl --kubeconfig kubeconfig get --raw /readyz >/dev/null 2>&1; do sleep 1; done
controller=(--kubeconfig kubeconfig --leader-elect=false --secure-port 0)
daemon kube-controller-manager "${controller[@]}" --root-ca-file server.crt \
    --flex-volume-plugin-dir /var/lib/volume-plugins
daemon kube-scheduler "${controller[@]}"
daemon kubelet --kubeconfig kubeconfig --config kubelet.json --node-ip "$address"
daemon coredns -conf Corefile
wait
