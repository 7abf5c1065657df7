#!/usr/bin/env python3
"""Runs a three-broker TLS cluster in containers, then kills one broker, isolates another and stops the third.

    tests/scripts/containers.py target/dist/phalanx

Requires root and either podman or docker with the compose plugin, and is reported as skipped without
them. With podman, podman-compose is installed from PyPI because Debian's version doesn't support
aliases. If the base image can't be pulled, it is built with debootstrap. When chromium and
chromedriver are installed, the test also checks the dashboard on a surviving broker.
"""

import contextlib
import itertools
import json
import os
import shutil
import socket
import subprocess
import sys
import time
import urllib.request
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
DOCKER = ROOT / "docs/deploy/docker"
PROJECT = "phalanxtest"
IMAGE = "localhost/phalanx:test"
BASE = "localhost/phalanx-base:trixie"
BUILDER = "localhost/phalanx-builder:test"
TIMEOUT = 60
TOKEN = "8d6bff1b2c0e4a7f93"
# The brokers run as an ordinary user, since root is exempt from some limits.
USER = 54321


def main():
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    binary = Path(sys.argv[1]).resolve()
    if os.geteuid() != 0:
        print("skipped: containers needs root")
        return
    engine = find_engine()
    if engine is None:
        print("skipped: containers needs the program docker or podman, with compose")
        return
    work = ROOT / "target/containers"
    shutil.rmtree(work, ignore_errors=True)
    work.mkdir(parents=True)
    engine.build(binary, work)
    run(
        [binary, "certs", "dev", "--nodes", "3", work / "certificates"], stdout=subprocess.DEVNULL
    )
    (work / "certificates/revoked.txt").write_text("# Revoked keys\n")
    run(["chown", "-R", USER, work / "certificates"])
    os.environ |= {
        "PHALANX_IMAGE": IMAGE,
        "PHALANX_CERTIFICATES": str(work / "certificates"),
        "PHALANX_USER": f"{USER}:{USER}",
        "PHALANX_TOKEN": TOKEN,
        "PHALANX_DASHBOARD": f"127.0.0.1:{DASHBOARD_PORT}",
    }
    try:
        with busy_desktop():
            run_scenario(engine)
    except BaseException:
        engine.compose("logs", check=False)
        raise
    finally:
        engine.compose("down", check=False)


@contextlib.contextmanager
def busy_desktop():
    """Runs other processes as the brokers' user, which must not count towards the containers' limits."""
    # Each `cat` exits once its input is closed.
    with contextlib.ExitStack() as processes:
        for _ in range(600):
            processes.enter_context(subprocess.Popen("cat", stdin=subprocess.PIPE, user=USER))
        yield


def run_scenario(engine):
    """Starts the brokers, injects the faults, and then stops one broker gracefully."""
    engine.compose("up", "-d")
    brokers = [engine.container(f"broker-{number}") for number in range(3)]
    for broker in brokers:
        broker.wait_for_states({"0": "alive", "1": "alive", "2": "alive"})
        broker.check_health()
    print("all three brokers are healthy and see each other")
    with brokers[0].page() as page:
        inject_faults(brokers, page)

    events = brokers[0].events()
    for member in ["1", "2"]:
        for kind in ["MemberJoined", "MemberSuspected", "MemberDied"]:
            assert (kind, member) in events, f"missing {kind} event for member {member} in {events}"
    brokers[0].wait_for_metrics({'phalanx_members{state="alive"}': 3})
    print("broker 0 recorded both deaths, and its metrics report three members alive")

    began = time.monotonic()
    brokers[0].stop(15)
    took = time.monotonic() - began
    assert brokers[0].exit_code() == 0, f"expected exit code 0, got {brokers[0].exit_code()}"
    assert took < 15, f"the broker should stop within 15 s, took {took:.1f} s"
    for broker in brokers[1:]:
        broker.wait_for_states({"0": "left"})
    print(f"the stopped broker left the cluster and exited with code 0 after {took:.1f} s")


ONE_IS_DEAD = {'phalanx_members{state="alive"}': 2, 'phalanx_members{state="dead"}': 1}


