"""Kubernetes clusters for the test to run on, either started locally or supplied by the user."""

import contextlib
import json
import os
import secrets
import shutil
import signal
import subprocess
import time
from pathlib import Path

NODE_IP = "10.244.0.1"
CGROUPS = Path("/sys/fs/cgroup")
CONDA_PACKAGES = ["kubernetes-server=1.34", "kubernetes-client=1.34", "etcd", "coredns", "cni-plugins"]


class Unavailable(Exception):
    """Raised when this machine can't run the test. The message names the missing prerequisite."""


def run(*command, check=True, **options):
    """Runs a command and returns its stdout."""
    result = subprocess.run([str(part) for part in command], capture_output=True, text=True, **options)
    if check and result.returncode != 0:
        raise RuntimeError(f"{' '.join(map(str, command))}: {result.stdout}{result.stderr}")
    return result.stdout


def wait_until(what, check, timeout=240):
    """Retries `check` until it stops raising, and returns its result."""
    deadline = time.monotonic() + timeout
    while True:
        try:
            return check()
        except (AssertionError, RuntimeError, OSError) as error:
            if time.monotonic() > deadline:
                raise SystemExit(f"timed out after {timeout} s waiting for {what}: {error}") from None
        time.sleep(1)


class NamedCluster:
    """An existing cluster, identified by its kubectl context. The image must already be available on it."""

    can_freeze = False

    def __init__(self, context):
        self.kubectl = ["kubectl", "--context", context]


class LocalCluster:
    """A single-node cluster that runs in its own Linux namespaces, with no route to other machines."""

    can_freeze = True

    def __init__(self, work):
        self.programs = work / "programs"
        self.state = work / "state"
        self.cgroups = []
        self.unshare = None
        paths = ["conda/bin", "debian/usr/bin", "debian/usr/sbin"]
        self.path = ":".join([*(str(self.programs / path) for path in paths), os.environ["PATH"]])

    def install(self):
        if os.geteuid() != 0 or not (CGROUPS / "memory").is_dir():
            raise Unavailable("root and cgroup v1")
        if not (shutil.which("micromamba") and shutil.which("apt-get")):
            raise Unavailable("a machine with micromamba and apt")
        try:
            if not (self.programs / "conda/bin/kubelet").exists():
                prefix = self.programs / "conda"
                run("micromamba", "create", "-y", "-p", prefix, "-c", "conda-forge", *CONDA_PACKAGES)
            if not (self.programs / "debian/usr/sbin/runc").exists():
                # Unpack the packages instead of installing them, which would start a service.
                run("apt-get", "update")
                run("apt-get", "download", "containerd", "runc", cwd=self.programs)
                for package in sorted(self.programs.glob("*.deb")):
                    run("dpkg-deb", "--extract", package, self.programs / "debian")
                    package.unlink()
        except (RuntimeError, OSError) as error:
            raise Unavailable(f"the program kubelet and related tools, which failed to install: {error}") from None

    @contextlib.contextmanager
    def running(self, image, archive):
        """Starts the cluster, imports the images in `archive`, and stops the cluster on exit."""
        try:
            self.configure(image)
            self.start()
            ready = ["wait", "--for=condition=Ready", "node/node", "--timeout=1s"]
            wait_until("the node to become ready", lambda: run(*self.kubectl, *ready))
            run(*self.on_node, "ctr", "--namespace", "k8s.io", "images", "import", archive)
            yield self
        finally:
            self.stop()

    def start(self):
        # Nest the new cgroups under the caller's so that its limits still apply.
        for line in Path("/proc/self/cgroup").read_text().splitlines():
            _, hierarchy, path = line.split(":", 2)
            parent = CGROUPS / (hierarchy.removeprefix("name=") or "unified") / path.lstrip("/")
            if parent.is_dir():
                cgroup = parent / f"phalanx-kubernetes-{os.getpid()}"
                cgroup.mkdir()
                self.cgroups.append(cgroup)
                if hierarchy == "cpuset":
                    for name in ["cpuset.cpus", "cpuset.mems"]:
                        (cgroup / name).write_text((parent / name).read_text())

        def enter_cgroups():
            for cgroup in self.cgroups:
                (cgroup / "cgroup.procs").write_text("0")

        namespaces = ["--net", "--mount", "--uts", "--pid"]
        with open(self.state / "node.log", "w") as log:
            self.unshare = subprocess.Popen(
                ["setpriv", "--pdeathsig", "KILL", "unshare", *namespaces, "--ipc", "--cgroup"]
                + ["--mount-proc", "--kill-child", Path(__file__).with_name("node.sh"), NODE_IP],
                cwd=self.state,
                env={"PATH": self.path, "HOME": str(self.state)},
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                preexec_fn=enter_cgroups,
            )
        init = wait_until("the node to start", lambda: run("pgrep", "-P", self.unshare.pid).strip(), 10)
        self.on_node = ["nsenter", "--target", init, *namespaces]
        self.on_node += ["env", "-i", f"PATH={self.path}", f"HOME={self.state}"]
        self.kubectl = [*self.on_node, "kubectl", "--kubeconfig", str(self.state / "kubeconfig")]

    def stop(self):
        if self.unshare:
            self.unshare.send_signal(signal.SIGKILL)
            self.unshare.wait()
        for cgroup in self.cgroups:
            remove = ["find", cgroup, "-depth", "-type", "d", "-delete"]
            wait_until("all processes to exit", lambda: run(*remove), 60)

    def freeze_newest_broker(self):
        run(*self.on_node, "pkill", "-STOP", "--newest", "--full", "^phalanx broker")

    def disconnect(self, address):
        """Takes down the link of the pod with this address, as if its machine had been lost."""
        for line in run(*self.on_node, "ip", "netns", "list").splitlines():
            in_pod = [*self.on_node, "ip", "-netns", line.split()[0]]
            if f" {address}/" in run(*in_pod, "address", check=False):
                return run(*in_pod, "link", "set", "eth0", "down")
        raise RuntimeError(f"no pod has the address {address}")

    def configure(self, image):
        shutil.rmtree(self.state, ignore_errors=True)
        self.state.mkdir(mode=0o700)
        (self.state / "cni").mkdir()
        run(
            *["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=kubernetes"],
            *["-addext", f"subjectAltName=IP:{NODE_IP}", "-keyout", "server.key", "-out", "server.crt"],
            cwd=self.state,
        )
        token = secrets.token_hex(16)
        server = {"server": f"https://{NODE_IP}:6443", "certificate-authority": f"{self.state}/server.crt"}
        addresses = {
            "type": "host-local",
            "ranges": [[{"subnet": "10.244.0.0/24", "gateway": NODE_IP}]],
            "routes": [{"dst": "0.0.0.0/0", "gw": NODE_IP}],
        }
        files = {
            "tokens.csv": f"{token},test,test,system:masters\n",
            "kubeconfig": {
                "apiVersion": "v1",
                "kind": "Config",
                "clusters": [{"name": "test", "cluster": server}],
                "users": [{"name": "test", "user": {"token": token}}],
                "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
                "current-context": "test",
            },
            "kubelet.json": KUBELET | {"oomScoreAdj": int(Path("/proc/self/oom_score_adj").read_text())},
            "containerd.toml": CONTAINERD.format(image=image, programs=self.programs, state=self.state),
            "cni/pods.conflist": {
                "cniVersion": "1.0.0",
                "name": "pods",
                "plugins": [{"type": "bridge", "bridge": "cni0", "ipam": addresses}],
            },
            "Corefile": COREFILE.format(address=NODE_IP, state=self.state),
        }
        for name, content in files.items():
            (self.state / name).write_text(content if isinstance(content, str) else json.dumps(content))


