"""A graph that is larger than the column cache's memory: ``python -m benchmarks beyond-memory``.

One server runs the scans and joins of the Cypher benchmark: without a limit, with a budget of a
quarter of the cache's files, after a restart with cold files, and beside unread embeddings.
"""

import os
import shutil
import tempfile
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from statistics import median
from typing import Annotated, Final

import typer

from benchmarks.harness.command import say
from benchmarks.harness.cypher.kotoba import Kotoba
from benchmarks.harness.cypher.shop import generate, sizes
from benchmarks.harness.cypher.statements import STATEMENTS, Statement
from benchmarks.harness.usage import anonymous_mib

__all__ = ["Results", "measure", "report"]

_STATEMENTS: Final = [it for it in STATEMENTS if it.kind in ("scan", "join")]
_SCANS: Final = [it for it in STATEMENTS if it.kind == "scan"]
_UNLIMITED: Final = 1 << 40
_MIB: Final = 1 << 20
_GRAPH_BUDGETS: Final = 4
_EMBEDDING_BUDGETS: Final = 4
_STORED_FLOAT_BYTES: Final = 9
_FLOATS_PER_WRITE: Final = 200_000
_BUILD_S_MAX: Final = 3_600.0
_POLL_S: Final = 0.05
_SMALL_SCAN: Final = "MATCH (k:Category) RETURN max(k.id)"
_EMBED: Final = """UNWIND range($low, $high) AS id MATCH (p:Product {id: id})
    SET p.embedding = [i IN range(1, $dimensions) | rand()]"""


@dataclass
class Results:
    """Times are in milliseconds, by statement."""

    files_mib: float = 0
    budget_mib: float = 0
    build_s: float = 0
    build_mib: float = 0
    """The anonymous memory that a build adds at its peak, including what it then loads."""
    first_scan_s: float = 0
    """From readiness to the answer."""
    embeddings_mib: float = 0
    unlimited: dict[str, float] = field(default_factory=dict)
    limited: dict[str, float] = field(default_factory=dict)
    cold: dict[str, float] = field(default_factory=dict)
    """The first run of each after the restart, in the order of the statements."""
    beside_embeddings: dict[str, float] = field(default_factory=dict)


@contextmanager
def _server(folder: Path, cache_bytes: int) -> Iterator[Kotoba]:
    with closing(Kotoba(folder, 1, cache_bytes)) as database:
        database.start()
        yield database
        database.cluster.stop()


def _files(folder: Path) -> Path:
    return folder / "node1" / "columns"


def _build(database: Kotoba) -> tuple[float, float]:
    """Wait for the cache. Return the seconds, and the peak of the server's anonymous memory."""
    began, peak = time.monotonic(), anonymous_mib(database.cluster)[0]
    while not database.cache_metrics()["builds_total"]:
        if time.monotonic() > began + _BUILD_S_MAX:
            raise TimeoutError("the column cache was not built")
        for _ in range(10):
            time.sleep(_POLL_S)
            peak = max(peak, *anonymous_mib(database.cluster))
        database.execute(_SMALL_SCAN, {})  # a small graph is cached only when it is read
    return time.monotonic() - began, peak


def _once_ms(database: Kotoba, statement: Statement, turn: int) -> float:
    began = time.perf_counter()
    database.execute(statement.text, statement.parameters(turn, customers=1))
    return 1_000 * (time.perf_counter() - began)


def _medians_ms(database: Kotoba, statements: list[Statement], rounds: int) -> dict[str, float]:
    """Each statement first runs once without being timed."""
    return {
        it.name: median([_once_ms(database, it, turn) for turn in range(1 + rounds)][1:])
        for it in statements
    }


