"""Tests that each temporal kernel gives exactly the row-wise result, or declines."""

from importlib.resources import files
from itertools import pairwise, product
from random import Random
from zoneinfo import _zoneinfo

import numpy as np
import pytest

from cluster_core.cypher.runtime.expressions.kernels import (
    temporal_constructors,
    temporals,
)
from cluster_core.cypher.runtime.vectors import Maps, Objects, Scalar, arrow, temporals_of
from cluster_core.cypher.semantics.comparison import sort_key
from cluster_core.cypher.temporal import components
from cluster_core.graph.model.temporal import (
    Date,
    DateTime,
    Duration,
    LocalDateTime,
    LocalTime,
    Time,
    parsing,
    zoned,
    zones,
)
from cluster_core.graph.model.temporal.days import (
    CYCLE_DAYS,
    DAYS_MAX,
    civil,
    days_of,
    first_day,
    week_date,
)
from cluster_core.graph.model.temporal.types import DAY_NS
from cluster_core.graph.model.values import INT_MAX
from tests.cluster_core.cypher.kernel_checks import integers, is_computed

ROWS = 48
TABLE = temporals.TABLE | temporal_constructors.TABLE
DATED = ["date", "localdatetime", "datetime"]


def days(random):
    year = random.choice([2023, 2024, 2024, 2021, 2000, 1970, 1900, 0, -1, 9999, 40_002])
    return days_of(year, random.choice([1, 1, 2, 3, 7, 12])) + random.choice([-3, -1, 0, 1, 28, 30])


