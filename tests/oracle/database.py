"""Runs cases on a server over Bolt, and restores the graph only after a case has changed it."""

import logging
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final, NamedTuple

from neo4j import GraphDatabase, Query, Session
from neo4j.exceptions import DriverError, GqlError, Neo4jError

from tests.oracle.answers import Answer, answer_of, raw_structures
from tests.oracle.cases import Case, Graph, Statement

__all__ = ["Database", "Outcome", "connected", "failure_of", "statuses_of"]

_TIMEOUT_S: Final = 30
_ELEMENTS: Final = (
    "MATCH (n) RETURN n AS element UNION ALL MATCH (a)-[r]->(b) RETURN [a, r, b] AS element"
)
_COLUMNS: Final = "name, type, entityType, labelsOrTypes, properties"
_LISTINGS: Final = {
    "CONSTRAINT": f"SHOW CONSTRAINTS YIELD {_COLUMNS}, ownedIndex",
    "INDEX": f"SHOW INDEXES YIELD {_COLUMNS}, owningConstraint WHERE type <> 'LOOKUP'",
}


class Outcome(NamedTuple):
    answers: list[Answer]
    """One for each statement, and one for the end of a transaction. An error ends a transaction."""
    graph: list
    """The elements afterwards, if the case may write."""
    schema: list
    """The constraints and indexes afterwards, if the case may change them."""


@contextmanager
def connected(url: str) -> Iterator[Database]:
    logging.getLogger("neo4j.notifications").setLevel(logging.CRITICAL)
    with (
        raw_structures(),
        GraphDatabase.driver(url, auth=None, telemetry_disabled=True) as driver,
        driver.session(database="neo4j", fetch_size=-1) as session,
    ):
        yield Database(session)


class Database:
    def __init__(self, session: Session) -> None:
        self._session = session
        self._data: tuple[str, ...] | None = None
        self._schema: tuple[str, ...] | None = None
        self._elements: dict[tuple[str, ...], str] = {}

    def run(self, case: Case) -> Outcome:
        self._load(case.graph)
        if case.graph.data not in self._elements:
            self._elements[case.graph.data] = repr(self.elements())
        answers = self._transact(case) if case.ending else [*map(self.commit, case.statements)]
        graph, schema = [], []
        if any(statement.may_write for statement in case.statements):
            graph = self.elements()
            if repr(graph) != self._elements[case.graph.data]:
                self._data = None
        if any(statement.may_change_schema for statement in case.statements):
            schema = [row for listing in _LISTINGS.values() for row in self.rows(listing)]
            self._schema = None
        return Outcome(answers, graph, schema)

    def reload(self, graph: Graph) -> None:
        """Create a new copy of a graph, which other sessions may then change.

        No copy is read, so each leaves the server's column cache equally cold.
        """
        self._data = None
        self._load(graph)
        self._data = None

    def run_anew(self, case: Case, *, with_schema: bool = False) -> Outcome:
        """Run a case on a new copy of its graph, whose elements have other ids.

        A uniqueness constraint fixes each key's partition, and so a part of a scan's order. Only
        copies ``with_schema`` are therefore independent.
        """
        self._data = None
        if with_schema and case.graph.schema:
            self._schema = None
        return self.run(case)

    def elements(self) -> list:
        return self.rows(_ELEMENTS)

    def commit(self, statement: Statement) -> Answer:
        """Run an auto-commit statement on the graph as it is."""
        query = Query(statement.text, timeout=_TIMEOUT_S)
        try:
            answer = answer_of(self._session.run(query, statement.parameters))
        except (Neo4jError, DriverError) as error:
            return failure_of(error)
        if statement.may_change_schema:
            self.rows("CALL db.awaitIndexes()")
        return answer

    def _transact(self, case: Case) -> list[Answer]:
        answers = []
        try:
            with self._session.begin_transaction(timeout=_TIMEOUT_S) as transaction:
                for text, parameters, _ in case.statements:
                    answers.append(answer_of(transaction.run(text, parameters)))
                if case.ending == "ROLLBACK":
                    transaction.rollback()
        except (Neo4jError, DriverError) as error:
            return [*answers, failure_of(error)]
        return [*answers, Answer()]

    def _load(self, graph: Graph) -> None:
        if graph.data != self._data:
            self.rows("MATCH (n) DETACH DELETE n")
        if graph.schema != self._schema:
            for kind, listing in _LISTINGS.items():
                for name, *_ in self.rows(listing):
                    self.rows(f"DROP {kind} $name", name=name)
            for text in (*graph.schema, "CALL db.awaitIndexes()"):
                self.rows(text)
        if graph.data != self._data:
            for text in graph.data:
                self.rows(text)
        self._data, self._schema = graph

    def rows(self, text: str, **parameters) -> list:
        return sorted(answer_of(self._session.run(text, parameters)).rows, key=repr)


def statuses_of(error: BaseException | None) -> list[str]:
    return [error.gql_status, *statuses_of(error.__cause__)] if isinstance(error, GqlError) else []


def failure_of(error: Neo4jError | DriverError) -> Answer:
    if isinstance(error, Neo4jError):
        return Answer(error=error.code, message=error.message or "", statuses=statuses_of(error))
    return Answer(error=type(error).__name__, message=str(error))
