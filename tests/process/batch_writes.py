"""A workload of ``UNWIND`` batches over Bolt, each of which must commit entirely or not at all."""

import itertools
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Final

import neo4j
from neo4j.exceptions import DriverError, Neo4jError

from tests.process.clients import Clients
from tests.process.list_append import MAYBE_COMMITTED, NOT_COMMITTED

__all__ = ["BatchWrites"]

ROWS: Final = 30
_PAUSE_S: Final = 1.5
_EMBEDDING: Final = [0.5, -1.5] * 32
_SCHEMA: Final = ("CREATE CONSTRAINT FOR (r:Row) REQUIRE r.id IS UNIQUE", "CALL db.awaitIndexes()")
_STATEMENTS: Final = (
    "UNWIND $ids AS id CREATE (:Row {id: id, batch: $batch, embedding: $embedding})",
    "UNWIND $ids AS id MERGE (r:Row {id: -id}) SET r.batch = $batch",
    "UNWIND $ids AS id MATCH (a:Row {id: id}), (b:Row {id: -id}) MERGE (a)-[:TWIN]->(b)",
    "UNWIND $earlier AS id MATCH (r:Row {id: id}) SET r.next = $batch",
)
"""One transaction. Its last statement updates the rows of the client's last acknowledged batch."""
_COUNTS: Final = {
    "MATCH (r:Row) RETURN r.batch, count(*)": 2 * ROWS,
    "MATCH (r:Row) WHERE r.embedding = $embedding RETURN r.batch, count(*)": ROWS,
    "MATCH (a:Row)-[:TWIN]->(b:Row {id: -a.id}) RETURN a.batch, count(*)": ROWS,
}
"""The count that each committed batch has in each of these."""


class BatchWrites(Clients):
    """Runs a client at each of the Bolt ``addresses``."""

    def __init__(self, addresses: Mapping[str, str]) -> None:
        super().__init__(addresses)
        self._addresses = addresses
        self._numbers = itertools.count(1)
        self._acknowledged: set[int] = set()
        self._updating: set[int] = set()
        """The acknowledged batches that have updated an earlier one."""
        self._refused: set[int] = set()

    @contextmanager
    def running(self) -> Iterator[None]:
        with self._session(min(self._addresses)) as session:
            for statement in _SCHEMA:
                session.run(statement).consume()
        with self._running(self._client):
            yield

    @contextmanager
    def _session(self, server: str) -> Iterator[neo4j.Session]:
        url = f"bolt://{self._addresses[server]}"
        driver = neo4j.GraphDatabase.driver(url, notifications_min_severity="OFF")
        with driver, driver.session() as session:
            yield session

    def _client(self, server: str) -> None:
        earlier: list[int] = []
        while not self._stop.wait(_PAUSE_S):
            batch = next(self._numbers)
            ids = list(range(batch * ROWS, (batch + 1) * ROWS))
            parameters = {"batch": batch, "ids": ids, "earlier": earlier, "embedding": _EMBEDDING}
            try:
                with self._session(server) as session, session.begin_transaction() as transaction:
                    for statement in _STATEMENTS:
                        transaction.run(statement, parameters).consume()
                    transaction.commit()
            except Neo4jError as error:
                if error.code.startswith(NOT_COMMITTED):
                    self._refused.add(batch)
                elif error.code != MAYBE_COMMITTED:
                    raise
            except DriverError:  # the server is down
                pass
            else:
                self._acknowledged.add(batch)
                self._updating.update([batch] if earlier else [])
                self._commits[server] += 1
                earlier = ids

    def verify_and_delete(self) -> None:
        """Assert at each server that batches are whole, and that no acknowledged one is lost."""
        for server in self._addresses:
            with self._session(server) as session:
                stored = set(session.run("MATCH (r:Row) RETURN DISTINCT r.batch").value())
                assert self._acknowledged <= stored
                assert not stored & self._refused
                for statement, count in _COUNTS.items():
                    counts = dict(session.run(statement, embedding=_EMBEDDING).values())
                    assert counts == dict.fromkeys(stored, count), statement
                updated = "MATCH (r:Row) WHERE r.next IS NOT NULL RETURN r.next, count(*)"
                counts = dict(session.run(updated).values())
                assert self._updating <= counts.keys() <= stored
                assert set(counts.values()) == {ROWS}
        with self._session(min(self._addresses)) as session:
            session.run("MATCH (r:Row) CALL (r) { DETACH DELETE r } IN TRANSACTIONS").consume()
