#!/usr/bin/env python3
"""Runs the unit under systemd in a container. systemd starts, restarts and stops the broker.

    tests/scripts/systemd.py target/dist/phalanx

The test needs root and podman. Without them, it says so and passes.
"""

import os
import shutil
import subprocess
import sys
import time
from pathlib import Path

from containers import ROOT, Engine, run, succeeds

NAME = "phalanxsystemd"
IMAGE = "localhost/phalanx-systemd:test"
UNIT = "phalanx-broker.service"
# The number of the group phalanx in the container. This group may read the key.
GROUP = 871
# The watchdog needs half a minute to notice a stopped process, and systemd restarts the broker
# after two seconds.
TIMEOUT = 90
WITH_SYSTEMD = """
ARG BASE
FROM ${BASE}
ARG GROUP
RUN apt-get update && apt-get install -y --no-install-recommends systemd systemd-sysv && groupadd --system --gid ${GROUP} phalanx
"""


def main():
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    if os.geteuid() != 0:
        print("skipped: systemd needs root")
        return
    if shutil.which("podman") is None:
        print("skipped: systemd needs the program podman")
        return
    work = ROOT / "target/systemd"
    shutil.rmtree(work, ignore_errors=True)
    work.mkdir(parents=True)
    binary = Path(sys.argv[1]).resolve()
    install(binary, work)
    build(work)
    succeeds(["podman", "rm", "-f", NAME])
    try:
        boot(work)
        run_scenario()
    except BaseException:
        inside("journalctl", "--no-pager", "-n", "50", stdout=None, check=False)
        raise
    finally:
        succeeds(["podman", "rm", "-f", NAME])


def install(binary, work):
    """Prepares the files that the page on systemd installs in /etc/phalanx and /usr/local/bin."""
    run(["install", "-s", "-m", "755", binary, work / "phalanx"])
    run([binary, "certs", "ca", work / "authority"], stdout=subprocess.DEVNULL)
    authority = work / "authority/ca.pem"
    run(
        [binary, "certs", "node", work / "nodes", "--ca", authority, "--id", "0"],
        stdout=subprocess.DEVNULL,
    )
    settings = work / "etc"
    settings.mkdir()
    for made, name in [("yaml", "config.yaml"), ("pem", "certificate.pem"), ("key", "key.pem")]:
        shutil.copy(work / f"nodes/node0.{made}", settings / name)
    shutil.chown(settings / "key.pem", group=GROUP)
    (settings / "key.pem").chmod(0o640)


def build(work):
    engine = Engine("podman", [])
    recipe = work / "Dockerfile"
    recipe.write_text(WITH_SYSTEMD)
    run(
        ["podman", "build", "-q", "--network", "host", "-f", recipe, "-t", IMAGE]
        + ["--build-arg", f"BASE={engine.base(work)}", "--build-arg", f"GROUP={GROUP}", work],
        stdout=subprocess.DEVNULL,
    )


def boot(work):
    files = {
        work / "phalanx": "/usr/local/bin/phalanx",
        work / "etc": "/etc/phalanx",
        ROOT / "docs/deploy/systemd" / UNIT: f"/etc/systemd/system/{UNIT}",
    }
    volumes = [f"--volume={here}:{there}:ro" for here, there in files.items()]
    limits = ["--ulimit=nofile=4096:4096", "--ulimit=nproc=4096:4096"]
    # Services have their own mounts, which must follow the mounts of the container. Outside a
    # container, systemd sets that itself.
    start = ["sh", "-c", "mount --make-rshared / && exec /sbin/init"]
    run(
        ["podman", "run", "-d", "--name", NAME, "--network=none", "--privileged"]
        + ["--systemd=always", *limits, *volumes, IMAGE, *start],
        stdout=subprocess.DEVNULL,
    )
    until("systemd runs", lambda: systemctl("is-system-running") == "running")


def run_scenario():
    """Starts the broker, lets it hang, and stops it."""
    # The command returns after the broker has reported that it is ready.
    inside("systemctl", "enable", "--quiet", "--now", UNIT)
    assert systemctl("is-active", UNIT) == "active"
    inside("phalanx", "ready")
    print("systemd has started the broker, and waited until it was ready")

    inside("systemctl", "kill", "--signal=STOP", UNIT)
    until("the watchdog has restarted it", lambda: unit_property("NRestarts") == "1")
    until("it is active again", lambda: systemctl("is-active", UNIT) == "active")
    inside("phalanx", "ready")
    print("systemd has killed and restarted a broker that hung")

    inside("systemctl", "stop", UNIT)
    ended = [unit_property(name) for name in ["ActiveState", "Result", "ExecMainCode", "ExecMainStatus"]]
    # CLD_EXITED is 1.
    assert ended == ["inactive", "success", "1", "0"], ended
    # journald may store the last lines after the process has ended.
    journal = ["journalctl", "--no-pager", "-o", "cat", "-u", UNIT]
    until("the journal says that it left", lambda: "left the cluster" in inside(*journal).stdout)
    print("the stopped broker left and ended with code 0")


def until(what, condition):
    deadline = time.monotonic() + TIMEOUT
    while not condition():
        if time.monotonic() > deadline:
            raise SystemExit(f"not within {TIMEOUT} s: {what}")
        time.sleep(0.2)


def unit_property(name):
    return systemctl("show", "-P", name, UNIT)


def systemctl(*arguments):
    # The command fails until systemd runs.
    result = inside("systemctl", *arguments, check=False, stderr=subprocess.DEVNULL)
    return result.stdout.strip()


def inside(*command, **options):
    options.setdefault("stdout", subprocess.PIPE)
    return run(["podman", "exec", NAME, *command], **options)


if __name__ == "__main__":
    main()
