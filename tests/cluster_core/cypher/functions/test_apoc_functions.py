"""Tests of the APOC functions, and of the regular expression search behind some of them."""

import json
import math
import random
import re

import pytest
import pytest_asyncio

from cluster_core.common.config import ClusterConfig
from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.regex.programs import program_of
from cluster_core.errors import TooLarge
from tests.cluster_core.cypher.regex.inline import found_in
from tests.cluster_core.cypher.town import TOWN, value_of
from tests.cluster_core.single_node import single_node

in_module_loop = pytest.mark.asyncio(loop_scope="module")


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def town():
    async with single_node(ClusterConfig(partition_count=1)) as node:
        await node.execute_cypher(TOWN)
        yield node


VALUES = {
    "coll.sum([1, 2])": 3.0,
    "coll.sum([])": None,
    "coll.sumLongs([1, 2.9])": 3,
    "coll.avg([1, 2])": 1.5,
    "coll.min([2, null, 1.5])": 1.5,
    "coll.runningTotal([1, 2, 0.5])": [1, 3, 3.5],
    "coll.toSet([1, true, 1.0, [1], [1], null, null])": [1, True, [1], None],
    "coll.union([2, 1], [1, 1])": [2, 1],
    "coll.unionAll([1], [1])": [1, 1],
    "coll.intersection([3, 1, 3], [3, 4])": [3],
    "coll.subtract([1, 1, 2], [2])": [1],
    "coll.removeAll([1, 1, 2], [2])": [1, 1],
    "coll.disjunction([1, 2], [2, 3])": [1, 3],
    "coll.contains(null, 1)": False,
    "coll.containsAll([1, 2, 3], [3, 1])": True,
    "coll.isEqualCollection([1, 1, 2], [1, 2, 2])": False,
    "coll.indexOf([true, 1], 1)": 1,
    "coll.duplicates(['a', 'b', 'a'])": ["a"],
    "coll.frequencies([7, 8, 7])": [{"item": 7, "count": 2}, {"item": 8, "count": 1}],
    "coll.frequenciesAsMap([7, true, 7])": {"7": 2, "true": 1},
    "coll.dropDuplicateNeighbors([1, 1, 2, 1])": [1, 2, 1],
    "coll.sort([2, 1.5, 3])": [1.5, 2, 3],
    "coll.sortMulti([{a: 1, b: 1}, {a: 2}, {a: 1, b: 2}], ['^a', 'b'], 1, 1)": [{"a": 1, "b": 1}],
    "coll.flatten([[1, [2]], 3])": [1, [2], 3],
    "coll.flatten([[1, [2]], 3], true)": [1, 2, 3],
    "coll.partition([1, 2, 3], 2)": [[1, 2], [3]],
    "coll.zip([1, 2], ['a'])": [[1, "a"], [2, None]],
    "coll.pairs([1, 2])": [[1, 2], [2, None]],
    "coll.pairsMin([1, 2])": [[1, 2]],
    "coll.set([1, 2], 1, 9)": [1, 9],
    "coll.insert([1, 2], 2, 9)": [1, 2, 9],
    "coll.remove([1, 2, 3, 4], 1, 2)": [1, 4],
    "coll.sort(apoc.coll.shuffle([3, 1, 2]))": [1, 2, 3],
    "map.fromPairs([['a', 1], [2]])": {"a": 1, "2": None},
    "map.fromValues(['a', 1, 'b', 2])": {"a": 1, "b": 2},
    "map.merge({a: 1, b: 1}, {b: 2})": {"a": 1, "b": 2},
    "map.mergeList([{a: 1}, null, {a: 2}])": {"a": 2},
    "map.setKey(null, 'a', null)": {"a": None},
    "map.removeKey({a: 1, b: [{a: 2, c: 3}]}, 'a', {recursive: true})": {"b": [{"c": 3}]},
    "map.get({a: 1}, 'b', null, false)": None,
    "map.submap({a: 1, b: 2}, ['b', 'c'], [0, 3])": {"b": 2, "c": 3},
    "map.values({a: 1}, ['b', 'a'], true)": [None, 1],
    "map.groupByMulti([{k: 1}, {j: 1}, {k: 1}], 'k')": {"1": [{"k": 1}, {"k": 1}]},
    "map.flatten({a: {b: {c: 1}}, d: [2]})": {"a.b.c": 1, "d": [2]},
    "map.sortedProperties({B: 1, a: 2})": [["a", 2], ["B", 1]],
    "text.join(['a', null], '-')": "a-null",
    "text.lpad('7', 3, '0')": "007",
    "text.indexesOf('aaab', 'aa')": [0, 1],
    "text.capitalizeAll('new  york')": "New  York",
    "text.camelCase('TIDE_table 2')": "tideTable2",
    "text.snakeCase('tideTable  Two')": "tide-table-two",
    "text.toUpperCase('tideTable')": "TIDE_TABLE",
    "text.clean(' Größe: 5 é!')": "groesse5e",
    "text.slug(' a  b/ç ')": "a-b-ç",
    "text.urlencode('a b&ü')": "a+b%26%C3%BC",
    "text.base64Decode(apoc.text.base64Encode('ü?'))": "ü?",
    "text.distance('tide', 'tired')": 2,
    "text.split('a, b,,', ', *')": ["a", "b"],
    "text.split('a,b,,', ',', -1)": ["a", "b", "", ""],
    "text.split('a,b,c', ',', 2)": ["a", "b,c"],
    "text.split('añb', '')": ["a", "ñ", "b"],
    "text.replace('<a><b>', '<(?<n>.+?)>', '${n}$10\\\\$')": "aa0$bb0$",
    "text.replace('é été\\n', '\\\\bé|é$', '_')": "_ _t_\n",
    "text.regexGroups('a1 b', '([a-z])([0-9])?')": [["a1", "a", "1"], ["b", "b", None]],
    "convert.toJson({a: [1.5, null, date('2024-02-29')]})": '{"a":[1.5,null,"2024-02-29"]}',
    "convert.toJson(point({x: 1, y: 2}))": '{"crs":"cartesian","x":1.0,"y":2.0,"z":null}',
    "convert.toJson([point({longitude: 1, latitude: 2, height: 3})])": (
        '[{"crs":"wgs-84-3d","latitude":2.0,"longitude":1.0,"height":3.0}]'
    ),
    "convert.fromJsonList('[1, {\"a\": 2.0}]')": [1, {"a": 2.0}],
    "any.property({a: 1}, 'a')": 1,
    "meta.cypher.type([1, 2])": "LIST OF INTEGER",
    "meta.cypher.types({a: datetime(), b: null})": {"a": "DATE_TIME", "b": "NULL"},
}

