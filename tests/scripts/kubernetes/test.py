#!/usr/bin/env python3
"""Tests docs/deploy/kubernetes/phalanx.yaml on a real Kubernetes.

    tests/scripts/kubernetes/test.py target/dist/phalanx [SCENARIO...]

By default, it starts a cluster of one node, and builds the image from the Dockerfile. That needs
root, cgroups of version 1, micromamba, apt, and docker or podman. Without them, it says that it is
skipped.

To use another cluster, set PHALANX_KUBE_CONTEXT to its kubectl context, and PHALANX_IMAGE to an
image that its nodes have. The test never uses the current context. It creates a namespace, and
deletes it at the end. The logs of all pods are in target/kubernetes/logs.
"""

import contextlib
import json
import os
import secrets
import shutil
import signal
import subprocess
import sys
import time
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.append(str(Path(__file__).resolve().parents[1]))

import containers
from cluster import LocalCluster, NamedCluster, Unavailable, run, wait_until

WORK = containers.ROOT / "target/kubernetes"
MANIFEST = containers.ROOT / "docs/deploy/kubernetes/phalanx.yaml"
SANDBOX_IMAGE = "localhost/phalanx-sandbox:test"
SIZE = "ZEEBE_BROKER_CLUSTER_CLUSTERSIZE"
CONTACTS = "ZEEBE_BROKER_CLUSTER_INITIALCONTACTPOINTS"


def rolling_restart(brokers):
    brokers.kubectl("rollout", "restart", "statefulset/phalanx")
    brokers.wait_until_formed()


def deleted_pod(brokers):
    brokers.kubectl("delete", "pod", "phalanx-0")
    brokers.wait_until_formed()


def scale_up(brokers):
    brokers.size = 5
    brokers.patch({SIZE: "5"}, replicas=5)
    brokers.wait_until_formed()


def renewed_secret(brokers):
    brokers.write_secret()
    # A change of a pod makes the kubelet update its volumes at once.
    brokers.kubectl("annotate", "pods", "--all", f"renewed={time.time()}", "--overwrite")

    def all_present_new_certificate():
        for name, pod in brokers.pods().items():
            assert any(line.get("is_renewed") for line in read_log(brokers.log_path(pod))), name

    wait_until("all brokers use the new key", all_present_new_certificate)
    brokers.wait_until_formed()


def scale_down(brokers):
    brokers.size = 3
    brokers.patch({SIZE: "3"}, replicas=3)
    brokers.wait_until_formed()


def pod_dns_names(brokers):
    """Camunda's charts advertise the name of the pod, and list all such names as contact points."""
    brokers.patch(
        {
            "POD_NAME": {"fieldRef": {"fieldPath": "metadata.name"}},
            "ZEEBE_BROKER_NETWORK_HOST": "0.0.0.0",
            "ZEEBE_BROKER_NETWORK_ADVERTISEDHOST": "$(POD_NAME).phalanx",
            CONTACTS: ",".join(f"phalanx-{n}.phalanx:26502" for n in range(brokers.size)),
        }
    )
    brokers.wait_until_formed()
    deleted_pod(brokers)


def wrong_contact_point(brokers):
    before = brokers.pods()
    first = f"phalanx-{brokers.size - 1}"
    brokers.patch({CONTACTS: "misspelled:26502"})

    def has_warned():
        pods = brokers.pods()
        assert first in pods, "the pod does not exist"
        warnings = [line for line in read_log(brokers.log_path(pods[first])) if is_warning(line)]
        assert "misspelled" in str(warnings), warnings
        return pods

    pods = wait_until("the first updated pod names the contact point", has_warned)
    assert not is_ready(pods[first]), "a pod with a wrong contact point is ready"
    replaced = [name for name in pods if pods[name]["metadata"]["uid"] != before[name]["metadata"]["uid"]]
    assert replaced == [first], f"the update has replaced {replaced}"
    brokers.kubectl("rollout", "undo", "statefulset/phalanx")
    brokers.kubectl("delete", "pod", first, "--ignore-not-found")
    brokers.wait_until_formed()


def frozen_pod(brokers):
    brokers.cluster.freeze_newest_broker()

    def has_restarted():
        assert any(map(restarts, brokers.pods().values())), "no container has restarted"

    wait_until("the liveness probe restarts the frozen broker", has_restarted)
    brokers.wait_until_formed()


