"""Chart of the growth benchmark. Requires matplotlib: ``pip install --group charts``."""

from pathlib import Path
from typing import Any, Final

from matplotlib.figure import Figure

from benchmarks.scalability.graph_size.run import Costs, Growth

__all__ = ["draw"]

_TITLES: Final = {
    "write_us": "a write: µs of CPU, three nodes",
    "read_us": "a strong read: µs of CPU, three nodes",
    "idle_percent": "an idle server: % of a core",
}
_COLOUR: Final = "#3b6ea5"


def draw(runs: list[Growth], path: Path) -> None:
    """Draw three rows: cost by graph size, cost by partitions, and memory of the longest run."""
    longest = max(runs, key=lambda run: len(run.memory))
    figure = Figure(figsize=(10, 7.5), layout="constrained")
    rows: Any = figure.subfigures(3)
    partitions, fewest = longest.size.partitions, min(run.size.vertices for run in runs)
    by_size = {
        f"{size.vertices:,}": costs for size, costs, _ in runs if size.partitions == partitions
    }
    _bars(rows[0], by_size, f"vertices, in {partitions} partitions")
    by_count = {str(size.partitions): costs for size, costs, _ in runs if size.vertices == fewest}
    _bars(rows[1], by_count, f"partitions, with {fewest:,} vertices")
    axes = rows[2].subplots()
    counts, sizes = zip(*longest.memory, strict=True)
    axes.plot([count / 1e6 for count in counts], sizes, color=_COLOUR)
    axes.set_ylim(bottom=0)
    _name(axes, "memory of the largest server under steady writes: MiB", "millions of vertices")
    figure.savefig(path, dpi=100)


def _bars(row: Any, costs: dict[str, Costs], below: str) -> None:
    for axes, (field, title) in zip(row.subplots(ncols=3), _TITLES.items(), strict=True):
        bars = axes.bar(list(costs), [getattr(one, field) for one in costs.values()], color=_COLOUR)
        axes.bar_label(bars, fmt="%.1f" if field == "idle_percent" else "%.0f")
        axes.margins(y=0.15)
        _name(axes, title, below)


def _name(axes: Any, title: str, below: str) -> None:
    axes.set_title(title, fontsize=10, loc="left")
    axes.set_xlabel(below)
    axes.spines[["top", "right"]].set_visible(False)