def inject_faults(brokers, page):
    """Kills one broker and isolates another, checking that both come back and the dashboard keeps up."""
    page.until("#verdict", "All 3 members are alive")

    brokers[2].kill()
    for broker in brokers[:2]:
        broker.wait_for_states({"2": "dead"})
    page.until("#members tr[data-member='2']", "dead")
    page.until("#verdict", "2 of 3 members are alive")
    for broker in brokers[:2]:
        broker.wait_for_metrics(ONE_IS_DEAD)
    suspicions = sum(broker.metrics()["phalanx_suspicions_total"] for broker in brokers[:2])
    assert suspicions > 0, "the killed broker was never suspected"
    print("the survivors report the killed broker as dead in their views and metrics")
    brokers[2].start()
    for broker in brokers:
        broker.wait_for_states({"0": "alive", "1": "alive", "2": "alive"})
    page.until("#verdict", "All 3 members are alive")
    print("the killed broker rejoined after restarting")

    with brokers[1].cut_off():
        brokers[0].wait_for_states({"1": "dead", "2": "alive"})
        brokers[1].wait_for_states({"0": "dead", "2": "dead"})
        page.until("#members tr[data-member='1']", "dead")
        page.until("#attention", "1 stopped responding")
        brokers[0].wait_for_metrics(ONE_IS_DEAD)
        brokers[1].wait_for_metrics({'phalanx_members{state="dead"}': 2})
        assert brokers[1].metrics()["phalanx_suspicions_total"] > 0
        print("each side of the partition sees the other as dead")
    for broker in brokers:
        broker.wait_for_states({"0": "alive", "1": "alive", "2": "alive"})
    page.until("#members tr[data-member='1']", "alive")
    page.until("#verdict", "All 3 members are alive")
    for words in ["1 was declared dead", "2 was declared dead", "1 joined", "2 joined"]:
        page.until("#timeline", words)
    print("the partition healed and all brokers see each other again")


def find_engine():
    if shutil.which("docker") and succeeds(["docker", "info"]):
        if succeeds(["docker", "compose", "version"]):
            return Engine("docker", ["docker", "compose"])
    if shutil.which("podman"):
        venv = ROOT / "target/podman-compose"
        compose = venv / "bin/podman-compose"
        if not compose.exists():
            succeeds([sys.executable, "-m", "venv", venv])
            succeeds([venv / "bin/pip", "install", "--quiet", "podman-compose==1.*"])
        if succeeds([compose, "--version"]):
            # podman's default exceeds the hard limit on some hosts. A limit in compose.yaml would still win.
            return Engine("podman", [compose, "--podman-run-args=--ulimit=nproc=4096:4096"])
    return None


class Engine:
    def __init__(self, command, compose):
        self.command = command
        self.compose_command = compose

    def build(self, binary, work):
        """Builds the image, compiling from source only if PHALANX_BUILDER names a Rust image."""
        base = self.base(work)
        builder = os.environ.get("PHALANX_BUILDER") or self.prebuilt_builder(binary, base, work)
        # podman's default image format doesn't support health checks.
        form = ["--format", "docker"] if self.command == "podman" else []
        run(
            [self.command, "build", "-q", *form, "-f", DOCKER / "Dockerfile", "-t", IMAGE]
            + ["--build-arg", f"BUILDER={builder}", "--build-arg", f"BASE={base}", ROOT]
        )

    def prebuilt_builder(self, binary, base, work):
        """Returns a builder image whose fake `cargo` copies in `binary`, avoiding a slow second build."""
        context = work / "context"
        context.mkdir()
        run(["strip", "-o", context / "phalanx", binary])
        (context / "cargo").write_text(
            "#!/bin/sh\ntest -f Cargo.lock && install -D /usr/local/bin/phalanx target/dist/phalanx\n"
        )
        (context / "cargo").chmod(0o755)
        # This stands in for the Rust image's root CAs.
        run([binary, "certs", "ca", context], stdout=subprocess.DEVNULL)
        (context / "Dockerfile").write_text(
            f"FROM {base}\nCOPY cargo phalanx /usr/local/bin/\nCOPY ca.pem /etc/ssl/certs/ca-certificates.crt\n"
        )
        run([self.command, "build", "-q", "-t", BUILDER, context])
        return BUILDER

    def base(self, work):
        """Returns the Dockerfile's base image, building a substitute if it can't be pulled."""
        if succeeds([self.command, "image", "inspect", BASE]):
            return BASE
        official = "docker.io/library/debian:trixie-slim"
        if succeeds([self.command, "pull", "-q", official]):
            return official
        print("failed to pull the base image; building one with debootstrap", flush=True)
        system = work / "base"
        run(["debootstrap", "--variant=minbase", "trixie", system], stdout=subprocess.DEVNULL)
        archive = work / "base.tar"
        run(["tar", "-C", system, "-cf", archive, "."])
        run([self.command, "import", archive, BASE], stdout=subprocess.DEVNULL)
        shutil.rmtree(system)
        archive.unlink()
        return BASE

    def compose(self, *arguments, check=True):
        command = self.compose_command + ["-p", PROJECT, "-f", DOCKER / "compose.yaml"]
        output = subprocess.run(
            [str(part) for part in command + list(arguments)],
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )
        if output.returncode != 0 or arguments[0] == "logs":
            print(output.stdout)
        if check and output.returncode != 0:
            sys.exit(f"compose {arguments[0]} failed")

    def container(self, service):
        names = run(
            [self.command, "ps", "-a", "--format", "{{.Names}}"], stdout=subprocess.PIPE
        ).stdout.split()
        name = next(name for name in names if PROJECT in name and service in name)
        return Container(self, name)


