"""Tests of the functions that Cypher 25 has added. The values are those of Neo4j 2026.08."""

import random
from math import inf, nan

import pytest
import pytest_asyncio

from cluster_core.common.config import ClusterConfig
from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.functions import AGGREGATES, ALIASES, FUNCTIONS
from cluster_core.cypher.temporal.formats import formatted, parsed
from cluster_core.errors import TooLarge
from cluster_core.graph.model.temporal import Date, Duration, from_text
from tests.cluster_core.cypher.functions.test_functions import call
from tests.cluster_core.cypher.town import rows_of, value_of
from tests.cluster_core.single_node import single_node

on_one_loop = pytest.mark.asyncio(loop_scope="module")

NESTED = [1, [2, [3, [4]]], None]
MOMENT = from_text("datetime", "2021-01-03T15:04:05.012345678[Europe/Berlin]")
SPAN = from_text("duration", "P1Y8M25DT49H5M6.012345678S")


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def node():
    async with single_node(ClusterConfig(partition_count=1)) as node:
        yield node


@pytest.mark.parametrize(
    ("name", "arguments", "expected"),
    [
        ("cardinality", [{"a": 1, "b": None}], 2),
        ("coll.distinct", [[1, 1.0, None, None, [None], [None]]], [1, None, [None]]),
        ("coll.flatten", [NESTED], [1, 2, [3, [4]], None]),
        ("coll.flatten", [NESTED, 0], NESTED),
        ("coll.flatten", [NESTED, 2], [1, 2, 3, [4], None]),
        ("coll.indexOf", [[None, True, 1], 1.0], 2),
        ("coll.indexOf", [[[None]], [None]], -1),
        ("coll.insert", [[1], 0, None], [None, 1]),
        ("coll.insert", [[1], 1, [2]], [1, [2]]),
        ("coll.insert", [[1], None, 2], None),
        ("coll.remove", [[1, 2, 3], 1], [1, 3]),
        ("coll.max", [[1, None, "a"]], None),
        ("coll.min", [[1, None, "a"]], "a"),
        ("coll.min", [[]], None),
        ("coll.sort", [[None, nan, 1, "a", [1], True]], [[1], "a", True, 1, nan, None]),
        ("string.indexOf", ["a😀b", "b"], 2),
        ("string.join", [["a", None, "b"], ","], "a,b"),
        ("string.regexReplace", ["abc", "(b)", "[$1]"], "a[b]c"),
        ("replace", ["aaa", "a", "b", 0], "aaa"),
        ("replace", ["aaa", "", "b", 2], "babaa"),
        ("cosh", [-1000], inf),
        ("sinh", [-1000], -inf),
        ("coth", [0], nan),
        ("coth", [-inf], -1.0),
        ("format", [from_text("time", "08:40Z")], "08:40:00Z"),
        ("format", [MOMENT, "YYYY w e c W F eee ccccc"], "2021 2 1 1 2 1 Sun S"),
        ("format", [MOMENT, "N z O OOOO VV"], "54245012345678 CET GMT+1 GMT+01:00 Europe/Berlin"),
        ("format", [Date(0), "yy[ HH]"], "70"),
        ("format", [SPAN, "y Q M w d H m s SSS"], "1 2 2 3 4 49 5 6 012"),
        ("format", [SPAN, "MMM 'months' x [H A]"], "020 months x [49 306012]"),
        ("format", [Duration(0, 0, -61, 500_000_000), "m s A"], "-1 -1 500"),
        ("date", ["x", None], None),
    ],
)
def test_a_function_has_neo4js_value(name, arguments, expected):
    assert repr(call(name, *arguments)) == repr(expected)


@pytest.mark.parametrize(
    ("name", "text", "pattern", "expected"),
    [
        ("date", "2023-02-30", "yyyy-MM-dd", "2023-02-28"),
        ("date", "2024 01 1", "YYYY ww e", "2023-12-31"),
        ("date", "Mon 1 Jan 24 10", "E d MMM yy H", "2024-01-01"),
        ("localtime", "1030", "Hmm", "10:30"),
        ("localtime", "0 AM", "h a", "00:00"),
        ("time", "10 GMT+5:30", "H O", "10:00+05:30"),
        ("time", "10 CET", "H z", "10:00Z"),
        ("localdatetime", "2024-7-2 24", "y-M-d H", "2024-07-03T00:00"),
        ("datetime", "2024-7-2 +01", "y-M-d X", "2024-07-02T00:00Z"),
        ("datetime", "2024-10-27 2 CET", "y-M-d H z", "2024-10-27T02:00+01:00[Europe/Paris]"),
        ("datetime", "2024-7-2 10 +05 UTC", "y-M-d H X VV", "2024-07-02T05:00Z[UTC]"),
        ("duration", "1 2 3 -1", "y Q M w", "P1Y9M-7D"),
        ("duration", "25:61:61.12", "HH:mm:ss.S", "PT26H2M1.12S"),
    ],
)
def test_a_constructor_reads_text_by_a_pattern(name, text, pattern, expected):
    assert str(call(name, text, pattern)) == expected


