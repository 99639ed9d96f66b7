"""The result of a case: its stored graph, rows and counters, as short comparable texts."""

import json
from collections import Counter
from typing import NamedTuple

from tests.oracle.answers import Answer
from tests.oracle.cases import Case, Graph
from tests.oracle.database import Database, Outcome

__all__ = ["Result", "Runner"]


class Result(NamedTuple):
    """The fields are in the order of their importance."""

    stored: tuple[str, ...]
    """The elements that the graph has gained (``+``) and lost (``-``), and a changed schema."""
    returned: tuple[str, ...]
    """For each statement, its sorted rows or its error's code."""
    counters: tuple[str, ...]


class Runner:
    """Runs each case on a new copy of its graph."""

    def __init__(self, database: Database) -> None:
        self._database = database
        self._elements: dict[Graph, Counter[str]] = {}

    def run(self, case: Case, *, with_schema: bool = False) -> Result:
        """``with_schema``, the copy is independent of the last one (``Database.run_anew``)."""
        return self.result_of(case, self._database.run_anew(case, with_schema=with_schema))

    def result_of(self, case: Case, outcome: Outcome) -> Result:
        """Describe an outcome, which may be that of another server."""
        if case.graph not in self._elements:
            self._database.reload(case.graph)
            self._elements[case.graph] = Counter(map(_element, self._database.elements()))
        return _result(outcome, self._elements[case.graph])


def _result(outcome: Outcome, before: Counter[str]) -> Result:
    after = Counter(map(_element, outcome.graph))
    stored = [
        *(f"-{element}" for element in sorted((before - after).elements())),
        *(f"+{element}" for element in sorted((after - before).elements())),
        *sorted(_text(definition[1:5]) for definition in outcome.schema),
    ]
    counters = (_text(answer.counters or {}) for answer in outcome.answers)
    return Result(tuple(stored), tuple(map(_returned, outcome.answers)), tuple(counters))


def _returned(answer: Answer) -> str:
    return answer.error or " ".join(sorted(map(_text, answer.rows)))


def _element(row: list) -> str:
    """A relationship names its ends by their property ``id``."""
    match row:
        case [{"$Node": [labels, properties]}]:
            return f"({''.join(f':{label}' for label in labels)} {_text(properties)})"
        case [[{"$Node": [_, start]}, {"$Relationship": [type, properties]}, {"$Node": [_, end]}]]:
            return f"({start.get('id', '')})-[:{type} {_text(properties)}]->({end.get('id', '')})"
    raise ValueError(row)


def _text(value: object) -> str:
    return json.dumps(value, separators=(",", ":")).replace('"', "'")
