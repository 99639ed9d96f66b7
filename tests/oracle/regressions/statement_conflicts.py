"""Statements on which the subject cannot match two releases, and what it does instead.

Each entry must match nothing but its conflict, and the report counts what it has matched. In the
examples, MARK stands for ``SET a.last = false SET b.last = true``.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Final, NamedTuple

from tests.oracle.cases import Case

__all__ = ["Suspect", "conflict_of"]

_STORED: Final = ("graph", "random graph", "counters")
_WITH_TIES: Final = ("rows without an order", "ties", "an unsorted list", "rows of a procedure")


class Suspect(NamedTuple):
    """A case on which the subject breaks a rule against one earlier release."""

    aspect: str
    case: Case
    release: str
    varies: bool
    """The subject's outcome depends on CIDs."""

    def has(self, topics: str | tuple[str, ...], pattern: str) -> bool:
        text = self.case.statements[0].text
        return self.case.topic.startswith(topics) and re.search(pattern, text) is not None


def _indexes_an_unsorted_list(suspect: Suspect) -> bool:
    """The subject follows the order that the list happens to have, as 0.6.0 does.

    Example: ``MATCH (s) WITH collect(s) AS l UNWIND range(0, size(l) - 2) AS i``. With ``l[i]`` and
    ``l[i + 1]``, only 0.6.0 lets MARK leave one last node, as Neo4j does. With ``l[i]`` and its
    predecessor in a chain, only 0.5.0 and 0.7.0 store what Neo4j's order of creation gives.
    """
    return suspect.varies and suspect.has("an unsorted list", r"UNWIND range\(0, size")


def _unwinds_sorted_ties(suspect: Suspect) -> bool:
    """Tied items of a sorted list write one element. The subject follows the list, as 0.6.0 does.

    Example: ``MATCH (s) WITH s ORDER BY s.id / 2 WITH collect(s) AS l UNWIND l AS b``. If ``a`` is
    each other node, only 0.6.0 lets MARK leave one last node. If it is the successor in a chain,
    only 0.5.0 and 0.7.0 agree with Neo4j.
    """
    adjacent = r"ORDER BY x.id / 2 WITH collect"
    through_neighbours = r"ORDER BY x.id % \d.* WITH collect.*[->]\([mn]\)"
    topics = ("ties", "a list with ties")
    return suspect.varies and suspect.has(topics, f"{adjacent}|{through_neighbours}")


def _passes_ties_through_a_plugin(suspect: Suspect) -> bool:
    """A plugin may have sorted the list that it gives to ``tx.run``, so the subject follows it.

    Example: ``tx.run("UNWIND $pairs … MARK", …)``. Sorted pairs need the later row to win, as in
    0.6.0's ``apoc.cypher.doIt``. Unsorted matches have one result only if the later clause wins.
    """
    return suspect.varies and suspect.has(_WITH_TIES, r"AS entries CALL oracle\.run")


def _depends_on_neo4js_plan(suspect: Suspect) -> bool:
    """Neo4j's result depends on whether it seeks a walk's start. The subject's is that of 0.7.0.

    Example: ``MATCH (:Item {id: 0})-[*0..]->(x)-->() SET x.v = 1 FOREACH (n IN [(x)--(m) | m] |
    SET n.v = 2)``. If ``id`` is unique, the later row wins, as since 0.6.0. Without the
    constraint the later clause wins, as in 0.5.0. So it may if the pattern is written backwards.
    """
    untyped = r"FOREACH \(n IN (COLLECT|CASE|\[\().*\| (SET|REMOVE) n\."
    may_scan = not suspect.case.graph.schema or suspect.has("a walk", r"-\(:Item \{id: 0\}\)")
    is_eager = suspect.release == "0.5.0" and may_scan
    return is_eager and not suspect.varies and suspect.has("a walk", untyped)


def _changes_what_it_has_deleted(suspect: Suspect) -> bool:
    """The statement has succeeded since 0.6.0, and must keep succeeding.

    Example: ``UNWIND [1, 2] AS i CREATE (n:Person {id: 6}) DELETE n SET n.age = 0``, where ``id``
    is unique. Neo4j refuses the passing duplicate, and 0.5.0 fails too.
    """
    return suspect.release == "0.5.0" and suspect.has("", r"DELETE (\w+)\b.* (SET|REMOVE) \1\b")


def _counts_inside_dynamic_cypher(suspect: Suspect) -> bool:
    """Neo4j counts no write of dynamic Cypher, and every release counts them.

    Example: ``apoc.cypher.doIt("UNWIND $rows … SET x:Open REMOVE y:Open", …)``, where later rows
    undo every label. Earlier releases then counted nothing, as they wrongly did outside ``doIt``.
    """
    return suspect.has("", r"CALL (apoc\.cypher\.doIt|oracle\.run)\(.*REMOVE ")


_CONFLICTS: Final[dict[str, tuple[tuple[str, ...], Callable[[Suspect], bool]]]] = {
    "an unsorted list that is read by index": (_STORED, _indexes_an_unsorted_list),
    "ties of a sorted list that write one element": (_STORED, _unwinds_sorted_ties),
    "tied rows in a plugin's list": (_STORED, _passes_ties_through_a_plugin),
    "a walk without a seek before FOREACH": (_STORED, _depends_on_neo4js_plan),
    "a change of a deleted element": (("accepted",), _changes_what_it_has_deleted),
    "undone writes in dynamic Cypher": (("counters",), _counts_inside_dynamic_cypher),
}
"""Each with the aspects that it covers."""


def conflict_of(suspect: Suspect) -> str | None:
    for name, (aspects, applies) in _CONFLICTS.items():
        if suspect.aspect in aspects and applies(suspect):
            return name
    return None
