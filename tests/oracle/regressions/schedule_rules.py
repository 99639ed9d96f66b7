"""The rules that define a regression of a schedule.

1. As long as the previous release and Neo4j have the same events, the subject must have them too.
   From their first difference on, they run different histories.
2. If the two end with the same results and graph, regardless of waits, so must the subject.
3. As an exception to 1, a transaction may fail with ``Outdated`` if the previous release gave it
   other results than Neo4j, or stored another graph.

Neo4j cannot run a JSON batch. The subject must then not begin to wait, and must end as the previous
release does: on this schedule, or with one client after the other, which corrects a wrong result.
"""

from collections.abc import Callable, Iterable, Iterator
from functools import partial
from itertools import permutations
from typing import Final

from tests.oracle.regressions.confirmation import Deviation, against_all
from tests.oracle.report import only_in
from tests.oracle.schedules import Event, Idle, Schedule, Trace

__all__ = ["judge", "judge_without_neo4j", "serial_traces"]

_WIDTH: Final = 200


def judge(
    schedule: Schedule, neo4j: Trace, previous: list[Trace], subject: list[Trace]
) -> list[Deviation]:
    compare = partial(_regressions, schedule, neo4j)
    return against_all(compare, previous or [neo4j], subject)


def judge_without_neo4j(
    schedule: Schedule,
    serial: Callable[[], Iterable[Trace]],
    previous: list[Trace],
    subject: list[Trace],
) -> list[Deviation]:
    """``serial`` returns the previous release's :func:`serial_traces`."""
    if not previous:
        return [Deviation("not compared yet", 0, ())]
    return against_all(partial(_changes, schedule, serial), previous, subject)


def serial_traces(schedule: Schedule, run: Callable[[Schedule], Trace]) -> Iterator[Trace]:
    """Run the clients one after the other, in each order. The steps keep their numbers."""
    steps = schedule.steps
    idle = [number for number, step in enumerate(steps) if isinstance(step.action, Idle)]
    active = [number for number in range(len(steps)) if number not in idle]
    for clients in permutations(sorted({step.client for step in steps})):
        order = [n for client in clients for n in active if steps[n].client == client]
        events, graph = run(schedule._replace(steps=tuple(steps[number] for number in order)))
        renumbered = [event._replace(step=order[event.step]) for event in events]
        yield Trace([*renumbered, *map(Event, idle)], graph)


def _regressions(
    schedule: Schedule, neo4j: Trace, previous: Trace, subject: Trace
) -> dict[str, list[str]]:
    found = {}
    if (index := _common_events(previous, subject)) < _common_events(previous, neo4j):
        expected, actual = previous.events[index], subject.events[index]
        if not _corrects(schedule, actual, neo4j, previous):
            found[_aspect(expected, actual)] = _contrast(expected, actual)
    if previous.ending == neo4j.ending:
        found = _other_ending(previous, subject) | found
    return _reported(schedule, found)


def _changes(
    schedule: Schedule,
    serial: Callable[[], Iterable[Trace]],
    previous: Trace,
    subject: Trace,
) -> dict[str, list[str]]:
    reference = previous
    if subject.ending != previous.ending:
        reference = next((trace for trace in serial() if trace.ending == subject.ending), previous)
    found = _other_ending(reference, subject)
    if (index := _common_events(previous, subject)) < len(previous.events):
        expected, actual = previous.events[index], subject.events[index]
        if actual.waits and actual.step not in previous.waited:
            found["waits"] = _contrast(expected, actual)
    return _reported(schedule, found)


def _common_events(trace: Trace, other: Trace) -> int:
    """Return the length of the common prefix."""
    pairs = enumerate(zip(trace.events, other.events, strict=False))
    return next((index for index, (a, b) in pairs if repr(a) != repr(b)), len(trace.events))


def _corrects(schedule: Schedule, event: Event, neo4j: Trace, previous: Trace) -> bool:
    def seen(trace: Trace) -> str:
        own = [result for result in trace.results if schedule.steps[result.step].client == client]
        return repr((own, trace.graph))

    client = schedule.steps[event.step].client
    return event.error.endswith(".Outdated") and seen(previous) != seen(neo4j)


def _other_ending(previous: Trace, subject: Trace) -> dict[str, list[str]]:
    for expected, actual in zip(previous.results, subject.results, strict=True):
        if repr(expected) != repr(actual):
            return {_aspect(expected, actual): _contrast(expected, actual)}
    if repr(previous.graph) == repr(subject.graph):
        return {}
    before, after = previous.graph, subject.graph
    return {"graph": _both(only_in(before, after), only_in(after, before))}


def _aspect(expected: Event, actual: Event) -> str:
    if actual.error and actual.error != expected.error:
        return f"fails with {actual.error.rpartition('.')[2]}"
    if actual.waits != expected.waits:
        return "waits" if actual.waits else "does not wait"
    return "rows" if actual.step == expected.step else "order of events"


def _contrast(expected: Event, actual: Event) -> list[str]:
    def shown(event: Event) -> str:
        return f"step {event.step} " + ("waits" if event.waits else f"ends: {_result(event)}")

    return _both(shown(expected), shown(actual))


def _result(event: Event) -> object:
    return event.error or event.rows or "no rows"


def _both(previous: str, subject: str) -> list[str]:
    return [f"  previous: {previous[:_WIDTH]}", f"  subject:  {subject[:_WIDTH]}"]


def _reported(schedule: Schedule, found: dict[str, list[str]]) -> dict[str, list[str]]:
    if not found:
        return {}
    steps = [
        f"{number} {client}: {str(action)[: 2 * _WIDTH]}"
        for number, (client, action) in enumerate(schedule.steps)
    ]
    return {f"{aspect}: {schedule.topic}": steps + lines for aspect, lines in found.items()}
