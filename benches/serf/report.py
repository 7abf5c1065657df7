#!/usr/bin/env python3
"""Generates the chart, the book's tables and the README's rows from results.json, without measuring again."""

import json
import re
import textwrap
from pathlib import Path
from statistics import median
from typing import NamedTuple

from experiments import LOSS_PERCENT, LOSS_SECONDS, PAUSE_SECONDS, STARVED_CORES, STARVED_TIMEOUT, rack_size
from network import BenchmarkError

ROOT = Path(__file__).resolve().parents[2]
RESULTS = ROOT / "benches/serf/results.json"
PROGRAMS = ("Phalanx", "Serf")
# The starved start and the packet loss need their caveats, so only the book shows them.
README_ROWS = (
    "killed_process",
    "silent_host",
    "frozen_process",
    "pause_deaths",
    "open_connections",
    "startup_cpu",
    "startup_traffic",
    "idle_cpu",
    "resident_memory",
)
# The starved start is left out, since a bar can't show a cluster that never formed.
CHART_ROWS = (*README_ROWS, "loss_deaths", "metadata", "idle_traffic")

MARGIN, HEADER_HEIGHT, PANEL_WIDTH, PANEL_HEIGHT, BAR_WIDTH = 20, 76, 360, 76, 220
CHART_CAPTION = "Medians and ranges, each pair on its own scale. Costs are per node. Shorter is better."
# The chart paints its own background, since the page's theme may differ from the system's.
CHART_STYLE = """
svg { --paper: #fff; --ink: #1f2328; --phalanx: #4c94e8; --serf: #e8a04c; font: 13px system-ui, sans-serif }
@media (prefers-color-scheme: dark) { svg { --paper: #161b22; --ink: #e6edf3; --phalanx: #2f6fbf; --serf: #b06f22 } }
text { fill: var(--ink) }
path { stroke: var(--ink) }
.title { font-weight: 600 }
.paper { fill: var(--paper) }
.Phalanx { fill: var(--phalanx) }
.Serf { fill: var(--serf) }
"""


class Row(NamedTuple):
    measurement: str
    label: str
    unit: str
    decimals: int

    def number(self, value):
        return f"{value:,.{self.decimals}f}"

    def bar(self, samples):
        """Returns the start of the range, the length of the bar and the end of the range."""
        return min(samples), median(samples), max(samples)

    def headline(self, samples):
        return f"{self.number(median(samples))} {self.unit}".strip()

    def summary(self, samples):
        low, high = self.number(min(samples)), self.number(max(samples))
        return self.headline(samples) + ("" if low == high else f" ({low}–{high})")


class CountRow(Row):
    """A row that counts the trials in which something happened, from samples of 0 or 1."""

    def bar(self, samples):
        return (sum(samples),) * 3

    def headline(self, samples):
        return f"{sum(samples)} of {len(samples)}"

    def summary(self, samples):
        return self.headline(samples)


class StarvedRow(Row):
    """A row whose samples are `None` where the cluster didn't form in time."""

    def summary(self, samples):
        formed = [sample for sample in samples if sample is not None]
        if len(formed) == len(samples):
            return super().summary(samples)
        failures = f"not within {STARVED_TIMEOUT} s in {len(samples) - len(formed)} of {len(samples)} runs"
        times = " and ".join(map(self.number, sorted(formed)))
        return f"{failures}, otherwise {times} {self.unit}" if formed else failures


def sections(nodes):
    return {
        "time until every node knows": [
            Row("killed_process", "detecting a killed process", "s", 2),
            Row("silent_host", "detecting a silent host", "s", 1),
            Row("frozen_process", "detecting a frozen process", "s", 1),
            Row("lost_rack", f"detecting a lost rack of {rack_size(nodes)} hosts", "s", 1),
            Row("metadata", "spreading a metadata change", "s", 2),
            Row("formation", "forming the cluster, after the last start", "s", 2),
            StarvedRow("starved_formation", f"forming while sharing {STARVED_CORES} cores", "s", 0),
        ],
        "mistakes": [
            CountRow("pause_deaths", f"members declared dead when paused for {PAUSE_SECONDS} s", "", 0),
            Row("pause_verdicts", "nodes making that mistake, per pause", "", 0),
            Row("loss_deaths", f"false deaths in {LOSS_SECONDS} s of {LOSS_PERCENT} % packet loss", "", 0),
        ],
        "cost per node": [
            Row("open_connections", "open connections", "", 0),
            Row("startup_cpu", "startup CPU time, above idle", "ms", 0),
            Row("startup_traffic", "startup traffic, above idle", "kB", 0),
            Row("idle_cpu", "CPU time per idle minute", "ms", 0),
            Row("idle_traffic", "traffic per idle minute", "kB", 1),
            Row("resident_memory", "resident memory", "MiB", 1),
        ],
    }


