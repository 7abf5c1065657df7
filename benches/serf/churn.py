#!/usr/bin/env python3
"""Measures what everyday changes cost a settled cluster of real nodes, for Phalanx with TLS and for Serf.

    cargo build --release --package phalanx-cli
    sudo benches/serf/churn.py target/release/phalanx --serf target/serf.deb --nodes 200 --pace 1
    sudo benches/serf/churn.py target/release/phalanx --nodes 400 --pace 1.5 --changes kill

Requires root and iproute2, and the machine should be otherwise idle. See docs/explanation/measured-results.md for where
to get Serf's package. Exits with 1 if a node exits or a change doesn't reach every node.

Each cluster grows one node at a time, and the programs take turns. Costs are the whole cluster's, including the node
that joins or leaves, less what idling would have cost and divided by the number of nodes. They are counted until the
cluster has stopped opening connections, which can take a new Phalanx node a minute.
"""

import argparse
import contextlib
import os
import random
import re
import resource
import shutil
import signal
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

from cluster import cpu_seconds
from loopback import LoopbackCluster, address
from network import BenchmarkError, run
from programs import Change, Phalanx, Serf
from sandbox import isolate

CHANGES = ["join", "leave", "metadata", "deploy", "kill"]
# A change keeps being gossiped for up to this long after everyone knows of it.
AFTERMATH_SECONDS = 3
IDLE_SECONDS = 30
TIMEOUT = 180
PROGRESS_STEPS = 50
# Reading every log takes longer in a larger cluster, so polls are spaced out to keep the observer's load constant.
POLL_SECONDS_PER_NODE = 0.0001


class Cost(NamedTuple):
    """A duration, and what was used per node.

    Dials are TCP connection attempts, and wakeups are the times that a thread resumed after it had blocked.
    """

    seconds: float
    dials: float
    traffic_kb: float
    wakeups: float
    cpu_ms: float

    def minus(self, other: "Cost", times: float = 1) -> "Cost":
        return Cost(*(ours - theirs * times for ours, theirs in zip(self, other, strict=True)))


