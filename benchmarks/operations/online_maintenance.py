"""Operations on a large graph under a light load: ``python -m benchmarks online-maintenance``.

Three servers bulk-load the graph of the Cypher benchmark into a database of its own. Then a fourth
joins, one is killed and replaced, and the database is backed up and restored under another name.

Meanwhile a client with default settings updates and reads a counter in ``neo4j``. Once the graph is
loaded, it also updates a customer there and reads a hop. The run fails if one of its requests does,
if a counter misses an update, or if the restored graph has other counts.
"""

import tempfile
import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass, field
from itertools import count
from pathlib import Path
from statistics import median
from typing import Annotated, Final

import typer

from benchmarks.harness.command import say
from benchmarks.harness.cypher.kotoba import Kotoba
from benchmarks.harness.cypher.shop import generate
from benchmarks.harness.usage import peak_mib
from kotoba_client import Client, KotobaError

__all__ = ["Step", "measure", "report"]

_SETTLE_S: Final = 7_200.0
_PAUSE_S: Final = 0.2
_KEYS: Final = 40
_SMALL: Final = (
    "MERGE (c:Counter {id: $n}) SET c.updates = coalesce(c.updates, 0) + 1",
    "MATCH (c:Counter {id: $n}) RETURN c.updates",
)
_LARGE: Final = (
    "MATCH (c:Customer {id: $n}) SET c.updates = coalesce(c.updates, 0) + 1",
    "MATCH (:Customer {id: $n})-[:PLACED]->(o) RETURN o.cents",
)
_UPDATES: Final = "MATCH (c:{} WHERE c.id IN range(0, {})) RETURN sum(c.updates)"
_COUNTS: Final = "RETURN COUNT { MATCH (n) }, COUNT { MATCH ()-[r]->() }"


@dataclass
class Step:
    title: str
    seconds: float = 0
    peak_mib: float = 0
    """The highest resident memory that a running server has had so far."""
    latencies_ms: list[float] = field(default_factory=list)
    failures: list[str] = field(default_factory=list)


class _Load(threading.Thread):
    """Sends an update and a read in turn, and enters their outcomes in the last of ``steps``."""

    def __init__(self, client: Client, label: str, texts: tuple[str, str], steps: list[Step]):
        super().__init__(daemon=True)
        self._client, self._label, self._texts, self._steps = client, label, texts, steps
        self._is_over = threading.Event()
        self._updates = 0

    def run(self) -> None:
        for turn in count():
            if self._is_over.wait(_PAUSE_S):
                return
            step, began = self._steps[-1], time.perf_counter()
            try:
                self._client.cypher(self._texts[turn % 2], {"n": turn // 2 % _KEYS})
                self._updates += not turn % 2
            except KotobaError as error:
                step.failures.append(f"{type(error).__name__}: {error}")
            step.latencies_ms.append(1_000 * (time.perf_counter() - began))

    def finish(self) -> None:
        self._is_over.set()
        self.join()
        ((stored,),) = self._client.cypher(_UPDATES.format(self._label, _KEYS)).rows
        if stored != self._updates:
            self._steps[-1].failures.append(f"{self._updates} updates have left {stored}")


def measure(folder: Path, scale: float, partitions: int) -> list[Step]:
    steps, backups = [Step("Setting up")], folder / "backups"
    backups.mkdir()
    database = Kotoba(folder, 3, None, partition_count=partitions, backup_targets=backups)
    cluster = database.cluster

    @contextmanager
    def step(title: str) -> Iterator[None]:
        say(title)
        steps.append(Step(title))
        began = time.monotonic()
        yield
        steps[-1].seconds, steps[-1].peak_mib = time.monotonic() - began, max(peak_mib(cluster))
        say(_row(steps[-1]))

    with closing(database), ExitStack() as stack:

        def client(name: str, timeout_s: float | None = None) -> Client:
            return stack.enter_context(Client(*cluster.urls, database=name, timeout_s=timeout_s))

        def load(name: str, label: str, texts: tuple[str, str]) -> None:
            client(name, _SETTLE_S).cypher(
                f"CREATE CONSTRAINT FOR (c:{label}) REQUIRE c.id IS UNIQUE"
            )
            (thread := _Load(client(name), label, texts, steps)).start()
            stack.callback(thread.finish)

        files = database.write_tables(generate(scale))
        database.start()
        client("system").cypher(f"CREATE DATABASE shop OPTIONS {{partitions: {partitions}}} WAIT")
        cluster.wait_settled(_SETTLE_S)
        load("neo4j", "Counter", _SMALL)
        with step("Bulk import"):
            database.command("--database", "shop", "import", "--bulk", *files)
        with step("A constraint, and the first count"):
            load("shop", "Customer", _LARGE)
            counts = client("shop", _SETTLE_S).cypher(_COUNTS).rows
        with step("Adding a server"):
            database.add_servers(1)
        with step("Replacing a dead server"):
            database.replace_server("node3")
        with step("Backup"):
            database.command("backup", str(backups), "--share=1")
        with step("Restore"):
            database.command("--database", "copy", "restore", str(backups), "--from", "shop")
        if (restored := client("copy", _SETTLE_S).cypher(_COUNTS).rows) != counts:
            steps[-1].failures.append(f"{counts} entities were restored as {restored}")
    return steps


def _row(step: Step) -> str:
    latencies = step.latencies_ms or [0]
    cells = f"{step.seconds:.0f} | {step.peak_mib:,.0f} | {len(step.latencies_ms):,}"
    cells += f" | {len(step.failures)} | {median(latencies):.0f} | {max(latencies):,.0f}"
    return f"| {step.title} | {cells} |"


def report(steps: list[Step]) -> Iterator[str]:
    """Yield the results as Markdown."""
    yield "| Step | Seconds | Peak MiB | Requests | Failed | Median, ms | Longest |"
    yield "| --- | ---: | ---: | ---: | ---: | ---: | ---: |"
    yield from map(_row, steps[1:])
    yield from (f"- {step.title}: {failure}" for step in steps for failure in step.failures)


def main(
    *,
    scale: Annotated[float, typer.Option(min=0, help="1 is a million relationships.")] = 3.75,
    partitions: Annotated[int, typer.Option(min=1, help="Of each database.")] = 12,
) -> None:
    """Import, add a server, replace one, back up and restore, under a light load."""
    with tempfile.TemporaryDirectory(prefix="kotoba-bench-") as folder:
        steps = measure(Path(folder), scale, partitions)
    print(*report(steps), sep="\n")
    raise typer.Exit(any(step.failures for step in steps))