EDGE_CASES = {  # model-labelled from the source of APOC 5.26
    "coll.sum([0.1, 0.2, 0.3])": 0.6000000000000001,
    "coll.runningTotal([])": None,
    "coll.runningTotal([0.25, 0.75, 1e19])": [0.25, 1, 1e19],
    "coll.max([null, 4, 'x', 6, 0.0 / 0])": 6,
    "coll.min(['x', 4, 'w'])": "w",
    "coll.union(null, [1, 1])": [1, 1],
    "coll.union([1, 1], null)": [1, 1],
    "coll.subtract([1, 1], null)": [1, 1],
    "coll.disjunction(null, [1, 1])": [1, 1],
    "coll.intersection([1], null)": [],
    "coll.contains([1, null], null)": False,
    "coll.containsAll([1], null)": False,
    "coll.containsAll([1, null], [null])": False,
    "coll.containsAll([1], [])": True,
    "coll.containsAll([], [])": False,
    "coll.isEqualCollection(null, [])": False,
    "coll.isEqualCollection(null, null)": True,
    "coll.indexOf([null], null)": -1,
    "coll.occurrences([null], null)": 0,
    "coll.duplicates([5, 6, 6, 5, 6])": [6, 5],
    "coll.frequenciesAsMap([null, date('2020-01-02')])": {"NO_VALUE": 1, "2020-01-02": 1},
    "coll.dropDuplicateNeighbors([null, 1, null, null])": [1, None],
    "coll.sortMaps([{}, {k: -1}, {k: 3}], 'k')": [{"k": 3}, {"k": -1}, {}],
    "coll.sortMaps([{k: -1}, {}], '^k')": [{}, {"k": -1}],
    "coll.sortMaps(null, null)": [],
    "coll.sortMulti([{a: 1, b: 1}, {b: 2}, {a: 1}], ['a', '^b'], 2)": [{"a": 1}, {"a": 1, "b": 1}],
    "coll.partition(null, 2)": [],
    "coll.partition([], 0)": [],
    "coll.partition([1], null)": None,
    "coll.zip([1], [])": [],
    "coll.pairs([1])": [],
    "coll.fill(null, 2)": [None, None],
    "coll.shuffle(null)": [],
    "map.fromPairs([[null, 1], [localtime('09:30'), 2]])": {"09:30": 2},
    "map.fromValues([null, 1, 'a', 2])": {"a": 2},
    "map.setKey({a: 1}, null, 2)": {"a": 1},
    "map.setEntry(null, null, 2)": {},
    "map.setPairs({a: 1}, [[null, 2]])": {"a": 1},
    "map.setValues({a: 1}, [null, 2])": {"a": 1},
    "map.removeKey({a: 1}, null)": {"a": 1},
    "map.removeKey(null, 'a')": None,
    "map.removeKeys({a: 1, b: 2}, ['a', null], null)": {"b": 2},
    "map.removeKeys({a: {k: 1}, b: [], c: {}, d: 0}, ['k'], {recursive: 'yes'})": {"d": 0},
    "map.removeKeys({a: {k: 1}}, ['k'], {recursive: 'No'})": {"a": {"k": 1}},
    "map.clean({a: 0, b: false, c: 1}, [null], ['0', 'false'])": {"c": 1},
    "map.get({a: 1}, null, 7)": 7,
    "map.mget(null, ['a'])": None,
    "map.mget({a: 1}, ['a'], null)": [1],
    "map.submap(null, ['a'], [1])": None,
    "map.submap({a: 1}, null)": None,
    "map.values({a: 1}, null)": [],
    "map.values(null, [])": [],
    "map.values(null, ['a'])": None,
    "map.values({a: 1}, [null, 'a'])": [1],
    "map.groupBy([3, null, {k: 'x'}], 'k')": {"x": {"k": "x"}},
    "map.groupByMulti([{k: 1}], null)": {},
    "map.flatten({a: {b: 1}}, null)": {"a.b": 1},
    "map.flatten({a: {b: 1}}, '')": {"ab": 1},
    "text.indexOf('tide', null)": -1,
    "text.indexOf(null, 't')": None,
    "text.indexOf('tide', 'de', 0, 3)": -1,
    "text.indexOf('tide', 't', 0, -2)": -1,
    "text.indexesOf('tide', null)": [],
    "text.indexesOf('tide', 'de', 0, 3)": [2],
    "text.indexesOf('ab', '')": [0, 1],
    "text.compareCleaned('a', null)": False,
    "text.compareCleaned(null, null)": False,
    "text.compareCleaned('Öl!', 'oel')": True,
    "text.clean('ΩΣ Ω')": "ωσω",
    "text.lpad('tide', 2, '')": "tide",
    "text.rpad('tide', 4, null)": "tide",
    "text.slug('5 m² (net_area)')": "5-m-net_area-",
    "text.capitalizeAll(' low tide ')": "Low Tide",
    "text.decapitalizeAll('Low TIDE ')": "low tIDE",
    "text.decapitalize(null)": None,
    "text.swapCase('Maß')": "mAß",
    "text.camelCase('area m² é')": "areaMÉ",
    "text.upperCamelCase('½ tide')": "Tide",
    "text.snakeCase('LOW_TIDE2')": "low-tide2",
    "text.snakeCase('low-tideÉtéID')": "low-tide-été-i-d",
    "text.snakeCase('low_tide')": "low-_tide",
    "text.toUpperCase('tideID, 2 cafés')": "TIDE_I_D_2_CAF_S",
    "text.code(-1)": None,
    "convert.toJson([localtime('09:30'), time('09:30:01.5Z')])": '["09:30","09:30:01.500Z"]',
    "convert.toJson(null)": "null",
    "convert.fromJsonList('')": None,
    "convert.fromJsonList('[0.12500000000000000000, 10000000000000000000.5]')": [0.125, 1e19],
    "convert.fromJsonList('[1]', null)": [1],
    "convert.fromJsonMap('{}', '', ['SUPPRESS_EXCEPTIONS'])": {},
    "any.properties({a: 1, b: 2}, ['b', null])": {"b": 2},
    "meta.cypher.types(null)": {},
    "meta.cypher.types(3)": {},
}

