"""The experiments, which treat both clusters alike and apply each fault to the same members in both.

The clusters run side by side while they are mostly waiting for timers. They take turns to start nodes and to change
metadata, where competing for the CPU would affect the result.
"""

import random
import signal
import time
from statistics import mean

from cluster import CONTACT
from loopback import POLL_SECONDS
from programs import Change

# Phalanx keeps opening idle connections after its views are complete, and that is part of its startup cost.
STARTUP_SECONDS = 45
SETTLE_SECONDS = 2
# Close to the time that both programs take to detect a silent host, but within Phalanx's `failureTimeout`. The frozen
# process shows what that patience costs.
PAUSE_SECONDS = 8
PAUSES_PER_ROUND = 3
# Detection varies by seconds with the order of probes, so the median needs many samples.
SILENT_HOSTS_PER_ROUND = 10
LOSS_PERCENT = 50
LOSS_SECONDS = 30
# Deaths still count for this long after a pause or packet loss, since suspicions outlast their cause.
AFTERMATH_SECONDS = 3
# Shared by all of a cluster's nodes.
STARVED_CORES = 0.2
STARVED_TIMEOUT = 120


def rack_size(size):
    return size // 5


def sleep_until(deadline):
    time.sleep(max(0, deadline - time.monotonic()))


def record(samples, measurement, cluster, value):
    value = value and round(value, 3)
    samples.setdefault(measurement, {}).setdefault(cluster.program.name, []).append(value)
    print(f"{time.strftime('%X')}  {measurement:<24} {cluster.program.name:<8} {value}", flush=True)


def start_starved(clusters, samples):
    """Releases prepared cold starts side by side. A cluster that doesn't form in time is recorded with no time."""
    for cluster in clusters:
        cluster.release()
    forming = list(clusters)
    while forming:
        time.sleep(POLL_SECONDS)
        for cluster in list(forming):
            cluster.poll()
            has_formed = cluster.has_converged()
            if has_formed or cluster.elapsed() > STARVED_TIMEOUT:
                forming.remove(cluster)
                usage = cluster.usage()
                record(samples, "starved_formation", cluster, usage.seconds if has_formed else None)
                record(samples, "starved_cpu", cluster, usage.cpu_ms)
                record(samples, "starved_dials", cluster, usage.dials)
                record(samples, "starved_false_deaths", cluster, cluster.false_deaths())


