"""A workload over Bolt whose clients all write the same few nodes, through every server.

Some increment one counter, and some MERGE the same new keys. The others link, update and replace
the nodes in a few slots. A replacement deletes the node with its relationships.
"""

import itertools
import random
from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from typing import Any, Final

import neo4j
from neo4j.exceptions import DriverError, IncompleteCommit, Neo4jError

from tests.process.clients import Clients
from tests.process.list_append import MAYBE_COMMITTED, NOT_COMMITTED

__all__ = ["SLOTS", "ContendedWrites"]

SLOTS: Final = 6
_REPLACED_SLOTS: Final = 3
"""The nodes in the other slots stay, so some relationships must last until the end."""
_MERGES_PER_KEY: Final = 3
_PAUSE_S: Final = 0.4
"""The longest pause of a client between two transactions."""
_RETRY_S: Final = 3.0
_SETUP: Final = (
    "CREATE CONSTRAINT FOR (k:Unique) REQUIRE k.number IS UNIQUE",
    "CREATE INDEX FOR (k:Indexed) ON (k.number)",
    "CREATE INDEX FOR (t:Target) ON (t.slot)",
    "CALL db.awaitIndexes()",
    "CREATE (:Counter {v: 0})",
    f"UNWIND range(0, {SLOTS - 1}) AS slot CREATE (:Target {{slot: slot}})",
)

_Write = Callable[[neo4j.Session, random.Random], None]


