#!/usr/bin/env python3
"""Tests the manifests in docs/deploy/kubernetes on a real Kubernetes cluster.

    tests/scripts/kubernetes/test.py target/dist/phalanx [SCENARIO...]

By default, the test starts a single-node cluster and builds the image from the Dockerfile. This
requires root, cgroup v1, micromamba, apt, and either docker or podman, and the test is reported as
skipped without them.

To use an existing cluster instead, set PHALANX_KUBE_CONTEXT to its kubectl context and PHALANX_IMAGE
to an image available on its nodes. The test never falls back to your current context, and it works in
a temporary namespace that it deletes afterwards. Pod logs are saved in target/kubernetes/logs.
"""

import contextlib
import json
import os
import re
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
import fleet
from cluster import LocalCluster, NamedCluster, Unavailable, run, wait_until

WORK = containers.ROOT / "target/kubernetes"
MANIFEST = containers.ROOT / "docs/deploy/kubernetes/phalanx.yaml"
POLICY = containers.ROOT / "docs/deploy/kubernetes/network-policy.yaml"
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
    brokers.refresh_volumes()

    def all_present_new_certificate():
        for name, pod in brokers.pods().items():
            assert any(line.get("is_renewed") for line in read_log(brokers.log_path(pod))), (
                f"{name} should have renewed its certificate"
            )

    wait_until("all brokers to switch to the new key", all_present_new_certificate)
    brokers.wait_until_formed()


def scale_down(brokers):
    brokers.size = 3
    brokers.patch({SIZE: "3"}, replicas=3)
    brokers.wait_until_formed()


def pod_dns_names(brokers):
    """Advertises each pod's DNS name and lists them all as contact points, as Zeebe's Helm charts do."""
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
        assert "misspelled" in str(warnings), f"a warning should name the contact point: {warnings}"
        return pods

    pods = wait_until("the first updated pod to warn about its contact point", has_warned)
    assert not is_ready(pods[first]), "the pod became ready despite its wrong contact point"
    replaced = [name for name in pods if pods[name]["metadata"]["uid"] != before[name]["metadata"]["uid"]]
    assert replaced == [first], f"expected the rollout to replace only {first}, got {replaced}"
    brokers.kubectl("rollout", "undo", "statefulset/phalanx")
    brokers.kubectl("delete", "pod", first, "--ignore-not-found")
    brokers.wait_until_formed()


def leaked_secrets(brokers):
    """Follows the guide's steps after a leak, against a thief who has read both Secrets and has joined."""
    # If the cluster enforces the policy, the intruders couldn't reach the brokers at all.
    brokers.kubectl("delete", "-f", POLICY, "--ignore-not-found")
    leaked = brokers.ca
    shared, forged = brokers.certificate, brokers.issue_certificate()
    # cert-manager keeps the CA's name when it replaces the key.
    brokers.create_ca()
    # One intruder trusts the new CA in order to stay connected, while the other objects to it.
    brokers.start_intruder("7", shared, [leaked, brokers.ca])
    brokers.start_intruder("8", forged, [leaked])
    names = list(brokers.pods())
    for name in names:
        brokers.phalanx(name, "members", "--until", "7=alive,8=alive")

    def reload_all(*options):
        for name in names:
            brokers.phalanx(name, "certs", "reload", *options)

    brokers.write_secret()
    brokers.wait_for_file("/certificates/tls.crt", (brokers.certificate / "node0.pem").read_text())
    reload_all()
    revoked = run(brokers.binary, "certs", "revoke", leaked)
    brokers.kubectl("patch", "configmap/phalanx-revoked", "--patch", json.dumps({"data": {"revoked.txt": revoked}}))
    brokers.wait_for_file("/revoked/revoked.txt", revoked)
    reload_all()
    reload_all("--no-overlap")
    brokers.wait_until_formed()

    # The thief tries to take the id of the first pod to stop, which would halt the rollout.
    attempts = {str(brokers.size - 1): shared, "9": forged}
    for member, certificate in attempts.items():
        brokers.start_intruder(member, certificate, [leaked, brokers.ca])

    def are_refused():
        for member in attempts:
            log = brokers.kubectl("logs", f"intruder-{member}")
            assert "BadSignature" in log, f"intruder {member}'s certificate should have been refused: {log}"

    wait_until("the brokers to refuse both stolen keys", are_refused)
    rolling_restart(brokers)
    brokers.kubectl("delete", "pods,secrets", "--selector", "app=intruder")


