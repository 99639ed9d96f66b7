"""Tests of temporal values: text forms, calendar arithmetic and time zones."""

from datetime import date

import pytest
from hypothesis import given
from hypothesis import strategies as st

from cluster_core.errors import InvalidRequest
from cluster_core.graph.model.blocks import decode_properties, encode_properties
from cluster_core.graph.model.temporal import Date, Temporal, from_stored_text, from_text
from cluster_core.graph.model.temporal.days import DAYS_MAX, DAYS_MIN, civil, days_of
from cluster_core.graph.model.values import Value, value_from_json
from cluster_core.scan.plan import Comparison
from cluster_core.scan.predicates import compile_where
from tests.cluster_core.graph.strategies import temporals


@given(temporals)
def test_a_temporal_value_is_parsed_from_its_text(value: Temporal) -> None:
    assert from_text(value.name, str(value)) == value == from_stored_text(value.name, str(value))


@given(st.dates(), st.integers(DAYS_MIN, DAYS_MAX))
def test_the_calendar_matches_python_and_extends_beyond_its_range(day: date, days: int) -> None:
    assert str(Date((day - date(1970, 1, 1)).days)) == day.isoformat()
    assert days_of(*civil(days)) == days


@pytest.mark.parametrize(
    ("name", "written", "text"),
    [
        ("date", "2020W537", "2021-01-03"),
        ("date", "2024-366", "2024-12-31"),
        ("date", "2024-Q2-61", "2024-05-31"),
        ("date", "-44-03-15", "-0044-03-15"),
        ("localtime", "0807", "08:07"),
        ("time", "08:07:06,5-0330", "08:07:06.500-03:30"),
        ("datetime", "2024-02-29", "2024-02-29T00:00Z"),
        ("datetime", "2024-03-31T02:30[Europe/Rome]", "2024-03-31T03:30+02:00[Europe/Rome]"),
        ("datetime", "2024-10-27T02:30[Europe/Rome]", "2024-10-27T02:30+02:00[Europe/Rome]"),
        ("datetime", "2024-10-27T01:30Z[Europe/Rome]", "2024-10-27T02:30+01:00[Europe/Rome]"),
        ("datetime", "+50000-07-01T12[Europe/Rome]", "+50000-07-01T12:00+02:00[Europe/Rome]"),
        ("duration", "P1.5Y1W", "P1Y6M7D"),
        ("duration", "-PT0.1S", "PT-0.1S"),
        ("duration", "PT25H", "PT25H"),
    ],
)
def test_alternative_notations_are_parsed(name: str, written: str, text: str) -> None:
    assert str(from_text(name, written)) == text


@pytest.mark.parametrize(
    ("name", "text", "why"),
    [
        ("date", "2023-02-29", "2023 has no day 29 of month 2"),
        ("date", "2023-W53", "no day 1 of week 53"),
        ("date", "２０２３", "is not a valid date; an example"),
        ("localtime", "24:00", "24:00:00 is not a valid time"),
        ("localtime", "12:00Z", "is not a valid localtime"),
        ("time", "12:00+19", "at most 18 hours"),
        ("datetime", "2023-01-01T00[Mars/Olympus]", "is not a time zone"),
        ("datetime", "2023-01-01T00[../../etc/passwd]", "is not a valid datetime"),
        ("duration", "P", "is not a valid duration"),
        ("duration", "P99999999999999999999Y", "shorter than"),
    ],
)
def test_an_invalid_temporal_value_is_refused_with_the_reason(
    name: str, text: str, why: str
) -> None:
    with pytest.raises(InvalidRequest, match=why):
        value_from_json({"/": {name: text}})


def test_a_stored_value_keeps_its_offset_regardless_of_zone_rules() -> None:
    text = "2040-07-01T12:00+07:00[Europe/Atlantis]"
    assert str(from_stored_text("datetime", text)) == text


def test_a_property_named_date_is_not_a_temporal_value() -> None:
    properties: dict[str, Value] = {"date": "2024-02-29"}
    assert decode_properties(encode_properties(properties)) == properties


def test_conditions_compare_within_one_type() -> None:
    later = compile_where(Comparison("at", "gt", from_text("datetime", "2024-01-01T12:00Z")))
    assert later({"at": from_text("datetime", "2024-01-01T08:00-05:00")})
    assert not later({"at": from_text("datetime", "2024-01-01T13:00+02:00")})
    assert not later({"at": from_text("date", "2025-01-01")})
    assert not later({})