class Round:
    """Measures and disrupts a fresh pair of clusters, appending to `samples[measurement][program]`."""

    def __init__(self, clusters, samples, seed):
        self.clusters = clusters
        self.members = clusters[0].members
        self.samples = samples
        self.random = random.Random(seed)

    def run(self):
        self.start_and_idle()
        for _ in range(3):
            self.change_metadata()
        self.kill()
        for _ in range(SILENT_HOSTS_PER_ROUND):
            self.silence("silent_host", 1)
        for _ in range(2):
            self.freeze()
        self.silence("lost_rack", rack_size(len(self.members)))
        for member in self._pick(PAUSES_PER_ROUND):
            self.pause(member)
        self.lose_packets()

    def start_and_idle(self):
        starts, startup = {}, {}
        for cluster in self.clusters:
            starts[cluster] = cluster.start(self.members)
            time.sleep(SETTLE_SECONDS)
        for cluster in self.clusters:
            sleep_until(starts[cluster][0] + STARTUP_SECONDS)
            startup[cluster] = cluster.usage()
        for cluster in self.clusters:
            formed = cluster.wait_for_change(Change.JOINED, self.members, self.members, starts[cluster][0])
            self._record("formation", cluster, formed - starts[cluster][-1])

        before = {cluster: cluster.usage() for cluster in self.clusters}
        time.sleep(60)
        after = {cluster: cluster.usage() for cluster in self.clusters}
        for cluster in self.clusters:
            uptime_minutes = (starts[cluster][0] + STARTUP_SECONDS - mean(starts[cluster])) / 60
            for resource, total in startup[cluster].items():
                idle = after[cluster][resource] - before[cluster][resource]
                self._record(f"idle_{resource}", cluster, idle)
                self._record(f"initial_{resource}", cluster, total)
                # Most of the startup period is idle, so the total alone would flatter whichever program idles best.
                self._record(f"startup_{resource}", cluster, total - idle * uptime_minutes)
            self._record("resident_memory", cluster, cluster.memory_mib("Rss"))
            self._record("anonymous_memory", cluster, cluster.memory_mib("Anonymous"))
            self._record("open_connections", cluster, cluster.open_connections())

    def change_metadata(self):
        self._settle()
        [member] = self._pick(1)
        value = self.random.randbytes(16).hex()
        for cluster in self.clusters:
            start = time.monotonic()
            cluster.set_metadata(member, "key", value)
            end = cluster.wait_for_change(Change.UPDATED, [member], self.members, start)
            self._record("metadata", cluster, end - start)

    def kill(self):
        victims = self._pick(1)
        starts = self._inject(lambda cluster: cluster.kill(victims))
        self._record_detection("killed_process", victims, starts)
        for cluster in self.clusters:
            cluster.start(victims)

    def silence(self, measurement, count):
        victims = self._pick(count)
        starts = self._inject(lambda cluster: cluster.network.silence(victims))
        self._record_detection(measurement, victims, starts)
        # Restart the victims, or they would carry their suspicions of everyone else into the next experiment.
        for cluster in self.clusters:
            cluster.kill(victims)
            cluster.network.heal()
            cluster.start(victims)

    def freeze(self):
        victims = self._pick(1)
        starts = self._inject(lambda cluster: cluster.signal(victims, signal.SIGSTOP))
        self._record_detection("frozen_process", victims, starts)
        for cluster in self.clusters:
            cluster.kill(victims)
            cluster.start(victims)

    def pause(self, victim):
        starts = self._inject(lambda cluster: cluster.signal([victim], signal.SIGSTOP))
        for cluster, start in starts.items():
            sleep_until(start + PAUSE_SECONDS)
            cluster.signal([victim], signal.SIGCONT)
        for cluster, verdicts in self._verdicts_since(starts).items():
            observers = sum(member == victim for _, member in verdicts)
            self._record("pause_deaths", cluster, int(observers > 0))
            self._record("pause_verdicts", cluster, observers)

    def lose_packets(self):
        starts = self._inject(lambda cluster: cluster.network.lose(LOSS_PERCENT))
        for cluster, start in starts.items():
            sleep_until(start + LOSS_SECONDS)
            cluster.network.heal()
        for cluster, verdicts in self._verdicts_since(starts).items():
            self._record("loss_deaths", cluster, len({member for _, member in verdicts}))
            self._record("loss_verdicts", cluster, len(verdicts))

    def _pick(self, count):
        return self.random.sample([member for member in self.members if member != CONTACT], count)

    def _settle(self):
        for cluster in self.clusters:
            cluster.wait_for_full_views()
        # The jitter keeps experiments from lining up with either program's timers.
        time.sleep(SETTLE_SECONDS + self.random.random())

    def _inject(self, fault):
        """Applies a fault to each cluster once both are healthy, and returns the start times."""
        self._settle()
        starts = {}
        for cluster in self.clusters:
            starts[cluster] = time.monotonic()
            fault(cluster)
        return starts

    def _record_detection(self, measurement, victims, starts):
        survivors = set(self.members) - set(victims)
        for cluster, start in starts.items():
            self._record(measurement, cluster, cluster.wait_for_change(Change.DIED, victims, survivors, start) - start)

    def _verdicts_since(self, starts):
        """Returns each cluster's death reports as (observer, member) pairs."""
        time.sleep(AFTERMATH_SECONDS)
        return {cluster: list(cluster.reports(Change.DIED, start)) for cluster, start in starts.items()}

    def _record(self, measurement, cluster, value):
        record(self.samples, measurement, cluster, value)
