"""The rules that define a regression of a case.

1. Where the previous release agrees with Neo4j, the subject must agree.
2. If the previous release stores one result on equal graphs with different CIDs, so must the
   subject, although it may be another one.
"""

from functools import partial
from typing import Final

from tests.oracle.cases import Case
from tests.oracle.comparison import differences
from tests.oracle.database import Outcome
from tests.oracle.regressions.confirmation import Deviation, against_all, tallied
from tests.oracle.report import described, only_in

__all__ = ["judge"]

_DIVERGENT: Final = {"accepted", "refused", "graph", "schema"}
"""After such a difference, an equal row or counter is an accident that a correction may end."""
_WIDTH: Final = 300


def judge(
    case: Case, neo4j: Outcome, previous: list[Outcome], subject: list[Outcome]
) -> list[Deviation]:
    disagreements = against_all(partial(_disagreements, case, neo4j), previous or [neo4j], subject)
    return disagreements + _instability(case, previous, subject)


def _disagreements(
    case: Case, neo4j: Outcome, previous: Outcome, subject: Outcome
) -> dict[str, list[str]]:
    older = [(found.aspect, found.statement) for found in differences(case, neo4j, previous)]
    if any(aspect in _DIVERGENT for aspect, _ in older):
        return {}
    return {
        _kind(found.aspect, case): [*described(found)]
        for found in differences(case, neo4j, subject)
        if (found.aspect, found.statement) not in older
    }


def _instability(case: Case, previous: list[Outcome], subject: list[Outcome]) -> list[Deviation]:
    before, graphs = (tallied([run.graph for run in runs]) for runs in (previous, subject))
    if len(graphs) == 1 or len(before) > 1:
        return []
    (usual, runs), (other, _), *_ = graphs
    extra = only_in(other, usual)
    lines = [f"{text}  // {values}" if values else text for text, values, _ in case.statements]
    lines.append(f"  {len(graphs)} results on {len(subject)} graphs; only in one: {extra[:_WIDTH]}")
    return [Deviation(_kind("random graph", case), len(subject) - runs, lines)]


def _kind(aspect: str, case: Case) -> str:
    return ": ".join(filter(None, (aspect, case.topic)))
