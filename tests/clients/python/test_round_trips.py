"""Tests that a frame or table of a result gives the values that it shows, changed or not."""

import json
import pickle
from itertools import combinations_with_replacement
from math import nan

import pandas as pd
import polars as pl
import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from cluster_core.graph.model import values
from kotoba_client import Link, Point, Temporal, Uuid, Vector
from kotoba_client.array_values import Frame
from kotoba_client.values import to_json, value_from_json
from tests.clients.python.test_conversions import table

TEXTS = {
    "date": ["2020-02-29", "0001-01-01", "+10000-01-01"],
    "localdatetime": ["2020-01-01T00:00", "1969-12-31T23:59:59.999999999"],
    "localtime": ["12:30"],
    "time": ["12:30+01:00"],
    "datetime": [
        *("2020-01-01T08:00Z", "2020-01-01T08:00Z[UTC]", "2020-01-01T10:00+02:00"),
        *("2020-01-01T10:00:00.000000001+02:00", "1800-01-01T00:00[Europe/Berlin]"),
        *("2021-10-31T02:30+01:00[Europe/Berlin]", "2021-10-31T02:30+02:00[Europe/Berlin]"),
        *("2050-07-01T00:00[America/Vancouver]", "0001-01-01T00:00+02:00"),
        *("9999-12-31T23:00-05:00", "2020-01-01T10:00+05:30", "2020-01-01T10:00[Etc/GMT-2]"),
    ],
    "duration": [
        *("P1D", "PT24H", "PT-36H", "P1DT-1S", "P-1DT-1H", "PT-0.000000001S", "P1M", "PT0S"),
        "P200000D",
    ],
}


def stored(value):
    """Return the value as the database would give it back."""
    return value_from_json(values.value_to_json(values.value_from_json(json.loads(to_json(value)))))


VALUES = [
    *(7, 7.0, 2.5, 2**53 + 1, nan, True, "7", b"7", [7], Point(1, 2)),
    *(
        Vector([7], "INTEGER8"),
        Vector([0.1, 2], "FLOAT32"),
        Uuid("550e8400-e29b-41d4-a716-446655440000"),
    ),
    *(stored(Temporal(kind, text)) for kind, texts in TEXTS.items() for text in texts),
]


def loaded(frame):
    return repr(list(map(stored, Frame(frame).column("v"))))


def test_an_untouched_column_of_any_two_values_is_unchanged() -> None:
    for pair in combinations_with_replacement(VALUES, 2):
        assert loaded(table(v=[*pair, None]).to_pandas()) == repr([*pair, None])


ARROW_VALUES = [*(v for v in VALUES if type(v) is not Point), Link("bafkqaaa")]
CONVERSIONS = {
    "arrow": lambda result: result.to_arrow(),
    "polars": lambda result: result.to_polars(),
    "stream": pl.DataFrame,
}


@pytest.mark.slow
@pytest.mark.full
@pytest.mark.parametrize("convert", CONVERSIONS.values(), ids=CONVERSIONS)
def test_an_untouched_arrow_column_of_any_two_values_is_unchanged(convert) -> None:
    for pair in combinations_with_replacement(ARROW_VALUES, 2):
        if 7 in pair and set(map(type, pair)) == {int, float} and 2**53 + 1 not in pair:
            continue  # the next test
        for column in ([*pair, None], [[pair[0]], [], [pair[1]], None]):
            is_nested = type(column[0]) is list and not {list, Vector}.isdisjoint(map(type, pair))
            if not is_nested:  # no property
                assert loaded(convert(table(v=column))) == repr(column)


def test_integers_among_floats_are_equal_floats_in_arrow() -> None:
    assert loaded(table(v=[7, 2.5]).to_arrow()) == "[7.0, 2.5]"


@pytest.mark.parametrize(
    ("texts", "zone", "polars_zone"),
    [
        (["2020-01-01T08:00Z"], "UTC", "UTC"),
        (["2020-01-01T08:00-05:00"], "-05:00", "Etc/GMT+5"),
        (["2020-01-01T08:00+05:30"], "+05:30", None),
        (["2020-01-01T08:00+01:00[Europe/Berlin]"], "Europe/Berlin", "Europe/Berlin"),
        (["2020-01-01T08:00+01:00", "2020-07-01T08:00+02:00"], None, None),
    ],
)
def test_datetimes_are_timestamps_if_a_type_has_their_zone(texts, zone, polars_zone) -> None:
    result = table(v=[Temporal("datetime", text) for text in texts])
    opaque = pa.opaque(pa.string(), "datetime", "kotoba")
    assert result.to_arrow()["v"].type == (pa.timestamp("us", zone) if zone else opaque)
    column = result.to_polars()["v"]
    if polars_zone:
        assert column.dtype == pl.Datetime("us", polars_zone)
    else:
        assert column.ext.storage().to_list() == texts


def test_opaque_columns_survive_parquet(tmp_path) -> None:
    for column in (
        [7, "7", Point(1, 2)],
        [stored(Temporal("duration", "PT36H")), None],
        [Vector([0.1, 2], "FLOAT32"), None, Vector([1], "FLOAT32")],
        [Uuid("550e8400-e29b-41d4-a716-446655440000"), None],
    ):
        pq.write_table(table(v=column).to_arrow(), tmp_path / "arrow")
        table(v=column).to_polars().write_parquet(tmp_path / "polars")
        assert loaded(pq.read_table(tmp_path / "arrow")) == repr(column)
        assert loaded(pl.read_parquet(tmp_path / "polars")) == repr(column)


@pytest.mark.parametrize(
    "move",
    [
        lambda frame: frame.merge(pd.DataFrame({"id": [0, 1, 2]})),
        lambda frame: pd.concat([frame[:1], frame[1:]], ignore_index=True),
        lambda frame: frame[::-1].reset_index(drop=True).sort_values("id"),
        lambda frame: pickle.loads(pickle.dumps(frame)),
    ],
    ids=["merge", "concat", "sort", "pickle"],
)
def test_values_survive_operations_on_rows(move) -> None:
    for pair in zip(VALUES, [*VALUES[1:], None], strict=True):
        frame = table(id=[0, 1, 2], v=[*pair, None]).to_pandas()
        assert loaded(move(frame)) == repr([*pair, None])


ZONED = Temporal("datetime", "2020-01-01T10:00+02:00")
IN_UTC = Temporal("datetime", "2020-01-01T08:00Z")
NEW = "2024-01-01T23:30Z"


@pytest.mark.parametrize(
    ("before", "convert", "after"),
    [
        ([7, 2.5], lambda v: v.astype("float64"), [7.0, 2.5]),
        ([7, 2.5], lambda v: v * 1.0, [7.0, 2.5]),
        ([ZONED], lambda v: v.dt.tz_convert("UTC"), [IN_UTC]),
        ([ZONED, IN_UTC], lambda v: pd.to_datetime(v, utc=True), [IN_UTC, IN_UTC]),
        ([ZONED], lambda _: pd.Timestamp(NEW), [Temporal("datetime", NEW)]),
        (
            [Temporal("date", "2020-01-01")],
            pd.to_datetime,
            [Temporal("localdatetime", "2020-01-01T00:00")],
        ),
        (
            [Temporal("duration", "PT36H")],
            lambda v: pd.to_timedelta(v.map(Temporal.to_native)),
            [Temporal("duration", "P1DT12H")],
        ),
    ],
)
def test_a_conversion_is_stored(before, convert, after) -> None:
    frame = table(v=before).to_pandas()
    frame["v"] = convert(frame["v"])
    assert loaded(frame) == repr(list(map(stored, after)))
