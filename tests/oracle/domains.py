"""Arguments for the corpus of functions, and their forms as literals and as parameters."""

import json
from collections.abc import Callable, Sequence
from math import inf, nan
from random import Random
from typing import Any, NamedTuple

from neo4j._codec.packstream import Structure

from cluster_core.graph.model import temporal
from cluster_core.graph.model.spatial import Point
from cluster_core.graph.model.temporal.types import DAY_NS, DAY_S, SECOND_NS
from cluster_core.graph.model.values import INT_MAX, INT_MIN


class Domain(NamedTuple):
    edges: Sequence[Any]
    """Values that every seed tries. The first is an ordinary one."""
    draw: Callable[[Random], Any] | None = None
    """Returns a random ordinary value."""

    def __or__(self, other: Domain) -> Domain:
        return Domain([*self.edges, *other.edges], lambda r: r.choice([self, other]).draw(r))

    def first(self, count: int) -> Domain:
        return Domain(self.edges[:count], self.draw)

    def plus(self, *edges: Any) -> Domain:
        return Domain([*self.edges, *edges], self.draw)


def literal(value) -> str:
    match value:
        case list():
            return f"[{', '.join(map(literal, value))}]"
        case dict():
            return "{" + ", ".join(f"{key}: {literal(item)}" for key, item in value.items()) + "}"
        case temporal.Temporal() | Point():
            return repr(value).replace("e+", "e")
        case str():
            return json.dumps(value, ensure_ascii=False)
    return json.dumps(value).replace("e+", "e")


def parameter(value):
    """Build Bolt's structures directly, because the driver's types cannot hold extreme values."""
    match value:
        case list():
            return list(map(parameter, value))
        case dict():
            return {key: parameter(item) for key, item in value.items()}
        case temporal.Date():
            fields = b"D", value.days
        case temporal.LocalTime():
            fields = b"t", value.nanos
        case temporal.Time():
            fields = b"T", value.nanos, value.offset_s
        case temporal.LocalDateTime():
            fields = b"d", *divmod(value.days * DAY_NS + value.nanos, SECOND_NS)
        case temporal.DateTime(zone=zone):
            fields = (
                b"i" if zone else b"I",
                *divmod(value.epoch_ns, SECOND_NS),
                zone or value.offset_s,
            )
        case temporal.Duration():
            fields = b"E", value.months, value.days, value.seconds, value.nanos
        case Point():
            fields = b"X" if len(value.coordinates) == 2 else b"Y", *value.order()
        case _:
            return value
    return Structure(*fields)


def one_of(*values) -> Domain:
    return Domain(values, lambda r: r.choice(values))


def words(text: str) -> Domain:
    return one_of(*text.split())


def between(low: int, high: int) -> Domain:
    return Domain([low, high, low - 1, high + 1], lambda r: r.randint(low, high))


def lists(items: Domain, *edges, sizes=(0, 5)) -> Domain:
    return Domain(edges, lambda r: [items.draw(r) for _ in range(r.randint(*sizes))])


def _parsed(name: str, texts: str, draw) -> Domain:
    return Domain([temporal.from_text(name, text) for text in texts.split()], draw)


def _days(chance: Random) -> int:
    """From 1980, since builds of the time zone database differ about earlier years."""
    return chance.randrange(3653, 25_000)


def _nanos(chance: Random) -> int:
    return chance.randrange(0, DAY_NS, chance.choice([1, 10**6, SECOND_NS, 1800 * SECOND_NS]))


def _duration(chance: Random) -> temporal.Duration:
    limits = 30, 90, 3 * DAY_S, SECOND_NS
    return temporal.Duration(*(chance.randint(-n, n) * chance.randrange(2) for n in limits))


