"""Tests the Python client's JSON encoding of values, operations and conditions."""

import json
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from zoneinfo import ZoneInfo

import pytest

from cluster_core.graph.model import values
from kotoba_client import Condition, CreateEdge, CreateNode, Link, Node, Temporal, UpdateNode, prop
from kotoba_client.values import Value, properties_from_json, to_json, value_from_json

VALUES: dict[str, Value] = {
    "none": None,
    "infinite": float("-inf"),
    "bytes": b"\x00\xff",
    "date": Temporal("date", "1984-10-11"),
    "link": Link("bafy"),
    "list": [1, 2.5, "ü", None, b"", Link("bafk")],
    "/": "a name like any other",
}


def test_values_round_trip_unchanged() -> None:
    assert properties_from_json(json.loads(to_json(VALUES))) == VALUES


def test_bytes_and_links_are_written_as_dag_json() -> None:
    assert to_json([b"\x00\xff", Link("bafy")]) == b'[{"/":{"bytes":"AP8"}},{"/":"bafy"}]'


@pytest.mark.parametrize("value", [Decimal(2**64 + 1), object()])
def test_an_unsupported_property_value_is_refused_before_it_is_sent(value: object) -> None:
    with pytest.raises((ValueError, TypeError)):
        to_json({"value": value})


def test_an_operation_serializes_only_the_given_fields() -> None:
    assert json.loads(to_json(CreateNode("Person"))) == {"op": "create_node", "labels": ["Person"]}
    assert json.loads(to_json(UpdateNode("c", labels=[]))) == {
        "op": "update_node",
        "cid": "c",
        "labels": [],
    }
    assert json.loads(to_json(CreateEdge("KNOWS", "a", "b"))) == {
        "op": "create_edge",
        "label": "KNOWS",
        "source_cid": "a",
        "target_cid": "b",
    }


def test_conditions_serialize_to_the_api_format() -> None:
    condition = (prop("age") >= 18) & ~(prop("name") == "Bob") | prop("tags").contains("x")
    assert isinstance(condition, Condition)
    assert condition.json == {
        "or": [
            {
                "and": [
                    {"property": "age", "op": "ge", "value": 18},
                    {"not": {"property": "name", "op": "eq", "value": "Bob"}},
                ]
            },
            {"property": "tags", "op": "contains", "value": "x"},
        ]
    }


def test_a_condition_cannot_be_used_as_a_boolean() -> None:
    with pytest.raises(TypeError, match="combine"):
        bool(prop("age") >= 18)


def test_models_can_be_constructed_from_python_values() -> None:
    node = Node(
        cid="c",
        version="c",
        labels=[],
        properties={"photo": b"abc"},
        created_at="1.00000",
        updated_at="1.00000",
    )
    assert node.properties == {"photo": b"abc"}


@pytest.mark.parametrize(
    "native",
    [
        date(1984, 10, 11),
        time(12, 31),
        time(12, 31, 14, 645876, UTC),
        datetime(1984, 10, 11, 12),
        datetime(2017, 10, 29, 2, 30, fold=1, tzinfo=ZoneInfo("Europe/Stockholm")),
        timedelta(days=3, hours=25, microseconds=5),
        timedelta(seconds=-0.5),
    ],
)
def test_python_temporal_values_round_trip_through_the_database(native: object) -> None:
    stored = values.value_from_json(json.loads(to_json(native)))
    assert str(value_from_json(values.value_to_json(stored)).to_native()) == str(native)


def test_a_duration_with_months_is_not_a_timedelta() -> None:
    with pytest.raises(ValueError, match="no timedelta"):
        Temporal("duration", "P1M").to_native()
