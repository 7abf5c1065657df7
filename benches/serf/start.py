#!/usr/bin/env python3
"""Starts many Phalanx daemons with TLS at the same moment, and reports what it takes to form the cluster.

    cargo build --profile dist --package phalanx-cli
    sudo benches/serf/start.py target/dist/phalanx --nodes 50 --cores 0.2 --runs 3
    sudo benches/serf/start.py target/dist/phalanx --nodes 200 --contacts all --watch

Requires root and iproute2, and takes at least a minute per run. Exits with 1 if a cluster fails to form, a node exits
or a kill goes unnoticed.

Each node has its own certificate and loopback address. The cluster has formed once every node's log shows all the
other nodes as live. Dials are TCP connection attempts, including those refused by a peer that isn't listening yet.
"""

import argparse
import shutil
import sys
import tempfile
import time
from collections import deque
from pathlib import Path

from cold_start import ColdStart
from loopback import POLL_SECONDS
from network import BenchmarkError
from programs import Phalanx
from sandbox import isolate

# Nodes keep opening idle connections after their views are complete. Dialing has settled once they average fewer
# than QUIET_DIALS in QUIET_SECONDS.
QUIET_DIALS = 0.1
QUIET_SECONDS = 10
PROGRESS_SECONDS = 20
WATCH_SECONDS = 120
KILL_TIMEOUT = 60


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary", type=Path, help="optimised build of phalanx")
    parser.add_argument("--nodes", type=int, default=50, help="number of nodes (default: 50)")
    parser.add_argument("--contacts", choices=["one", "all"], default="one", help="contact points (default: one)")
    parser.add_argument("--cores", type=float, help="CPU limit shared by all nodes, such as 0.2 (default: none)")
    parser.add_argument("--runs", type=int, default=1, help="number of runs (default: 1)")
    parser.add_argument("--timeout", type=int, default=180, help="seconds to form, and then to settle (default: 180)")
    parser.add_argument("--watch", action="store_true", help="then watch for two minutes, and kill a node")
    args = parser.parse_args()
    if args.nodes < 2 or args.runs < 1 or (args.cores is not None and args.cores < 0.01):
        parser.error("--nodes must be at least 2, --runs at least 1 and --cores at least 0.01")
    binary = args.binary.resolve()
    if not shutil.which(binary):
        raise BenchmarkError(f"{binary} is not an executable; see --help for how to build it")
    isolate()

    directory = Path(tempfile.mkdtemp(prefix="phalanx-start-"))
    program = Phalanx(binary, args.nodes, directory / "certs")
    limit = f"sharing {args.cores} cores" if args.cores else "no CPU limit"
    passed, is_clean = 0, True
    for number in range(1, args.runs + 1):
        print(f"run {number} of {args.runs}: {args.nodes} nodes, contact points: {args.contacts}, {limit}", flush=True)
        cluster = ColdStart(program, args.nodes, directory / f"run-{number}", args.cores, args.contacts == "all")
        try:
            measure(cluster, args.timeout, args.watch)
            passed += 1
        except BenchmarkError as error:
            print(f"  FAILED: {error}", flush=True)
        is_clean &= not cluster.false_verdicts
        cluster.close()
    print(f"{passed} of {args.runs} runs succeeded")
    if passed == args.runs and is_clean:
        shutil.rmtree(directory)
    else:
        print(f"the logs are in {directory}")
    sys.exit(passed < args.runs)


def measure(cluster, timeout, watch):
    observer = Observer(cluster)
    if not observer.wait_until(cluster.has_converged, timeout, show_progress=True):
        observer.report("NOT formed")
        raise BenchmarkError(f"the cluster didn't form within {timeout} s")
    observer.report("formed")
    observer.report("dialing settled" if observer.wait_until(observer.is_quiet, timeout) else "STILL dialing")
    observer.wait_until(lambda: observer.has_reported_minute, 60)
    if watch:
        watch_and_kill(cluster, observer)
    print(f"  the observer used {observer.cpu_share():.1%} of a core", flush=True)


def watch_and_kill(cluster, observer):
    earlier, cluster.false_verdicts = cluster.false_verdicts, set()
    observer.wait_until(lambda: False, WATCH_SECONDS)
    print(f"  false deaths during {WATCH_SECONDS} s of watching: {cluster.false_deaths()}", flush=True)
    cluster.false_verdicts |= earlier
    # A node that had already declared the victim dead would seem to detect the kill instantly.
    is_healthy = observer.wait_until(cluster.has_converged, KILL_TIMEOUT)
    observer.report("before the kill")
    if not is_healthy:
        raise BenchmarkError("the views didn't become complete again, so no node was killed")

    victim, killed = cluster.size - 1, time.monotonic()
    cluster.kill(victim)

    def unaware():
        return sum(victim in cluster.views[member] for member in cluster.processes)

    if not observer.wait_until(lambda: unaware() == 0, KILL_TIMEOUT):
        raise BenchmarkError(f"{unaware()} nodes hadn't noticed the kill after {KILL_TIMEOUT} s")
    print(f"  a killed node was known to all after {time.monotonic() - killed:.1f} s", flush=True)


class Observer:
    """Releases a cluster and follows it, reporting its first minute whenever that ends."""

    def __init__(self, cluster):
        self.cluster = cluster
        self.has_reported_minute = False
        self.recent = deque(maxlen=QUIET_SECONDS + 1)
        self.cpu_before = time.process_time()
        cluster.release()

    def wait_until(self, condition, timeout, show_progress=False):
        """Returns whether the condition was met in time."""
        deadline = self.cluster.elapsed() + timeout
        next_progress = self.cluster.elapsed() + PROGRESS_SECONDS
        while not condition():
            if self.cluster.elapsed() > deadline:
                return False
            time.sleep(POLL_SECONDS)
            self.cluster.poll()
            now = self.cluster.elapsed()
            if not self.recent or now >= self.recent[-1].seconds + 1:
                self.recent.append(self.cluster.usage())
            is_progress_due = show_progress and now >= next_progress
            if is_progress_due:
                next_progress += PROGRESS_SECONDS
            if now >= 60 and not self.has_reported_minute:
                self.has_reported_minute = True
                self.report("first minute")
            elif is_progress_due:
                self.report("forming")
        return True

    def is_quiet(self):
        return len(self.recent) > QUIET_SECONDS and self.recent[-1].dials - self.recent[0].dials < QUIET_DIALS

    def cpu_share(self):
        return (time.process_time() - self.cpu_before) / self.cluster.elapsed()

    def report(self, moment):
        cluster, usage = self.cluster, self.cluster.usage()
        print(
            f"  {moment:<15} {usage.seconds:6.1f} s  {cluster.complete_views():3} complete views  "
            f"per node: {usage.dials:5.1f} dials ({usage.refused_dials:.1f} refused), {usage.cpu_ms:4.0f} ms CPU  "
            f"{cluster.false_deaths()} false deaths ({len(cluster.false_verdicts)} verdicts)",
            flush=True,
        )


if __name__ == "__main__":
    try:
        main()
    except BenchmarkError as error:
        sys.exit(f"error: {error}")