def frozen_pod(brokers):
    brokers.cluster.freeze_newest_broker()

    def has_restarted():
        assert any(map(restarts, brokers.pods().values())), "no container has restarted"

    wait_until("the liveness probe to restart the frozen broker", has_restarted)
    brokers.wait_until_formed()


# Ordinary operations must not log any warnings, which also rules out deaths and losing the majority.
ORDINARY = [rolling_restart, deleted_pod, fleet.worker_rollout, fleet.crashing_first_workers]
ORDINARY += [scale_up, renewed_secret, scale_down, pod_dns_names]
FAULTS = [fleet.lost_voters, wrong_contact_point, leaked_secrets, frozen_pod]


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
                    print("skipped: frozen_pod needs access to the node's processes")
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
    """Yields the cluster to test on and the name of the image to deploy."""
    for directory in ["logs", "keys", "image"]:
        shutil.rmtree(WORK / directory, ignore_errors=True)
        (WORK / directory).mkdir(parents=True)
    if context := os.environ.get("PHALANX_KUBE_CONTEXT"):
        yield NamedCluster(context), os.environ.get("PHALANX_IMAGE") or sys.exit("PHALANX_IMAGE must be set")
        return
    cluster = LocalCluster(WORK)
    cluster.install()
    engine = containers.find_engine()
    if engine is None:
        raise Unavailable("the program docker or podman")
    engine.build(binary, WORK / "image")
    # Every pod needs a sandbox process to keep its namespaces alive.
    sandbox = f'FROM {containers.IMAGE}\nENTRYPOINT ["sleep", "infinity"]\nCMD []\n'
    run(engine.command, "build", "-t", SANDBOX_IMAGE, "-f", "-", WORK / "keys", input=sandbox)
    archive = WORK / "image/images.tar"
    several = ["--multi-image-archive"] if engine.command == "podman" else []
    run(engine.command, "save", *several, "-o", archive, containers.IMAGE, SANDBOX_IMAGE)
    with cluster.running(SANDBOX_IMAGE, archive):
        archive.unlink()
        yield cluster, containers.IMAGE


