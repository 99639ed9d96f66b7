"""The Cypher benchmark's results as Markdown."""

from collections.abc import Iterator, Sequence
from statistics import geometric_mean, median

from benchmarks.queries.cypher.run import OURS, Results, Series
from benchmarks.queries.cypher.writes import GROWTH, WriteResults

__all__ = ["report", "write_report"]


def report(results: Results) -> Iterator[str]:
    """Yield the lines: median times, ratios by class, the cache, and what went wrong."""
    names = list(next(iter(results.series.values())))
    yield from _head("class", "statement", *(f"{name}, ms" for name in names))
    for statement, row in results.series.items():
        times = map(_median, row.values())
        yield _row(statement.kind, statement.name, *times)
    if peers := names[1:]:
        yield "\nKotoba's time over the peer's, as the geometric mean of a class:\n"
        yield from _head("class", *peers)
        for kind in dict.fromkeys(statement.kind for statement in results.series):
            rows = [row for statement, row in results.series.items() if statement.kind == kind]
            yield _row(kind, *(_ratio(rows, peer) for peer in peers))
    yield ""
    yield from _notes(results, peers)


def write_report(results: WriteResults) -> Iterator[str]:
    """Yield the lines of ``--writes``: median times, their ratios, and what went wrong."""
    peers, large = list(results.small)[1:], f"{GROWTH * results.rows:,} rows"
    yield from _head(
        f"{results.rows:,} rows",
        *(f"{name}, ms" for name in results.small),
        *(f"÷ {peer}" for peer in peers),
        f"{large}, ms",
        f"÷ {results.rows:,} rows",
    )
    for title, series in results.large.items():
        row = {name: each[title] for name, each in results.small.items()}
        ratios = (_ratio([row], peer) for peer in peers)
        growth = _ratio([{OURS: series, "small": row[OURS]}], "small")
        yield _row(title, *map(_median, row.values()), *ratios, _median(series), growth)
    nodes, seconds = results.constrained_nodes, results.constraint_s
    yield f"\nUniqueness constraint on {nodes:,} nodes: {nodes / seconds:,.0f} nodes a second."
    for name, each in {**results.small, large: results.large}.items():
        yield from (f"{title}, {name}: {one.error}" for title, one in each.items() if one.error)


def _median(series: Series) -> str:
    return "failed" if series.error else f"{median(series.times_ms):,.2f}"


def _ratio(rows: Sequence[dict[str, Series]], peer: str) -> str:
    ratios = [
        median(row[OURS].times_ms) / median(row[peer].times_ms)
        for row in rows
        if not (row[OURS].error or row[peer].error)
    ]
    mean = f"{geometric_mean(ratios):.2f}" if ratios else "none"
    return mean if len(ratios) == len(rows) else f"{mean} ({len(ratios)} of {len(rows)})"


def _notes(results: Results, peers: Sequence[str]) -> Iterator[str]:
    cache = results.cache
    if results.build_s is None:
        yield f"Column cache: {'too small for the graph' if cache['too_small'] else 'off'}."
    else:
        yield (
            f"Column cache: {cache['bytes'] / (1 << 20):,.1f} MiB, built {results.build_s:.1f} s "
            f"after a restart; hits {cache['hits_total']:,.0f}, "
            f"misses {cache['misses_total']:,.0f}, builds {cache['builds_total']:,.0f}."
        )
    if writes := results.writes:
        rate = sum(writes) / results.writing_s
        yield f"Background writes: {rate:,.0f} a second; {writes.count(False):,} failed."
    problems = [
        f"{statement.name}, {name}: {one.error or 'THE ANSWER DIFFERS'}"
        for statement, row in results.series.items()
        for name, one in row.items()
        if one.error or one.differs
    ]
    yield from problems
    if not peers:
        yield "No answers were compared. To compare with Neo4j, install Maven and a JDK."
    elif not problems:
        yield "The answers are equal."


def _head(*titles: str) -> list[str]:
    return [_row(*titles), _row(*["---"] * len(titles))]


def _row(*cells: str) -> str:
    return f"| {' | '.join(cells)} |"
