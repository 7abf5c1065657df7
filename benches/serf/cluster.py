"""Runs one program's cluster, and follows each node's view by timestamping its log lines as they arrive."""

import ctypes
import os
import re
import subprocess
import threading
import time
from pathlib import Path
from typing import NamedTuple

from network import BenchmarkError, Network, address, run
from programs import Change

CONTACT = 0
START_INTERVAL = 0.2
# Long enough for a node that missed some gossip to catch up through Serf's periodic state exchange.
TIMEOUT = 180
LIBC = ctypes.CDLL(None)


class Event(NamedTuple):
    time: float
    observer: int
    change: Change
    member: int


class Cluster:
    def __init__(self, program, size, logs):
        logs.mkdir()
        self.program = program
        self.members = range(size)
        self.logs = logs
        self.network = Network(logs.name, size)
        self.processes = {}
        self.views = {}
        self.events = []

    def close(self):
        self.kill(list(self.processes))
        self.network.close()

    def start(self, members):
        """Starts nodes one after another, and returns their start times."""
        starts = []
        for member in members:
            contact = None if member == CONTACT else address(CONTACT)
            starts.append(time.monotonic())
            process = subprocess.Popen(
                self.network.enter(member) + self.program.start_command(member, address(member), contact),
                env={"PATH": os.environ["PATH"], **self.program.environment(member)},
                stdin=subprocess.DEVNULL,
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
                text=True,
            )
            self.processes[member] = process
            view = self.views[member] = {member}
            threading.Thread(target=self._follow, args=(member, process.stdout, view), daemon=True).start()
            # Serf exits if its contact point isn't listening yet.
            time.sleep(1 if member == CONTACT else START_INTERVAL)
        return starts

    def kill(self, members):
        for member in members:
            self.processes[member].kill()
        for member in members:
            self.processes.pop(member).wait()

    def signal(self, members, signal):
        for member in members:
            self.processes[member].send_signal(signal)

    def set_metadata(self, member, key, value):
        run(*self.network.enter(member), *self.program.metadata_command(key, value))

    def wait_for_full_views(self):
        everyone = set(self.members)
        self._wait("alive", lambda: {(node, peer) for node in everyone for peer in everyone - self.views[node]})

    def wait_for_change(self, change, members, observers, since):
        """Waits until every observer has reported a change for every member, and returns when the last one did."""
        expected = {(observer, member) for observer in observers for member in members if observer != member}
        self._wait(change.name.lower(), lambda: expected - self.reports(change, since).keys())
        reports = self.reports(change, since)
        return max(reports[pair] for pair in expected)

    def reports(self, change, since):
        """Maps each (observer, member) pair to the time of its first report after `since`."""
        check_running(self)
        return {
            (event.observer, event.member): event.time
            for event in reversed(self.events)
            if event.time >= since and event.change == change
        }

    def usage(self):
        """Returns the mean CPU time (ms) and traffic (kB) per node since the cluster started."""
        check_running(self)
        cpu = sum(cpu_seconds(process.pid) for process in self.processes.values())
        return {"cpu": cpu * 1000 / len(self.members), "traffic": self.network.sent_bytes() / 1000 / len(self.members)}

    def memory_mib(self, field):
        """Returns the mean of a field in the nodes' `smaps_rollup` files."""
        rollups = [Path(f"/proc/{process.pid}/smaps_rollup").read_text() for process in self.processes.values()]
        return sum(int(re.search(rf"\n{field}: +(\d+) kB", rollup)[1]) for rollup in rollups) / 1024 / len(rollups)

    def open_connections(self):
        """Returns the mean number of established TCP connections per node, whether inbound or outbound."""
        return sum(tcp_counters(process.pid)["CurrEstab"] for process in self.processes.values()) / len(self.members)

    def _follow(self, observer, output, view):
        with output, open(self.logs / f"{observer}.log", "a", buffering=1) as log:
            for line in output:
                if found := self.program.log_line.search(line):
                    event = Event(time.monotonic(), observer, self.program.changes[found[1]], int(found[2]))
                    self.events.append(event)
                    if event.change == Change.JOINED:
                        view.add(event.member)
                    elif event.change == Change.DIED:
                        view.discard(event.member)
                log.write(line)

    def _wait(self, state, missing_pairs):
        deadline = time.monotonic() + TIMEOUT
        while missing := missing_pairs():
            check_running(self)
            if time.monotonic() > deadline:
                observer, member = min(missing)
                raise BenchmarkError(
                    f"{self.program.name} node {observer} didn't report member {member} as {state} within {TIMEOUT} s "
                    f"({len(missing)} reports are missing); compare the logs in {self.logs} with programs.py"
                )
            time.sleep(0.25)


def check_running(cluster):
    for member, process in cluster.processes.items():
        if process.poll() is not None:
            raise BenchmarkError(
                f"{cluster.program.name} node {member} exited with status {process.returncode}; "
                f"see {cluster.logs}/{member}.log"
            )


def tcp_counters(pid):
    """Reads the counters of a node's network namespace, in which only nodes open connections."""
    lines = Path(f"/proc/{pid}/net/snmp").read_text().splitlines()
    names, values = (line.split()[1:] for line in lines if line.startswith("Tcp:"))
    return dict(zip(names, map(int, values)))


def cpu_seconds(pid):
    """Reads a process's CPU clock, since the 10 ms ticks in /proc are too coarse for an idle node."""
    clock = ctypes.c_int()
    if error := LIBC.clock_getcpuclockid(pid, ctypes.byref(clock)):
        raise OSError(error, os.strerror(error))
    return time.clock_gettime(clock.value)
