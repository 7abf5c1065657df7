"""Scenarios for workers.yaml, whose voters are the brokers that test.py deploys."""

import contextlib
import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Self

from cluster import wait_until

MANIFEST = Path(__file__).resolve().parents[3] / "docs/deploy/kubernetes/workers.yaml"
DEPLOYMENT = "deployment/phalanx-workers"
SELECTOR = "app=phalanx-worker"
REPLICAS = 4
# The daemon exits at startup if its key is missing.
CRASH = ("value: /certificates/tls.key", "value: /certificates/missing.key")


def worker_rollout(brokers: Any) -> None:
    """Neither kind of rollout may cut off a worker."""
    with Workers(brokers) as workers:
        workers.apply()
        workers.wait_until_connected()
        workers.roll()
        workers.wait_until_connected()
        brokers.kubectl("rollout", "restart", "statefulset/phalanx")
        brokers.wait_until_formed()
        workers.wait_until_connected()
        workers.assert_never_cut_off()


def crashing_first_workers(brokers: Any) -> None:
    with Workers(brokers) as workers:
        workers.apply(CRASH)

        def all_crash() -> None:
            restarts = [status["restartCount"] for status in workers.containers().values()]
            assert len(restarts) == REPLICAS and all(restarts), f"the restart counts are {restarts}"

        wait_until("every worker to crash", all_crash)
        workers.apply()
        workers.wait_until_connected()


def lost_voters(brokers: Any) -> None:
    """The workers outlast one voter and stop without two, which neither a rollout nor a probe may change."""
    with Workers(brokers) as workers:
        workers.apply()
        workers.wait_until_connected()
        with lost_voter(brokers, 2):
            workers.wait_until_connected(voters=2)
            workers.assert_never_cut_off()
            with lost_voter(brokers, 1):
                workers.wait_until_stopped()
                workers.roll()
                workers.wait_until_stopped()
            workers.wait_until_connected(voters=2)
        workers.wait_until_connected()
    brokers.wait_until_formed()


@contextlib.contextmanager
def lost_voter(brokers: Any, index: int) -> Iterator[None]:
    """Removes the highest voter, silently if the cluster allows it, and brings it back afterwards."""
    if brokers.cluster.can_freeze:
        brokers.cluster.disconnect(brokers.pods()[f"phalanx-{index}"]["status"]["podIP"])
    brokers.kubectl("scale", "statefulset/phalanx", f"--replicas={index}")
    brokers.kubectl("wait", "--for=delete", f"pod/phalanx-{index}", "--timeout=120s")
    yield
    brokers.kubectl("scale", "statefulset/phalanx", f"--replicas={index + 1}")


class Workers:
    """The workers' Deployment, which is deleted at the end of a scenario."""

    def __init__(self, brokers: Any) -> None:
        self.brokers = brokers
        self.kubectl = brokers.kubectl

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.kubectl("delete", DEPLOYMENT, "--cascade=foreground", "--ignore-not-found")

    def apply(self, *edits: tuple[str, str]) -> None:
        manifest = self.brokers.read_manifest(MANIFEST)
        for old, new in edits:
            assert old in manifest, f"the manifest should contain {old}"
            manifest = manifest.replace(old, new)
        self.kubectl("apply", "-f", "-", input=manifest)

    def roll(self) -> None:
        before = self.containers().keys()
        self.kubectl("rollout", "restart", DEPLOYMENT)

        def are_replaced() -> None:
            assert not before & self.containers().keys(), "an old pod remains"

        wait_until("the rollout to replace every worker", are_replaced)

    def containers(self) -> dict[str, Any]:
        """Returns each pod's container status by the pod's name."""
        pods = json.loads(self.kubectl("get", "pods", "--selector", SELECTOR, "-o", "json"))["items"]
        pending = [{"ready": False, "restartCount": 0}]
        return {pod["metadata"]["name"]: pod["status"].get("containerStatuses", pending)[0] for pod in pods}

    def ready_pods(self) -> list[str]:
        containers = self.containers()
        assert len(containers) == REPLICAS, f"expected {REPLICAS} pods, got {list(containers)}"
        for name, status in containers.items():
            assert status["ready"] and not status["restartCount"], f"{name} is not ready or has restarted"
        return list(containers)

    def ask(self, pod: str, command: str) -> Any:
        # `status` exits with an error while there is a problem.
        output = self.kubectl("exec", pod, "--", "phalanx", command, "--format", "json", check=False)
        assert output, f"{pod} did not answer"
        return json.loads(output)

    def wait_until_connected(self, voters: int = 3) -> None:
        def are_connected() -> None:
            pods = self.ready_pods()
            expected = {*pods, *map(str, range(voters))}
            for pod in pods:
                live = {it["id"] for it in self.ask(pod, "members") if it["state"] in ["alive", "suspect"]}
                assert live == expected, f"{pod} sees {live} instead of {expected}"
                assert self.reachability(pod) == "connected", f"{pod} is not connected"

        wait_until(f"the workers to be connected to {voters} voters", are_connected)

    def wait_until_stopped(self) -> None:
        def are_stopped() -> None:
            for pod in self.ready_pods():
                assert self.reachability(pod) != "connected", f"{pod} is connected"

        wait_until("the workers to be ready, but not connected", are_stopped)

    def reachability(self, pod: str) -> str:
        return str(self.ask(pod, "status")["reachability"])

    def assert_never_cut_off(self) -> None:
        for pod in self.containers():
            kinds = [event["kind"] for event in self.ask(pod, "events")]
            assert "ReachabilityGained" in kinds and "ReachabilityLost" not in kinds, f"{pod} reported {kinds}"
