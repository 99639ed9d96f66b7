"""The benchmark's tables, and the statements that are slow, superlinear or wrong."""

from collections.abc import Iterable, Iterator, Sequence
from math import isclose
from statistics import geometric_mean
from typing import Final, NamedTuple

from benchmarks.queries.built_ins.run import Run
from benchmarks.queries.built_ins.statements import Statement

__all__ = ["Row", "failures", "report"]

_WORST: Final = 25
_LINEAR_GROWTH_MAX: Final = 13
"""The growth of CPU time, at ten times the input, that still counts as linear."""
_TOLERANCE: Final = 1e-6
"""Sums depend on the order of their terms, and Neo4j compares vectors in 32 bits."""


class Row(NamedTuple):
    """A statement's runs at both sizes. Those of a database that did not run it are empty."""

    statement: Statement
    ours: Sequence[Run]
    neo4j: Sequence[Run] = ()
    baseline: Sequence[Run] = ()

    @property
    def ratios(self) -> list[float]:
        """Kotoba's time divided by Neo4j's, at each size."""
        return _ratios(self.ours, self.neo4j)

    @property
    def is_superlinear(self) -> bool:
        ours, neo4j = _growth(self.ours), _growth(self.neo4j)
        return max(ours, default=0) > _LINEAR_GROWTH_MAX >= max(neo4j, default=0)


def report(rows: Sequence[Row], sizes: Sequence[int], *, every_row: bool) -> Iterator[str]:
    small, large = (f"{size:,} rows" for size in sizes)
    yield "Times Neo4j's time, and the growth of the servers' CPU time: geometric mean (worst)\n"
    columns = ["Statements", "In Neo4j", small, large, "Growth", "Neo4j's growth"]
    yield from _header("Group", [*columns, *_baseline_column(rows)])
    for group in dict.fromkeys(row.statement.group for row in rows):
        yield _summary(group, [row for row in rows if row.statement.group == group])
    yield _summary("**All built-in names**", [row for row in rows if not row.statement.variant])
    ranked = sorted(rows, key=lambda row: max(row.ratios, default=0), reverse=True)
    superlinear = [row for row in rows if row.is_superlinear]
    growing = f"Growth over {_LINEAR_GROWTH_MAX} times"
    tables = {
        "The largest ratios": [row for row in ranked[:_WORST] if row.ratios],
        f"{growing}, where Neo4j's is linear": [row for row in superlinear if row.neo4j],
        f"{growing}, without a time from Neo4j": [row for row in superlinear if not row.neo4j],
        "All statements": rows if every_row else [],
    }
    columns = [f"{small}, ms", "Neo4j's", "Ratio", f"{large}, ms", "Neo4j's", "Ratio"]
    columns += ["Growth", "Neo4j's", *_baseline_column(rows)]
    for title, chosen in tables.items():
        if chosen:
            yield f"\n{title}: {len(chosen)}\n"
            yield from _header("Statement", columns)
            yield from map(_line, chosen)
    failed = [*failures(rows)]
    yield f"\nErrors and different answers: {len(failed)}"
    yield from (f"- {failure}" for failure in failed)


def failures(rows: Iterable[Row]) -> Iterator[str]:
    """Yield the first failure of each statement."""
    for row in rows:
        errors = [f": {run.error}" for run in row.ours if run.error]
        errors += [f", in Neo4j: {run.error}" for run in row.neo4j if run.error]
        errors += [
            f": {ours.answer!r:.200}, but in Neo4j {theirs.answer!r:.200}"
            for ours, theirs in zip(row.ours, row.neo4j, strict=False)
            if not _is_same(ours.answer, theirs.answer)
        ]
        if errors:
            yield row.statement.name + errors[0]


def _is_same(ours: object, theirs: object) -> bool:
    if isinstance(ours, list) and isinstance(theirs, list):
        return len(ours) == len(theirs) and all(map(_is_same, ours, theirs))
    if isinstance(ours, float) and isinstance(theirs, float):
        return isclose(ours, theirs, rel_tol=_TOLERANCE)
    return type(ours) is type(theirs) and ours == theirs


def _has_times(runs: Sequence[Run]) -> bool:
    return bool(runs) and not any(run.error for run in runs)


def _ratios(ours: Sequence[Run], theirs: Sequence[Run]) -> list[float]:
    if not (_has_times(ours) and _has_times(theirs)):
        return []
    return [run.wall_ms / other.wall_ms for run, other in zip(ours, theirs, strict=True)]


def _growth(runs: Sequence[Run]) -> list[float]:
    """Return the growth of the CPU time as a list, which is empty if it is unknown."""
    is_known = _has_times(runs) and all(run.cpu_ms for run in runs)
    return [runs[1].cpu_ms / runs[0].cpu_ms] if is_known else []


def _baseline_column(rows: Sequence[Row]) -> list[str]:
    return ["Times the baseline"] if any(row.baseline for row in rows) else []


def _header(subject: str, columns: Sequence[str]) -> Iterator[str]:
    yield _cells([subject, *columns])
    yield _cells(["---", *["---:"] * len(columns)])


def _summary(title: str, rows: Sequence[Row]) -> str:
    columns = [
        [ratio for row in rows for ratio in row.ratios[:1]],
        [ratio for row in rows for ratio in row.ratios[1:]],
        [growth for row in rows for growth in _growth(row.ours)],
        [growth for row in rows for growth in _growth(row.neo4j)],
    ]
    if _baseline_column(rows):
        columns.append([ratio for row in rows for ratio in _ratios(row.ours, row.baseline)[1:]])
    means = (f"{geometric_mean(each):.2f} ({max(each):.1f})" if each else "" for each in columns)
    return _cells([title, str(len(rows)), str(len(columns[0])), *means])


def _line(row: Row) -> str:
    ours, neo4j = ([run.wall_ms for run in runs if not run.error] for runs in (row.ours, row.neo4j))
    columns = [ours[:1], neo4j[:1], row.ratios[:1], ours[1:], neo4j[1:], row.ratios[1:]]
    columns += [_growth(row.ours), _growth(row.neo4j)]
    if row.baseline:
        columns.append(_ratios(row.ours, row.baseline)[1:])
    return _cells([row.statement.name, *(f"{each[0]:,.1f}" if each else "" for each in columns)])


def _cells(cells: Iterable[str]) -> str:
    return f"| {' | '.join(cells)} |"
