"""Open-loop clients: each sends one statement on a schedule, over a connection of its own.

Latency counts from the scheduled moment, so a stall counts against every request that it delays.
All clients use the first server, where they compete with the load. Nothing is retried.
"""

import math
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, ExitStack, closing, contextmanager, nullcontext
from dataclasses import dataclass
from enum import StrEnum
from functools import partial
from itertools import count
from random import Random, randrange
from threading import Event
from typing import Any, Final, NamedTuple

import neo4j
from neo4j.exceptions import DriverError, Neo4jError

from benchmarks.harness.cypher.database import TIMEOUT_MS, Http, Refused
from benchmarks.harness.cypher.kotoba import Kotoba
from benchmarks.harness.cypher.shop import sizes
from benchmarks.harness.cypher.targets import Target

__all__ = [
    "ERRORS",
    "PROBES",
    "Bench",
    "Mode",
    "Probe",
    "Sample",
    "failures",
    "percentile",
    "send_on_schedule",
]

ERRORS: Final = (DriverError, Neo4jError, OSError, Refused)


class Mode(StrEnum):
    AUTO_COMMIT = "auto-commit"
    EXPLICIT = "explicit"
    HTTP = "http"


class Probe(NamedTuple):
    """``$n`` is random. For each label, ``$Customer`` is its size and ``$customer`` a random id."""

    text: str
    per_s: float
    visit: Callable[[Bench, str], object] | None = None
    """If given, it sends the text each time, over a connection that it opens and closes."""


class Sample(NamedTuple):
    probe: str
    due: float
    latency_ms: float
    error: str = ""


PROBES: Final = {
    "read by key": Probe("MATCH (c:Customer {id: $customer}) RETURN c.name", 10),
    "two hops": Probe(
        "MATCH (:Customer {id: $customer})-[:REVIEWED]->()-[:RESEMBLES]->(p) RETURN max(p.price)",
        5,
    ),
    "write by key": Probe("MATCH (p:Product {id: $product}) SET p.stock = $n", 5),
    # The ids of categories have no index.
    "write by search": Probe("MATCH (k:Category) WHERE k.id = $category SET k.rank = $n", 3),
}


@dataclass(frozen=True, slots=True)
class Bench:
    """A database with the shop graph at ``scale``, and how clients talk to it."""

    target: Target
    scale: float
    mode: Mode

    @property
    def kotoba(self) -> Kotoba:
        assert isinstance(self.target.database, Kotoba)
        return self.target.database

    @contextmanager
    def connect(self) -> Iterator[Callable[[str], object]]:
        """Yield a function that runs a statement to its end, on an open connection."""
        target, counts = self.target, sizes(self.scale)
        with ExitStack() as stack:
            if self.mode is Mode.HTTP:
                http = stack.enter_context(
                    closing(Http(self.kotoba.cluster.nodes["node1"].address))
                )
            else:
                url = f"bolt://{target.bolt_address}"
                driver = stack.enter_context(neo4j.GraphDatabase.driver(url, auth=target.login))
                session = stack.enter_context(driver.session(database=target.database_name))

            def execute(text: str) -> object:
                values: dict[str, Any] = {"n": randrange(1 << 30), **counts}
                values |= {label.lower(): randrange(size) for label, size in counts.items()}
                if self.mode is Mode.HTTP:
                    request = {"statement": text, "parameters": values, "timeout_ms": TIMEOUT_MS}
                    return http.post("/v1/cypher", request)
                if self.mode is Mode.AUTO_COMMIT:
                    return session.run(
                        neo4j.Query(text, timeout=TIMEOUT_MS / 1000), values
                    ).values()
                with session.begin_transaction(timeout=TIMEOUT_MS / 1000) as transaction:
                    return transaction.run(text, values).values()

            execute("RETURN 1")
            yield execute

    def warm_up(self) -> None:
        with self.connect() as execute:
            for probe in [*PROBES.values()] * 20:
                execute(probe.text)

    @contextmanager
    def probing(
        self, samples: list[Sample], probes: Mapping[str, Probe] = PROBES
    ) -> Iterator[None]:
        """Add a sample for each request that is due within the block, even if it is sent later."""
        stopped, ended = Event(), math.inf

        def wait_until(due: float) -> bool:
            stopped.wait(due - time.monotonic())
            return due <= ended

        with ExitStack() as stack, ThreadPoolExecutor(len(probes)) as pool:
            schedules = [
                send_on_schedule(name, probe, stack.enter_context(self._client(probe)), wait_until)
                for name, probe in probes.items()
            ]
            clients = pool.map(list[Sample], schedules)
            try:
                yield
            finally:
                ended = time.monotonic()
                stopped.set()
                samples += [sample for client in clients for sample in client]

    def _client(self, probe: Probe) -> AbstractContextManager[Callable[[str], object]]:
        return self.connect() if probe.visit is None else nullcontext(partial(probe.visit, self))


def send_on_schedule(
    name: str,
    probe: Probe,
    execute: Callable[[str], object],
    wait_until: Callable[[float], bool],
    clock: Callable[[], float] = time.monotonic,
) -> Iterator[Sample]:
    """Send at a random moment of each period, so as not to fall in step with a periodic load."""
    began, random = clock(), Random()
    for period in count():
        if not wait_until(due := began + (period + random.random()) / probe.per_s):
            return
        try:
            execute(probe.text)
        except ERRORS as error:
            yield Sample(name, due, math.inf, f"{type(error).__name__}: {error}")
        else:
            yield Sample(name, due, 1000 * (clock() - due))


def percentile(samples: Iterable[Sample], probe: str, percent: int) -> float:
    """Return a probe's latency by nearest rank, or NaN without samples."""
    times = sorted(sample.latency_ms for sample in samples if sample.probe == probe)
    return times[math.ceil(len(times) * percent / 100) - 1] if times else math.nan


def failures(samples: Iterable[Sample]) -> Iterator[str]:
    failed = [sample for sample in samples if sample.error]
    for probe in sorted({sample.probe for sample in failed}):
        errors = [sample.error for sample in failed if sample.probe == probe]
        yield f"{probe}: {len(errors):,} FAILED, the first with {errors[0]:.300}"
