"""The rules that the pinned results must keep.

1. Where 0.7.0 or 0.8.0 reliably agrees with Neo4j, so must the pinned result. A release is
   reliable if it agrees in every run, and on every input of the statement.
2. Elsewhere it is that of 0.8.0, unless it equals Neo4j's or a remedy changes it.
3. Neither applies to a call of a procedure that both Neo4j and 0.8.0 lack, once it succeeds.

The first rule and the remedy for links to later rows contradict each other in one shape: a pattern
after ``UNWIND [1, 2]``. Neo4j finds the next row's node for the last item only. If a statement
never seeks that node, 0.8.0 agrees with Neo4j on every graph, and the remedy still finds more.

The rules apply to what is stored, then also to what is returned, and then also to the counters. An
equal count after different data is an accident, and no agreement.
"""

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from tests.oracle.pinned.corpus import texts_of
from tests.oracle.pinned.record import LAST, NEO4J, PINNED, RELEASES, Entry
from tests.oracle.pinned.results import Result

__all__ = ["BROKEN", "UNCHANGED", "by_statement", "verdict_of", "verdicts_of"]

UNCHANGED: Final = "as in 0.8.0"
BROKEN: Final = "broken rule: "
"""Begins a verdict that fails the check. Any other names a change."""
_FINDS_ALL: Final = "a loader finds all rows that a list refers to"
_NO_PROCEDURE: Final = "Neo.ClientError.Procedure.ProcedureNotFound"
_CONTRADICTED: Final = "UNWIND [1, 2] AS ahead"
_AFTER_A_LIST: Final = r"CALL apoc.*( UNWIND .*(MATCH|MERGE) \(|WHERE other.id IN row.links)"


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
    change, text = UNCHANGED, texts_of(entry.case)
    for size, aspect in enumerate(Result._fields, 1):
        pinned, last, neo4j = (_seen(entry, server, size) for server in (PINNED, LAST, NEO4J))
        reliable = [name for name in RELEASES if _is_reliable(name, inputs, size)]
        is_new = change == UNCHANGED and pinned != last and min(len(pinned), len(last)) == 1
        if pinned == neo4j:
            change = f"{aspect}: now equals Neo4j" if is_new else change
        elif reliable == [LAST] and _CONTRADICTED in text and _finds_all_rows(entry, size):
            return f"{aspect}: {_FINDS_ALL}, although Neo4j and {LAST} agree"
        elif reliable:
            return f"{BROKEN}{aspect} differs from Neo4j, unlike in {' and '.join(reliable)}"
        elif is_new and len(last) > 1:
            change = f"{aspect}: no longer depends on CIDs"
        elif is_new and _finds_all_rows(entry, size):
            change = f"{aspect}: {_FINDS_ALL}"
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


def _is_reliable(release: str, inputs: Sequence[Entry], size: int) -> bool:
    return all(_seen(entry, release, size) == _seen(entry, NEO4J, size) for entry in inputs)


def _finds_all_rows(entry: Entry, size: int) -> bool:
    """Return True if a pattern seeks a list's items after a call, and finds those of 0.7.0.

    Unlike there, a row may still see the flag ``fresh`` as its own call has left it.
    """
    if not re.search(_AFTER_A_LIST, texts_of(entry.case)):
        return False
    pinned, eager = (_seen(entry, server, size) for server in (PINNED, "0.7.0"))
    if "node.fresh" in texts_of(entry.case):
        return {*map(_without_flags, pinned)} == {*map(_without_flags, eager)}
    return pinned == eager


def _without_flags(aspects: tuple) -> tuple:
    lines = (
        re.sub("true|false", "", part) for aspect in aspects for it in aspect for part in it.split()
    )
    return tuple(sorted(lines))
