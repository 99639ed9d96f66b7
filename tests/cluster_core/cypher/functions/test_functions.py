"""Tests of operators and functions: each returns a bounded value or raises a Cypher error."""

import math
import random
from collections.abc import Callable
from types import SimpleNamespace
from typing import Any

import pytest

from cluster_core.common.config import LimitConfig
from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.functions import AGGREGATES, FUNCTIONS, FunctionContext, Signature
from cluster_core.cypher.regex import matching
from cluster_core.cypher.regex.matcher import Matcher, SlowMatch
from cluster_core.cypher.semantics import operators
from cluster_core.cypher.semantics.sizes import DEPTH_MAX, bounded
from cluster_core.cypher.values import Datum, kind_of
from cluster_core.errors import TooLarge
from cluster_core.graph.model.spatial import Point
from cluster_core.graph.model.temporal import from_text
from cluster_core.graph.model.values import INT_MAX, INT_MIN
from tests.cluster_core.cypher.data import EDGES
from tests.cluster_core.cypher.regex.inline import INLINE

CONTEXT = FunctionContext(1_709_208_000_000, random.Random(0), lambda _: bytes(32))
"""Noon of 2024-02-29."""

TIMES = [
    from_text(name, text)
    for name, texts in {
        "date": ("2024-01-31", "+999999999-12-31"),
        "localtime": ("23:59:59.999999999",),
        "time": ("00:00+18:00",),
        "localdatetime": ("-999999999-01-01T00",),
        "datetime": ("2024-03-31T01:30[Europe/Rome]", "+999999999-12-31T23:59-18:00"),
        "duration": ("P1M-1DT0.5S", "PT9223372036854775807S"),
    }.items()
    for text in texts
]
FIELDS = [
    *("year", "month", "day", "week", "dayOfWeek", "quarter", "dayOfQuarter", "ordinalDay"),
    *("hour", "minute", "nanosecond", "epochSeconds", "timezone", "date", "time", "datetime"),
    *("years", "seconds"),
]
WORDS = ["week", "hour", "millisecond", "Asia/Tokyo", "HALF_EVEN", "1e999", "(", *FIELDS[:2]]
VALUES = [*EDGES, *TIMES, *WORDS, 2, 12, b"", [], [1, 2], [1e308, math.inf], ["a", None], {}]
VALUES += [Point(7203, 1e308, -1e308), Point(4979, 180, 90, 1e308), Point(4979, 0, -90, -1e308)]


def call(name: str, *arguments: Datum) -> Datum:
    function = FUNCTIONS[name.lower()]
    meter = SimpleNamespace(
        patterns={}, matcher=INLINE, charge=lambda work: None, members_of=lambda *_: None
    )
    first = [meter] if function.is_metered else [CONTEXT] if function.needs_context else []
    return function.call(*first, *arguments)


def aggregate(name: str, values: list[Datum], *others: Datum) -> Datum:
    accumulator = AGGREGATES[name.lower()].start()
    for value in values:
        accumulator.add(value, *others)
    return accumulator.result()


def random_argument(chance: random.Random, signature: Signature, index: int) -> Datum:
    plain = [1, 2, 12, INT_MAX, *TIMES, "Asia/Tokyo"]
    fields = {key: chance.choice(plain) for key in chance.sample(FIELDS, chance.randrange(1, 4))}
    fitting = [
        each for each in [*VALUES, *[fields] * 20] if kind_of(each) & signature.kind_at(index)
    ]
    return chance.choice(fitting if chance.random() < 0.9 else VALUES)


def _outcome(function: Callable[..., Datum], *arguments: Any) -> Datum:
    try:
        value = function(*arguments)
    except CypherError, TooLarge:
        return None
    except Exception as error:
        error.add_note(repr(arguments))
        raise
    assert type(value) is not int or INT_MIN <= value <= INT_MAX, arguments
    return value


@pytest.mark.slow
def test_a_function_returns_its_declared_type_or_raises() -> None:
    chance = random.Random(0)
    for name, function in FUNCTIONS.items():
        for _ in range(60):
            count = len(function.takes) - chance.randint(0, function.optional)
            arguments = [random_argument(chance, function, index) for index in range(count)]
            assert kind_of(_outcome(call, name, *arguments)) & function.gives, (name, arguments)
    for name, each in AGGREGATES.items():
        for _ in range(100):
            values = [random_argument(chance, each, 0) for _ in range(chance.randrange(4))]
            share = chance.choice([0, 0.5, 1, None, "a", math.nan])
            assert kind_of(_outcome(aggregate, name, values, share)) & each.gives, (name, values)


@pytest.mark.parametrize(
    "name", ["add", "subtract", "multiply", "divide", "modulo", "power", "item_of"]
)
def test_an_operator_returns_a_value_or_raises(name: str) -> None:
    for left in VALUES:
        for right in VALUES:
            kind_of(_outcome(getattr(operators, name), left, right))