# In ordinary operation, no log has a warning. Deaths and the loss of the majority are warnings.
ORDINARY = [rolling_restart, deleted_pod, scale_up, renewed_secret, scale_down, pod_dns_names]
FAULTS = [wrong_contact_point, frozen_pod]


def main():
    known = {scenario.__name__: scenario for scenario in ORDINARY + FAULTS}
    if len(sys.argv) < 2 or not known.keys() >= set(sys.argv[2:]):
        sys.exit(f"{__doc__}\nScenarios: {' '.join(known)}")
    binary = Path(sys.argv[1]).resolve()
    scenarios = [known[name] for name in sys.argv[2:] or known]
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    failed = []
    try:
        with open_cluster(binary) as (cluster, image), Brokers(cluster, binary) as brokers:

            def first_start(brokers):
                brokers.deploy(image)

            for scenario in [first_start, *scenarios]:
                if scenario is frozen_pod and not cluster.can_freeze:
                    print("skipped: frozen_pod needs access to the processes of the node")
                    continue
                began = time.monotonic()
                scenario(brokers)
                problems = brokers.new_warnings()
                problems += [f"{name} has restarted" for name, pod in brokers.pods().items() if restarts(pod)]
                if problems and scenario not in FAULTS:
                    failed.append(scenario.__name__)
                    print(*problems, sep="\n")
                result = "FAILED" if scenario.__name__ in failed else "ok"
                print(f"{scenario.__name__}: {result} after {time.monotonic() - began:.0f} s", flush=True)
    except Unavailable as missing:
        print(f"skipped: kubernetes needs {missing}")
    if failed:
        sys.exit(f"failed: {', '.join(failed)}")


@contextlib.contextmanager
def open_cluster(binary):
    """Yields a cluster, and the name of the image in it."""
    for directory in ["logs", "keys", "image"]:
        shutil.rmtree(WORK / directory, ignore_errors=True)
        (WORK / directory).mkdir(parents=True)
    if context := os.environ.get("PHALANX_KUBE_CONTEXT"):
        yield NamedCluster(context), os.environ.get("PHALANX_IMAGE") or sys.exit("set PHALANX_IMAGE")
        return
    cluster = LocalCluster(WORK)
    cluster.install()
    engine = containers.find_engine()
    if engine is None:
        raise Unavailable("the program docker or podman")
    engine.build(binary, WORK / "image")
    # Each pod needs a process that holds its namespaces.
    sandbox = f'FROM {containers.IMAGE}\nENTRYPOINT ["sleep", "infinity"]\nCMD []\n'
    run(engine.command, "build", "-t", SANDBOX_IMAGE, "-f", "-", WORK / "keys", input=sandbox)
    archive = WORK / "image/images.tar"
    several = ["--multi-image-archive"] if engine.command == "podman" else []
    run(engine.command, "save", *several, "-o", archive, containers.IMAGE, SANDBOX_IMAGE)
    with cluster.running(SANDBOX_IMAGE, archive):
        archive.unlink()
        yield cluster, containers.IMAGE