class Container:
    def __init__(self, engine, name):
        self.engine = engine
        self.name = name

    def run(self, *arguments, **options):
        return run([self.engine.command, *arguments], stdout=subprocess.PIPE, **options)

    def kill(self):
        self.run("kill", self.name)

    def start(self):
        self.run("start", self.name)

    def stop(self, grace):
        self.run("stop", "-t", str(grace), self.name)

    def exit_code(self):
        state = self.run("inspect", "--format", "{{.State.ExitCode}}", self.name)
        return int(state.stdout)

    def check_health(self):
        """Runs the image's health check the same way the container engine would."""
        result = self.run("inspect", "--format", "{{json .Config.Healthcheck.Test}}", self.name)
        form, *command = json.loads(result.stdout)
        assert form == "CMD", f"the health check should use the exec form, got {form}"
        # A broker may be visible to its peers before it is ready.
        deadline = time.monotonic() + TIMEOUT
        while self.run("exec", self.name, *command, check=False).returncode != 0:
            if time.monotonic() > deadline:
                raise SystemExit(f"{self.name} is not healthy after {TIMEOUT} s")
            time.sleep(0.2)

    def cut_off(self):
        """Simulates a pulled cable by taking down the bridge end of the container's link."""
        index = self.run("exec", self.name, "cat", "/sys/class/net/eth0/iflink").stdout.strip()
        for interface in Path("/sys/class/net").iterdir():
            if (interface / "ifindex").read_text().strip() == index:
                return Cut(interface.name)
        sys.exit(f"no host interface with index {index}")

    def wait_for_states(self, expected):
        """Waits until the broker sees each member in its expected state."""
        deadline = time.monotonic() + TIMEOUT
        while True:
            seen = self.members()
            if all(seen.get(member) == state for member, state in expected.items()):
                return
            if time.monotonic() > deadline:
                raise SystemExit(f"{self.name}: expected {expected} within {TIMEOUT} s, got {seen}")
            time.sleep(0.2)

    def members(self):
        command = [self.engine.command, "exec", self.name]
        result = subprocess.run(
            command + ["phalanx", "members", "--format", "json"], capture_output=True, text=True
        )
        if result.returncode != 0:
            return {"error": result.stderr.strip()}
        return {member["id"]: member["state"] for member in json.loads(result.stdout)}

    def events(self):
        """Returns the broker's events as a set of (kind, member) pairs."""
        response = self.run("exec", self.name, "phalanx", "events", "--format", "json")
        return {(event["kind"], event["member"]) for event in json.loads(response.stdout)}

    def wait_for_metrics(self, expected):
        """Waits until the broker's metrics have the expected values."""
        deadline = time.monotonic() + TIMEOUT
        while True:
            metrics = self.metrics()
            seen = {name: metrics.get(name) for name in expected}
            if seen == expected:
                return
            if time.monotonic() > deadline:
                raise SystemExit(f"{self.name}: expected {expected} within {TIMEOUT} s, got {seen}")
            time.sleep(0.2)

    def metrics(self):
        """Scrapes the broker from inside its network namespace, returning values keyed by name and labels."""
        scraped = run(self.inside(sys.executable, "-c", SCRAPE, TOKEN), stdout=subprocess.PIPE)
        samples = [line.rsplit(" ", 1) for line in scraped.stdout.splitlines() if line[:1] not in "#"]
        return {name: float(value) for name, value in samples}

    def inside(self, *command):
        """Wraps a host command so that it runs in this container's network namespace."""
        process = self.run("inspect", "--format", "{{.State.Pid}}", self.name).stdout.strip()
        return ["nsenter", "-t", process, "-n", *command]

    @contextlib.contextmanager
    def page(self):
        """Opens the dashboard in a browser, or yields a stub that checks nothing if none is installed."""
        if not (shutil.which("chromium") and shutil.which("chromedriver")):
            print("skipped: containers needs the program chromium, with chromedriver")
            yield NoPage()
            return
        driver = subprocess.Popen(
            ["chromedriver", f"--port={DRIVER_PORT}"], stdout=subprocess.DEVNULL
        )
        page = None
        try:
            page = Page()
            yield page
            print("the dashboard showed both brokers dying and rejoining")
        finally:
            if page is not None:
                page.close()
            driver.terminate()
            driver.wait()