LENIENT_JSON = {
    """['say "hi"', "it's", 'it\\'s', '\\\\', '']""": ['say "hi"', "it's", "it's", "\\", ""],
    "[{id: 1, $ref-2 /* key */ : true, 7: null}]": [{"id": 1, "$ref-2": True, "7": None}],
    "// head\n['a // b', /* ' */ '/* c */', 'k: v'] // tail": ["a // b", "/* c */", "k: v"],
    "[NaN, -Infinity, +INF, 1e999, -1.5e+2]": [math.nan, -math.inf, math.inf, math.inf, -150.0],
    r"['\d\n\u00e9\ud83c\udf0a\"\é']": ['d\né🌊"é'],
}


@in_module_loop
@pytest.mark.parametrize("table", [VALUES, EDGE_CASES], ids=["common", "edge cases"])
async def test_functions_return_their_documented_values(town, table):
    for call, expected in table.items():
        assert repr(await value_of(town, f"RETURN apoc.{call}")) == repr(expected), call


@in_module_loop
async def test_json_is_read_as_leniently_as_by_apoc(town):
    parse = "RETURN apoc.convert.fromJsonList($text)"
    for text, expected in LENIENT_JSON.items():
        assert repr(await value_of(town, parse, text=text)) == repr(expected), text
    invalid = [
        "[a]",
        "[None]",
        "[1,]",
        "[1 2]",
        "[1/**/2]",
        "['a]",
        "['a\\']",
        "[1] 2",
        "[1] /*",
        " ",
    ]
    for text in [*invalid, r"['\ud800']", "['', 9223372036854775808]", "[" + "/* " * 30_000]:
        with pytest.raises(CypherError, match="JSON"):
            await value_of(town, parse, text=text)