TRUTH = one_of(True, False, None)
INTEGER = Domain([3, 0, -1, INT_MAX, INT_MIN, 1, 2**53 + 1], lambda r: r.randint(-999, 999) or 1)
FLOAT = Domain(
    [2.5, -0.5, 0.0, nan, inf, -0.0, -inf, 1e308, 2.0**53],
    lambda r: round(r.uniform(-100, 100), r.randrange(5)) or 0.5,
)
NUMBER = INTEGER | FLOAT
REAL = NUMBER.plus(1.0, -2.5, 0.49999999999999994, 1.005, 1e7, 1e-4, 5e-324, 2.0**63, -1e19, 1e23)
INDEX = Domain([1, 0, -1, 9, -9, 1.9, 2**31, INT_MAX], lambda r: r.randrange(6))
TEXT = Domain(
    ["a,b,,a", "", "a", ",", "a😀b", "\uffee", "😀", ".*"],
    lambda r: "".join(r.choices("aabB, é日", k=r.choice([1, 1, 2, 5, 9]))),
)
UNICODE = TEXT.plus("Straße", "İıI", "ΟΔΟΣ Σ", "ǅﬁŉ", "e\u0301", "Å", "a\nb")
PADDED = TEXT.plus(
    *(f"{c}1{c}" for c in " \t\n\v\f\r\0\1\x1c\x1f\x85\xa0\u1680\u180e\u2003\u2007\u200b"),
    *(f"{c}1{c}" for c in "\u2028\u202f\u205f\u3000\ufeff"),
)
NUMERAL = (
    words("""
        12 -12 +12 012 0x1F 0o17 1_000 1,5 12.9 -12.9 .5 5. . - -0 -0.0 1e3 1E+3 1e-3 1e 1e19 1e400
        1e-400 1f 1.5D 1L 0x1p3 NaN -NaN nan Infinity -Infinity +Infinity inf ١٢ ١.٥ true FALSE yes
        9223372036854775807 9223372036854775808 -9223372036854775808 -9223372036854775809
        1234567890123456789.0 9223372036854775807.5 0.99999999999999999999 1.234567890123456789e18
        1e99999999999
    """)
    .plus(" true ", "\xa0true", "\u2003true", "\1true", " 1.5 ")
    ._replace(
        draw=lambda r: f"{r.randint(-(10**17), 10**17)}.{r.randrange(99)}e{r.randint(-20, 1)}"
    )
)

OFFSET = words("+01:00 Z -09:30 +14:00")
_REGION = words("Europe/Berlin America/New_York Australia/Lord_Howe Asia/Kathmandu UTC")
ZONE = OFFSET.first(2) | _REGION.first(2)
ZONE_TEXT = ZONE | Domain(
    words("""
        UTC GMT z utc CET EST Etc/GMT+5 US/Pacific Asia/Calcutta europe/berlin Mars/Base +1 +01
        +0130 +01:30:15 -00:00 +18:00 +18:01 UTC+1 GMT+01:00 +01:00[Europe/Berlin] [Europe/Berlin]
    """)
    .plus("", "America/New York")
    .edges,
    ZONE.draw,
)
DATE = _parsed(
    "date",
    "2024-01-31 2020-02-29 2021-01-03 -0001-12-31 +999999999-12-31",
    lambda r: temporal.Date(_days(r)),
)
LOCAL_TIME = _parsed(
    "localtime", "12:31:14.645876123 00:00", lambda r: temporal.LocalTime(_nanos(r))
)
TIME = _parsed(
    "time",
    "12:31:14.5+01:00 11:31:14.5Z 23:59:59.999999999-18:00",
    lambda r: temporal.Time(_nanos(r), 1800 * r.randint(-24, 24)),
)
LOCAL_DATETIME = _parsed(
    "localdatetime",
    "2024-03-31T02:30:14.645876123 1969-12-31T23:59:59.5",
    lambda r: temporal.LocalDateTime(_days(r), _nanos(r)),
)
DATETIME = _parsed(
    "datetime",
    """2024-10-27T02:30+01:00 2024-10-27T02:30+01:00[Europe/Berlin] 2024-10-27T01:30Z
    2024-02-29T02:30:00.123456789[Europe/Berlin] 2024-10-27T01:30[UTC]""",
    lambda r: temporal.placed(_days(r), _nanos(r), r.choice([0, -12600, *_REGION.edges])),
)
DURATION = _parsed(
    "duration",
    "P1Y2M3DT4H5M6.7S PT0S P1M P1D PT24H PT-0.5S P-1M1DT-23H-59M-59.5S PT9223372036854775807S",
    _duration,
)
TIMESTAMP = DATETIME | LOCAL_DATETIME
DATED = TIMESTAMP | DATE
TIMED = TIMESTAMP | (TIME | LOCAL_TIME)
INSTANT = DATED | (TIME | LOCAL_TIME)
EACH_INSTANT = (
    DATETIME.first(2)
    | LOCAL_DATETIME.first(1)
    | DATE.first(1)
    | TIME.first(1)
    | LOCAL_TIME.first(1)
)
DATE_TEXT = (
    words("""
        2015-07-21 20150721 2015-07 201507 2015 2015-7-1 2015-W30-2 2015W302 2015-W30 2015-W3
        2015-W53-7 2016-W53 2015-w30 2015-Q3-21 2015Q321 2015-Q3 2015-Q1-91 2015-Q5 2015-202 2015202
        2015-366 +2015-07-21 -0001-01-01 +12015-07-21 12015-07-21 +2015 +20150721 +2015-202
        +2015W302 0000-01-01 15-07-21 2015-02-29 2015-13-01 2015/07/21 2015-0721 20157 2015-07-21T
        2015-07-21Z 2015-07-21T10:00 2015-07-21t10:00 2015-07-21+01:00 2015-07-21[Europe/Berlin]
    """)
    .plus("", " 2015-07-21", "2015-07-21 10:00")
    ._replace(draw=lambda r: str(DATE.draw(r)))
)
TIME_TEXT = words("""
    21:40:32.142 214032.142 21:40 2140 21 1 140 1:2:3 T21:40 21:40:32,5 21:40:32. 21:40.5 21:4032
    24:00 23:59:60 21:40:32.1234567891 21:40Z 21:40z 21:40+01 21:40+0130 21:40-00:30 21:40+1
    21:40+01:30:15 21:40+19:00 21:40+01:60 21:40[Asia/Tokyo] 21:40+09:00[Asia/Tokyo]
    21:40Z[Asia/Tokyo] 21:40Z[UTC] 21:40[Mars/Base] 21:40[Etc/GMT-3] 21:40+02:00[GMT+02:00]
""")._replace(draw=lambda r: str(LOCAL_TIME.draw(r)))
DURATION_TEXT = words("""
    P14DT16H12M P P0D PT P1DT p1dt2h P1W2D P2.5W P0.75M P1.5Y P0.1Y P1.1D PT0.75M PT1.1H P1.5DT1H
    P1.5Y1M PT1,5S PT.5S PT1.S PT0.0000000019S PT-0.5S -PT0.5S -P1Y-2M +P1D P+1D P1H P1D1Y 1D
    -P-1.5D P2012-02-02T14:37:21.545 P20120202T143721 P2012-02-02 P0000-13-00 P0000-00-32 PT14:37:21
    PT143721 PT14:37 P2012-02-02T14:37 P0000-00-00T25:00:00 PT9223372036854775808S P999999999999Y
""")._replace(draw=lambda r: str(DURATION.draw(r)))