class NoPage:
    def until(self, selector, words):
        pass


class Page:
    """The dashboard, opened in a local browser and controlled through W3C WebDriver."""

    def __init__(self):
        deadline = time.monotonic() + TIMEOUT
        while self.request("GET", "/status", None) is None:
            if time.monotonic() > deadline:
                raise SystemExit("chromedriver failed to start")
            time.sleep(0.2)
        options = ["--headless=new", "--no-sandbox", "--disable-gpu", "--disable-dev-shm-usage"]
        wanted = {
            "alwaysMatch": {"goog:chromeOptions": {"args": options}, "acceptInsecureCerts": True}
        }
        opened = self.request("POST", "/session", {"capabilities": wanted})
        if opened is None:
            raise SystemExit("chromium failed to start")
        self.session = f"/session/{opened['sessionId']}"
        self.request("POST", f"{self.session}/url", {"url": f"https://127.0.0.1:{DASHBOARD_PORT}/"})
        self.until("#verdict", "Token required")
        unlock = "document.getElementById('token').value = arguments[0]; document.getElementById('unlock').requestSubmit()"
        self.request("POST", f"{self.session}/execute/sync", {"script": unlock, "args": [TOKEN]})

    def until(self, selector, words):
        """Waits until the element matching `selector` contains `words`."""
        script = "return document.querySelector(arguments[0])?.innerText ?? ''"
        body = {"script": script, "args": [selector]}
        deadline = time.monotonic() + TIMEOUT
        while True:
            text = self.request("POST", f"{self.session}/execute/sync", body) or ""
            if words in text:
                return
            if time.monotonic() > deadline:
                raise SystemExit(f"{selector} does not contain {words!r} after {TIMEOUT} s: {text}")
            time.sleep(0.2)

    def close(self):
        self.request("DELETE", self.session, None)

    def request(self, method, path, body):
        """Returns the driver's response, or None if the request failed."""
        data = None if body is None else json.dumps(body).encode()
        url = f"http://127.0.0.1:{DRIVER_PORT}{path}"
        headers = {"Content-Type": "application/json"}
        request = urllib.request.Request(url, data, headers, method=method)
        try:
            with urllib.request.urlopen(request, timeout=TIMEOUT) as response:
                return json.load(response)["value"]
        except OSError:
            return None


def free_ports():
    """Yields free ports below the ephemeral range, where the kernel won't hand them to anyone else."""
    for port in range(12_000 + os.getpid() % 1_000 * 2, 20_000):
        try:
            socket.create_server(("127.0.0.1", port)).close()
        except OSError:
            continue
        yield port


DASHBOARD_PORT, DRIVER_PORT = itertools.islice(free_ports(), 2)
# This runs inside a container's network namespace, where the broker is the only server, so it's safe
# to skip certificate verification.
SCRAPE = """
import ssl, sys, urllib.request
request = urllib.request.Request("https://127.0.0.1:9600/metrics", headers={"Authorization": "Bearer " + sys.argv[1]})
print(urllib.request.urlopen(request, timeout=10, context=ssl._create_unverified_context()).read().decode())
"""


class Cut:
    def __init__(self, interface):
        self.interface = interface

    def __enter__(self):
        run(["ip", "link", "set", self.interface, "down"])

    def __exit__(self, *_):
        run(["ip", "link", "set", self.interface, "up"])


def run(command, **options):
    options.setdefault("check", True)
    return subprocess.run([str(part) for part in command], text=True, **options)


def succeeds(command):
    command = [str(part) for part in command]
    try:
        outcome = subprocess.run(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    except FileNotFoundError:
        return False
    return outcome.returncode == 0


if __name__ == "__main__":
    main()
