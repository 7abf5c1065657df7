"""Runs a cluster on a private loopback network, and follows each node's view through its log.

The observer competes with the nodes for CPU time. Nodes therefore log to files, which one thread reads in bulk.
"""

import os
import subprocess
from collections import defaultdict
from collections.abc import Iterable, Sequence
from pathlib import Path

from cluster import check_running, tcp_counters
from network import run
from programs import Change, Phalanx, Serf

POLL_SECONDS = 0.1


def address(member: int) -> str:
    """Gives each node its own address, since Phalanx limits the handshakes and joins from a single source."""
    return f"127.1.{member // 250}.{member % 250 + 1}"


class LoopbackCluster:
    def __init__(self, program: Phalanx | Serf, logs: Path) -> None:
        logs.mkdir()
        self.program = program
        self.logs = logs
        self.processes: dict[int, subprocess.Popen[bytes]] = {}
        self.views: dict[int, set[int]] = {}
        # The observers that have reported each change to each member.
        self.reports: defaultdict[tuple[Change, int], set[int]] = defaultdict(set)
        self.killed: set[int] = set()
        # The (observer, member) pairs in which a member was declared dead although it was running or had left.
        self.false_verdicts: set[tuple[int, int]] = set()
        self._unread: dict[int, int] = {}
        self._partial_lines: dict[int, bytes] = {}

        run("ip", "netns", "add", logs.name)
        self.enter = ["nsenter", f"--net=/run/netns/{logs.name}"]
        run(*self.enter, "ip", "link", "set", "lo", "up")

    def start(
        self, member: int, contacts: Iterable[int], wrapper: Sequence[str] = (), stdin: int = subprocess.DEVNULL
    ) -> None:
        command = self.program.loopback_command(member, address(member), list(map(address, contacts)))
        self.views[member] = {member}
        self._partial_lines[member] = b""
        with open(self.logs / f"{member}.log", "wb") as log:
            self._unread[member] = os.open(log.name, os.O_RDONLY)
            self.processes[member] = subprocess.Popen(
                [*self.enter, *wrapper, *command],
                env={"PATH": os.environ["PATH"], **self.program.environment(member)},
                stdin=stdin,
                stdout=log,
                stderr=log,
            )

    def kill(self, member: int) -> None:
        self.killed.add(member)
        process = self.processes.pop(member)
        process.kill()
        process.wait()

    def close(self) -> None:
        for process in self.processes.values():
            process.kill()
        for member in list(self.processes):
            self.kill(member)
        for log in self._unread.values():
            os.close(log)
        run("ip", "netns", "delete", self.logs.name)

    def poll(self) -> None:
        """Updates the views from the lines logged since the last call."""
        check_running(self)
        for observer in self.processes:
            if data := os.read(self._unread[observer], 1 << 20):
                lines, _, self._partial_lines[observer] = (self._partial_lines[observer] + data).rpartition(b"\n")
                for change, member in self.program.log_line.findall(lines.decode(errors="replace")):
                    self._apply(observer, self.program.changes[change], int(member))

    def complete_views(self) -> int:
        """Counts the running nodes that see exactly the running nodes."""
        running = set(self.processes)
        return sum(self.views[member] == running for member in running)

    def has_converged(self) -> bool:
        running = set(self.processes)
        return all(self.views[member] == running for member in running)

    def false_deaths(self) -> int:
        return len({member for _, member in self.false_verdicts})

    def tcp_counters(self) -> dict[str, int]:
        counters: dict[str, int] = tcp_counters(self._any_pid())
        return counters

    def sent_bytes(self) -> int:
        """Returns the total sent so far, including IP headers."""
        lines = Path(f"/proc/{self._any_pid()}/net/netstat").read_text().splitlines()
        names, values = (line.split() for line in lines if line.startswith("IpExt:"))
        return int(values[names.index("OutOctets")])

    def _any_pid(self) -> int:
        """Returns the oldest process, since a new one may not have entered the namespace yet."""
        return next(iter(self.processes.values())).pid

    def _apply(self, observer: int, change: Change, member: int) -> None:
        self.reports[change, member].add(observer)
        if change == Change.JOINED:
            self.views[observer].add(member)
        elif change in (Change.DIED, Change.LEFT):
            self.views[observer].discard(member)
        if change == Change.DIED and member not in self.killed:
            self.false_verdicts.add((observer, member))
