"""Schedules on which no server can match two releases, and what the subject does instead.

It prefers a wait to a failure, and a failure to wrong data. Otherwise it behaves as 0.7.0 does.
Each entry must match nothing but its conflict, and the report counts what it has matched.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, NamedTuple

from tests.oracle.schedules import Schedule, Trace

__all__ = ["Suspect", "conflict_of"]


class Suspect(NamedTuple):
    """A run of the subject that breaks a rule against one earlier release."""

    aspect: str
    schedule: Schedule
    release: str
    neo4j: Trace
    previous: Trace
    subject: Trace


def _waits_instead_of_failing(suspect: Suspect) -> bool:
    """The release lets a writer pass, and fails a transaction for that. The subject ends as Neo4j.

    Example: a transaction runs ``MATCH (u:User {team: 1}) SET u.seen = 1``, another client inserts
    a user of team 1, and the transaction commits. Under 0.6.0 the insert waits, and under 0.5.0
    the commit fails. Neo4j needs neither, because it is not serializable.
    """
    return (
        suspect.aspect == "waits"
        and any(result.error.endswith(".Outdated") for result in suspect.previous.results)
        and suspect.subject.ending == suspect.neo4j.ending
    )


_CONFLICTS: Final[dict[str, Callable[[Suspect], bool]]] = {
    "a wait instead of a failure": _waits_instead_of_failing,
}


def conflict_of(suspect: Suspect) -> str | None:
    return next((name for name, applies in _CONFLICTS.items() if applies(suspect)), None)
