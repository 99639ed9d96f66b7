"""``python -m benchmarks soak``: latency, memory and disk use over a long run. Linux only.

The live data keeps its size: each ticket that is opened replaces the oldest. Whatever grows after
the first sixth of the run, in which history builds up, is therefore garbage, a leak or a cache that
fills. The parts of the memory tell them apart, and with ``--small-caches`` the caches fill early.

A CPU probe runs beside the servers. The load is constant, so their CPU use, counted in the probe's
loops, stays level on a machine that slows down, and rises if the servers do more work.
"""

import re
import tempfile
import time
from collections import defaultdict
from collections.abc import Iterator, Sequence
from concurrent.futures import ProcessPoolExecutor
from importlib.util import find_spec
from math import nan
from multiprocessing import get_context
from operator import itemgetter
from pathlib import Path
from statistics import fmean
from typing import Annotated, Any, Final, NamedTuple

import httpx
import typer

from benchmarks.availability.interference.loads import REPORT
from benchmarks.availability.visitors import VISITORS
from benchmarks.harness.command import say
from benchmarks.harness.cpu_probe import LoopTime, probe_until, time_loop
from benchmarks.harness.cypher.probes import (
    PROBES,
    Bench,
    Mode,
    Probe,
    Sample,
    failures,
    percentile,
)
from benchmarks.harness.cypher.shop import generate
from benchmarks.harness.cypher.targets import kotoba
from benchmarks.harness.usage import anonymous_mib, cpu_s, file_sizes
from benchmarks.writes.transactions.report import table
from kotoba_server.daemon.dev_cluster import LocalCluster

__all__ = ["Window", "draw", "report", "soak"]

_WINDOWS: Final = 60
_MIB: Final = 1 << 20
_PARTS: Final = {
    "record cache": "kotoba_cache_bytes",
    "column cache": "kotoba_column_cache_bytes",
    "search indexes": "kotoba_search_index_bytes",
    "block cache": 'kotoba_storage_memory_bytes{part="block_cache"}',
    "memtables": 'kotoba_storage_memory_bytes{part="memtables"}',
}
"""The metric of each part of a server's memory."""
_REST: Final = "other memory"
_SMALL_CACHES: Final[dict[str, Any]] = {"cache_bytes_max": 2 * _MIB, "memory_bytes_max": 512 * _MIB}
"""This budget has a block cache of 16 MiB, and memtables of 8 MiB."""
_OPEN: Final = (
    "MATCH (c:Customer {id: n % $Customer}) CREATE (c)-[:OPENED]->(:Ticket {number: n, "
    "text: 'topic' + toString(n % 50) + ' case' + toString(n), "
    "embedding: [axis IN range(1, 16) | sin(n * axis)]})"
)
_SET_UP: Final = (
    "CREATE INDEX FOR (t:Ticket) ON (t.number)",
    "CREATE FULLTEXT INDEX texts FOR (t:Ticket) ON EACH [t.text]",
    "CREATE VECTOR INDEX embeddings FOR (t:Ticket) ON t.embedding "
    "OPTIONS {indexConfig: {`vector.dimensions`: 16}}",
    f"UNWIND range(1, $Customer) AS n {_OPEN}",
    "CALL db.awaitIndexes()",
)
_MIX: Final = {
    **PROBES,
    "churn": Probe(
        "MATCH (t:Ticket) WHERE t.number > 0 WITH t ORDER BY t.number LIMIT 20 "
        f"WITH t, t.number + $Customer AS n DETACH DELETE t WITH n {_OPEN}",
        1,
    ),
    "text search": Probe(
        "CALL db.index.fulltext.queryNodes('texts', 'topic' + toString($n % 50), {limit: 10}) "
        "YIELD node RETURN node.number",
        2,
    ),
    "vector search": Probe(
        "CALL db.index.vector.queryNodes('embeddings', 10, [axis IN range(1, 16) | cos($n * axis)])"
        " YIELD node RETURN node.number",
        2,
    ),
    "report": Probe(REPORT, 0.1),
    **VISITORS,
}