@in_module_loop
async def test_paths_and_bytes_are_converted_to_lists(town):
    path = "MATCH p = ({name: 'Ada'})-[:LIVES_IN]->()"
    names = "[it IN apoc.convert.toList(p) | it.name]"
    assert await value_of(town, f"{path} RETURN {names}") == ["Ada", None, "Rome"]
    both = "RETURN [apoc.convert.toSet($raw), apoc.convert.toJson($raw)]"
    assert await value_of(town, both, raw=b"\x01\xff\x01") == [[1, -1], "[1,-1,1]"]


@in_module_loop
async def test_json_omits_the_labels_of_a_node_that_has_none(town):
    statement = "CREATE (n) WITH n, apoc.convert.toJson(n) AS text DELETE n RETURN text"
    assert json.loads(await value_of(town, statement)).keys() == {"id", "type"}


@in_module_loop
async def test_functions_load_the_elements_that_they_read(town):
    friends = "MATCH (:Person {name: 'Ada'})-[r:KNOWS]->(p) WITH r, p ORDER BY r.since"
    by_age = f"{friends} RETURN [it IN apoc.coll.sortNodes(collect(p), 'age') | it.name]"
    assert await value_of(town, by_age) == ["Cy", "Bob"]
    youngest = "MATCH (p:Person) RETURN apoc.coll.sortNodes(collect(p), '^age')[0].name"
    assert await value_of(town, youngest) == "Di"
    shown = json.loads(await value_of(town, f"{friends} RETURN apoc.convert.toJson(r) LIMIT 1"))
    assert (shown["label"], shown["properties"]) == ("KNOWS", {"since": 1})
    assert shown["end"]["properties"] == {"name": "Bob", "age": 25}


@in_module_loop
@pytest.mark.parametrize(
    ("call", "error"),
    [
        ("coll.sum(['a'])", CypherError),
        ("map.get({}, 'a')", CypherError),
        ("text.replace('a', 'a', '$1')", CypherError),
        ("text.split('a', '(?=a')", CypherError),
        ("convert.fromJsonMap('[]')", CypherError),
        ("convert.fromJsonList('[9223372036854775808]')", CypherError),
        ("convert.fromJsonList('[0.5,-9223372036854775809]')", CypherError),
        ("convert.fromJsonList(apoc.text.repeat('[', 100000))", CypherError),
        ("coll.fill('a', 1000000000)", TooLarge),
        ("convert.toJson(apoc.coll.fill(date(), 70000))", TooLarge),
        ("text.repeat('ab', 1000000000)", TooLarge),
        ("text.rpad('', 1000000000)", TooLarge),
        ("text.join(apoc.coll.fill('', 10000), apoc.text.repeat('a', 100000))", TooLarge),
        ("text.replace(apoc.text.repeat('a', 99), 'a', apoc.text.repeat('$0', 900000))", TooLarge),
        ("text.split(apoc.text.repeat('a', 100000), 'a*b|a')", TooLarge),
        ("text.distance(apoc.text.repeat('a', 90000), apoc.text.repeat('b', 90000))", TooLarge),
    ],
)
async def test_bad_or_excessive_arguments_are_refused(town, call, error, short_regex_limits):
    with pytest.raises(error):
        await value_of(town, f"RETURN apoc.{call}")


def test_the_groups_of_a_pattern_count_towards_the_bound_of_a_search():
    program = program_of("(x*)" * 500, searching=True)
    assert (program.fits_slice("x" * 9), program.fits_slice("x" * 5_000)) == (True, False)


def test_a_search_finds_what_a_backtracking_engine_finds():
    """On these patterns and texts, Python's rules are the same as Java's."""
    chance = random.Random(0)
    atoms = ["a", "é", ".", "[ab]+", "(a|ab)", "(b+?)", " *", r"\b", "^", "$", "(é)?"]
    for _ in range(300):
        pattern = "".join(chance.choices(atoms, k=chance.randint(1, 3)))
        text = "".join(chance.choices("aabé \n", k=chance.randint(1, 8)))
        expected, position = [], 0
        while position <= len(text) and (it := re.compile(pattern).search(text, position)):
            expected.append((*it.span(), [it[0], *it.groups()]))
            position = it.end() + (not it[0])
        assert found_in(text, pattern) == expected, (pattern, text)