def test_arithmetic_follows_cypher_not_python_semantics() -> None:
    assert (operators.divide(-7, 2), operators.modulo(-7, 2)) == (-3, -1)
    assert operators.divide(-1, 0.0) == -math.inf == operators.power(-10, 999)
    assert math.isnan(operators.power(-8, 0.5))
    for calculate, right in (
        (operators.divide, -1),
        (operators.subtract, 1),
        (operators.modulo, 0),
    ):
        with pytest.raises(CypherError) as refused:
            calculate(INT_MIN, right)
        assert refused.value.type == "ArithmeticError"


@pytest.mark.parametrize(
    ("name", "arguments", "text"),
    [
        ("toString", [12345678.0], "1.2345678E7"),
        ("toString", [-0.0001], "-1.0E-4"),
        ("toInteger", [" 12.9 "], "12"),
        ("toInteger", ["1_000"], "None"),
        ("toFloatList", [["1e3", [], None]], "[1000.0, None, None]"),
        ("round", [-2.5], "-2.0"),
        ("round", [1.005, 2], "1.01"),
        ("round", [2.5, 0, "HALF_EVEN"], "2.0"),
        ("log", [0], "-inf"),
        ("split", ["a--b-;-c", ["--", ";"]], "['a', 'b-', '-c']"),
        ("right", ["abc", 0], ""),
        ("range", [5, 0, -2], "[5, 3, 1]"),
        ("vector.similarity.cosine", [[1, 0], [0, 2]], "0.5"),
        ("datetime", [{"timezone": "Asia/Tokyo"}], "2024-02-29T21:00+09:00[Asia/Tokyo]"),
        ("datetime", [{"epochMillis": -1}], "1969-12-31T23:59:59.999Z"),
        ("datetime", [{"datetime": TIMES[5], "timezone": "-01:00"}], "2024-03-30T23:30-01:00"),
        ("time", [{"time": TIMES[5], "timezone": "Z", "second": 9}], "00:30:09Z"),
        ("date", [{"date": TIMES[0], "month": 2}], "2024-02-29"),
        ("date", [{"date": TIMES[0], "quarter": 2}], "2024-04-30"),
        ("date.truncate", ["week"], "2024-02-26"),
        ("duration.between", [TIMES[0], TIMES[5]], "P2MT1H30M"),
    ],
)
def test_functions_return_the_expected_values(name: str, arguments: list[Datum], text: str) -> None:
    assert str(call(name, *arguments)) == text


@pytest.mark.parametrize("text", ["\u0663" * 23, "1e\u0663\u0663", "-9223372036854775809.0"])
def test_to_integer_refuses_a_text_beyond_64_bits(text: str) -> None:
    with pytest.raises(CypherError, match="integer overflow"):
        call("toInteger", text)


def test_a_day_is_not_24_hours_across_a_dst_change() -> None:
    day, hours = call("duration", "P1D"), call("duration", "PT24H")
    assert str(operators.add(TIMES[5], day)).startswith("2024-04-01T01:30+02:00")
    assert str(operators.add(TIMES[5], hours)).startswith("2024-04-01T02:30+02:00")
    assert str(operators.divide(call("duration", "P1M1D"), 2)) == "P15DT17H14M33S"


def test_aggregates_skip_null() -> None:
    assert aggregate("sum", [INT_MAX, None, 1, -2]) == INT_MAX - 1
    assert aggregate("avg", [None]) is None
    assert str(aggregate("avg", [call("duration", "PT1H"), call("duration", "PT2H")])) == "PT1H30M"
    assert aggregate("collect", [1, None, "a"]) == [1, "a"]
    assert aggregate("stDevP", [1e9 + 1, None, 1e9 + 3]) == 1.0
    assert aggregate("percentileDisc", [4, 1, 3, 2], 0.5) == 2
    assert aggregate("percentileCont", [4, 1, 3, 2], 0.5) == 2.5


@pytest.mark.parametrize(
    "grow",
    [
        lambda text: operators.add(text, text),
        lambda text: call("replace", text, "", "ab" * 500),
        lambda value: bounded([value, value]),
        lambda value: bounded({"a": value}),
        lambda value: aggregate("collect", [value]),
        lambda _: call("range", 1, 10**9),
    ],
)
def test_no_value_grows_without_bound(grow: Callable[[Datum], Datum]) -> None:
    value = "x" * 100_000
    with pytest.raises(TooLarge):  # noqa: PT012
        for _ in range(DEPTH_MAX + 1):
            value = grow(value)


def test_a_plain_regular_expression_does_not_backtrack() -> None:
    work: list[int] = []
    assert not matching.matches("a" * 10_000, "(a+)+b", work.append, INLINE)
    assert matching.matches("ÄRGER", "(?iu)är.*", work.append, INLINE)
    assert work[0] > work[1]
    on_the_loop = Matcher(LimitConfig(), has_threads=True)
    with pytest.raises(SlowMatch):
        matching.matches("ab" * 100_000, "[ab]*a[ab]{999}", work.append, on_the_loop)
