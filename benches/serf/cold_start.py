"""Starts all of a cluster's nodes at the same moment, as after an outage, on a private loopback network.

The observer competes with the nodes for CPU time. Nodes therefore log to files, which one thread reads in bulk.
"""

import os
import subprocess
import time
from typing import NamedTuple

from cluster import CONTACT, check_running, cpu_seconds, tcp_counters
from network import run
from programs import Change
from sandbox import CpuLimit

POLL_SECONDS = 0.1
# Holds a node back until its input is closed, so that it starts with the others and inside the CPU limit.
GATE = ["sh", "-c", 'read _; exec "$@"', "gate"]


def address(member):
    """Gives each node its own address, since Phalanx limits the handshakes and joins from a single source."""
    return f"127.1.{member // 250}.{member % 250 + 1}"


class Usage(NamedTuple):
    """Means per node since the start. Dials are TCP connection attempts, including those that were refused."""

    seconds: float
    dials: float
    refused_dials: float
    cpu_ms: float


class ColdStart:
    def __init__(self, program, size, logs, cores=None, all_contacts=False):
        """Prepares the nodes, which won't run until `release` is called."""
        self._limit = CpuLimit(logs.name, cores) if cores else None
        logs.mkdir()
        self.program = program
        self.size = size
        self.logs = logs
        self.processes = {}
        self.views = {member: {member} for member in range(size)}
        # The (observer, member) pairs in which a running member was declared dead.
        self.false_verdicts = set()
        self.started = None
        self._unread = {}
        self._partial_lines = dict.fromkeys(range(size), b"")

        run("ip", "netns", "add", logs.name)
        enter = ["nsenter", f"--net=/run/netns/{logs.name}"]
        run(*enter, "ip", "link", "set", "lo", "up")
        gate, self._gate = os.pipe()
        for member in range(size):
            contacts = range(size) if all_contacts else {CONTACT} - {member}
            command = program.loopback_command(member, address(member), list(map(address, contacts)))
            with open(logs / f"{member}.log", "wb") as log:
                self._unread[member] = os.open(log.name, os.O_RDONLY)
                self.processes[member] = subprocess.Popen(
                    enter + GATE + command,
                    env={"PATH": os.environ["PATH"], **program.environment(member)},
                    stdin=gate,
                    stdout=log,
                    stderr=log,
                )
        os.close(gate)
        # Let the last node reach the gate, so that the preparation isn't counted as its CPU time.
        time.sleep(0.2)
        if self._limit:
            for process in self.processes.values():
                self._limit.add(process.pid)
        self._cpu_before = {member: cpu_seconds(process.pid) for member, process in self.processes.items()}

    def release(self):
        self.started = time.monotonic()
        os.close(self._gate)

    def close(self):
        for process in self.processes.values():
            process.kill()
        # Even exiting is slow under a tight limit.
        if self._limit:
            self._limit.lift()
        for member in list(self.processes):
            self.processes.pop(member).wait()
        for log in self._unread.values():
            os.close(log)
        run("ip", "netns", "delete", self.logs.name)

    def kill(self, member):
        process = self.processes.pop(member)
        process.kill()
        process.wait()

    def elapsed(self):
        return time.monotonic() - self.started

    def poll(self):
        """Updates the views from the lines logged since the last call."""
        check_running(self)
        for observer in self.processes:
            if data := os.read(self._unread[observer], 1 << 20):
                lines, _, self._partial_lines[observer] = (self._partial_lines[observer] + data).rpartition(b"\n")
                for change, member in self.program.log_line.findall(lines.decode(errors="replace")):
                    self._apply(observer, self.program.changes[change], int(member))

    def complete_views(self):
        """Counts the running nodes that see exactly the running nodes."""
        running = set(self.processes)
        return sum(self.views[member] == running for member in running)

    def has_converged(self):
        return self.complete_views() == len(self.processes)

    def false_deaths(self):
        return len({member for _, member in self.false_verdicts})

    def usage(self):
        cpu = sum(cpu_seconds(process.pid) - self._cpu_before[member] for member, process in self.processes.items())
        tcp = tcp_counters(next(iter(self.processes.values())).pid)
        totals = tcp["ActiveOpens"], tcp["AttemptFails"], cpu * 1000
        return Usage(self.elapsed(), *(total / self.size for total in totals))

    def _apply(self, observer, change, member):
        if change == Change.JOINED:
            self.views[observer].add(member)
        elif change == Change.DIED:
            self.views[observer].discard(member)
            if member in self.processes:
                self.false_verdicts.add((observer, member))