def _drop_from_page_cache(folder: Path) -> None:
    for path in filter(Path.is_file, folder.rglob("*")):
        with path.open("rb") as file:
            os.fsync(file.fileno())
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def _embed(database: Kotoba, products: int, size_bytes: int) -> int:
    """Give each product an embedding. Return their size, which is at least ``size_bytes``."""
    dimensions = -(-size_bytes // (_STORED_FLOAT_BYTES * products))
    step = min(max(_FLOATS_PER_WRITE // dimensions, 1), 1_000)
    database.constrain("Product")
    for low in range(0, products, step):
        database.execute(_EMBED, {"low": low, "high": low + step - 1, "dimensions": dimensions})
    return _STORED_FLOAT_BYTES * dimensions * products


def measure(folder: Path, scale: float, budget_bytes: int | None, rounds: int) -> Results:
    results = Results()
    say("Loading")
    with closing(Kotoba(folder, 1, 0)) as database:
        database.load(generate(scale))
        database.cluster.stop()
    with _server(folder, 0) as database:
        database.execute(_SMALL_SCAN, {})
        (idle_mib,) = anonymous_mib(database.cluster)
    say("Without a limit")
    with _server(folder, _UNLIMITED) as database:
        _build(database)
        results.unlimited = _medians_ms(database, _STATEMENTS, rounds)
    files_bytes = sum(path.stat().st_size for path in _files(folder).iterdir())
    budget = budget_bytes or files_bytes // _GRAPH_BUDGETS
    results.files_mib, results.budget_mib = files_bytes / _MIB, budget / _MIB

    say(f"With a budget of {results.budget_mib:,.1f} MiB")
    shutil.rmtree(_files(folder))
    with _server(folder, budget) as database:
        results.build_s, peak_mib = _build(database)
        results.build_mib = peak_mib - idle_mib
        results.limited = _medians_ms(database, _STATEMENTS, rounds)
    say("With cold files")
    _drop_from_page_cache(folder)
    with _server(folder, budget) as database:
        results.cold = {it.name: _once_ms(database, it, 0) for it in _STATEMENTS}
        results.first_scan_s = results.cold[_SCANS[0].name] / 1_000

    say("Beside embeddings")
    with _server(folder, 0) as database:
        embedded = _embed(database, sizes(scale)["Product"], _EMBEDDING_BUDGETS * budget)
        results.embeddings_mib = embedded / _MIB
    with _server(folder, budget) as database:
        _build(database)
        results.beside_embeddings = _medians_ms(database, _SCANS, rounds)
    return results


def report(results: Results) -> Iterator[str]:
    """Yield the results as Markdown."""
    yield f"- The cache's files take {results.files_mib:,.1f} MiB."
    yield f"- Its budget is {results.budget_mib:,.1f} MiB."
    yield f"- A build takes {results.build_s:.1f} s, and adds {results.build_mib:,.0f} MiB."
    yield f"- After a restart, a scan answers {results.first_scan_s:.2f} s after readiness."
    yield f"- The unread embeddings take {results.embeddings_mib:,.1f} MiB."
    yield ""
    yield "| statement | no limit, ms | budget, ms | ÷ no limit | cold, ms | embeddings ÷ budget |"
    yield "| --- | ---: | ---: | ---: | ---: | ---: |"
    for name, unlimited in results.unlimited.items():
        limited, beside = results.limited[name], results.beside_embeddings.get(name)
        cells = [name, f"{unlimited:,.1f}", f"{limited:,.1f}", f"{limited / unlimited:.2f}"]
        cells += [f"{results.cold[name]:,.1f}", f"{beside / limited:.2f}" if beside else ""]
        yield f"| {' | '.join(cells)} |"


def main(
    *,
    scale: Annotated[float, typer.Option(min=0, help="1 is a million relationships.")] = 10.0,
    budget_mib: Annotated[int, typer.Option(min=0, help="0 is a quarter of the files.")] = 0,
    rounds: Annotated[int, typer.Option(min=1, help="Timed runs of each statement.")] = 5,
) -> None:
    """Time scans and joins on a graph that is larger than the column cache's memory."""
    with tempfile.TemporaryDirectory(prefix="kotoba-bench-") as folder:
        print(*report(measure(Path(folder), scale, budget_mib * _MIB or None, rounds)), sep="\n")
