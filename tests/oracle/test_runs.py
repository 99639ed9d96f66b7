"""Tests which of Neo4j's runs of a schedule is recorded."""

from tests.oracle.runs import fair_trace
from tests.oracle.schedules import Event, Trace


def test_a_run_without_overtaking_is_preferred():
    waits = Event(0, waits=True), Event(1, waits=True)
    fair, unfair = (Trace([*waits, *map(Event, ends)], []) for ends in ((0, 1), (1, 0)))
    assert fair_trace(iter([unfair, unfair, fair]).__next__) is fair
    assert fair_trace(lambda: unfair) is unfair
