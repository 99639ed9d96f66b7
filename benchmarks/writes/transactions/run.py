"""Runs the workloads: each client is a thread that sends managed transactions without a pause."""

import time
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field, replace
from functools import partial
from random import Random
from typing import Final

import neo4j
from neo4j.exceptions import DriverError, Neo4jError

from benchmarks.harness.cypher.peers import warm_jvm
from benchmarks.harness.cypher.shop import sizes
from benchmarks.harness.cypher.targets import Target
from benchmarks.writes.transactions.workloads import (
    WORKLOADS,
    Transaction,
    Workload,
    draw_parameters,
)

__all__ = ["Plan", "Results", "Sample", "measure", "run"]

_CAUSAL: Final = {"kotoba.consistency": "read_your_writes"}


@dataclass(frozen=True, slots=True)
class Plan:
    scale: float = 0.2
    clients: int = 8
    seconds: float = 4.0
    rounds: int = 3
    workloads: Sequence[Workload] = WORKLOADS


@dataclass(slots=True)
class Sample:
    """One round of one workload on one target."""

    latencies_ms: list[float] = field(default_factory=list)
    """Of each committed transaction, including its retries."""
    per_s: float = 0.0
    cpu_ms: float = 0.0
    """Of all servers, for one committed transaction."""
    retries: int = 0
    errors: list[str] = field(default_factory=list)
    """Of the transactions that the driver gave up."""
    miscount: int = 0
    """The growth of the workload's counter, minus the number of commits."""


Results = dict[str, dict[str, list[Sample]]]
"""The rounds, by the names of the workload and of the target."""


def run(plan: Plan, targets: Mapping[str, Target], say: Callable[[str], None]) -> Results:
    """The targets take turns, so that a change in the machine's speed affects them alike."""
    results: Results = {}
    seeds = Random(0)
    for target in targets.values():
        warm_jvm(target.database, partial(_run_briefly, plan, target))
    for number, workload in enumerate(plan.workloads, start=1):
        row = results[workload.name] = {name: [] for name in targets}
        for turn in range(plan.rounds + 1):
            stage = f"round {turn}" if turn else "warm-up"
            say(f"{number}/{len(plan.workloads)} {workload.name}: {stage}")
            seed = seeds.getrandbits(64)
            for name, target in targets.items():
                sample = measure(plan, workload, target, seed)
                if turn:
                    row[name].append(sample)
    return results


def _run_briefly(plan: Plan, target: Target) -> None:
    for workload in plan.workloads:
        measure(replace(plan, seconds=0.5), workload, target, time.time_ns())


def measure(plan: Plan, workload: Workload, target: Target, seed: int) -> Sample:
    def counter() -> int:
        rows = target.database.execute(workload.counter, {}) if workload.counter else [[0]]
        return int(rows[0][0] or 0)

    counter_before, cpu_before = counter(), target.cpu_s()
    end = time.monotonic() + plan.seconds
    clients = [_Client(target, Random(seed + n), sizes(plan.scale)) for n in range(plan.clients)]
    with ThreadPoolExecutor(plan.clients) as pool:
        in_time = sum(pool.map(lambda client: client.run(workload, end), clients))
    cpu_s = target.cpu_s() - cpu_before
    latencies_ms = [ms for client in clients for ms in client.latencies_ms]
    errors = [error for client in clients for error in client.errors]
    return Sample(
        latencies_ms,
        per_s=in_time / plan.seconds,
        cpu_ms=1_000 * cpu_s / max(len(latencies_ms), 1),
        retries=sum(client.retries for client in clients),
        errors=errors,
        miscount=counter() - counter_before - len(latencies_ms) if workload.counter else 0,
    )


class _Client:
    """One user of an application: a new session for each transaction, chained by bookmarks."""

    def __init__(self, target: Target, random: Random, counts: Mapping[str, int]) -> None:
        self._target = target
        self._random = random
        self._counts = counts
        self._bookmarks: neo4j.Bookmarks | None = None
        self.latencies_ms: list[float] = []
        self.errors: list[str] = []
        self.retries = 0

    def run(self, workload: Workload, end: float) -> int:
        """Send transactions until ``end``. Return the number that had committed by then."""
        while True:
            commits, began = len(self.latencies_ms), time.monotonic()
            try:
                self._commit(self._random.choice(workload.transactions))
            except (Neo4jError, DriverError) as error:
                self.errors.append(str(error))
            else:
                self.latencies_ms.append(1_000 * (time.monotonic() - began))
            if time.monotonic() >= end:
                return commits

    def _commit(self, transaction: Transaction) -> None:
        parameters, is_retry = draw_parameters(self._random, self._counts), False

        @neo4j.unit_of_work(metadata=_CAUSAL if transaction.is_causal else None)
        def attempt(managed: neo4j.ManagedTransaction) -> None:
            nonlocal is_retry
            self.retries += is_retry
            is_retry = True
            for statement in transaction.statements:
                managed.run(statement, parameters).values()

        driver, database = self._target.driver, self._target.database_name
        with driver.session(database=database, bookmarks=self._bookmarks) as session:
            (session.execute_read if transaction.is_read else session.execute_write)(attempt)
            self._bookmarks = session.last_bookmarks()