class Window(NamedTuple):
    """A part of the run. The sizes are those of the largest server at its end, in MiB."""

    minute: float
    sizes: dict[str, float]
    samples: list[Sample]
    loop: LoopTime
    cores: float
    """The CPU seconds of all servers in each second."""

    @property
    def cpu(self) -> dict[str, float]:
        return {
            "CPU probe, CPU ms": 1_000 * self.loop.cpu_s,
            "CPU probe, elapsed ms": 1_000 * self.loop.elapsed_s,
            "servers, % of a core": 100 * self.cores,
            "servers, probe loops a second": self.cores / self.loop.cpu_s,
        }


def soak(bench: Bench, minutes: float) -> list[Window]:
    with Bench(bench.target, bench.scale, Mode.HTTP).connect() as execute:
        for text in _SET_UP:
            execute(text)
    windows, samples, window_s = list[Window](), list[Sample](), 60 * minutes / _WINDOWS
    cluster = bench.kotoba.cluster
    # In a process of its own, the CPU probe does not share the GIL with the clients.
    with ProcessPoolExecutor(1, get_context("spawn")) as prober:
        prober.submit(time_loop).result()
        with bench.probing(samples, _MIX):
            began = time.monotonic()
            for number in range(1, _WINDOWS + 1):
                opened, used_s = time.monotonic(), sum(cpu_s(cluster))
                loop = prober.submit(probe_until, began + number * window_s).result()
                cores = (sum(cpu_s(cluster)) - used_s) / (time.monotonic() - opened)
                windows.append(Window(number * window_s / 60, _sizes(cluster), [], loop, cores))
                say(_progress(windows[-1]))
    for sample in samples:
        windows[min(int(max(0, sample.due - began) / window_s), _WINDOWS - 1)].samples.append(
            sample
        )
    return windows


def _progress(window: Window) -> str:
    figures = [f"{name} {size:.0f} MiB" for name, size in window.sizes.items()]
    figures += [f"{name} {value:.1f}" for name, value in window.cpu.items()]
    return f"minute {window.minute:.1f}: {'; '.join(figures)}"


def _sizes(cluster: LocalCluster) -> dict[str, float]:
    disk = max(sum(file_sizes(server.data_dir).values()) for server in cluster.nodes.values())
    memory, server = max(
        zip(anonymous_mib(cluster), cluster.nodes.values(), strict=True), key=itemgetter(0)
    )
    text = httpx.get(f"{server.url}/metrics", timeout=60).raise_for_status().text
    metrics = dict(re.findall(r"(?m)^(kotoba_\S+) (\S+)$", text))
    parts = {name: float(metrics[metric]) / _MIB for name, metric in _PARTS.items()}
    return {"memory": memory, **parts, _REST: memory - sum(parts.values()), "disk": disk / _MIB}