CARTESIAN = Domain(
    [Point(7203, 1, 2), Point(7203, 3, 4), Point(9157, 1, 2, 3), Point(7203, -1e308, 1e308)],
    lambda r: Point(7203, FLOAT.draw(r), FLOAT.draw(r)),
)
GEOGRAPHIC = Domain(
    [Point(4326, 13.4, 52.5), Point(4326, 180, 90), Point(4326, -170, 60), Point(4326, 0, -90)],
    lambda r: Point(4326, r.uniform(-180, 180), r.uniform(-90, 90)),
)
ELEVATED = Domain(
    [Point(4979, 13.4, 52.5, 100), Point(4979, -166.6, -52.5, -5)],
    lambda r: Point(4979, *GEOGRAPHIC.draw(r).coordinates, r.randrange(9000)),
)
POINT = CARTESIAN | GEOGRAPHIC | ELEVATED

LIST = lists(
    between(0, 2),
    [1, 2, 3],
    [],
    [None],
    [1, None],
    [1.0, 2],
    ["a", 1],
    [[1], []],
    [nan],
    [{"a": 1}],
)
MAP = one_of({"a": 1}, {}, {"a": None}, {"a": 2.0}, {"b": 1}, {"a": 1, "b": None}, {"a": "x"})
SOME_TYPES = one_of(
    1, None, True, 1.5, "a", [1], {"a": 1}, DATE.edges[0], DURATION.edges[0], POINT.edges[0]
)
EACH_TYPE = one_of(
    *SOME_TYPES.edges, *(d.edges[0] for d in (TIME, LOCAL_TIME, DATETIME, LOCAL_DATETIME))
)
ANY = NUMBER | TEXT | (INSTANT | DURATION) | (POINT | LIST | MAP | TRUTH)
NUMBERS = lists(
    NUMBER,
    *([4, 1, 3, 2], [], [None], [7], [1, None, 2.5], [1, 1.0], [1.0, 1], [0.7] * 3, [19.99] * 300),
    *(
        [0.1, 0.2, 0.3],
        [INT_MAX, 1],
        [INT_MAX, 1, -2],
        [1e308] * 2,
        [1, nan],
        [inf, 1],
        [0.0, -0.0],
    ),
    sizes=(1, 9),
)
VECTOR = lists(
    FLOAT, [1, 2, 3], [0, 0, 0], [], [1], [1, None, 3], [nan, 1, 1], [1e39, 1, 1], sizes=(3, 3)
)