def select(results, measurements):
    return [row for rows in sections(results["nodes"]).values() for row in rows if row.measurement in measurements]


def table(header, rows):
    lines = [f"| {' | '.join(cells)} |" for cells in [header, *rows]]
    lines.insert(1, "|---" * len(header) + "|")
    return "\n".join(lines)


def cells(results, row):
    return [row.label, *(row.summary(results["samples"][row.measurement][program]) for program in PROGRAMS)]


def book_tables(results):
    versions, machine = results["versions"], results["machine"]
    busy_percent = 100 * (1 - results["idle_seconds"] / results["seconds"])
    setup = (
        f"Measured on {results['date']} with {results['nodes']} nodes each of Phalanx {versions['Phalanx']} "
        f"(`dist` build of commit {results['commit']}) and Serf {versions['Serf']} (memberlist "
        f"{versions['memberlist']}). The machine ran Linux {machine['kernel']} on {machine['cores']} cores "
        f"({machine['cpu']}) with {machine['memory_gib']} GiB of memory, and was {busy_percent:.0f} % busy "
        f"during the {results['seconds'] / 60:.0f}-minute run."
    )
    counts = {measurement: str(len(samples["Phalanx"])) for measurement, samples in results["samples"].items()}
    tables = [
        table([title, *PROGRAMS, "samples"], [[*cells(results, row), counts[row.measurement]] for row in rows])
        for title, rows in sections(results["nodes"]).items()
    ]
    return "\n\n".join([*tables, textwrap.fill(setup, 120, break_on_hyphens=False)])


def readme_table(results):
    serf_version = re.match(r"[\d.]+", results["versions"]["Serf"])[0]
    header = [f"{results['nodes']} nodes, median (range)", "Phalanx", f"Serf {serf_version}"]
    return table(header, [cells(results, row) for row in select(results, README_ROWS)])


def chart(results):
    """Yields the lines of an SVG with two columns of panels."""
    rows = select(results, CHART_ROWS)
    per_column = (len(rows) + 1) // 2
    width, height = 2 * (MARGIN + PANEL_WIDTH), HEADER_HEIGHT + per_column * PANEL_HEIGHT
    yield f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{height}" viewBox="0 0 {width} {height}">'
    yield f"<style>{CHART_STYLE}</style>"
    yield f'<rect class="paper" width="{width}" height="{height}" rx="6"/>'
    yield f'<text class="title" x="{MARGIN}" y="30" font-size="17">Phalanx and Serf, {results["nodes"]} nodes</text>'
    yield f'<text x="{MARGIN}" y="52">{CHART_CAPTION}</text>'
    for index, row in enumerate(rows):
        column, line = divmod(index, per_column)
        yield f'<g transform="translate({MARGIN + column * PANEL_WIDTH} {HEADER_HEIGHT + line * PANEL_HEIGHT})">'
        yield from panel(row, results["samples"][row.measurement])
        yield "</g>"
    yield "</svg>"


def panel(row, samples):
    left = 60
    bars = {program: row.bar(samples[program]) for program in PROGRAMS}
    scale = BAR_WIDTH / (max(map(max, bars.values())) or 1)
    yield f'<text class="title" y="12">{row.label[0].upper()}{row.label[1:]}</text>'
    for program, top in zip(PROGRAMS, (21, 41)):
        low, middle, high = (value * scale for value in bars[program])
        yield f'<text y="{top + 13}">{program}</text>'
        yield f'<rect class="{program}" x="{left}" y="{top}" width="{middle:.1f}" height="16"/>'
        yield f'<path d="M{left + low:.1f} {top + 4}v8m0 -4H{left + high:.1f}m0 -4v8"/>'
        yield f'<text x="{left + high + 7:.1f}" y="{top + 13}">{row.headline(samples[program])}</text>'


def replace_section(path, content):
    start, end = "<!-- serf: written by benches/serf/report.py -->", "<!-- end of serf -->"
    before, _, rest = path.read_text(encoding="utf-8").partition(start)
    _, found, after = rest.partition(end)
    if not found:
        raise BenchmarkError(f"{path} must contain {start} followed by {end}")
    path.write_text(f"{before}{start}\n\n{content}\n\n{end}{after}", encoding="utf-8")


def main():
    results = json.loads(RESULTS.read_text())
    (ROOT / "docs/pictures/serf.svg").write_text("\n".join(chart(results)) + "\n")
    replace_section(ROOT / "docs/explanation/measured-results.md", book_tables(results))
    replace_section(ROOT / "README.md", readme_table(results))


if __name__ == "__main__":
    main()