def report(windows: Sequence[Window]) -> Iterator[str]:
    """Yield a Markdown table of each sixth of the run, with the ratio of the last to the second."""
    figures: dict[str, list[float]] = defaultdict(list)
    for sixth in range(6):
        part = windows[len(windows) * sixth // 6 : len(windows) * (sixth + 1) // 6]
        samples = [sample for window in part for sample in window.samples]
        for probe in _MIX:
            figures[f"{probe}, median ms"].append(percentile(samples, probe, 50))
            figures[f"{probe}, p95 ms"].append(percentile(samples, probe, 95))
        for name in part[0].cpu:
            figures[name].append(fmean(window.cpu[name] for window in part))
        for name in part[0].sizes:
            figures[f"{name}, mean MiB"].append(fmean(window.sizes[name] for window in part))
    rows = (
        [name, *(f"{value:,.1f}" for value in values), f"{values[5] / (values[1] or nan):.2f}"]
        for name, values in figures.items()
    )
    yield from table(["Sixth of the run", *"123456", "Last / second"], rows)


def draw(windows: Sequence[Window], path: Path) -> None:
    """Draw latencies, CPU use and sizes over time, and shade the sixths that are compared."""
    from matplotlib.figure import Figure

    figure, minutes = Figure(figsize=(10, 9), layout="constrained"), [w.minute for w in windows]
    panels = figure.subplot_mosaic(
        [["median", "p95"], ["CPU probe", "servers"], ["memory", "disk"]], sharex=True
    )
    for name, percent in (("median", 50), ("p95", 95)):
        for probe in _MIX:
            times = [percentile(window.samples, probe, percent) for window in windows]
            panels[name].semilogy(minutes, times, ".-", markersize=3, linewidth=1, label=probe)
        panels[name].set_title(f"{name} latency: ms", fontsize=10, loc="left")
        panels[name].yaxis.set_major_formatter("{x:g}")
    for name in windows[0].cpu:
        panel, unit = name.split(", ")
        panels[panel].plot(minutes, [window.cpu[name] for window in windows], label=unit)
    for name, title in (
        ("CPU probe", "CPU probe: one loop"),
        ("servers", "CPU use of all servers"),
    ):
        panels[name].set_title(title, fontsize=10, loc="left")
        panels[name].set_ylim(bottom=0)
        panels[name].legend(loc="lower center", ncols=2, fontsize=8)
    parts = [_REST, *_PARTS]
    layers = [[window.sizes[name] for window in windows] for name in parts]
    panels["memory"].stackplot(minutes, layers, labels=parts, alpha=0.7, zorder=2)
    panels["memory"].legend(loc="lower center", ncols=3, fontsize=8)
    for name in ("memory", "disk"):
        sizes = [window.sizes[name] for window in windows]
        panels[name].plot(minutes, sizes, color="#3b6ea5")
        panels[name].set_title(f"{name} use of the largest server: MiB", fontsize=10, loc="left")
        panels[name].set(ylim=(0, 1.1 * max(sizes)), xlabel="minutes (shaded: the sixths compared)")
    for axes in panels.values():
        axes.spines[["top", "right"]].set_visible(False)
        for sixth in (1, 5):
            axes.axvspan(minutes[-1] * sixth / 6, minutes[-1] * (sixth + 1) / 6, color="0.93")
    figure.legend(
        handles=panels["median"].lines, loc="outside upper center", ncols=4, frameon=False
    )
    figure.savefig(path, dpi=100)


def main(
    *,
    minutes: Annotated[float, typer.Option(min=0.01)] = 30.0,
    scale: Annotated[float, typer.Option(min=0, help="1 is 200,000 nodes.")] = 0.1,
    mode: Annotated[Mode, typer.Option(help="The first two use Bolt.")] = Mode.AUTO_COMMIT,
    partitions: Annotated[int, typer.Option(min=1)] = 64,
    small_caches: Annotated[bool, typer.Option(help="Use caches that fill in minutes.")] = False,
    picture: Annotated[Path | None, typer.Option(help="Draw a chart into this file.")] = None,
) -> None:
    """Run a mixed load on three servers that keep two minutes of history."""
    if picture is not None and find_spec("matplotlib") is None:
        raise typer.BadParameter("a picture needs matplotlib: pip install --group charts")
    if picture is not None and not picture.parent.is_dir():
        raise typer.BadParameter(f"{picture.parent} is not a folder")
    with (
        tempfile.TemporaryDirectory(prefix="kotoba-bench-") as folder,
        kotoba(
            Path(folder),
            generate(scale),
            servers=3,
            partitions=partitions,
            history_retention_ms=120_000,
            **(_SMALL_CACHES if small_caches else {}),
        ) as target,
    ):
        windows = soak(Bench(target, scale, mode), minutes)
    failed = list(failures(sample for window in windows for sample in window.samples))
    print(*report(windows), *failed, sep="\n")
    if picture is not None:
        draw(windows, picture)
    if failed:
        raise typer.Exit(1)