class Brokers:
    """The brokers' StatefulSet, deployed in a temporary namespace."""

    def __init__(self, cluster, binary):
        self.cluster = cluster
        self.binary = binary
        self.namespace = f"phalanx-test-{secrets.token_hex(4)}"
        self.command = [*cluster.kubectl, "--namespace", self.namespace]
        self.image = None
        self.size = 3
        self.ca = None
        self.certificate = None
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

    def phalanx(self, pod, *arguments):
        return self.kubectl("exec", pod, "--", "phalanx", *arguments)

    def deploy(self, image):
        """Deploys the brokers by following the guide's steps for clusters without cert-manager."""
        self.kubectl("label", "namespace", self.namespace, "pod-security.kubernetes.io/enforce=restricted")
        wait_until("the default service account", lambda: self.kubectl("get", "serviceaccount/default"))
        self.create_ca()
        self.write_secret()
        self.kubectl("create", "configmap", "phalanx-revoked", "--from-literal=revoked.txt=# Revoked keys")
        self.image = image
        self.kubectl("apply", "-f", "-", input=self.read_manifest(MANIFEST).split("# A CA for this cluster alone")[0])
        # The local cluster validates the policy, but its network plugin doesn't enforce it.
        self.kubectl("apply", "-f", POLICY)
        self.wait_until_formed()

    def read_manifest(self, path):
        return re.sub(r"image: phalanx:\S+", f"image: {self.image}", path.read_text())

    def create_ca(self):
        self.ca = WORK / "keys" / secrets.token_hex(4) / "ca.pem"
        run(self.binary, "certs", "ca", self.ca.parent, "--name", "phalanx-authority")

    def issue_certificate(self):
        """Issues a certificate with a fresh key, and returns the directory that contains both."""
        keys = WORK / "keys" / secrets.token_hex(4)
        run(self.binary, "certs", "node", keys, "--ca", self.ca, "--id", "0", "--cn", "phalanx", "--settings", "none")
        return keys

    def write_secret(self):
        """Gives the brokers a new certificate and key."""
        self.certificate = self.issue_certificate()
        self.apply_secret({"name": "phalanx-certificates"}, self.certificate, [self.ca])

    def apply_secret(self, metadata, certificate, cas):
        files = {
            "tls.crt": (certificate / "node0.pem").read_text(),
            "tls.key": (certificate / "node0.key").read_text(),
            "ca.crt": "".join(ca.read_text() for ca in cas),
        }
        secret = {"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "stringData": files}
        self.kubectl("apply", "-f", "-", input=json.dumps(secret))

    def refresh_volumes(self):
        # Modifying a pod makes the kubelet refresh its volumes immediately.
        self.kubectl("annotate", "pods", "--all", f"refreshed={time.time()}", "--overwrite")

    def wait_for_file(self, path, content):
        def is_delivered():
            self.refresh_volumes()
            for name in self.pods():
                assert self.kubectl("exec", name, "--", "cat", path) == content, f"{name} has the old file"

        wait_until(f"the kubelet to update {path}", is_delivered)

    def start_intruder(self, member, certificate, cas):
        """Starts a copy of a broker's pod that trusts `cas`, revokes nothing and keeps trying to join as `member`."""
        name = f"intruder-{member}"
        metadata = {"name": name, "labels": {"app": "intruder", "apps.kubernetes.io/pod-index": member}}
        self.apply_secret(metadata, certificate, cas)
        spec = json.loads(self.kubectl("get", "statefulset/phalanx", "-o", "json"))["spec"]["template"]["spec"]
        spec["volumes"][0]["secret"]["secretName"] = name
        broker = spec["containers"][0]
        broker["env"] = [it for it in broker["env"] if "REVOKED" not in it["name"]]
        broker["env"].append({"name": "ZEEBE_BROKER_CLUSTER_JOINRETRYREFUSED", "value": "true"})
        pod = {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}
        self.kubectl("apply", "-f", "-", input=json.dumps(pod))

    def patch(self, variables, **spec):
        """Updates the StatefulSet's environment variables and spec fields in a single patch."""
        env = [
            {"name": name, "value": value, "valueFrom": None}
            if isinstance(value, str)
            else {"name": name, "valueFrom": value}
            for name, value in variables.items()
        ]
        spec["template"] = {"spec": {"containers": [{"name": "phalanx", "env": env}]}}
        self.kubectl("patch", "statefulset/phalanx", "--patch", json.dumps({"spec": spec}))

    def pods(self):
        """Returns the pods by name, and starts saving each new container's log before it's lost with the pod."""
        pods = json.loads(self.kubectl("get", "pods", "--selector", "app=phalanx", "-o", "json"))["items"]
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
        """Waits until every pod is up to date, ready, and sees all brokers at their current addresses."""

        def is_formed():
            statefulset = json.loads(self.kubectl("get", "statefulset/phalanx", "-o", "json"))
            status = statefulset["status"]
            pods = self.pods()
            assert status.get("observedGeneration") == statefulset["metadata"]["generation"], status
            assert len(pods) == self.size, f"expected {self.size} pods, got {list(pods)}"
            for name, pod in pods.items():
                revision = pod["metadata"]["labels"]["controller-revision-hash"]
                assert revision == status["updateRevision"] and is_ready(pod), f"{name} is outdated or not ready"
            expected = {name.split("-")[-1]: pod["status"]["podIP"] for name, pod in pods.items()}
            for name, pod in pods.items():
                members = json.loads(self.phalanx(name, "members", "--format", "json"))
                alive = [member for member in members if member["state"] == "alive" and member["id"].isdigit()]
                seen = {member["id"]: member["address"].rsplit(":", 1)[0].strip("[]") for member in alive}
                assert seen == expected, f"{name} sees {seen} instead of {expected}"
                assert read_log(self.log_path(pod)), f"{name} hasn't logged anything"

        wait_until(f"{self.size} brokers to form a cluster", is_formed, 400)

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
