"""Tests the encoding of numpy, pandas, polars and Arrow values as properties and parameters."""

import json
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from pathlib import PurePosixPath
from uuid import UUID
from zoneinfo import available_timezones

import neo4j.spatial
import neo4j.time
import numpy as np
import pandas as pd
import polars as pl
import pyarrow as pa
import pytest
import pytz

from cluster_core.graph.model import values
from kotoba_client import CreateNode, Point, Temporal, prop
from kotoba_client.array_values import Frame
from kotoba_client.cypher import parameter_to_json, row_from_json
from kotoba_client.values import to_json, value_from_json

NAN = float("nan")
INSTANT = pd.Timestamp("2021-10-31T01:30:00.000000001Z").tz_convert("Europe/Berlin")
BERLIN = Temporal("datetime", "2021-10-31T02:30:00.000000001+01:00[Europe/Berlin]")


def stored(value):
    """Return the value as the database would, after it was written as a property."""
    sent = json.loads(to_json(CreateNode("A", {"x": value})))["properties"]["x"]
    return value_from_json(values.value_to_json(values.value_from_json(sent)))


def as_parameter(value):
    return row_from_json([json.loads(to_json(parameter_to_json(value)))])[0]


@pytest.mark.parametrize(
    ("value", "expected"),
    [
        *((np.dtype(code).type(7), 7) for code in np.typecodes["AllInteger"]),
        *((np.dtype(code).type(1.5), 1.5) for code in np.typecodes["Float"]),
        *((np.array([1.5], code), [1.5]) for code in np.typecodes["Float"]),
        (np.True_, True),
        (np.str_("é"), "é"),
        (np.bytes_(b"a"), b"a"),
        (np.array(2.5), 2.5),
        (np.array([], float), []),
        (np.array(["a", np.int8(1)], object), ["a", 1]),
        (np.ma.array([1.0, 2.0], mask=[0, 1]), [1.0, None]),
        *((missing, None) for missing in (pd.NA, pd.NaT, np.ma.masked)),
        (np.datetime64("NaT", "s"), None),
        (np.timedelta64("NaT", "s"), None),
        (np.datetime64("2020-02"), Temporal("date", "2020-02-01")),
        (np.array(["2020-02-03"], "M8[D]"), [Temporal("date", "2020-02-03")]),
        (pd.Series([1.5, NAN]), [1.5, None]),
        (pd.Series([2**53 + 1, None], dtype="Int64"), [2**53 + 1, None]),
        (pd.Categorical(["a", None]), ["a", None]),
        (pd.RangeIndex(2), [0, 1]),
        (INSTANT, BERLIN),
        (pd.Series([INSTANT, None]), [BERLIN, None]),
        (pl.Series(pa.array([INSTANT], pa.timestamp("ns", "Europe/Berlin"))), [BERLIN]),
        (pa.array([1], pa.time64("ns")), [Temporal("localtime", "00:00:00.000000001")]),
        (pa.scalar(3), 3),
    ],
    ids=lambda value: type(value).__name__,
)
def test_a_value_is_sent_as_its_python_equivalent(value, expected) -> None:
    assert repr(stored(value)) == repr(as_parameter(value)) == repr(expected)


@pytest.mark.parametrize(
    ("value", "text"),
    [
        (np.datetime64("2020-01-01T05"), "2020-01-01T05:00"),
        (np.datetime64(-1, "ns"), "1969-12-31T23:59:59.999999999"),
        (np.datetime64("12000-01-01"), "+12000-01-01"),
        (np.timedelta64(14, "M"), "P1Y2M"),
        (np.timedelta64(3, "10ms"), "PT0.03S"),
        (pd.Timedelta(days=1, nanoseconds=1), "P1DT0.000000001S"),
        (pd.Timedelta(-1), "PT-0.000000001S"),
    ],
)
def test_times_keep_their_unit(value, text) -> None:
    assert stored(value).text == text


INTERVALS = pa.array([(0, 2, 43_200 * 10**9), (-14, 1, -1)], pa.month_day_nano_interval())
DURATIONS = [Temporal("duration", "P2DT12H"), Temporal("duration", "P-1Y-2M1DT-0.000000001S")]
DRIVER_TIME = neo4j.time.DateTime(2021, 10, 31, 2, 30, 0, 1)


