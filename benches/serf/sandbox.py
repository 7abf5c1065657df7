"""Namespaces and CPU limits that are removed when the benchmark exits, even if it is killed."""

import os
import resource
import subprocess
import sys
from pathlib import Path

from network import BenchmarkError, run

# Set in the sandbox, to the prefix of the cgroups that will be removed afterwards.
SANDBOX_VARIABLE = "PHALANX_BENCH_SANDBOX"
CGROUP_V1 = Path("/sys/fs/cgroup/cpu")
CGROUP_ROOT = CGROUP_V1 if (CGROUP_V1 / "cpu.cfs_quota_us").exists() else CGROUP_V1.parent
# The kernel's default, which Docker and Kubernetes also use.
PERIOD_MICROSECONDS = 100_000
# Waits for its input to close. A cgroup can't be removed until its processes have exited, hence the retries.
REMOVE_CGROUPS = """
read _
for group in "$0"-*; do
    for _ in $(seq 600); do
        [ -d "$group" ] && ! rmdir "$group" 2> /dev/null || break
        sleep 0.1
    done
done
"""


def isolate():
    """Restarts this script in its own namespaces, so that no process, network or cgroup outlives it."""
    if SANDBOX_VARIABLE in os.environ:
        run("mount", "-t", "tmpfs", "tmpfs", "/run")
        # The usual soft limit of 1,024 is too low for a large cluster's connections and logs.
        _, hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)
        resource.setrlimit(resource.RLIMIT_NOFILE, (hard_limit, hard_limit))
        return
    if os.geteuid() != 0:
        raise BenchmarkError("creating network namespaces requires root")
    prefix = os.environ[SANDBOX_VARIABLE] = str(CGROUP_ROOT / f"phalanx-bench-{os.getpid()}")
    # The cleanup runs in a separate session to survive the signals that stop us.
    with subprocess.Popen(["sh", "-c", REMOVE_CGROUPS, prefix], stdin=subprocess.PIPE, start_new_session=True):
        # `unshare` ignores SIGTERM, so we stay on as its parent and have it killed when we exit.
        unshare = ["unshare", "--net", "--pid", "--mount-proc", "--kill-child"]
        status = subprocess.call(["setpriv", "--pdeathsig=KILL", *unshare, sys.executable, *sys.argv])
    sys.exit(status)


class CpuLimit:
    """A cgroup whose processes share `cores` cores."""

    def __init__(self, name, cores):
        self.path = Path(f"{os.environ[SANDBOX_VARIABLE]}-{name}")
        quota = round(cores * PERIOD_MICROSECONDS)
        try:
            if CGROUP_ROOT == CGROUP_V1:
                settings = {"cpu.cfs_period_us": PERIOD_MICROSECONDS, "cpu.cfs_quota_us": quota}
            else:
                settings = {"cpu.max": f"{quota} {PERIOD_MICROSECONDS}"}
                write_control(CGROUP_ROOT / "cgroup.subtree_control", "+cpu")
            self.path.mkdir()
            for file, value in settings.items():
                write_control(self.path / file, value)
        except OSError as error:
            raise cannot_limit(error) from error

    def add(self, pid):
        try:
            write_control(self.path / "cgroup.procs", pid)
        except OSError as error:
            raise cannot_limit(error) from error

    def lift(self):
        file, unlimited = ("cpu.cfs_quota_us", -1) if CGROUP_ROOT == CGROUP_V1 else ("cpu.max", "max")
        write_control(self.path / file, unlimited)


def write_control(path, value):
    # The file must already exist, or an ordinary directory could pass for a cgroup.
    with open(path, "r+b", buffering=0) as file:
        file.write(str(value).encode())


def cannot_limit(error):
    return BenchmarkError(
        f"cannot limit the CPU on this machine, which requires a writable cgroup CPU controller (v1 or v2): {error}"
    )