@pytest.mark.parametrize(
    ("name", "arguments", "message"),
    [
        ("coll.flatten", [[], -1], "cannot be negative"),
        ("coll.insert", [[1], 2, 0], "out of range"),
        ("coll.remove", [[1], -1], "out of range"),
        ("coll.remove", [[], 0], "out of range"),
        ("string.join", [["a", 1], ""], "cannot contain an integer"),
        ("replace", ["a", "a", "b", -1], "cannot be negative"),
        ("format", [Date(0), "HH"], "needs a time of day"),
        ("format", [MOMENT, "B"], "not supported"),
        ("format", [MOMENT, "zzzz"], "the longest is zzz"),
        ("format", [SPAN, "y'"], "unmatched"),
        ("date", [{"year": 2024}, "y"], "only with a string"),
        ("date", ["2024-01-02", "YYYY-MM-dd"], "needs a whole date"),
        ("date", ["Tue 2024-1-1", "E y-M-d"], "contradict"),
        ("date", ["2024 53 2", "Y w e"], "contradict"),
        ("localtime", ["10 PM", "H a"], "contradict"),
        ("localtime", ["10", "h"], "needs an hour"),
        ("duration", ["1 2", "d D"], "twice"),
        ("duration", ["1.5", "d"], "at index 1"),
        ("duration", ["1", "d H"], "at index 1"),
    ],
)
def test_a_bad_argument_is_explained(name, arguments, message):
    with pytest.raises(CypherError, match=message):
        call(name, *arguments)


def test_what_is_formatted_is_parsed_back():
    chance = random.Random(0)
    for _ in range(200):
        date = Date(chance.randrange(-100_000, 100_000))
        span = Duration(*(chance.randint(-(10**6), 10**6) for _ in range(4)))
        for value, pattern in (date, "Y w e"), (date, "yyyyMMdd W F"), (span, "y M w d H s N"):
            assert parsed(value.name, formatted(value, pattern), pattern) == value


def test_a_result_that_would_be_too_large_is_refused():
    text = "x" * 100_000
    with pytest.raises(TooLarge):
        call("string.join", [""] * 10_000, text)
    assert len(call("replace", text, "x", text, 2)) == 299_998


def test_every_alias_has_an_original():
    assert {*ALIASES, *ALIASES.values()} <= {*FUNCTIONS, *AGGREGATES}


@on_one_loop
async def test_aliases_give_the_values_of_their_originals(node):
    calls = {
        "ceiling ln collect_list stdev_samp stdev_pop": "x",
        "percentile_cont percentile_disc": "x, 0.3",
        "local_time zoned_time local_datetime zoned_datetime": "$moment",
        "duration_between": "$moment, date('2024')",
    }
    for names, arguments in calls.items():
        for alias in names.split():
            both = f"{alias}({arguments}) = {ALIASES[alias]}({arguments})"
            rows = await rows_of(node, f"UNWIND [1.5, 4] AS x RETURN {both}", moment=MOMENT)
            assert {same for (same,) in rows} == {True}, alias
    statement = "CREATE p = ()-[:T]->() RETURN [path_length(p), cardinality(p)]"
    assert await value_of(node, statement) == [1, 3]


@on_one_loop
@pytest.mark.parametrize(
    ("expression", "expected"),
    [
        ("replace(x, '0', '', 1)", "224-01-02"),
        ("date(x, 'yyyy-dd-MM')", "2024-02-01"),
        ("localtime(x, 'yyyy-mm-HH')", "02:01"),
        ("duration(x, 'd-H-m')", "P2024DT1H2M"),
        ("tanh(size(x) * 9)", "1.0"),
    ],
)
async def test_a_column_kernel_does_not_ignore_the_new_argument(node, expression, expected):
    statement = f"UNWIND $texts AS x RETURN DISTINCT {expression}"
    assert str(await value_of(node, statement, texts=["2024-01-02"] * 600)) == expected
