"""The search benchmark's results as Markdown."""

from collections.abc import Iterator, Sequence

from benchmarks.queries.search.bench import Measurement

__all__ = ["report"]


def report(measurements: Sequence[Measurement]) -> Iterator[str]:
    """Yield a table of median times. *Growth* compares with the same operation's first size."""
    titles = ["operation", "size", "Kotoba, ms", "point read, ms", "library, ms"]
    titles += ["(Kotoba - point read) ÷ library", "growth", "note"]
    yield _row(*titles)
    yield _row(*["---"] * len(titles))
    firsts: dict[str, Measurement] = {}
    for one in measurements:
        first = firsts.setdefault(one.name, one)
        yield _row(
            one.name,
            f"{one.size:,}",
            *(f"{ms:,.2f}" for ms in (one.ours_ms, one.point_read_ms, one.library_ms)),
            f"{(one.ours_ms - one.point_read_ms) / one.library_ms:.2f}",
            "" if first is one else f"{one.ours_ms / first.ours_ms:.2f}",
            one.note,
        )


def _row(*cells: str) -> str:
    return f"| {' | '.join(cells)} |"