def nanos(random):
    return random.choice([0, 1, DAY_NS // 2, DAY_NS - 1, random.randrange(DAY_NS)])


def offset(random):
    return random.choice([0, 0, 3600, -43_200, 64_800, -5_430])


def amount(random):
    return random.choice([0, 0, 1, -1, 13, -86_400, 86_399, random.randint(-(10**6), 10**6)])


MAKERS = {
    "date": lambda it: Date(days(it)),
    "localtime": lambda it: LocalTime(nanos(it)),
    "time": lambda it: Time(nanos(it), offset(it)),
    "localdatetime": lambda it: LocalDateTime(days(it), nanos(it)),
    "datetime": lambda it: DateTime(days(it), nanos(it), offset(it)),
    "named": lambda it: zoned(days(it) * DAY_NS + nanos(it), "Europe/Berlin"),
    "duration": lambda it: Duration(amount(it), amount(it), amount(it), amount(it)),
}


def vector_of(kind, random):
    values = [MAKERS[kind](random) for _ in range(ROWS)]
    values[random.randrange(ROWS)] = random.choice([None, values[0]])
    return random.choice([Objects(values), temporals_of(Objects(values))])


def test_the_calendar_agrees_for_a_whole_cycle():
    cycle = np.arange(CYCLE_DAYS)
    expected = cycle.astype("datetime64[D]")
    months = expected.astype("datetime64[M]")
    for cycles in (-14_000, -5, 0, 14_000):
        year, month, day = civil(shifted := cycle + cycles * CYCLE_DAYS)
        assert ((year - 400 * cycles - 1970) * 12 + month - 1 == months.astype(np.int64)).all()
        assert (day - 1 == (expected - months).astype(np.int64)).all()
        assert (first_day(year, month) + day - 1 == shifted).all()
        assert (year[0], month[0], day[0]) == civil(cycles * CYCLE_DAYS)


def test_weeks_agree_with_the_standard_library():
    cycle = np.arange(0, CYCLE_DAYS, 5)
    expected = [tuple(day.isocalendar()) for day in cycle.astype("datetime64[D]").tolist()]
    assert list(zip(*(part.tolist() for part in week_date(cycle)), strict=True)) == expected


@pytest.mark.parametrize("kind", MAKERS)
async def test_components_agree(kind):
    random, computed = Random(kind), 0
    for name, key in product([".", "[]"], [*components._OF_INSTANT, *components._OF_DURATION]):
        computed += await is_computed(
            TABLE, name, vector_of(kind, random), Scalar(key.upper(), ROWS)
        )
    assert computed >= 12


@pytest.mark.parametrize("name", [it for it in temporals.TABLE if it not in (".", "[]", "unary -")])
async def test_an_operator_agrees_for_all_pairs_of_types(name):
    random, computed = Random(name), 0
    for one, other in product(MAKERS, repeat=2):
        left, right = vector_of(one, random), vector_of(other, random)
        constant = Scalar(next(filter(None, left.values())), ROWS)
        for operands in [(left, right), (constant, right), (right, constant), (left, constant)]:
            computed += await is_computed(TABLE, name, *operands)
    assert computed >= 18


async def test_equal_instants_compare_by_offset_and_then_by_zone():
    named = [zoned(hour * 3600 * 10**9, "Europe/Berlin") for hour in range(ROWS)]
    fixed = [zoned(it.epoch_ns, 3600 * (at % 3)) for at, it in enumerate(named)]
    for name in ("=", "<>", "<", "<=", ">", ">="):
        assert await is_computed(TABLE, name, Objects(named), Objects(fixed))


@pytest.mark.parametrize("name", [*DATED, "localtime", "time"])
async def test_conversions_and_truncations_agree(name):
    random, converted, truncated = Random(name), 0, 0
    for kind in MAKERS:
        converted += await is_computed(TABLE, name, vector_of(kind, random))
        for unit in (*components.FIRST_DAYS, "day", *components.UNIT_NS, "Month", "eon"):
            operands = Scalar(unit, ROWS), vector_of(kind, random)
            truncated += await is_computed(TABLE, f"{name}.truncate", *operands)
    assert converted >= 3
    assert truncated >= 30


def maps_of(**entries):
    vectors = {
        key: integers(it) if type(it) is list else Scalar(it, ROWS) for key, it in entries.items()
    }
    return Maps(vectors, ROWS)


async def test_values_are_made_from_numbers():
    random = Random(0)

    def numbers(low, high):
        return [low, high, *(random.randint(low, high) for _ in range(ROWS - 2))]

    epochs, nullable = numbers(-(10**13), 10**13), integers([None, *numbers(-(10**12), 10**12)[1:]])
    for key, zone in product(["epochSeconds", "epochMillis"], [{}, {"timezone": "-09:30"}]):
        assert await is_computed(TABLE, "datetime", maps_of(**{key: epochs}, **zone))
    assert await is_computed(TABLE, "datetime.fromepochmillis", nullable)
    assert await is_computed(TABLE, "datetime.fromepoch", integers(epochs), nullable)
    assert await is_computed(TABLE, "datetime.fromepoch", nullable, Scalar(0, ROWS))
    given = [
        ("year", numbers(-500, 12_000)),
        ("month", numbers(1, 12)),
        ("Day", numbers(1, 28)),
        ("hour", numbers(0, 23)),
        ("minute", 59),
        ("second", numbers(0, 59)),
    ]
    for name, count in product(DATED, range(1, 7)):
        is_valid = name != "date" or count <= 3
        assert await is_computed(TABLE, name, maps_of(**dict(given[:count]))) == is_valid
    assert await is_computed(TABLE, "datetime", maps_of(**dict(given), timezone="+01:00"))
    units = {unit: numbers(-9_999, 9_999) for unit in temporal_constructors._DURATION_UNITS}
    assert await is_computed(TABLE, "duration", maps_of(**units))
    assert await is_computed(TABLE, "duration", maps_of(days=units["days"], hours=1))
    assert await is_computed(TABLE, "unary -", vector_of("duration", random))


@pytest.mark.parametrize("zone", ["Europe/Berlin", "Australia/Lord_Howe", "Pacific/Apia", "+05:45"])
async def test_instants_are_converted_to_a_zone(zone):
    random, name = Random(zone), Scalar(zone, ROWS)
    for day in [(2050, 3, 27), (2024, 10, 27), (2024, 4, 6), (2011, 12, 30), (40_002, 7, 1)]:
        hours = [days_of(*day) * 86_400 + 3600 * (at // 2) - at % 2 for at in range(ROWS)]
        assert await is_computed(TABLE, "datetime", maps_of(epochSeconds=hours, timezone=zone))
    for kind, make in MAKERS.items():
        values = Objects([make(random) for _ in range(ROWS)])
        maps = Maps({"datetime": values, "timezone": name}, ROWS)
        assert await is_computed(TABLE, "datetime", maps) == (kind == "datetime")


@pytest.mark.slow
def test_no_zone_changes_its_offset_twice_within_a_day():
    """The kernels rely on this. Only the library's Python version shows the transitions."""
    for name in zones._names().values():
        with files("tzdata").joinpath(f"zoneinfo/{name}").open("rb") as file:
            rules = _zoneinfo.ZoneInfo.from_file(file)
        assert all(later - earlier > 86_400 for earlier, later in pairwise(rules._trans_utc)), name


@pytest.mark.parametrize(
    ("name", "entries"),
    [
        ("date", {"year": 2023, "month": 2, "day": [29]}),
        ("date", {"year": 2023, "month": [13]}),
        ("date", {"year": 2023, "month": [None]}),
        ("date", {"year": 2023, "day": [1]}),
        ("date", {"year": [10**9]}),
        ("date", {"year": [2], "timezone": "Z"}),
        ("date", {"epochSeconds": [2]}),
        ("datetime", {"year": 1, "month": 1, "day": 1, "hour": [24]}),
        ("datetime", {"epochSeconds": [INT_MAX]}),
        ("datetime", {"year": [2], "timezone": "Europe/Berlin"}),
        ("datetime", {"datetime": [2], "timezone": "Z"}),
        ("datetime", {"epochSeconds": [2], "timezone": "+19:00"}),
        ("datetime", {"epochSeconds": [2], "EPOCHSECONDS": 1.5}),
        ("duration", {"days": [2], "hours": 1.5}),
        ("duration", {"years": [10**13]}),
        ("duration", {"eons": [2]}),
    ],
)
async def test_one_invalid_or_unusual_row_declines(name, entries):
    filled = {key: [1] * (ROWS - 1) + it if type(it) is list else it for key, it in entries.items()}
    assert not await is_computed(TABLE, name, maps_of(**filled))


async def test_mixed_and_extreme_values_decline():
    dates = [Date(0)] * (ROWS - 1)
    mixed = [zoned(0, "Asia/Tokyo"), *[zoned(0, 0)] * (ROWS - 1)]
    for values in ([*dates, 1], [*dates, LocalTime(0)], [*dates, Date(DAYS_MAX)]):
        assert not await is_computed(TABLE, ".", Objects(values), Scalar("year", ROWS))
    assert not await is_computed(TABLE, "=", Objects(mixed), Objects(mixed[::-1]))
    assert await is_computed(TABLE, ".", Objects(mixed), Scalar("hour", ROWS))


@pytest.mark.parametrize("name", [*DATED, "localtime", "time"])
async def test_text_in_the_extended_form_is_parsed(name, monkeypatch):
    monkeypatch.setattr(arrow, "ROWS_MIN", 1)
    times = ["T23:59", "T01:02:03", "T01:02:03.5", "T01:02:03.000000789"]
    endings = {
        "date": [],
        "localdatetime": times,
        "datetime": list(map("".join, product(times, ["", "Z", "+18:00", "-00:30"]))),
    }[name if "date" in name else name.replace("time", "datetime")]
    dates = ["2024-02-29", "0000-01-01", "9999-12-31"]
    texts = [None, *map("".join, product(dates, ["", *endings]))] * 8
    if "date" not in name:
        texts = [text and text[11:] for text in texts if text not in dates]
    assert await is_computed(TABLE, name, Objects(texts))
    parsed = [repr(parsing.from_text(name, text)) for text in texts if text]
    monkeypatch.setattr(parsing, "_from_usual_text", lambda *_: None)
    assert parsed == [repr(parsing.from_text(name, text)) for text in texts if text]
    for other in (
        "2023-02-29",
        "2024-00-01",
        "2024-01-01T24:00",
        "24:00",
        "10:00+18:01",
        "2024-01-01T10:00+18:01",
        "",
        "٢",
    ):
        assert not await is_computed(TABLE, name, Objects([*texts, other]))


@pytest.mark.parametrize("kind", MAKERS)
def test_ranks_order_as_the_values_do(kind):
    random = Random(kind)
    for count in (2, 30):
        pool = [MAKERS[kind](random) for _ in range(count)]
        values = random.choices(pool, k=ROWS)
        ranks = temporals_of(Objects(values)).ranks().tolist()
        keys = list(map(sort_key, values))
        assert [sorted(ranks).index(it) for it in ranks] == [sorted(keys).index(it) for it in keys]
