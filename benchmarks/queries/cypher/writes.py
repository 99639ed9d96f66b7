"""The write benchmark: batches of ``UNWIND $rows``, and the build of a uniqueness constraint.

One round runs all statements in order on new customers, and its last ones delete what it wrote.
Every database gets the same rows, and after each statement of the first round the same check.
"""

import time
from collections.abc import Callable, Mapping
from contextlib import closing
from dataclasses import dataclass, field
from functools import partial
from itertools import count, islice
from pathlib import Path
from random import Random
from typing import Final, NamedTuple

from benchmarks.harness.cypher.database import Database, Refused
from benchmarks.harness.cypher.kotoba import Kotoba, KotobaOverBolt
from benchmarks.harness.cypher.peers import warm_jvm
from benchmarks.harness.cypher.shop import generate, sizes
from benchmarks.queries.cypher.run import OURS, Series

__all__ = ["BATCHES", "GROWTH", "WritePlan", "WriteResults", "run_writes"]

GROWTH: Final = 10
"""A large batch has so many times the rows of a small one."""


class Batch(NamedTuple):
    name: str
    text: str
    leaves: tuple[int, int, int]
    """For each row: the new customers, updated customers and referrals that it leaves."""


_NEW: Final = "MATCH (c:Customer {id: r.id})"
_BOTH: Final = f"{_NEW} MATCH (o:Customer {{id: r.referrer}})"
_MERGE: Final = "MERGE (c:Customer {id: r.id}) SET c.name = r.name, c.born = 2020"
BATCHES: Final = (
    Batch("CREATE nodes", "CREATE (:Customer {id: r.id, name: r.name, born: 2020})", (1, 0, 0)),
    Batch("SET", f"{_NEW} SET c.born = 2021", (1, 1, 0)),
    Batch("CREATE relationships", f"{_BOTH} CREATE (o)-[:REFERRED]->(c)", (1, 1, 1)),
    Batch("DELETE relationships", f"{_NEW}<-[e:REFERRED]-() DELETE e", (1, 1, 0)),
    Batch("DELETE nodes", f"{_NEW} DELETE c", (0, 0, 0)),
    Batch("MERGE nodes", _MERGE, (1, 0, 0)),
    Batch("MERGE relationships", f"{_BOTH} MERGE (o)-[:REFERRED]->(c)", (1, 0, 1)),
    Batch("DETACH DELETE", f"{_NEW} DETACH DELETE c", (0, 0, 0)),
    Batch(
        "MERGE with a subquery",
        f"""{_MERGE} WITH c, r CALL {{ WITH c, r OPTIONAL MATCH (o:Customer {{id: r.referrer}})
        WITH c, o WHERE o IS NOT NULL MERGE (o)-[e:REFERRED]->(c) SET e.day = 1 }}""",
        (1, 0, 1),
    ),
    Batch("DELETE in a subquery", f"CALL {{ WITH r {_NEW} DETACH DELETE c }}", (0, 0, 0)),
)
_CHECKS: Final = (
    "MATCH (c:Customer) WHERE c.born >= 2020 RETURN count(c)",
    "MATCH (c:Customer) WHERE c.born = 2021 RETURN count(c)",
    "MATCH (:Customer)-[e:REFERRED]->() RETURN count(e)",
)


@dataclass(frozen=True, slots=True)
class WritePlan:
    scale: float = 1.0
    servers: int = 3
    cache_bytes: int | None = None
    rows: int = 1_000
    rounds: int = 10
    """Counted rounds of small batches. Half as many warm up, and a third as many are large."""


@dataclass(slots=True)
class WriteResults:
    rows: int
    small: dict[str, dict[str, Series]] = field(default_factory=dict)
    """By database and statement."""
    large: dict[str, Series] = field(default_factory=dict)
    """Kotoba's, by statement."""
    constrained_nodes: int = 0
    constraint_s: float = 0.0

    @property
    def is_correct(self) -> bool:
        return not any(one.error for one in (*self.small[OURS].values(), *self.large.values()))


def run_writes(
    plan: WritePlan,
    folder: Path,
    peers: Mapping[str, Callable[[Path], Database]],
    say: Callable[[str], None],
) -> WriteResults:
    """Load the customers and their purchases into each database in turn, and measure it."""
    tables = [it for it in generate(plan.scale) if it.name in ("Customer", "Purchase", "PLACED")]
    counts, results = sizes(plan.scale), WriteResults(plan.rows)
    ours = partial(KotobaOverBolt, servers=plan.servers, cache_bytes=plan.cache_bytes)
    databases: dict[str, Callable[[Path], Database]] = {OURS: ours, **peers}
    for name, create in databases.items():
        say(f"loading {name}")
        (home := folder / name).mkdir()
        with closing(create(home)) as database:
            database.load(tables)
            warm_up = _Writer(database, counts["Customer"])
            warm_jvm(database, partial(warm_up.measure, plan.rows, 3, 0))
            writer = _Writer(database, counts["Customer"])
            say(f"batches of {plan.rows:,} rows")
            results.small[name] = writer.measure(plan.rows, plan.rounds, plan.rounds // 2)
            if isinstance(database, Kotoba):
                say(f"batches of {GROWTH * plan.rows:,} rows, and a uniqueness constraint")
                results.large = writer.measure(GROWTH * plan.rows, max(plan.rounds // 3, 1), 0)
                began = time.perf_counter()
                database.constrain("Purchase")
                results.constraint_s = time.perf_counter() - began
                results.constrained_nodes = counts["Purchase"]
    return results


class _Writer:
    def __init__(self, database: Database, customers: int) -> None:
        self._database = database
        self._customers = customers
        self._ids = count(customers)
        self._random = Random(0)

    def measure(self, size: int, rounds: int, warm_up: int) -> dict[str, Series]:
        found = {batch.name: Series() for batch in BATCHES}
        for turn in range(warm_up + rounds):
            rows = [
                {
                    "id": n,
                    "name": f"customer {n}",
                    "referrer": self._random.randrange(self._customers),
                }
                for n in islice(self._ids, size)
            ]
            for batch in BATCHES:
                series, began = found[batch.name], time.perf_counter()
                try:
                    self._database.execute(f"UNWIND $rows AS r {batch.text}", {"rows": rows})
                    if turn >= warm_up:
                        series.times_ms.append((time.perf_counter() - began) * 1_000)
                    if not turn:
                        self._check(batch, size)
                except Refused as error:
                    series.error = str(error)
        return found

    def _check(self, batch: Batch, size: int) -> None:
        left = [self._database.execute(text, {})[0][0] for text in _CHECKS]
        if left != (expected := [size * each for each in batch.leaves]):
            raise Refused(f"the counts after it are {left}, not {expected}")
