"""The cost of the statement statistics: CPU for each small transaction, and memory.

The statistics have no switch, so this benchmark replaces their entry points with empty functions
in every other round. The server runs in this process, without replicas, sockets or a driver, whose
work would make the share smaller. The result is the median over pairs of adjacent rounds.
"""

import asyncio
import gc
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from itertools import count
from pathlib import Path
from statistics import median
from typing import Annotated, Final
from unittest.mock import patch

import typer
from msgspec import Struct, structs

from benchmarks.harness.command import say
from cluster_core import KotobaCluster
from cluster_core.common.reports.statement_usage import Usage
from cluster_core.coordinator.statements.activity.registry import Activity

_KEYS: Final = 1_000
_TRANSACTIONS_PER_ROUND: Final = 25
_WORKLOADS: Final = {
    "Read by key": "MATCH (a:Account {id: $id}) RETURN a.balance",
    "Update by key": "MATCH (a:Account {id: $id}) SET a.balance = a.balance + 1",
}
_MEASURED_EVERY: Final = 5_000


@contextmanager
def _without_statistics(cluster: KotobaCluster) -> Iterator[None]:
    """Leave only the creation of the counters, and a few additions to them."""
    with ExitStack() as stack:
        for owner, name, empty in (
            (Usage, "timed", lambda _, work: work),
            (Activity, "record", lambda *_, has_failed: None),
            (cluster.node.default.reads, "count_index_read", lambda _: None),
        ):
            stack.enter_context(patch.object(owner, name, empty))
        yield


async def _round_s(cluster: KotobaCluster, text: str, numbers: Iterator[int]) -> float:
    """Return the CPU time of one explicit transaction."""
    began = time.process_time()
    for _ in range(_TRANSACTIONS_PER_ROUND):
        transaction = cluster.begin_cypher(read_only="SET" not in text)
        await transaction.run(text, {"id": next(numbers) % _KEYS})
        await transaction.commit()
    return (time.process_time() - began) / _TRANSACTIONS_PER_ROUND


async def _measure_cpu(cluster: KotobaCluster, pairs: int) -> None:
    await cluster.execute_cypher("CREATE CONSTRAINT FOR (a:Account) REQUIRE a.id IS UNIQUE")
    fill = "UNWIND range(0, $last) AS id CREATE (:Account {id: id, balance: 0})"
    await cluster.execute_cypher(fill, {"last": _KEYS - 1})
    print("| Transaction | CPU, µs | Of that, statistics |\n| --- | ---: | ---: |")
    for name, text in _WORKLOADS.items():
        say(name)
        numbers, totals, shares = count(), [], []
        for pair in range(pairs):
            seconds = {}
            for is_on in (pair % 2 == 0, pair % 2 == 1):
                with ExitStack() if is_on else _without_statistics(cluster):
                    seconds[is_on] = await _round_s(cluster, text, numbers)
            totals.append(seconds[True])
            shares.append(1 - seconds[False] / seconds[True])
        print(f"| {name} | {1e6 * median(totals):,.0f} | {100 * median(shares):.1f} % |")


async def _measure_memory(cluster: KotobaCluster, statements: int) -> None:
    """Run distinct statements, and report the largest size of the table's objects."""
    table, peak_bytes = cluster.node.activity.local.statements, 0
    for number in range(1, statements + 1):
        await cluster.execute_cypher(f"RETURN $value + 1 AS sum{number}", {"value": number})
        if number % _MEASURED_EVERY == 0 or number == statements:
            peak_bytes = max(peak_bytes, _size_of(table, set()))
            say(f"{number:,} statements")
    kept = sum(1 for _ in table.entries(None, None))
    print(
        f"\n{statements:,} distinct statements: at most {peak_bytes / 2**20:.1f} MiB, {kept:,} kept"
    )


def _size_of(value: object, seen: set[int]) -> int:
    if id(value) in seen or isinstance(value, type):
        return 0
    seen.add(id(value))
    parts = gc.get_referents(value)
    if isinstance(value, Struct):  # the garbage collector does not know its fields
        parts = list(structs.astuple(value))
    elif isinstance(value, dict):
        parts = [*value, *value.values()]
    return sys.getsizeof(value) + sum(_size_of(part, seen) for part in parts)


async def _run(folder: Path, pairs: int, statements: int) -> None:
    cluster = KotobaCluster("node1", data_dir=folder)
    await cluster.start("127.0.0.1:8080")
    try:
        await cluster.ready()
        await _measure_cpu(cluster, pairs)
        await _measure_memory(cluster, statements)
    finally:
        await cluster.stop()


def main(
    *,
    pairs: Annotated[int, typer.Option(min=1, help="Pairs of rounds for each workload.")] = 200,
    statements: Annotated[int, typer.Option(min=1, help="Distinct statements to run.")] = 100_000,
) -> None:
    """Measure the CPU time and the memory of the statement statistics."""
    with tempfile.TemporaryDirectory(prefix="kotoba-bench-") as folder:
        asyncio.run(_run(Path(folder), pairs, statements))
