"""Starts all of a cluster's nodes at the same moment, as after an outage."""

import os
import time
from typing import NamedTuple

from cluster import CONTACT, cpu_seconds
from loopback import LoopbackCluster
from sandbox import CpuLimit

# Holds a node back until its input is closed, so that it starts with the others and inside the CPU limit.
GATE = ["sh", "-c", 'read _; exec "$@"', "gate"]


class Usage(NamedTuple):
    """Means per node since the start. Dials are TCP connection attempts, including those that were refused."""

    seconds: float
    dials: float
    refused_dials: float
    cpu_ms: float


class ColdStart(LoopbackCluster):
    def __init__(self, program, size, logs, cores=None, all_contacts=False):
        """Prepares the nodes, which won't run until `release` is called."""
        self._limit = CpuLimit(logs.name, cores) if cores else None
        super().__init__(program, logs)
        self.size = size
        self.started = None

        gate, self._gate = os.pipe()
        for member in range(size):
            self.start(member, range(size) if all_contacts else {CONTACT} - {member}, GATE, gate)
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
        # Even exiting is slow under a tight limit.
        if self._limit:
            self._limit.lift()
        super().close()

    def elapsed(self):
        return time.monotonic() - self.started

    def usage(self):
        cpu = sum(cpu_seconds(process.pid) - self._cpu_before[member] for member, process in self.processes.items())
        tcp = self.tcp_counters()
        totals = tcp["ActiveOpens"], tcp["AttemptFails"], cpu * 1000
        return Usage(self.elapsed(), *(total / self.size for total in totals))