class ChangingCluster(LoopbackCluster):
    """A cluster that changes one node at a time. Each change returns once every node knows of it."""

    def __init__(self, program: Phalanx | Serf, logs: Path, size: int, pace: float) -> None:
        super().__init__(program, logs)
        self.size = size
        self.pace = pace
        self._random = random.Random(size)
        # These are only reaped by `usage`, which needs their final figures.
        self._stopped: list[subprocess.Popen[bytes]] = []
        self._exited: list[resource.struct_rusage] = []

    def grow(self) -> None:
        self.start(0, [])
        self.idle(1)
        self._repeat(self.size - 1, self._start_next)

    def join(self) -> None:
        self._start_next()
        self._wait_until(self.has_converged)

    def leave(self) -> None:
        self._stop(self._pick())
        self._wait_until(self.has_converged)

    def metadata(self) -> None:
        member = self._pick()
        observers = self.reports[Change.UPDATED, member] = {member}
        run(*self.enter, *self.program.loopback_metadata_command(member, address(member), "at", str(time.time())))
        self._wait_until(lambda: observers >= self.processes.keys())

    def deploy(self) -> None:
        """Replaces every node, oldest first."""

        def replace_oldest() -> None:
            self._stop(next(iter(self.processes)))
            self._start_next()

        self._repeat(self.size, replace_oldest)

    def kill_one(self) -> None:
        member = self._pick()
        self.killed.add(member)
        self._stop(member, signal.SIGKILL)
        self._wait_until(self.has_converged)

    def idle(self, seconds: float) -> None:
        deadline = time.monotonic() + seconds
        while (remaining := deadline - time.monotonic()) > 0:
            time.sleep(min(remaining, 1))
            self.poll()

    def settle(self) -> None:
        """Waits until the number of open connections stops growing."""
        connections = -1
        while connections < (connections := self.tcp_counters()["CurrEstab"]):
            self.idle(AFTERMATH_SECONDS)

    def close(self) -> None:
        for process in self._stopped:
            process.kill()
            process.wait()
        super().close()

    def usage(self) -> Cost:
        """Returns the totals since the cluster started."""
        for process in list(self._stopped):
            pid, status, usage = os.wait4(process.pid, os.WNOHANG)
            if pid:
                process.returncode = os.waitstatus_to_exitcode(status)
                self._stopped.remove(process)
                self._exited.append(usage)
        pids = [process.pid for process in [*self.processes.values(), *self._stopped]]
        cpu = sum(map(cpu_seconds, pids)) + sum(it.ru_utime + it.ru_stime for it in self._exited)
        woken = sum(map(wakeups, pids)) + sum(it.ru_nvcsw for it in self._exited)
        totals = self.tcp_counters()["ActiveOpens"], self.sent_bytes() / 1000, woken, cpu * 1000
        return Cost(time.monotonic(), *(total / self.size for total in totals))

    def _start_next(self) -> None:
        # The oldest nodes are about to be replaced, and the newest may still be joining.
        running = list(self.processes)
        self.start(len(self.views), [running[self._random.randint(len(running) // 4, len(running) * 3 // 4)]])

    def _stop(self, member: int, how: signal.Signals = signal.SIGINT) -> None:
        """Stops a node. Both programs leave gracefully on SIGINT."""
        process = self.processes.pop(member)
        process.send_signal(how)
        self._stopped.append(process)

    def _pick(self) -> int:
        return self._random.choice(list(self.processes))

    def _repeat(self, count: int, step: Callable[[], None]) -> None:
        started = time.monotonic()
        for number in range(count):
            self.idle(started + number * self.pace - time.monotonic())
            step()
            if (number + 1) % PROGRESS_STEPS == 0:
                elapsed = time.monotonic() - started
                print(f"{number + 1} starts in {elapsed:.0f} s, {self.false_deaths()} false deaths", file=sys.stderr)
        self._wait_until(self.has_converged)

    def _wait_until(self, condition: Callable[[], bool]) -> None:
        deadline = time.monotonic() + TIMEOUT
        while not condition():
            if time.monotonic() > deadline:
                raise BenchmarkError(
                    f"a change didn't reach every {self.program.name} node within {TIMEOUT} s "
                    f"({self.complete_views()} views are complete); see the logs in {self.logs}"
                )
            time.sleep(POLL_SECONDS_PER_NODE * self.size)
            self.poll()


def wakeups(pid: int) -> int:
    """Counts the voluntary context switches of a process's current threads."""
    total = 0
    for status in Path(f"/proc/{pid}/task").glob("*/status"):
        # The thread may exit at any moment.
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            total += sum(map(int, re.findall(r"\nvoluntary_ctxt_switches:\s+(\d+)", status.read_text())))
    return total


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary", type=Path, help="optimised build of phalanx")
    parser.add_argument("--serf", type=Path, metavar="PACKAGE", help="Debian's serf package, to compare with")
    parser.add_argument("--nodes", type=int, nargs="+", default=[50], help="cluster sizes (default: 50)")
    parser.add_argument("--pace", type=float, default=0.5, help="seconds between starts (default: 0.5)")
    parser.add_argument("--samples", type=int, default=5, help="repeats of each change but a deploy (default: 5)")
    parser.add_argument("--changes", choices=CHANGES, nargs="+", default=CHANGES[:-1], help="(default: all but kill)")
    args = parser.parse_args()
    if args.samples < 1 or min(args.nodes) < 2 * args.samples + 2:
        parser.error("--samples must be at least 1, and --nodes more than twice that")
    binary = args.binary.resolve()
    if not shutil.which(binary):
        raise BenchmarkError(f"{binary} is not an executable; see --help for how to build it")
    isolate()
    # An overloaded cluster would otherwise starve this process too. The nodes don't inherit its priority.
    os.sched_setscheduler(0, os.SCHED_OTHER | os.SCHED_RESET_ON_FORK, os.sched_param(0))
    os.nice(-20)

    # The directory is left behind after a failure, because it holds the logs.
    directory = Path(tempfile.mkdtemp(prefix="phalanx-churn-"))
    programs: list[Phalanx | Serf] = [Phalanx(binary, 2 * max(args.nodes) + args.samples, directory / "certs")]
    if args.serf:
        programs.append(Serf(args.serf, directory / "serf"))
    print("| nodes | program | change | time | dials | traffic | wakeups | CPU time | false deaths |")
    print("|--:|---|---|--:|--:|--:|--:|--:|--:|", flush=True)
    has_failed = False
    for size in args.nodes:
        for program in programs:
            cluster = ChangingCluster(program, directory / f"{program.name}-{size}", size, args.pace)
            try:
                measure(cluster, args.changes, args.samples)
            except BenchmarkError as error:
                # The other clusters are still worth measuring.
                print(f"error: {error}; {cluster.false_deaths()} false deaths", file=sys.stderr)
                has_failed = True
            finally:
                cluster.close()
    if has_failed:
        sys.exit(1)
    shutil.rmtree(directory)


def measure(cluster: ChangingCluster, changes: list[str], samples: int) -> None:
    started = time.monotonic()
    cluster.grow()
    growth = cluster.usage().minus(Cost(started, 0, 0, 0, 0))
    print_row(cluster, "growing, with idling", [growth.seconds], growth)
    cluster.settle()
    before = cluster.usage()
    cluster.idle(IDLE_SECONDS)
    idle = cluster.usage().minus(before)
    print_row(cluster, "idling", [idle.seconds], idle)

    def time_to_spread(change: Callable[[], None]) -> float:
        started = time.monotonic()
        change()
        seconds = time.monotonic() - started
        cluster.idle(AFTERMATH_SECONDS)
        return seconds

    steps = [cluster.join, cluster.leave, cluster.metadata, cluster.deploy, cluster.kill_one]
    for name, step in zip(CHANGES, steps, strict=True):
        if name in changes:
            before = cluster.usage()
            times = [time_to_spread(step) for _ in range(1 if name == "deploy" else samples)]
            cluster.settle()
            total = cluster.usage().minus(before)
            extra = total.minus(idle, total.seconds / idle.seconds)
            print_row(cluster, name, times, Cost(*(it / len(times) for it in extra)))


def print_row(cluster: ChangingCluster, change: str, times: list[float], cost: Cost) -> None:
    """Prints the median time, the cost, and the false deaths since the previous row."""
    spread = f" ({min(times):.2f}–{max(times):.2f})" if len(times) > 1 else ""
    print(
        f"| {cluster.size} | {cluster.program.name} | {change} | {statistics.median(times):.2f} s{spread} "
        f"| {cost.dials:.2f} | {cost.traffic_kb:.1f} kB | {cost.wakeups:.1f} | {cost.cpu_ms:.2f} ms "
        f"| {cluster.false_deaths()} |",
        flush=True,
    )
    cluster.false_verdicts.clear()


if __name__ == "__main__":
    try:
        main()
    except BenchmarkError as error:
        sys.exit(f"error: {error}")
