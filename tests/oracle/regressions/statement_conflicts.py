"""Statements on which the subject cannot match two releases, and what it does instead.

Each entry must match nothing but its conflict, and the report counts what it has matched. In the
examples, MARK stands for ``SET a.last = false SET b.last = true``.
"""

import re
from collections.abc import Callable
from typing import Final, NamedTuple

from tests.oracle.cases import Case
from tests.oracle.database import Outcome
from tests.oracle.regressions.confirmation import tallied
from tests.oracle.regressions.overwrites import with_ties_broken

__all__ = ["Reruns", "Suspect", "conflict_of"]

_STORED: Final = ("graph", "random graph", "counters")
_ASSIGNED: Final = "properties-set"
_WITH_TIES: Final = ("rows without an order", "ties", "an unsorted list", "rows of a procedure")


class Reruns(NamedTuple):
    """Further runs of a case, which only a possible conflict needs."""

    on_last_release: Callable[[], Outcome]
    on_subject: Callable[[str], Outcome]
    """Takes a text that replaces the case's statement."""
    by_event: Callable[[], Outcome]
    """On the last release, with one statement for each item of the parameter ``events``."""


class Suspect(NamedTuple):
    """A case on which the subject breaks a rule against one earlier release."""

    aspect: str
    case: Case
    release: str
    neo4j: Outcome
    runs: list[Outcome]
    """Those of the subject."""
    reruns: Reruns

    @property
    def text(self) -> str:
        return self.case.statements[0].text

    def has(self, topics: str | tuple[str, ...], pattern: str) -> bool:
        return self.case.topic.startswith(topics) and re.search(pattern, self.text) is not None


def _follows_its_list(suspect: Suspect) -> bool:
    """Return True if the outcome varies, and each node ends as some order of the ties leaves it.

    The subject itself runs those orders. No entry excuses a list without ties, so the rest of the
    check holds such runs to Neo4j's results.
    """
    outcomes = [(run.graph, [answer.counters for answer in run.answers]) for run in suspect.runs]
    if len(tallied(outcomes)) == 1:
        return False
    if any(len(run.graph) != len(suspect.neo4j.graph) for run in suspect.runs):
        return False
    unexplained = set().union(*map(_nodes, suspect.runs))
    for text in with_ties_broken(suspect.text):
        unexplained -= _nodes(suspect.reruns.on_subject(text))
        if not unexplained:
            return True
    return False


def _nodes(outcome: Outcome) -> set[str]:
    return {repr(element) for (element,) in outcome.graph if not isinstance(element, list)}


def _indexes_an_unsorted_list(suspect: Suspect) -> bool:
    """The subject follows the order that the list happens to have, as 0.6.0 does.

    Example: ``MATCH (s) WITH collect(s) AS l UNWIND range(0, size(l) - 2) AS i``. With ``l[i]`` and
    ``l[i + 1]``, only 0.6.0 lets MARK leave one last node, as Neo4j does. With ``l[i]`` and its
    predecessor in a chain, only 0.5.0 and 0.7.0 store what Neo4j's order of creation gives.
    """
    return suspect.has("an unsorted list", r"UNWIND range\(0, size") and _follows_its_list(suspect)


def _unwinds_sorted_ties(suspect: Suspect) -> bool:
    """Tied items of a sorted list write one element. The subject follows the list, as 0.6.0 does.

    Example: ``MATCH (s) WITH s ORDER BY s.id / 2 WITH collect(s) AS l UNWIND l AS b``. If ``a`` is
    each other node, only 0.6.0 lets MARK leave one last node. If it is the successor in a chain,
    only 0.5.0 and 0.7.0 agree with Neo4j.
    """
    adjacent = r"ORDER BY x.id / 2 WITH collect"
    through_neighbours = r"ORDER BY x.id % \d.* WITH collect.*[->]\([mn]\)"
    topics = ("ties", "a list with ties")
    return suspect.has(topics, f"{adjacent}|{through_neighbours}") and _follows_its_list(suspect)


def _passes_ties_through_a_plugin(suspect: Suspect) -> bool:
    """A plugin may have sorted the list that it gives to ``tx.run``, so the subject follows it.

    Example: ``tx.run("UNWIND $pairs … MARK", …)``. Sorted pairs need the later row to win, as in
    0.6.0's ``apoc.cypher.doIt``. Unsorted matches have one result only if the later clause wins.
    """
    return suspect.has(_WITH_TIES, r"AS entries CALL oracle\.run") and _follows_its_list(suspect)


