"""Runs a schedule on Neo4j or on one Kotoba server, with a thread and a session for each client.

A step starts only when every earlier one has ended or waits for a lock. The steps of a client that
waits are put off, and the other clients go on.

The server says who waits, so a slow step is not taken for a blocked one: ``SHOW TRANSACTIONS`` for
Cypher, and the gauge ``kotoba_lock_waiters`` for JSON batches. A wait counts only while some client
is idle in a transaction. Any other ends by itself, as a deadlock does.
"""

import random
import re
import time
from collections.abc import Iterator, Mapping
from concurrent.futures import FIRST_COMPLETED, Future, ThreadPoolExecutor, wait
from contextlib import ExitStack, contextmanager
from typing import Any, Final

import httpx
from neo4j import Driver, GraphDatabase, Query, Session, Transaction
from neo4j.exceptions import DriverError, Neo4jError

from tests.oracle.answers import answer_of
from tests.oracle.database import Database, connected, failure_of
from tests.oracle.schedules import COMMIT, ROLLBACK, Batch, Begin, Event, Idle, Schedule, Trace

__all__ = ["IsolationTester", "isolation_tester"]

_TIMEOUT_S: Final = 60
_POLL_S: Final = 0.03
_SIGHTINGS: Final = 3
"""Successive polls that must show a wait, because one may precede the release of its lock."""
_BLOCKED: Final = (
    "SHOW TRANSACTIONS YIELD metaData, status WHERE status STARTS WITH 'Blocked' "
    "RETURN metaData.client"
)


@contextmanager
def isolation_tester(bolt_url: str, http_url: str = "") -> Iterator[IsolationTester]:
    """Connect to a server, whose data each run replaces. Only batches need ``http_url``."""
    with (
        connected(bolt_url) as database,
        GraphDatabase.driver(bolt_url, auth=None, telemetry_disabled=True) as driver,
        httpx.Client(base_url=http_url, timeout=2 * _TIMEOUT_S, trust_env=False) as http,
    ):
        yield IsolationTester(database, driver, http)


def _new_prefix() -> str:
    """Return a default option in a random mix of cases, which keeps runs independent.

    For a minute after a conflict, Kotoba reserves more for statements with the same fingerprint.
    A comment would not change the fingerprint.
    """
    return "".join(random.choice((letter, letter.upper())) for letter in "cypher planner=cost ")


class _Client:
    """Performs the steps of one client, one at a time."""

    def __init__(self, session: Session, http: httpx.Client, metadata: Mapping[str, Any]) -> None:
        self._session, self._http, self._metadata = session, http, metadata
        self._transaction: Transaction | None = None
        self._prefix = _new_prefix()

    @property
    def is_in_transaction(self) -> bool:
        return self._transaction is not None and not self._transaction.closed()

    def perform(self, number: int, action: str | Begin | Batch | Idle) -> Event:
        try:
            match action:
                case Idle(seconds):
                    time.sleep(seconds)
                case Begin(metadata, timeout_s):
                    metadata = {**self._metadata, **(metadata or {})}
                    self._transaction = self._session.begin_transaction(metadata, timeout_s)
                case Batch(operations):
                    return self._post(number, operations)
                case _:
                    return self._send(number, action)
        except (Neo4jError, DriverError) as error:
            return Event(number, error=failure_of(error).error)
        return Event(number)

    def _send(self, number: int, text: str) -> Event:
        transaction, has_failed = self._transaction, not self.is_in_transaction
        if text in (COMMIT, ROLLBACK):
            assert transaction is not None, f"step {number} ends no transaction"
            self._transaction = None
        if transaction is None:
            result = self._session.run(Query(self._prefix + text, self._metadata, _TIMEOUT_S))
        elif has_failed:
            return Event(number, error="skipped")
        elif text in (COMMIT, ROLLBACK):
            (transaction.commit if text == COMMIT else transaction.rollback)()
            return Event(number)
        else:
            result = transaction.run(self._prefix + text)
        return Event(number, rows=sorted(answer_of(result).rows, key=repr))

    def _post(self, number: int, operations) -> Event:
        path = f"/v1/operations/batch?timeout_ms={1000 * _TIMEOUT_S}"
        response = self._http.post(path, json={"operations": operations})
        if not response.is_success:
            return Event(number, error=response.json()["code"])
        results = response.json()["results"]
        return Event(number, rows=[[result.get("error", {}).get("code")] for result in results])


class IsolationTester:
    def __init__(self, database: Database, driver: Driver, http: httpx.Client) -> None:
        self._database, self._driver, self._http = database, driver, http

    def run(self, schedule: Schedule, metadata: Mapping[str, Any] | None = None) -> Trace:
        """Run a schedule on a new copy of its graph. Every transaction gets ``metadata``.

        A transaction that the schedule leaves open is rolled back.
        """
        self._database.reload(schedule.graph)
        with ExitStack() as stack:
            clients = {}
            for name in {step.client for step in schedule.steps}:
                session = stack.enter_context(self._driver.session(database="neo4j", fetch_size=-1))
                clients[name] = _Client(session, self._http, {**(metadata or {}), "client": name})
            threads = stack.enter_context(ThreadPoolExecutor(len(clients)))
            events = [*self._events(schedule, clients, threads)]
        return Trace(events, self._database.elements())

    def _events(
        self, schedule: Schedule, clients: Mapping[str, _Client], threads: ThreadPoolExecutor
    ) -> Iterator[Event]:
        steps, remaining = schedule.steps, [*range(len(schedule.steps))]
        running: dict[int, Future[Event]] = {}
        while remaining or running:
            busy = {steps[number].client for number in running}
            started = next((n for n in remaining if steps[n].client not in busy), None)
            if started is None:
                wait(running.values(), return_when=FIRST_COMPLETED)
            else:
                remaining.remove(started)
                client, action = steps[started]
                running[started] = threads.submit(clients[client].perform, started, action)
            waiting = self._settle(schedule, clients, running)
            if started in waiting:
                yield Event(started, waits=True)
            for number in sorted(running.keys() - waiting, key=lambda n: (n != started, n)):
                yield running.pop(number).result()

    def _settle(
        self, schedule: Schedule, clients: Mapping[str, _Client], running: Mapping[int, Future]
    ) -> set[int]:
        """Wait until each running step has ended or waits for a lock. Return those that wait."""
        sightings, unfinished = 0, set(running)
        while unfinished and sightings < _SIGHTINGS:
            if ended := wait([running[n] for n in unfinished], _POLL_S).done:
                sightings, unfinished = 0, {n for n in unfinished if running[n] not in ended}
                continue
            actions = dict(schedule.steps[number] for number in unfinished)
            has_holder = any(clients[name].is_in_transaction for name in clients.keys() - actions)
            sightings = sightings + 1 if has_holder and self._are_blocked(actions) else 0
        return unfinished

    def _are_blocked(self, actions: Mapping[str, object]) -> bool:
        """Return whether the server shows all these clients as waiting."""
        if any(isinstance(action, Idle) for action in actions.values()):
            return False
        in_cypher = {name for name, action in actions.items() if not isinstance(action, Batch)}
        if in_cypher and not in_cypher <= {name for (name,) in self._database.rows(_BLOCKED)}:
            return False
        return len(in_cypher) == len(actions) or self._lock_waiters() >= len(actions)

    def _lock_waiters(self) -> float:
        metrics = self._http.get("/metrics").raise_for_status().text
        return sum(map(float, re.findall(r"(?m)^kotoba_lock_waiters\S* (\S+)", metrics)))