class ContendedWrites(Clients):
    """Runs clients of each kind at each of the Bolt ``addresses``, and checks the outcome."""

    def __init__(self, addresses: Mapping[str, str], seed: int) -> None:
        self._addresses = addresses
        self._seed = seed
        self._writes: dict[str, _Write] = {
            "increment": self._increment,
            "increment too": self._increment,
            "merge": self._merge,
            "link": self._link,
            "update": self._update,
            "replace": self._replace,
        }
        super().__init__(itertools.product(addresses, self._writes))
        self._serials = itertools.count()
        self._values: list[int] = []
        """The results of the acknowledged increments."""
        self._unknown_increments: list[Exception] = []
        self._merged: list[tuple[str, int, str]] = []
        """The label, key and element id of each acknowledged MERGE."""
        self._links: list[tuple[int, str, str]] = []
        """The serial number and the ends of each acknowledged relationship."""
        self._deleted: list[str] = []

    @contextmanager
    def running(self) -> Iterator[None]:
        with self.session(min(self._addresses)) as session:
            for statement in _SETUP:
                session.run(statement).consume()
        with self._running(lambda client: self._client(*client)):
            yield

    @contextmanager
    def session(self, server: str) -> Iterator[neo4j.Session]:
        driver = neo4j.GraphDatabase.driver(
            f"bolt://{self._addresses[server]}",
            notifications_min_severity="OFF",
            max_transaction_retry_time=_RETRY_S,
        )
        with driver, driver.session() as session:
            yield session

    def _client(self, server: str, name: str) -> None:
        chance = random.Random(f"{self._seed}/{server}/{name}")
        while not self._stop.is_set():
            try:
                with self.session(server) as session:
                    while not self._stop.wait(chance.uniform(0, _PAUSE_S)):
                        self._writes[name](session, chance)
                        self._commits[server, name] += 1
            except Neo4jError as error:
                if not error.code.startswith((*NOT_COMMITTED, MAYBE_COMMITTED)):
                    raise
            except DriverError:  # the server is down
                pass

    def _increment(self, session: neo4j.Session, _: random.Random) -> None:
        try:
            [[value]] = _managed(session, "MATCH (n:Counter) SET n.v = n.v + 1 RETURN n.v")
        except (IncompleteCommit, Neo4jError) as error:
            if isinstance(error, IncompleteCommit) or error.code == MAYBE_COMMITTED:
                self._unknown_increments.append(error)
            raise
        self._values.append(value)

    def _merge(self, session: neo4j.Session, chance: random.Random) -> None:
        number, is_unique = divmod(len(self._merged) // _MERGES_PER_KEY, 2)
        label = "Unique" if is_unique else "Indexed"
        statement = f"MERGE (k:{label} {{number: $number}}) RETURN elementId(k)"
        [[node]] = _send(session, chance, statement, number=number)
        self._merged.append((label, number, node))

    def _link(self, session: neo4j.Session, chance: random.Random) -> None:
        statement = """
            MATCH (a:Target {slot: $slots[0]}), (b:Target {slot: $slots[1]})
            CREATE (a)-[:LINK {serial: $serial}]->(b)
            RETURN elementId(a), elementId(b)"""
        serial, slots = next(self._serials), chance.sample(range(SLOTS), 2)
        [[source, target]] = _send(session, chance, statement, slots=slots, serial=serial)
        self._links.append((serial, source, target))

    def _update(self, session: neo4j.Session, chance: random.Random) -> None:
        statement = "MATCH (t:Target {slot: $slot}) SET t.serial = $serial RETURN count(*)"
        slot, serial = chance.randrange(SLOTS), next(self._serials)
        assert _send(session, chance, statement, slot=slot, serial=serial) == [[1]]

    def _replace(self, session: neo4j.Session, chance: random.Random) -> None:
        statement = """
            MATCH (t:Target {slot: $slot}) WITH t, elementId(t) AS deleted
            DETACH DELETE t CREATE (:Target {slot: $slot})
            RETURN deleted"""
        [[node]] = _send(session, chance, statement, slot=chance.randrange(_REPLACED_SLOTS))
        self._deleted.append(node)

    def verify(self) -> None:
        """Assert at each server that the graph agrees with every response."""
        assert not _repeated(self._values), "increments have returned the same value"
        assert not _repeated(self._deleted), "a node was deleted twice"
        for server in self._addresses:
            with self.session(server) as session:
                self._verify_counter(session)
                self._verify_keys(session)
                self._verify_links(session)

    def _verify_counter(self, session: neo4j.Session) -> None:
        [value] = session.run("MATCH (n:Counter) RETURN n.v").value()
        assert max(self._values) <= value
        surplus = value - len(self._values)
        assert 0 <= surplus <= len(self._unknown_increments), (surplus, self._unknown_increments)

    def _verify_keys(self, session: neo4j.Session) -> None:
        statement = "MATCH (k:Unique|Indexed) RETURN labels(k)[0], k.number, elementId(k)"
        stored = [tuple(row) for row in session.run(statement)]
        assert not _repeated([row[:2] for row in stored]), "MERGE has created a key twice"
        assert set(self._merged) <= set(stored)

    def _verify_links(self, session: neo4j.Session) -> None:
        targets = dict(session.run("MATCH (t:Target) RETURN elementId(t), t.slot").values())
        assert sorted(targets.values()) == list(range(SLOTS))
        assert targets.keys().isdisjoint(self._deleted)
        statement = "MATCH (a)-[l:LINK]->(b) RETURN l.serial, elementId(a), elementId(b)"
        stored = [tuple(row) for row in session.run(statement)]
        assert not _repeated([row[0] for row in stored]), "a relationship was created twice"
        lasting = {link for link in self._links if targets.keys() >= set(link[1:])}
        assert lasting <= set(stored)


def _managed(session: neo4j.Session, statement: str, **parameters: Any) -> list[list[Any]]:
    return session.execute_write(lambda tx: tx.run(statement, parameters).values())


def _send(
    session: neo4j.Session, chance: random.Random, statement: str, **parameters: Any
) -> list[list[Any]]:
    """Run a statement in a managed or an auto-commit transaction, which lock at different times."""
    if chance.random() < 0.5:
        return _managed(session, statement, **parameters)
    return session.run(statement, parameters).values()


def _repeated(values: list[Any]) -> list[Any]:
    return [value for value, count in Counter(values).items() if count > 1]