def _depends_on_neo4js_plan(suspect: Suspect) -> bool:
    """Neo4j's result depends on whether it seeks a walk's start. The subject's is that of 0.7.0.

    Example: ``MATCH (:Item {id: 0})-[*0..]->(x)-->() SET x.v = 1 FOREACH (n IN [(x)--(m) | m] |
    SET n.v = 2)``. If ``id`` is unique, the later row wins, as since 0.6.0. Without the
    constraint the later clause wins, as in 0.5.0. So it may if the pattern is written backwards.
    """
    untyped = r"FOREACH \(n IN (COLLECT|CASE|\[\().*\| (SET|REMOVE) n\."
    may_scan = not suspect.case.graph.schema or suspect.has("a walk", r"-\(:Item \{id: 0\}\)")
    if not (suspect.release == "0.5.0" and may_scan and suspect.has("a walk", untyped)):
        return False
    return all(run.graph == suspect.reruns.on_last_release().graph for run in suspect.runs)


def _succeeds_on_the_last_release(suspect: Suspect) -> bool:
    """A statement that the last release accepts must keep succeeding, although Neo4j refuses it.

    Example: ``UNWIND [1, 2] AS i CREATE (n:Person {id: 6}) DELETE n SET n.age = 0``, where ``id``
    is unique. Neo4j refuses the passing duplicate, and 0.5.0 fails too.
    """
    allowed = _successes(suspect.neo4j) | _successes(suspect.reruns.on_last_release())
    return all(_successes(run) <= allowed for run in suspect.runs)


def _successes(outcome: Outcome) -> set[int]:
    return {index for index, answer in enumerate(outcome.answers) if not answer.error}


def _counts_inside_dynamic_cypher(suspect: Suspect) -> bool:
    """Neo4j counts no write of dynamic Cypher, and every release counts them.

    Example: ``apoc.cypher.doIt("UNWIND $rows … SET x:Open REMOVE y:Open", …)``, where later rows
    undo every label. Earlier releases then counted nothing, as they wrongly did outside ``doIt``.
    """
    return (
        suspect.has("", r"CALL (apoc\.cypher\.doIt|oracle\.run)\(.*REMOVE ")
        and not suspect.neo4j.answers[0].counters
        and all(run.graph == suspect.neo4j.graph for run in suspect.runs)
        and all(map(_counts_only_undone_labels, suspect.runs))
    )


def _counts_as_the_last_release(suspect: Suspect) -> bool:
    """0.5.0 counts nothing, as Neo4j never does there. The subject keeps the counters of 0.7.0.

    Example: ``CREATE (n:Person) DELETE n WITH * MATCH (n:Person) RETURN count(*)``, as the action
    of ``apoc.periodic.iterate``.
    """
    if suspect.release != "0.5.0" or suspect.neo4j.answers[0].counters:
        return False
    return suspect.has("in iterate", r"(?i)\b(CREATE|MERGE)\b.*\bDELETE\b") and all(
        run.graph == suspect.neo4j.graph
        and run.answers[0].counters == suspect.reruns.on_last_release().answers[0].counters
        for run in suspect.runs
    )


def _ends_a_double_miscount(suspect: Suspect) -> bool:
    """A release has Neo4j's count only because two differences cancel out.

    Example: ``UNWIND $events … SET x.seen = 1 REMOVE y.seen SET x += {state: 1, seen: null}``.
    0.7.0 may count a superseded removal too often, which the subject must correct to match 0.5.0
    elsewhere. No release counts a null for an absent property, as Neo4j does. The subject has the
    count that 0.7.0 gives for one event after the other.
    """
    if not suspect.has("", r"\$events.*\+= "):
        return False
    counts = [
        (answer.counters or {}).get(_ASSIGNED, 0) for answer in suspect.reruns.by_event().answers
    ]
    theirs = suspect.neo4j.answers[0].counters or {}
    expected = suspect.neo4j.graph, theirs | {_ASSIGNED: sum(counts)}
    return sum(counts) < theirs.get(_ASSIGNED, 0) and all(
        (run.graph, run.answers[0].counters) == expected for run in suspect.runs
    )


def _counts_only_undone_labels(outcome: Outcome) -> bool:
    counters = outcome.answers[0].counters or {}
    added = counters.get("labels-added")
    undone = {"contains-updates": True, "labels-added": added, "labels-removed": added}
    return counters in ({}, undone)


_CONFLICTS: Final[dict[str, tuple[tuple[str, ...], Callable[[Suspect], bool]]]] = {
    "an unsorted list that is read by index": (_STORED, _indexes_an_unsorted_list),
    "ties of a sorted list that write one element": (_STORED, _unwinds_sorted_ties),
    "tied rows in a plugin's list": (_STORED, _passes_ties_through_a_plugin),
    "a walk without a seek before FOREACH": (_STORED, _depends_on_neo4js_plan),
    "a statement that the last release accepts": (("accepted",), _succeeds_on_the_last_release),
    "undone labels in dynamic Cypher": (("counters",), _counts_inside_dynamic_cypher),
    "an undone creation in iterate": (("counters",), _counts_as_the_last_release),
    "two miscounts that cancel out": (("counters",), _ends_a_double_miscount),
}
"""Each with the aspects that it covers."""


def conflict_of(suspect: Suspect) -> str | None:
    for name, (aspects, applies) in _CONFLICTS.items():
        if suspect.aspect in aspects and applies(suspect):
            return name
    return None
