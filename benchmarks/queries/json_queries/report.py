"""Report of the graph benchmark, as tables and as JSON."""

import os
import platform
from dataclasses import asdict
from typing import Any

from rich.console import Console
from rich.table import Table
from rich.text import Text

from benchmarks.queries.json_queries.run import Loading, Pass, Plan, Results
from cluster_core.common.release import VERSION

__all__ = ["as_json", "print_report"]


def print_report(console: Console, results: Results, plan: Plan) -> None:
    """Print the cost of the import and of each kind of query."""
    if results.loading is not None:
        _print_loading(console, results.loading)
    passes = ("cold p50", "p99", "hits", "warm p50", "p99", "hits", "written p50", "p99")
    asking = _table("strong, ms", "vertices", *passes, "Cypher", "answers")
    for asked in results.asked:
        count = sum(len(one.latencies_ms) for one in asked.passes)
        asking.add_row(
            asked.name,
            f"{asked.vertices:,.0f}",
            *_cells(asked.cold),
            *_cells(asked.warm),
            *_cells(asked.written)[:2],
            "" if asked.cypher_ratio is None else f"x {asked.cypher_ratio:.2f}",
            Text(f"{asked.wrong} wrong", "bold red") if asked.wrong else f"{count:,} right",
        )
    console.print(asking)
    console.print(
        f"\n{plan.vertices:,} vertices, {plan.edges:,} edges by preferential attachment, followed "
        f"in both directions; three servers on this machine ({os.cpu_count()} cores for all).\n"
        "One client. Starts are chosen by the size of their neighbourhoods, paths at random.\n"
        "Cold: each query for the first time since the servers started. Warm: the same "
        "again, without writes.\nWritten: warm, each right after a write elsewhere.\n"
        "Hits: records and adjacency lists found in the cache.\n"
        "Cypher: the same as a statement, asked in turn with the query, warm.",
        style="dim",
    )


def _cells(done: Pass) -> tuple[str, str, str]:
    reads = done.hits + done.misses
    hits = f"{done.hits / reads:.0%}" if reads else ""
    return f"{done.percentile_ms(50):.2f}", f"{done.percentile_ms(99):.1f}", hits


def _table(name: str, *columns: str) -> Table:
    table = Table(box=None, header_style="bold", padding=(0, 2, 0, 0))
    table.add_column(name)
    for column in columns:
        table.add_column(column, justify="right")
    return table


def _print_loading(console: Console, loading: Loading) -> None:
    table = _table("loading", "rows", "seconds", "rows/s")
    for name, loaded in (("vertices", loading.nodes), ("edges", loading.edges)):
        table.add_row(
            name, f"{loaded.rows:,}", f"{loaded.seconds:.1f}", f"{loaded.per_second:,.0f}"
        )
    console.print(table)
    peaks = ", ".join(f"{peak:,.0f}" for peak in loading.node_peaks_mib)
    console.print(
        "\nLoaded with kotoba import, exactly once, synced by a majority.\n"
        f"Peak memory: import {loading.client_peak_mib:,.0f} MiB, servers {peaks or 'not known'} "
        f"MiB; on disk {loading.disk_bytes / (1 << 20):,.0f} MiB in all.\n",
        style="dim",
    )


def as_json(results: Results, plan: Plan) -> dict[str, Any]:
    """Return all results, including every individual latency."""
    return {
        "plan": asdict(plan),
        "machine": {
            "cores": os.cpu_count(),
            "platform": platform.platform(),
            "python": platform.python_version(),
        },
        "version": VERSION,
        "results": asdict(results),
    }