class Brokers:
    """The StatefulSet, in a namespace of its own."""

    def __init__(self, cluster, binary):
        self.cluster = cluster
        self.binary = binary
        self.namespace = f"phalanx-test-{secrets.token_hex(4)}"
        self.command = [*cluster.kubectl, "--namespace", self.namespace]
        self.size = 3
        self.followers = {}
        self.reported = set()

    def __enter__(self):
        self.kubectl("create", "namespace", self.namespace)
        return self

    def __exit__(self, *_):
        run(*self.command, "delete", "namespace", self.namespace, "--wait=false", check=False)
        for follower in self.followers.values():
            follower.terminate()
            follower.wait()

    def kubectl(self, *arguments, **options):
        return run(*self.command, *arguments, **options)

    def deploy(self, image):
        """Follows the how-to for a cluster without cert-manager."""
        self.kubectl("label", "namespace", self.namespace, "pod-security.kubernetes.io/enforce=restricted")
        wait_until("the namespace can have pods", lambda: self.kubectl("get", "serviceaccount/default"))
        run(self.binary, "certs", "ca", WORK / "keys/ca")
        self.write_secret()
        manifest = MANIFEST.read_text().split("# A CA for this cluster alone")[0]
        self.kubectl("apply", "-f", "-", input=manifest.replace("image: phalanx:0.1.0", f"image: {image}"))
        self.wait_until_formed()

    def write_secret(self):
        """Issues a certificate for a new key."""
        keys, ca = WORK / "keys" / secrets.token_hex(4), WORK / "keys/ca/ca.pem"
        run(self.binary, "certs", "node", keys, "--ca", ca, "--id", "0", "--cn", "phalanx", "--settings", "none")
        files = {"tls.crt": keys / "node0.pem", "tls.key": keys / "node0.key", "ca.crt": ca}
        secret = {
            "apiVersion": "v1",
            "kind": "Secret",
            "metadata": {"name": "phalanx-certificates"},
            "stringData": {name: path.read_text() for name, path in files.items()},
        }
        self.kubectl("apply", "-f", "-", input=json.dumps(secret))

    def patch(self, variables, **spec):
        """Changes variables and fields of the StatefulSet in one step."""
        env = [
            {"name": name, "value": value, "valueFrom": None}
            if isinstance(value, str)
            else {"name": name, "valueFrom": value}
            for name, value in variables.items()
        ]
        spec["template"] = {"spec": {"containers": [{"name": "phalanx", "env": env}]}}
        self.kubectl("patch", "statefulset/phalanx", "--patch", json.dumps({"spec": spec}))

    def pods(self):
        """Returns the pods by name. It follows the log of each new container, which ends with its pod."""
        pods = json.loads(self.kubectl("get", "pods", "-o", "json"))["items"]
        for pod in pods:
            path = self.log_path(pod)
            if path not in self.followers and "running" in container(pod).get("state", {}):
                with open(path, "w") as log:
                    follow = [*self.command, "logs", "--follow", pod["metadata"]["name"]]
                    self.followers[path] = subprocess.Popen(follow, stdout=log, stderr=subprocess.DEVNULL)
        return {pod["metadata"]["name"]: pod for pod in pods}

    def log_path(self, pod):
        return WORK / "logs" / f"{pod['metadata']['name']}-{pod['metadata']['uid'][:8]}-{restarts(pod)}.log"

    def wait_until_formed(self):
        """Waits until all pods are up to date and ready, and each sees all at their addresses."""

        def is_formed():
            statefulset = json.loads(self.kubectl("get", "statefulset/phalanx", "-o", "json"))
            status = statefulset["status"]
            pods = self.pods()
            assert status.get("observedGeneration") == statefulset["metadata"]["generation"], status
            assert len(pods) == self.size, list(pods)
            for name, pod in pods.items():
                revision = pod["metadata"]["labels"]["controller-revision-hash"]
                assert revision == status["updateRevision"] and is_ready(pod), f"{name} is old or not ready"
            expected = {name.split("-")[-1]: pod["status"]["podIP"] for name, pod in pods.items()}
            for name, pod in pods.items():
                members = json.loads(self.kubectl("exec", name, "--", "phalanx", "members", "--format", "json"))
                alive = [member for member in members if member["state"] == "alive"]
                seen = {member["id"]: member["address"].rsplit(":", 1)[0].strip("[]") for member in alive}
                assert seen == expected, f"{name} sees {seen} instead of {expected}"
                assert read_log(self.log_path(pod)), f"the log of {name} is empty"

        wait_until(f"{self.size} brokers form a cluster", is_formed, 400)

    def new_warnings(self):
        lines = [(path, line) for path in self.followers for line in read_log(path) if is_warning(line)]
        warnings = {f"{path.stem}: {json.dumps(line)}" for path, line in lines} - self.reported
        self.reported |= warnings
        return sorted(warnings)


def read_log(path):
    complete_lines = path.read_text().split("\n")[:-1]
    return [json.loads(line) for line in complete_lines if line.startswith("{")]


def is_warning(line):
    return line["level"] in ["WARN", "ERROR"]


def container(pod):
    return pod["status"].get("containerStatuses", [{}])[0]


def restarts(pod):
    return container(pod).get("restartCount", 0)


def is_ready(pod):
    return container(pod).get("ready", False) and "deletionTimestamp" not in pod["metadata"]


if __name__ == "__main__":
    main()
