"""The transaction benchmark's results as Markdown."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from statistics import median
from typing import Final

from benchmarks.writes.transactions.run import Results, Sample

__all__ = ["faults", "report", "table"]


def _latency(percent: int) -> Callable[[Sequence[Sample]], str]:
    def cell(rounds: Sequence[Sample]) -> str:
        times = sorted(ms for sample in rounds for ms in sample.latencies_ms)
        return f"{times[(len(times) - 1) * percent // 100]:,.1f}" if times else "none"

    return cell


_COLUMNS: Final[dict[str, Callable[[Sequence[Sample]], str]]] = {
    "Per second": lambda rounds: f"{median(sample.per_s for sample in rounds):,.0f}",
    "Median, ms": _latency(50),
    "p99, ms": _latency(99),
    "Worst, ms": _latency(100),
    "CPU, ms": lambda rounds: f"{median(sample.cpu_ms for sample in rounds):,.2f}",
    "Retries": lambda rounds: f"{sum(sample.retries for sample in rounds):,}",
}


def report(results: Results) -> Iterator[str]:
    """Yield the lines: a table for each target, two that compare them, and what went wrong."""
    targets = list(next(iter(results.values())))
    for target in targets:
        rows = (
            [workload, *(cell(row[target]) for cell in _COLUMNS.values())]
            for workload, row in results.items()
        )
        yield from table([target, *_COLUMNS], rows)
    for column in ("Per second", "CPU, ms") if len(targets) > 1 else ():
        rows = ([name, *map(_COLUMNS[column], row.values())] for name, row in results.items())
        yield from table([column, *targets], rows)
    found = [fault for target in targets for fault in faults(results, target)]
    yield from found or ["No transaction failed, and every counter matches its commits."]


def faults(results: Results, target: str) -> Iterator[str]:
    for workload, row in results.items():
        if errors := [error for sample in row[target] for error in sample.errors]:
            yield f"{workload}, {target}: {len(errors):,} failed, the first with {errors[0]:.200}"
        if miscount := sum(abs(sample.miscount) for sample in row[target]):
            yield f"{workload}, {target}: THE COUNTER IS OFF BY {miscount:,}"


def table(titles: Sequence[str], rows: Iterable[Sequence[str]]) -> Iterator[str]:
    for cells in (titles, ["---", *["---:"] * (len(titles) - 1)], *rows):
        yield f"| {' | '.join(cells)} |"
    yield ""