@pytest.mark.parametrize(
    ("value", "expected"),
    [
        (INTERVALS, DURATIONS),
        (INTERVALS.to_pylist(), DURATIONS),
        (INTERVALS[1], DURATIONS[1]),
        (pd.Series(INTERVALS, dtype=pd.ArrowDtype(INTERVALS.type)), DURATIONS),
        (neo4j.time.Duration(months=-14, days=1, nanoseconds=-1), DURATIONS[1]),
        ((neo4j.time.Duration(hours=36),), [Temporal("duration", "PT36H")]),
        (neo4j.spatial.WGS84Point((1, 2)), Point.wgs84(longitude=1, latitude=2)),
        ([neo4j.spatial.CartesianPoint((1, 2, 3))], [Point(1, 2, 3)]),
        ([DRIVER_TIME.date()], [Temporal("date", "2021-10-31")]),
        (DRIVER_TIME.time(), Temporal("localtime", "02:30:00.000000001")),
        (neo4j.time.Time(1, 2, 3, 0, pytz.FixedOffset(60)), Temporal("time", "01:02:03+01:00")),
        (DRIVER_TIME, Temporal("localdatetime", "2021-10-31T02:30:00.000000001")),
        (pytz.timezone("Europe/Berlin").localize(DRIVER_TIME), BERLIN),
        (pytz.utc.localize(DRIVER_TIME), Temporal("datetime", "2021-10-31T02:30:00.000000001Z")),
    ],
    ids=lambda value: type(value).__name__,
)
def test_intervals_and_the_drivers_values_keep_their_types(value, expected) -> None:
    (cell,) = Frame([{"x": value}]).column("x")
    compared = value_from_json(json.loads(to_json((prop("x") == value).json))["value"])
    assert [*map(stored, (value, cell, as_parameter(value), compared))] == [expected] * 4


@pytest.mark.parametrize("nested", [False, True])
def test_a_polars_datetime_keeps_its_instant_in_every_zone(nested) -> None:
    instants = pl.Series([datetime(2027, month, 15, 19, tzinfo=UTC) for month in (1, 7)])
    for zone in sorted(name for name in available_timezones() if name.startswith(("Af", "Am"))):
        series = instants.dt.convert_time_zone(zone)
        sent = stored(Frame(series.implode().to_frame("x")).column("x")[0] if nested else series)
        assert [value.to_nanoseconds() for value in sent] == instants.dt.epoch("ns").to_list()
        assert sent[0].text.endswith(f"[{zone}]")


def test_a_negative_duration_converts_back_without_the_database() -> None:
    length = -timedelta(days=1, seconds=0.5)
    assert Temporal.of(length).to_native() == length


@pytest.mark.parametrize("value", [np.complex64(1), np.clongdouble(1), pd.Period("2020")])
def test_a_value_that_cannot_be_stored_is_refused(value) -> None:
    with pytest.raises((TypeError, ValueError)):
        to_json(CreateNode("A", {"x": value}))


def test_infinities_and_lists_with_nan_are_stored() -> None:
    given = [np.inf, np.float32("-inf"), np.array([NAN, 1]), (NAN, Decimal("NaN"))]
    assert repr(list(map(stored, given))) == "[inf, -inf, [nan, 1.0], [nan, nan]]"


def test_several_float_arrays_keep_their_places() -> None:
    matrix = np.random.default_rng(0).random((2, 3), dtype="float32")
    sent = as_parameter({"a": matrix, "b": "text", "c": [matrix[1], matrix[0]]})
    assert sent == {"a": matrix.tolist(), "b": "text", "c": matrix[::-1].tolist()}


def test_nan_is_missing_in_properties_and_frames_but_not_as_a_number() -> None:
    frame = pd.DataFrame({"name": ["a", None], "size": [NAN, 1.5]})
    rows = [{"name": "a", "size": None}, {"name": None, "size": 1.5}]
    assert as_parameter(frame) == rows
    assert as_parameter(frame.to_records(index=False))[0]["name"] == "a"
    assert CreateNode("A", frame.iloc[0]).properties == rows[0]
    assert stored(NAN) is stored(np.float32(NAN)) is None
    numbers = [NAN, np.float32(NAN), [NAN], np.array([NAN]), {"x": NAN}]
    assert [repr(as_parameter(x)) for x in numbers] == [
        *("nan", "nan", "[nan]", "[nan]", "{'x': nan}")
    ]


def test_nan_is_a_value_wherever_a_gap_has_another_mark() -> None:
    table = pa.table({"x": [NAN, None]})
    arrow_backed = table.to_pandas(types_mapper=pd.ArrowDtype)
    for data in (table, pl.from_arrow(table), arrow_backed, table.to_pylist()):
        assert repr(Frame(data).column("x")) == "[nan, None]"
    assert repr(as_parameter(arrow_backed["x"])) == "[nan, None]"


