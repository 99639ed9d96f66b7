"""Compares two outcomes of a case. Values are compared by ``repr``: 1 is neither 1.0 nor true."""

from collections import Counter
from collections.abc import Callable, Iterator
from typing import NamedTuple

from tests.oracle.answers import Answer
from tests.oracle.cases import Case, Statement
from tests.oracle.database import Outcome

__all__ = ["Difference", "Known", "differences", "surplus"]


class Difference(NamedTuple):
    aspect: str
    """A field of Answer, "order", "graph" or "schema". The last two have their content in ``rows``.

    "error" means that both servers failed, "accepted" only Neo4j, and "refused" only Kotoba.
    """
    case: Case
    statement: Statement
    neo4j: Answer
    kotoba: Answer

    @property
    def codes(self) -> tuple[str, str]:
        """The last parts of Neo4j's and Kotoba's error codes."""
        return self.neo4j.error.rpartition(".")[2], self.kotoba.error.rpartition(".")[2]


class Known(NamedTuple):
    """A documented difference. ``applies`` must match nothing but what the documentation says."""

    subject: str
    """The first cell of its row in "What differs from Neo4j"."""
    aspect: str
    applies: Callable[[Difference], object]


def differences(case: Case, neo4j: Outcome, kotoba: Outcome) -> Iterator[Difference]:
    """Yield one difference for each aspect, until the two databases have a reason to diverge."""
    statements = [*case.statements, Statement(case.ending or "")]
    schemas_differ = False
    for statement, expected, actual in zip(statements, neo4j.answers, kotoba.answers, strict=False):
        if schemas_differ and (statement.may_change_schema or "SHOW" in statement.text):
            continue
        for aspect in _aspects(expected, actual, statement.ordered):
            yield Difference(aspect, case, statement, expected, actual)
        if bool(expected.error) != bool(actual.error) and (case.ending or statement.may_write):
            return
        schemas_differ |= statement.may_change_schema and expected.counters != actual.counters
    whole = Statement("; ".join(statement.text for statement in case.statements))
    for aspect in ("graph",) if schemas_differ else ("graph", "schema"):
        expected, actual = (Answer(rows=getattr(outcome, aspect)) for outcome in (neo4j, kotoba))
        if repr(expected) != repr(actual):
            yield Difference(aspect, case, whole, expected, actual)


def surplus(answer: Answer, other: Answer) -> list[str]:
    """Return the rows of ``answer`` that ``other`` lacks, counting duplicates."""
    return [*(Counter(map(repr, answer.rows)) - Counter(map(repr, other.rows))).elements()]


def _aspects(expected: Answer, actual: Answer, ordered: bool) -> Iterator[str]:
    if expected.error or actual.error:
        if expected.error != actual.error:
            yield "refused" if not expected.error else "error" if actual.error else "accepted"
        elif expected.statuses and not {*actual.statuses[:-1]} <= {*expected.statuses}:
            yield "statuses"  # the last is the class of the code, which Neo4j omits
        return
    if surplus(expected, actual) or surplus(actual, expected):
        yield "rows"
    elif ordered and repr([*expected.rows]) != repr([*actual.rows]):
        yield "order"
    elif expected.columns == actual.columns and [*expected.statuses] != [*actual.statuses]:
        yield "statuses"
    for aspect in ("columns", "counters", "notifications", "query_type"):
        if (getattr(expected, aspect) or None) != (getattr(actual, aspect) or None):
            yield aspect
