"""The rules that the pinned results must keep.

1. Where the previous release reliably agrees with Neo4j, so must the pinned result. A release is
   reliable if it agrees in every run, and on every input of the statement.
2. Elsewhere it is that of the previous release, unless it equals Neo4j's, or no longer varies.
3. Neither applies to an intended break, or to a call of a procedure that both Neo4j and the
   previous release lack, once it succeeds.

The rules apply to what is stored, then also to what is returned, and then also to the counters. An
equal count after different data is an accident, and no agreement.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from tests.oracle.pinned.corpus import texts_of
from tests.oracle.pinned.record import LAST, NEO4J, PINNED, Entry
from tests.oracle.pinned.results import Result
from tests.oracle.regressions.intended_breaks import break_of, subjects_of

__all__ = ["BROKEN", "UNCHANGED", "by_statement", "verdict_of", "verdicts_of"]

UNCHANGED: Final = f"as in {LAST}"
BROKEN: Final = "broken rule: "
"""Begins a verdict that fails the check. Any other names a change."""
_NO_PROCEDURE: Final = "Neo.ClientError.Procedure.ProcedureNotFound"


def by_statement(entries: Iterable[Entry]) -> list[list[Entry]]:
    """Group the entries that differ only in their parameters or graph."""
    groups = defaultdict(list)
    for entry in entries:
        groups[texts_of(entry.case)].append(entry)
    return [*groups.values()]


def verdicts_of(entries: Iterable[Entry]) -> Iterator[tuple[Entry, str]]:
    for inputs in by_statement(entries):
        yield from ((entry, verdict_of(entry, inputs)) for entry in inputs)


def verdict_of(entry: Entry, inputs: Sequence[Entry]) -> str:
    """Judge an entry. ``inputs`` are all entries of its statement."""
    if _calls_a_new_procedure(entry):
        return "a procedure is new"
    verdict = _verdict_by_aspect(entry, inputs)
    if verdict.startswith(BROKEN) and (intended := break_of(subjects_of(entry.case))):
        return f"intended, see `{intended.name}` in the changelog"
    return verdict


def _verdict_by_aspect(entry: Entry, inputs: Sequence[Entry]) -> str:
    change = UNCHANGED
    for size, aspect in enumerate(Result._fields, 1):
        pinned, last, neo4j = (_seen(entry, server, size) for server in (PINNED, LAST, NEO4J))
        is_new = change == UNCHANGED and pinned != last and min(len(pinned), len(last)) == 1
        if pinned == neo4j:
            change = f"{aspect}: now equals Neo4j" if is_new else change
        elif all(_seen(other, LAST, size) == _seen(other, NEO4J, size) for other in inputs):
            return f"{BROKEN}{aspect} differs from Neo4j, unlike in {LAST}"
        elif is_new and len(last) > 1:
            change = f"{aspect}: no longer depends on CIDs"
        elif is_new:
            return f"{BROKEN}{aspect} differs from {LAST}"
    return change


def _calls_a_new_procedure(entry: Entry) -> bool:
    def answers(at: int, *servers: str) -> set[str]:
        return {run.returned[at] for server in servers for run in entry.runs[server]}

    return any(
        answers(at, NEO4J, LAST) == {_NO_PROCEDURE}
        and not any(answer.startswith("Neo.") for answer in answers(at, PINNED))
        for at in range(len(entry.case.statements))
    )


def _seen(entry: Entry, server: str, size: int) -> set[tuple]:
    return {result[:size] for result in entry.runs[server]}
