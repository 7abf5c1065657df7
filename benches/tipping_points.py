#!/usr/bin/env python3
"""Finds the tipping points of slow clusters: the time per message at which half the seeds collapse.

    cargo build --release --package phalanx-cli
    benches/tipping_points.py target/release/phalanx
    benches/tipping_points.py target/release/phalanx --only heal --seeds 40 --write scenarios

A run has collapsed if it misses its scenario's expectations. Higher tipping points are better. The simulator is
deterministic, so the results don't depend on the machine. Any release can be measured, starting with 0.1.0.
"""

import argparse
import json
import subprocess
import sys
import tempfile
from pathlib import Path
from string import Template

# The bisection covers this range, in milliseconds per message.
FASTEST, SLOWEST = 16, 160
# It stops once its bounds are within this ratio.
PRECISION = 1.04
# The `service_time` before a cluster slows down, in milliseconds.
HEALTHY = 0.05

SCENARIOS = {
    "rack-loss": """\
about: >
  Thirty TLS nodes slow down to $ms ms per message, and a third of their hosts is then lost. The
  survivors must agree on the loss and be back at their idle traffic within 130 s.
duration: 180s
nodes: {count: 30, tls: true, contacts: n1..n3, service_time: ${healthy}us}
timeline:
  - {at: 10s, slow: {nodes: all, factor: $factor}}
  - {id: rack, at: 30s, vanish: n21..n30}
expect:
  always:
    - {traffic: {messages: 5}, from: rack.start + 130s}
  eventually:
    - {within: 130s, of: rack.start, views: truth}
""",
    "heal": """\
about: >
  Sixteen TLS nodes slow down to $ms ms per message, and are then split in half for 30 s. They must
  merge and be back at their idle traffic within 115 s of the partition healing.
duration: 180s
nodes: {count: 16, tls: true, contacts: all, service_time: ${healthy}us}
timeline:
  - {at: 10s, slow: {nodes: all, factor: $factor}}
  - {id: split, at: 15s, partition: [n1..n8, n9..n16], for: 30s}
expect:
  always:
    - {traffic: {messages: 5}, from: split.end + 115s}
  eventually:
    - {within: 115s, of: split.end, views: truth}
""",
    "cold-start": """\
about: >
  Sixteen TLS nodes start together, all of them contact points, and take $ms ms per message. The
  cluster must form and be at its idle traffic within 160 s.
duration: 180s
nodes: {count: 16, tls: true, contacts: all, service_time: ${ms}ms, start: {jitter: 200ms}}
expect:
  always:
    - {traffic: {messages: 5}, from: 160s}
  eventually:
    - {within: 160s, views: truth}
""",
    "slowness": """\
about: >
  All of 27 nodes take $ms ms per message for 70 s, while nothing else goes wrong. No member may be
  declared dead.
duration: 120s
nodes: {count: 27, service_time: ${healthy}us}
timeline:
  - {at: 30s, slow: {nodes: all, factor: $factor}, for: 70s}
expect:
  always:
    - {never: {who: all, as: dead}}
""",
}


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary", type=Path, help="optimised build of phalanx")
    parser.add_argument("--only", choices=SCENARIOS, help="measure a single scenario (default: all)")
    parser.add_argument("--seeds", type=int, default=10, help="seeds for each step of the bisection (default: 10)")
    parser.add_argument("--write", type=Path, metavar="DIR", help="keep every scenario that was run in this directory")
    args = parser.parse_args()
    if args.seeds < 1:
        parser.error("--seeds must be at least 1")

    with tempfile.TemporaryDirectory(prefix="phalanx-tipping-") as scratch:
        directory = args.write or Path(scratch)
        directory.mkdir(parents=True, exist_ok=True)
        for name in [args.only] if args.only else SCENARIOS:
            point = bisect(lambda ms: half_collapse(args.binary.resolve(), write(directory, name, ms), args.seeds))
            print(f"{name:<12}{point}", flush=True)


def bisect(collapses):
    """Describes the shortest time per message at which `collapses` holds."""
    survived, collapsed = FASTEST, SLOWEST
    while collapsed > max(survived * PRECISION, survived + 1):
        ms = round((survived * collapsed) ** 0.5)
        if collapses(ms):
            collapsed = ms
        else:
            survived = ms
    # The ends of the range are never run.
    if collapsed == SLOWEST:
        return f"above {survived} ms"
    if survived == FASTEST:
        return f"at most {collapsed} ms"
    return f"{collapsed} ms (most seeds survive {survived} ms)"


def write(directory, name, ms):
    path = directory / f"tipping-{name}-{ms}ms.yaml"
    body = Template(SCENARIOS[name]).substitute(ms=ms, healthy=round(HEALTHY * 1000), factor=round(ms / HEALTHY))
    path.write_text(f"version: 1\nname: {path.stem}\n{body}")
    return path


def half_collapse(binary, scenario, seeds):
    """Returns whether at least half the seeds fail, running only as many as it takes to know."""
    failed = passed = 0
    while 2 * failed < seeds and 2 * passed <= seeds:
        if passes(binary, scenario, seed=failed + passed + 1):
            passed += 1
        else:
            failed += 1
    print(f"  {scenario.stem}: {failed} of {failed + passed} seeds collapsed", file=sys.stderr, flush=True)
    return 2 * failed >= seeds


def passes(binary, scenario, seed):
    command = [binary, "simulate", scenario, f"--seeds={seed}", "--no-shrink", "--format=json"]
    try:
        run = subprocess.run(command, capture_output=True, text=True)
    except OSError as error:
        sys.exit(f"error: cannot run {binary}: {error.strerror}; see --help for how to build it")
    if run.returncode not in (0, 1) or not run.stdout:
        sys.exit(f"error: {binary} couldn't run {scenario.name}:\n{run.stderr}")
    return json.loads(run.stdout)["result"] == "pass"


if __name__ == "__main__":
    main()
