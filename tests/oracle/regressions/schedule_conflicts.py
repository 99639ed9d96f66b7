"""Schedules on which no server can match two releases, and what the subject does instead.

It prefers a wait to a failure, and a failure to wrong data. Otherwise it behaves as 0.7.0 does.
Each entry must match nothing but its conflict, and the report counts what it has matched.
"""

import re
from collections.abc import Callable
from typing import Final, NamedTuple

from tests.oracle.regressions.interleavings import IDLE_S
from tests.oracle.schedules import COMMIT, ROLLBACK, Begin, Idle, Schedule, Trace

__all__ = ["Suspect", "conflict_of"]

_SCAN: Final = re.compile(r"MATCH \(\w+(:\w+)?\)|MERGE \(t:Tag")
"""A search that no unique key serves."""
_AGGREGATE: Final = re.compile(r"MATCH \(u:User\) RETURN (sum|count)\(")
_UPDATE_BY_SCAN: Final = re.compile(r"WHERE .* = 'u(\d+)' SET")
_USER_WRITE: Final = re.compile(r"CREATE \(:User|MERGE \(u:User|SET u\.n\b|DELETE u")


class Suspect(NamedTuple):
    """A run of the subject that breaks a rule against one earlier release."""

    aspect: str
    schedule: Schedule
    release: str
    reference: Trace
    """Neo4j's. With a JSON batch, a run of the release that the subject may end like."""
    previous: Trace
    subject: Trace


class _Wait(NamedTuple):
    """The statements so far of a client that waits, and of the other open transactions."""

    own: list[str]
    others: list[str]


def _first_new_wait(suspect: Suspect) -> _Wait | None:
    """Return None if the suspect is no wait, or if the subject fails a step that had succeeded."""
    results = zip(suspect.previous.results, suspect.subject.results, strict=True)
    if suspect.aspect != "waits" or any(new.error and not old.error for old, new in results):
        return None
    return _first_wait(suspect.schedule, suspect.subject, suspect.previous)


def _first_wait(schedule: Schedule, trace: Trace, other: Trace) -> _Wait | None:
    """Return the first wait in ``trace`` that ``other`` lacks."""
    sent: dict[str, list[str]] = {}
    for event in trace.events:
        client, action = schedule.steps[event.step]
        is_end = action in (COMMIT, ROLLBACK)
        statement = [action] if isinstance(action, str) and not is_end else []
        if event.waits and event.step not in other.waited:
            own = sent.pop(client, []) + statement
            return _Wait(own, [text for texts in sent.values() for text in texts])
        if isinstance(action, Begin):
            sent[client] = []
        elif is_end and not event.waits:
            sent.pop(client, None)
        elif client in sent:
            sent[client] += statement
    return None


def _waits_instead_of_failing(suspect: Suspect) -> bool:
    """The release lets a writer pass, and fails a transaction for that. The subject ends as Neo4j.

    Example: a transaction runs ``MATCH (u:User {team: 1}) SET u.seen = 1``, another client inserts
    a user of team 1, and the transaction commits. Under 0.6.0 the insert waits, and under 0.5.0
    the commit fails. Neo4j needs neither, because it is not serializable.
    """
    return (
        suspect.aspect == "waits"
        and any(result.error.endswith(".Outdated") for result in suspect.previous.results)
        and suspect.previous.ending != suspect.reference.ending
        and suspect.subject.ending == suspect.reference.ending
    )


def _waits_for_an_idle_holder(suspect: Suspect) -> bool:
    """The same wait, for a client that then idles until it is preempted, and fails as before.

    Example: that of the previous conflict, with six idle seconds before the commit. When the insert
    arrives, a server cannot tell the two schedules apart.
    """
    if suspect.aspect != "waits" or suspect.subject.ending != suspect.previous.ending:
        return False
    steps, results = suspect.schedule.steps, suspect.previous.results
    failed = {steps[result.step].client for result in results if result.error.endswith(".Outdated")}
    order = [event.step for event in suspect.subject.events]

    def ends_by_preemption(step: int) -> bool:
        start = order.index(step)
        meanwhile = [steps[other] for other in order[start : order.index(step, start + 1)]]
        return any(client in failed and action == Idle(IDLE_S) for client, action in meanwhile)

    added = set(suspect.subject.waited).difference(suspect.previous.waited)
    return bool(added) and all(map(ends_by_preemption, added))


def _match_waits_for_a_summary(suspect: Suspect) -> bool:
    """A write matches a search that another has ranked or aggregated, but leaves the result as is.

    Example: a transaction runs ``MATCH (u:User {team: 1}) WITH u ORDER BY u.id LIMIT 1 SET …``, and
    another client inserts a user of team 1. With a high id, 0.5.0 needs no wait. With a low one,
    only the wait of 0.6.0 saves the commit. A leader sees the write, but not the other matches.
    """
    if (wait := _first_new_wait(suspect)) is None:
        return False
    if any("LIMIT" in text for text in wait.others):
        return suspect.release == "0.5.0" and "a matching" in suspect.schedule.topic
    return any(map(_AGGREGATE.search, wait.others)) and any(map(_USER_WRITE.search, wait.own))


def _lock_and_scan_take_turns(suspect: Suspect) -> bool:
    """A writer that locks, and the reservation of a scan, wait for each other as in 0.7.0.

    Example: a transaction runs ``MATCH (u:User) WHERE toLower(u.name) = 'u0' SET u.n = u.n + 1``,
    and another client does so for ``'u1'``, which waits for half a second. 0.5.0 has no claims, and
    fails one of two that each change what the other searches. A claim does not show which it is.
    """
    if suspect.release != "0.5.0" or (wait := _first_new_wait(suspect)) is None:
        return False
    only_inserts = all(text.startswith("CREATE") for text in wait.own)
    return not only_inserts and any(map(_SCAN.search, wait.own + wait.others))


def _scan_passes_a_link(suspect: Suspect) -> bool:
    """Neo4j and 0.6.0 wait at the same scan, for different reasons. The subject follows 0.7.0.

    Example: a transaction misses a node by id, inserts another, and links user 2. A second client
    then updates user 2 by a scan. Neo4j waits for the link, as no release does. 0.6.0 waits for the
    miss, also without the link, where neither Neo4j nor 0.7.0 waits.
    """
    if (suspect.aspect, suspect.release) != ("does not wait", "0.6.0"):
        return False
    wait = _first_wait(suspect.schedule, suspect.previous, suspect.subject)
    if wait is None or not (update := _UPDATE_BY_SCAN.search("".join(wait.own[-1:]))):
        return False
    uses = [text for text in wait.others if re.search(rf"id: {update[1]}\b|'u{update[1]}'", text)]
    writes = [text for text in uses if re.search("CREATE|MERGE|SET|DELETE", text)]
    only_links = bool(writes) and all("(u)-[" in text for text in writes)
    return only_links and suspect.subject.ending == suspect.reference.ending


_CONFLICTS: Final[dict[str, Callable[[Suspect], bool]]] = {
    "a wait instead of a failure": _waits_instead_of_failing,
    "a wait for a holder that idles and fails": _waits_for_an_idle_holder,
    "a match waits for a ranking or an aggregate": _match_waits_for_a_summary,
    "a lock and a scan take turns": _lock_and_scan_take_turns,
    "a scan passes a new relationship": _scan_passes_a_link,
}


def conflict_of(suspect: Suspect) -> str | None:
    return next((name for name, applies in _CONFLICTS.items() if applies(suspect)), None)
