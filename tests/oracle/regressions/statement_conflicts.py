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

_ASPECTS: Final = ("graph", "random graph", "counters")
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


def _depends_on_neo4js_index(suspect: Suspect) -> bool:
    """Neo4j's result depends on a constraint. The subject's does not, and is that of 0.7.0.

    Example: ``MATCH (:Item {id: 0})-[*0..]->(x)-->() SET x.v = 1 FOREACH (n IN [(x)--(m) | m] |
    SET n.v = 2)``. If ``id`` is unique, the later row wins, as since 0.6.0. Without the
    constraint the later clause wins, as in 0.5.0.
    """
    untyped = r"FOREACH \(n IN (COLLECT|CASE|\[\().*\| (SET|REMOVE) n\."
    is_eager = suspect.release == "0.5.0" and not suspect.case.graph.schema
    return is_eager and not suspect.varies and suspect.has("a walk", untyped)


_CONFLICTS: Final[dict[str, Callable[[Suspect], bool]]] = {
    "an unsorted list that is read by index": _indexes_an_unsorted_list,
    "ties of a sorted list that write one element": _unwinds_sorted_ties,
    "tied rows in a plugin's list": _passes_ties_through_a_plugin,
    "a walk without an index before FOREACH": _depends_on_neo4js_index,
}


def conflict_of(suspect: Suspect) -> str | None:
    if suspect.aspect not in _ASPECTS:
        return None
    return next((name for name, applies in _CONFLICTS.items() if applies(suspect)), None)