KUBELET = {
    "apiVersion": "kubelet.config.k8s.io/v1beta1",
    "kind": "KubeletConfiguration",
    "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}},
    "authorization": {"mode": "AlwaysAllow"},
    "clusterDNS": [NODE_IP],
    "clusterDomain": "cluster.local",
    "containerRuntimeEndpoint": "unix:///run/containerd/containerd.sock",
    "resolvConf": "",
    "volumePluginDir": "/var/lib/volume-plugins",
    # Keep the kubelet from interfering with the host.
    "cgroupsPerQOS": False,
    "enforceNodeAllocatable": [],
    "evictionHard": {"memory.available": "0%"},
    "failSwapOn": False,
    "imageGCHighThresholdPercent": 100,
    "localStorageCapacityIsolation": False,
    "makeIPTablesUtilChains": False,
    "protectKernelDefaults": True,
}

CONTAINERD = """\
version = 2
disabled_plugins = ["io.containerd.internal.v1.opt", "io.containerd.snapshotter.v1.aufs"]
[plugins."io.containerd.grpc.v1.cri"]
disable_apparmor = true
restrict_oom_score_adj = true
sandbox_image = "{image}"
[plugins."io.containerd.grpc.v1.cri".cni]
bin_dir = "{programs}/conda/lib/cni"
conf_dir = "{state}/cni"
"""

# Cache DNS answers for 30 s, matching kubeadm's default configuration.
COREFILE = """\
cluster.local {{
    bind {address}
    kubernetes {{
        kubeconfig {state}/kubeconfig test
        ttl 30
    }}
    cache 30
    loadbalance
}}
. {{
    bind {address}
    template ANY ANY {{
        rcode NXDOMAIN
    }}
}}
"""
