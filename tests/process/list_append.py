"""The list-append workload (Kingsbury and Alvaro, Elle, 2020) in Cypher over Bolt.

A transaction reads some lists, and appends its own name to others. A list is thus its own version
history, and a read names the version that it saw. Appends create a list with MERGE, by a unique key
or by a plain index. The keys move on as transactions commit, so that such creations keep racing.
"""

import itertools
import math
import random
import threading
import time
from bisect import bisect
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Final, NamedTuple

import neo4j
from neo4j.exceptions import DriverError, Neo4jError

from tests.simulation.checks.serializability import INITIAL, Transaction, Verdict, check

__all__ = ["MAYBE_COMMITTED", "NOT_COMMITTED", "Attempt", "Key", "ListAppend", "check_attempts"]

_SCHEMA: Final = (
    "CREATE CONSTRAINT FOR (l:Unique) REQUIRE l.number IS UNIQUE",
    "CREATE INDEX FOR (l:Indexed) ON (l.number)",
    "CALL db.awaitIndexes()",
)
_LABELS: Final = ("Unique", "Indexed")
_NUMBERS: Final = 3
"""The lists of each label that are in use at a time."""
_COMMITS_PER_NUMBER: Final = 8
_CLIENTS_PER_SERVER: Final = 2
_BEAT_S: Final = 0.2
"""All clients begin on a common beat, which gives much contention in a short history."""
NOT_COMMITTED: Final = ("Neo.TransientError.", "Neo.ClientError.Transaction.TransactionTimedOut")
MAYBE_COMMITTED: Final = "Neo.DatabaseError.Transaction.TransactionCommitFailed"


class Key(NamedTuple):
    label: str
    number: int


@dataclass
class Attempt:
    name: str
    steps: dict[Key, bool]
    """The lists in order of use, with True for an append."""
    call: int
    returned: int | None = None
    may_commit: bool = False
    seen: dict[Key, list[str]] = field(default_factory=dict)
    """The lists without this transaction's own append."""

    @property
    def appends(self) -> frozenset[Key]:
        return frozenset(key for key, is_append in self.steps.items() if is_append)

    def run(self, runner: neo4j.Session | neo4j.Transaction) -> None:
        for key, is_append in self.steps.items():
            node = f"(l:{key.label} {{number: $number}})"
            append = f"MERGE {node} SET l.names = coalesce(l.names, []) + $name"
            text = f"{append if is_append else f'MATCH {node}'} RETURN l.names"
            lists = runner.run(text, number=key.number, name=self.name).value()
            assert len(lists) <= 1, f"{self.name} finds {key} twice: {lists}"
            names = lists[0] if lists else []
            if is_append:
                assert names.pop() == self.name
            self.seen[key] = names