def test_rows_are_taken_from_columns_that_arrow_cannot_take_from() -> None:
    table = pa.table({"s": pa.array(["a", None, "c"], pa.string_view())})
    assert Frame(table).take([2, 1]).column("s") == ["c", None]


def test_the_three_kinds_of_frame_give_the_same_rows() -> None:
    table = pa.table(
        {
            "n": [2**53 + 1, None],
            "x": [None, 0.5],
            "kind": pa.array(["a", None]).dictionary_encode(),
            "day": [date(2020, 1, 2), None],
            "at": pa.array([[INSTANT], None], pa.list_(pa.timestamp("ns", "Europe/Berlin"))),
        }
    )
    first = {"n": 2**53 + 1, "x": None, "kind": "a", "day": Temporal("date", "2020-01-02")}
    expected = [{**first, "at": [BERLIN]}, {**dict.fromkeys(table.column_names), "x": 0.5}]
    for frame in (table, pl.from_arrow(table), table.to_pandas(types_mapper=pd.ArrowDtype)):
        assert as_parameter(frame) == expected


def test_a_named_index_is_a_column() -> None:
    frame = pd.DataFrame({"code": ["a"], 7: [1]})
    assert as_parameter(frame.set_index("code")) == as_parameter(frame) == [{"code": "a", "7": 1}]


def test_an_unnamed_index_is_a_column_unless_it_holds_integers() -> None:
    def rows(index, name="n"):
        return as_parameter(pd.DataFrame({name: [1]}, index=index))

    assert rows([7]) == rows(pd.Index([7], dtype=object)) == [{"n": 1}]
    assert rows(["Ada"]) == [{"index": "Ada", "n": 1}]
    assert rows(["Ada"], "index") == [{"index_": "Ada", "index": 1}]
    assert rows([date(2020, 1, 2)])[0]["index"] == Temporal("date", "2020-01-02")
    assert rows(pd.MultiIndex.from_tuples([(0, "Ada")])) == [{"level_1": "Ada", "n": 1}]


@pytest.mark.parametrize(
    ("index", "texts"),
    [
        (pd.PeriodIndex(["2020Q1", None], freq="Q"), ["2020Q1", None]),
        (pd.interval_range(0, 2), ["(0, 1]", "(1, 2]"]),
        (pd.CategoricalIndex(pd.cut([1, 9], [0, 5])), ["(0, 5]", None]),
        (pd.Index([PurePosixPath("a/b"), None]), ["a/b", None]),
        (pd.Index([frozenset([1j]), 7]), ["frozenset({1j})", 7]),
    ],
)
def test_an_unnamed_index_of_objects_that_no_property_holds_is_text(index, texts) -> None:
    rows = as_parameter(pd.DataFrame({"n": [1, 2]}, index=index))
    assert rows == [{"index": texts[0], "n": 1}, {"index": texts[1], "n": 2}]


def test_columns_with_one_name_are_refused() -> None:
    with pytest.raises(ValueError, match="2 columns are named 'a'"):
        Frame(pd.DataFrame([[1, 2]], columns=["a", "a"]))


@pytest.mark.parametrize(
    ("value", "expected"),
    [
        (Decimal("19.99"), 19.99),
        (Decimal("20.00"), 20.0),
        (Decimal(20), 20),
        (Decimal("9007199254740993.00"), 2**53 + 1),
        (Decimal("1E+30"), 1e30),
        (UUID(int=1), "00000000-0000-0000-0000-000000000001"),
    ],
)
def test_decimals_and_uuids_keep_their_digits(value, expected):
    assert repr(stored(value)) == repr(parameter_to_json(value)) == repr(expected)
    assert repr(Frame(pd.DataFrame({"x": [value]})).column("x")) == repr([expected])


@pytest.mark.parametrize("library", [pd.DataFrame, pl.DataFrame, pa.table])
def test_a_decimal_that_would_lose_digits_fails_only_its_row(library):
    prices = [Decimal("0.10"), None, Decimal("1234567890123456789.01")]
    exact, missing, inexact = Frame(library({"x": prices})).column("x")
    assert (stored(exact), missing, stored(Decimal("NaN"))) == (0.1, None, None)
    with pytest.raises(TypeError, match="would lose digits"):
        stored(inexact)


def test_nan_in_a_list_of_maps_stays_nan():
    assert parameter_to_json([{"x": NAN}]) == [{"x": {"/": {"float": "NaN"}}}]
