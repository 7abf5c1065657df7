#!/usr/bin/env python3
"""Tests the systemd unit in a container by having systemd start, restart and stop a broker.

    tests/scripts/systemd.py target/dist/phalanx

Requires root and podman, and is reported as skipped without them.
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
# The GID of the container's phalanx group, which is allowed to read the private key.
GROUP = 871
# Must cover the 30 s watchdog timeout plus the 2 s that systemd waits before restarting the broker.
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
        run_scenario(work / "etc")
        check_retries(work / "etc/certificate.pem")
    except BaseException:
        inside("journalctl", "--no-pager", "-n", "50", stdout=None, check=False)
        raise
    finally:
        succeeds(["podman", "rm", "-f", NAME])


def install(binary, work):
    """Prepares the files that the systemd guide installs in /etc/phalanx and /usr/local/bin."""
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
    shutil.copy(work / "nodes/revoked.txt", settings)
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
    # The container's mounts must propagate into each service's mount namespace. systemd only sets
    # this up itself when it isn't running in a container.
    start = ["sh", "-c", "mount --make-rshared / && exec /sbin/init"]
    run(
        ["podman", "run", "-d", "--name", NAME, "--network=none", "--privileged"]
        + ["--systemd=always", *limits, *volumes, IMAGE, *start],
        stdout=subprocess.DEVNULL,
    )
    until("systemd to boot", lambda: systemctl("is-system-running") == "running")


def run_scenario(settings):
    """Starts and reloads the broker, freezes it to trigger the watchdog, and finally stops it."""
    # This blocks until the broker reports that it is ready.
    inside("systemctl", "enable", "--quiet", "--now", UNIT)
    assert systemctl("is-active", UNIT) == "active"
    inside("phalanx", "ready")
    print("systemd started the broker and waited for it to become ready")

    check_reloads(settings / "revoked.txt")

    inside("systemctl", "kill", "--signal=STOP", UNIT)
    until("the watchdog to restart the broker", lambda: unit_property("NRestarts") == "1")
    until("the unit to become active again", lambda: systemctl("is-active", UNIT) == "active")
    inside("phalanx", "ready")
    print("systemd killed and restarted the hung broker")

    inside("systemctl", "stop", UNIT)
    ended = [unit_property(name) for name in ["ActiveState", "Result", "ExecMainCode", "ExecMainStatus"]]
    # An ExecMainCode of 1 means CLD_EXITED.
    assert ended == ["inactive", "success", "1", "0"], f"the unit should stop cleanly, got {ended}"
    # The last lines may not reach the journal until after the process has exited.
    journal = ["journalctl", "--no-pager", "-o", "cat", "-u", UNIT]
    until("the broker to log that it left the cluster", lambda: "left the cluster" in inside(*journal).stdout)
    print("the stopped broker left the cluster and exited with code 0")


def check_reloads(revoked):
    """Checks that a reload fails for an invalid file, and for a valid one that the node rejects."""
    header = revoked.read_text()
    entry = "ab" * 32 + "\n"
    for text, is_accepted in [(entry, True), ("typo\n", False), ("", False), ("# " + entry, True)]:
        revoked.write_text(header + text)
        reload = inside("systemctl", "reload", UNIT, check=False, stderr=subprocess.DEVNULL)
        assert (reload.returncode == 0) == is_accepted, f"reloading {text!r} exited with {reload.returncode}"
    assert unit_property("NRestarts") == "0" and systemctl("is-active", UNIT) == "active"
    print("systemd reported the outcome of each reload")


def check_retries(certificate):
    """Checks that systemd keeps retrying a broker that is restarted while its certificate is missing."""
    hidden = certificate.rename(certificate.with_suffix(".hidden"))
    # By default, systemd gives up after five starts in ten seconds.
    inside("sh", "-c", f"for _ in $(seq 10); do systemctl restart {UNIT} 2>/dev/null || true; done")
    assert systemctl("is-active", UNIT) != "active", "the broker should need its certificate"
    hidden.rename(certificate)
    until("systemd to retry the broker", lambda: systemctl("is-active", UNIT) == "active")
    print("systemd kept retrying until the certificate arrived")


def until(what, condition):
    deadline = time.monotonic() + TIMEOUT
    while not condition():
        if time.monotonic() > deadline:
            raise SystemExit(f"timed out after {TIMEOUT} s waiting for {what}")
        time.sleep(0.2)


def unit_property(name):
    return systemctl("show", "-P", name, UNIT)


def systemctl(*arguments):
    # systemctl fails until systemd has started, so ignore errors.
    result = inside("systemctl", *arguments, check=False, stderr=subprocess.DEVNULL)
    return result.stdout.strip()


def inside(*command, **options):
    options.setdefault("stdout", subprocess.PIPE)
    return run(["podman", "exec", NAME, *command], **options)


if __name__ == "__main__":
    main()
