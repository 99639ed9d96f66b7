"""Tests that the client's changefeed delivers only resolved changes, across reconnections."""

import json

import pytest

from kotoba_client.errors import HistoryCollected, Internal, InvalidRequest, Unavailable
from kotoba_client.feed import Event, Feed, error_of_close


def change(number: int) -> str:
    return json.dumps(
        {
            "type": "Change",
            "op": "create_node",
            "cid": f"c{number}",
            "version": f"c{number}",
            "partition": 0,
            "timestamp": f"{number}",
            "label": None,
            "labels": [],
            "lost_labels": [],
            "of_a_newer_database": 1,
        }
    )


def resolved(number: int) -> str:
    return json.dumps({"type": "Resolved", "timestamp": f"{number}"})


def times(events: list[Event]) -> list[str]:
    return [getattr(event, "timestamp", "") for event in events]


def test_changes_are_buffered_until_they_are_resolved() -> None:
    feed = Feed(None)
    assert feed.receive(change(1)) == []
    assert feed.receive(change(2)) == []
    assert times(feed.receive(resolved(3))) == ["1", "2", "3"]
    assert feed.since == "3"


def test_a_new_stream_resumes_after_the_last_resolved_timestamp() -> None:
    feed = Feed(None)
    feed.receive(resolved(3))
    feed.receive(change(4))
    feed.begin()
    assert feed.since == "3"
    feed.receive(change(4))
    assert times(feed.receive(resolved(5))) == ["4", "5"]


def test_cluster_events_are_delivered_immediately() -> None:
    event = {"type": "SomethingNew", "node_id": "n", "at": "2026-01-01T00:00:00Z", "id": "1"}
    feed = Feed(None)
    feed.receive(change(1))
    (told,) = feed.receive(json.dumps(event))
    assert told.type == "SomethingNew"


@pytest.mark.parametrize(
    ("code", "kind"),
    [
        (1001, Unavailable),
        (1011, Internal),
        (1013, Unavailable),
        (4400, InvalidRequest),
        (4410, HistoryCollected),
        (4503, Unavailable),
    ],
)
def test_a_close_code_maps_to_its_error_class(code: int, kind: type[Exception]) -> None:
    assert type(error_of_close(code, "why")) is kind
