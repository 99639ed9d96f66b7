"""Tests that the kernels of date patterns and ``apoc.date`` agree with the functions."""

from itertools import product
from random import Random

import pytest

from cluster_core.cypher.runtime.expressions.kernels import apoc_dates, date_patterns
from cluster_core.cypher.runtime.vectors import Maps, Objects, Scalar, Strings, arrow
from cluster_core.cypher.temporal.formats import formatted
from cluster_core.graph.model.temporal import zoned
from cluster_core.graph.model.values import INT_MAX
from tests.cluster_core.cypher.kernel_checks import integers, is_computed
from tests.cluster_core.cypher.runtime import test_temporal_kernels
from tests.cluster_core.cypher.runtime.test_temporal_kernels import MAKERS, ROWS, vector_of

TABLE = date_patterns.TABLE | apoc_dates.TABLE
ZONES = Strings.of(["Europe/Berlin", "+05:30", "UTC", "Australia/Lord_Howe"] * (ROWS // 4))
FIXED = ["yyyy-MM-dd HH:mm:ss", "ddMMyyyy", "yyyy年MM月dd日HH", "yyyyMMdd'T'HHmmssSSS"]
TRANSITIONS_S = [1_711_846_800, 1_729_990_800, 1_712_415_600, -2_422_054_408]


@pytest.fixture(autouse=True)
def _short_batches(monkeypatch):
    monkeypatch.setattr(arrow, "ROWS_MIN", 1)
    monkeypatch.setattr(date_patterns, "_SLICE_ROWS", 30)


async def computes(name, *operands):
    vectors = (Scalar(it, ROWS) if it is None or type(it) is str else it for it in operands)
    return await is_computed(TABLE, name.lower(), *vectors)


def epochs_ms():
    random = Random(0)
    return [
        1000 * random.choice(TRANSITIONS_S) + random.randrange(-(10**7), 10**7) for _ in range(ROWS)
    ]


def texts_in(pattern):
    return [formatted(zoned(millis * 10**6, 3600), pattern) for millis in epochs_ms()]


@pytest.mark.parametrize("kind", MAKERS)
async def test_every_letter_is_written_as_for_one_value(kind):
    random, computed = Random(kind), 0
    fields = [letter * width for letter in "GyuYQMwDdEeaHkKhmsSnAVzXxZOWFcN" for width in (1, 2, 4)]
    for pattern in [*(f"é[-{field}]" for field in fields), "", "d[ H[ X]]", "iso_date_time"]:
        for name in ("format", "apoc.temporal.format"):
            computed += await computes(name, vector_of(kind, random), pattern)
    assert computed >= 75
    for name in ("iso_instant", "RFC_1123_date_time"):
        await computes("apoc.temporal.format", vector_of(kind, random), name)
    is_duration = await computes("apoc.temporal.formatDuration", vector_of(kind, random), "H:mm")
    assert is_duration == (kind == "duration")


@pytest.mark.parametrize("zone", ["America/New_York", "GMT+9", ZONES])
async def test_timestamps_are_written_in_their_zones(zone):
    times = integers([None, *epochs_ms()[1:]])
    assert await computes("apoc.date.format", times, None, "EEE u yy-MMM-d h:mm:ss.S a Z", zone)
    assert await computes("apoc.date.format", times, "ms", "z", zone) == (zone == "GMT+9")
    for unit in ("ms", "Hours", "w", "year"):
        assert await computes("apoc.date.field", times, unit, zone)
    assert await computes("apoc.date.toISO8601", times)


async def test_each_row_may_have_its_own_zone():
    maps = Maps({"epochMillis": integers(epochs_ms()), "timezone": ZONES}, ROWS)
    assert await is_computed(test_temporal_kernels.TABLE, "datetime", maps)


async def test_units_are_converted_toward_zero_and_never_overflow():
    times = integers([None, *epochs_ms()[1:]])
    for unit, wanted in product(["ms", "s", None], ["h", "DAYS", ""]):
        assert await computes("apoc.date.convert", times, unit, wanted)
        assert await computes("apoc.date.add", times, wanted, times, unit)
    assert not await computes("apoc.date.convert", times, "d", "ms")
    assert not await computes("apoc.date.convert", times, "eons", "ms")
    assert not await computes("apoc.date.add", integers([INT_MAX] * ROWS), "s", times, "s")


@pytest.mark.parametrize("pattern", FIXED)
async def test_digits_in_fixed_places_are_read(pattern):
    texts = Objects([None, *texts_in(pattern)[1:]])
    for name in ("date", "localdatetime", "datetime", "apoc.date.convertFormat"):
        assert await computes(name, texts, pattern)
    for zone in ("UTC", "Europe/Berlin", ZONES):
        assert await computes("apoc.date.parse", texts, "s", pattern, zone)
        assert await computes("apoc.temporal.toZonedTemporal", texts, pattern, zone)
    assert await computes("apoc.date.fields", Objects(texts_in(pattern)), pattern)
    assert not await computes("apoc.date.fields", texts, pattern)


async def test_iso_text_becomes_milliseconds():
    assert await computes("apoc.date.fromISO8601", Objects(texts_in("yyyy-MM-dd'T'HH:mmXXX")))


@pytest.mark.parametrize(
    "text",
    ["2023-02-29 10", "2024-01-01 24", "0000-01-01 10", "2024-1-01 100", "2024.01-01 10", ""],
)
async def test_one_unusual_text_declines(text):
    texts = Objects([*texts_in("yyyy-MM-dd HH")[1:], text])
    assert not await computes("datetime", texts, "yyyy-MM-dd HH")
    assert not await computes("apoc.date.parse", texts, "s", "yyyy-MM-dd HH")


@pytest.mark.parametrize(
    "pattern", ["yy-MM-dd", "yyyy-MM", "yyyy-MM-dd mm", "yyyyMMdd1", "yyyy-MM-dd dd"]
)
async def test_an_unusual_pattern_declines(pattern):
    assert not await computes("apoc.date.parse", Objects(texts_in(pattern)), "s", pattern)
