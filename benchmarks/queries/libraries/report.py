"""The benchmark's table, and the statements that are slow or wrong."""

from collections.abc import Iterator
from operator import ne
from statistics import median
from typing import Final

from benchmarks.queries.libraries.run import Results

__all__ = ["failures", "report"]

_SLOW_MS: Final = 100
_SLOW_RATIO: Final = 3


def report(ours: Results, neo4j: Results) -> Iterator[str]:
    yield "| Statement | First run, ms | Warm-up, ms | Median, ms | Neo4j's | Ratio |"
    yield "| --- | ---: | ---: | ---: | ---: | ---: |"
    slow, unmatched = [], []
    for statement, series in ours.items():
        if series.error:
            yield f"| {statement.name} | failed | | | | |"
            continue
        first, *warm_up = series.cold_ms or series.times_ms
        row = f"| {statement.name} | {first:,.0f} | {median(warm_up):,.0f} |"
        row += f" {series.median_ms:,.1f} |"
        if (peer := neo4j.get(statement)) is None or peer.error:
            yield f"{row} {'failed' if peer else ''} | |"
            if series.median_ms > _SLOW_MS:
                unmatched.append(statement.name)
        else:
            yield f"{row} {peer.median_ms:,.1f} | {series.median_ms / peer.median_ms:.1f} |"
            if series.median_ms > max(_SLOW_MS, _SLOW_RATIO * peer.median_ms):
                slow.append(statement.name)
    for title, entries in {
        f"Over both {_SLOW_MS} ms and {_SLOW_RATIO} times Neo4j's time": slow,
        f"Over {_SLOW_MS} ms, without a time from Neo4j": unmatched,
        "Errors and different answers": [*failures(ours, neo4j)],
    }.items():
        yield f"\n{title}: {len(entries)}"
        yield from (f"- {entry}" for entry in entries)


def failures(ours: Results, neo4j: Results) -> Iterator[str]:
    for statement, series in ours.items():
        peer = neo4j.get(statement)
        if series.error:
            yield f"{statement.name}: {series.error}"
        elif peer and peer.error:
            yield f"{statement.name}, in Neo4j: {peer.error}"
        elif peer and any(map(ne, series.answers, peer.answers)):
            yield f"{statement.name}: the answers differ"