class ListAppend:
    """Runs clients at each of the Bolt ``addresses``, and checks their history."""

    def __init__(self, addresses: Mapping[str, str], seed: int) -> None:
        self._addresses = addresses
        self._seed = seed
        self._attempts: list[Attempt] = []
        self._positions = itertools.count()
        self._stop = threading.Event()
        self._clients: list[Future[None]] = []
        self._commits = Counter(dict.fromkeys(addresses, 0))

    def commits(self) -> Counter[str]:
        """Count the acknowledged writes of each server. Raises the error of a failed client."""
        for client in self._clients:
            if client.done():
                client.result()
        return self._commits.copy()

    @contextmanager
    def running(self) -> Iterator[None]:
        with self._driver(min(self._addresses)) as driver, driver.session() as session:
            for statement in _SCHEMA:
                session.run(statement).consume()
        servers = [*self._addresses] * _CLIENTS_PER_SERVER
        with ThreadPoolExecutor(len(servers)) as pool:
            self._clients = [pool.submit(self._client, *pair) for pair in enumerate(servers)]
            try:
                yield
            finally:
                self._stop.set()
        self.commits()

    def _driver(self, server: str) -> neo4j.Driver:
        url = f"bolt://{self._addresses[server]}"
        return neo4j.GraphDatabase.driver(url, notifications_min_severity="OFF")

    def _client(self, number: int, server: str) -> None:
        chance = random.Random(f"{self._seed}/{number}")
        with self._driver(server) as driver:
            while not self._stop.wait(-time.monotonic() % _BEAT_S):
                first = self._commits.total() // _COMMITS_PER_NUMBER
                keys = [Key(label, first + n) for label in _LABELS for n in range(_NUMBERS)]
                chosen = chance.sample(keys, chance.randint(1, 3))
                call = next(self._positions)
                attempt = Attempt(f"t{call}", {key: chance.random() < 0.6 for key in chosen}, call)
                self._attempts.append(attempt)
                try:
                    _send(driver, attempt, chance)
                except Neo4jError as error:
                    if error.code.startswith(NOT_COMMITTED):
                        attempt.may_commit = False
                    elif error.code != MAYBE_COMMITTED:
                        raise
                except DriverError:  # the server is down
                    pass
                else:
                    attempt.returned = next(self._positions)
                    self._commits[server] += bool(attempt.appends)

    def verify(self) -> None:
        """Read all lists at each server, and assert that the history is strictly serializable."""
        keys = {key for attempt in self._attempts for key in attempt.steps}
        for server in self._addresses:
            call = next(self._positions)
            with self._driver(server) as driver:
                rows = driver.execute_query("MATCH (l) RETURN labels(l)[0], l.number, l.names")[0]
            found = {Key(label, number): names for label, number, names in rows}
            assert len(found) == len(rows), "MERGE has created a list twice"
            final = {key: found.get(key, []) for key in keys}
            steps = dict.fromkeys(keys, False)
            self._attempts.append(Attempt(server, steps, call, next(self._positions), seen=final))
        verdict = check_attempts(self._attempts, final)
        assert verdict.ok, f"seed {self._seed}: {verdict.report}"


def check_attempts(attempts: Sequence[Attempt], final: Mapping[Key, list[str]]) -> Verdict:
    """Check for strict serializability. The attempts must include a read of the ``final`` lists."""
    for attempt in attempts:
        for key, names in attempt.seen.items():
            if final[key][: len(names)] != names:
                return Verdict(False, f"{attempt} contradicts {final[key]}")
    history = [_transaction(attempt, final) for attempt in attempts]
    return check(history, _adjacent_in(history))


def _send(driver: neo4j.Driver, attempt: Attempt, chance: random.Random) -> None:
    mode = neo4j.WRITE_ACCESS if attempt.appends or chance.random() < 0.5 else neo4j.READ_ACCESS
    with driver.session(default_access_mode=mode) as session:
        if len(attempt.steps) == 1 and chance.random() < 0.5:
            attempt.may_commit = True
            attempt.run(session)
            return
        with session.begin_transaction() as transaction:
            attempt.run(transaction)
            if chance.random() < 0.1:
                transaction.rollback()
                attempt.steps = dict.fromkeys(attempt.steps, False)  # its reads still count
            else:
                attempt.may_commit = True
                transaction.commit()


def _transaction(attempt: Attempt, final: Mapping[Key, list[str]]) -> Transaction:
    """An append whose response was lost has read what precedes it in the final list."""
    inferred = {
        key: list(itertools.takewhile(attempt.name.__ne__, final[key])) for key in attempt.appends
    }
    seen = inferred | attempt.seen
    return Transaction(
        name=attempt.name,
        reads={key: names[-1] if names else INITIAL for key, names in seen.items()},
        writes=attempt.appends,
        call=attempt.call,
        returned=attempt.returned,
        failed=attempt.returned is None and not attempt.may_commit,
    )


def _adjacent_in(history: Sequence[Transaction]) -> Callable[[Transaction, Transaction], bool]:
    """Select the pairs with no transaction wholly between them. They imply the order of all others,
    whose number is quadratic.
    """
    spans = sorted((one.call, one.returned) for one in history if one.returned is not None)
    calls, returns = zip(*spans, strict=True)
    earliest = [*itertools.accumulate(reversed(returns), min, initial=math.inf)][::-1]
    return lambda first, then: then.call < earliest[bisect(calls, first.returned)]
