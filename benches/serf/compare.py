#!/usr/bin/env python3
"""Compares Phalanx with Debian's Serf, then updates results.json, the chart, the book and the README.

    cargo build --profile dist --package phalanx-cli
    sudo benches/serf/compare.py target/dist/phalanx target/serf.deb

Measures the dist build, which is the one that the book deploys. Requires root, two cores, cgroup CPU limits and the
nftables and iproute2 packages, and takes about 23 minutes. The machine should be otherwise idle. See
docs/explanation/measured-results.md for the method and for where to get Serf's package.

Samples are saved after every round, so a run that fails or is interrupted can be continued with --resume.
"""

import argparse
import json
import os
import platform
import re
import shutil
import sys
import tempfile
import time
from contextlib import contextmanager
from pathlib import Path

import report
from cluster import Cluster
from cold_start import ColdStart
from experiments import STARVED_CORES, Round, start_starved
from network import BenchmarkError, run
from programs import Phalanx, Serf
from sandbox import isolate

NODES = 50
ROUNDS = 3


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary", type=Path, help="dist build of phalanx")
    parser.add_argument("package", type=Path, help="Debian's serf package, which is unpacked rather than installed")
    parser.add_argument("--commit", help="commit that the binary was built from (default: the current checkout)")
    parser.add_argument("--short", action="store_true", help="run one round with ten nodes, and only print the tables")
    parser.add_argument("--resume", type=Path, metavar="FILE", help="samples saved by an unfinished run of this binary")
    args = parser.parse_args()
    if not all(map(shutil.which, ["dpkg-deb", "nft", "ip"])):
        raise BenchmarkError("dpkg-deb, nft or ip is missing; install the dpkg, nftables and iproute2 packages")
    binary = args.binary.resolve()
    if not shutil.which(binary):
        raise BenchmarkError(f"{binary} is not an executable; see --help for how to build it")
    # The saved results name the profile, and only the path reveals it.
    if not args.short and binary.parent.name != "dist":
        raise BenchmarkError(f"expected the build in target/dist, got {binary}")
    if len(os.sched_getaffinity(0)) < 2:
        raise BenchmarkError("running the clusters side by side requires at least two cores")
    isolate()

    nodes, rounds = (10, 1) if args.short else (NODES, ROUNDS)
    versions = read_versions(binary, args.package)
    if args.resume:
        results = json.loads(args.resume.read_text())
        if results["nodes"] != nodes:
            raise BenchmarkError(f"{args.resume} was measured with {results['nodes']} nodes, but this run uses {nodes}")
        if results["versions"] != versions:
            raise BenchmarkError(f"{args.resume} was measured with {results['versions']}, but this run uses {versions}")
    else:
        progress = {"rounds": 0, "seconds": 0, "idle_seconds": 0, "samples": {}}
        results = describe_setup(versions, args.commit) | {"nodes": nodes} | progress
    # The directory is left behind after a failure, because it holds the logs and the samples so far.
    directory = Path(tempfile.mkdtemp(prefix="phalanx-serf-"))
    measure(binary, args.package, rounds, results, directory)
    if args.short:
        print(report.book_tables(results))
    else:
        save(results, report.RESULTS)
        report.main()
    shutil.rmtree(directory)


def read_versions(binary, package):
    # `serf version` reports an older version than the one that Debian packages.
    fields = run("dpkg-deb", "--show", "--showformat=${Package} ${Version} ${Built-Using}", package)
    serf = re.match(r"serf (\S+) .*memberlist \(= (.+?)\)", fields)
    if not serf:
        raise BenchmarkError(f"{package} must be Debian's serf package, with memberlist in its Built-Using field")
    return {"Phalanx": run(binary, "--version").split()[1], "Serf": serf[1], "memberlist": serf[2]}


def describe_setup(versions, commit):
    model = re.search(r"model name\s*: (.+)", Path("/proc/cpuinfo").read_text())
    return {
        "date": time.strftime("%F"),
        "commit": commit or run("git", "-C", report.ROOT, "describe", "--always", "--dirty", "--abbrev=8"),
        "versions": versions,
        "machine": {
            "cpu": model[1] if model else platform.machine(),
            "cores": len(os.sched_getaffinity(0)),
            "memory_gib": round(os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") / 2**30),
            "kernel": platform.release().split("-")[0],
        },
    }


def measure(binary, package, rounds, results, directory):
    """Adds the starved starts and rounds that `results` still lacks."""
    nodes, samples = results["nodes"], results["samples"]
    programs = [Phalanx(binary, nodes, directory / "certs"), Serf(package, directory / "package")]
    if not samples:
        with stage("starved starts", results, directory):
            clusters = [
                ColdStart(program, nodes, directory / f"{program.name}-starved-{number}", STARVED_CORES)
                for number in range(1, rounds + 1)
                for program in programs
            ]
            start_starved(clusters, samples)
        for cluster in clusters:
            cluster.close()
    for number in range(results["rounds"] + 1, rounds + 1):
        with stage(f"round {number} of {rounds}", results, directory):
            order = programs if number % 2 else reversed(programs)
            clusters = [Cluster(program, nodes, directory / f"{program.name}-{number}") for program in order]
            Round(clusters, samples, seed=number).run()
            results["rounds"] = number
        for cluster in clusters:
            cluster.close()


@contextmanager
def stage(title, results, directory):
    """Times one part of the run, and saves the results if it completes."""
    print(title, flush=True)
    start, idle_before = time.monotonic(), idle_seconds()
    yield
    results["seconds"] += round(time.monotonic() - start)
    results["idle_seconds"] += round(idle_seconds() - idle_before)
    path = directory / "results.json"
    save(results, path)
    print(f"saved; to continue from here, pass --resume {path}", flush=True)


def save(results, path):
    path.write_text(json.dumps(results, indent=2) + "\n")


def idle_seconds():
    """Returns the mean idle time per core since boot."""
    return float(Path("/proc/uptime").read_text().split()[1]) / os.cpu_count()


if __name__ == "__main__":
    try:
        main()
    except BenchmarkError as error:
        sys.exit(f"error: {error}")
