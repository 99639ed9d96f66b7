"""Tests of the expressions and annotations of Cypher 25, by the rules of Neo4j's manual."""

from unittest.mock import Mock
from uuid import UUID

import pytest
import pytest_asyncio

from cluster_core.common.config import ClusterConfig
from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.masking import masked
from cluster_core.cypher.parser.fingerprints import fingerprint_of
from cluster_core.cypher.parser.literals import Literals
from cluster_core.cypher.parser.parser import parse
from cluster_core.cypher.runtime.expressions import closures
from cluster_core.errors import TooLarge
from tests.cluster_core.cypher.town import STORAGES, plan_of, rows_of, value_of
from tests.cluster_core.single_node import single_node

on_one_loop = pytest.mark.asyncio(loop_scope="module")

GRAPH = "CREATE (:Z:Before {i: 1})-[:T]->(:B {i: 2})<-[:U]-({i: 3})"
BOUND = """MATCH p = (a:Z)-[t]->(b), q = (b)<-[u]-(c)
    WITH *, datetime('2030-01-01T10:00Z') AS start, datetime('2030-01-01T11:00+01:00') AS end"""

VALUES = {
    "{a: 1, b: 2} + {b: null, c: 3}": {"a": 1, "b": None, "c": 3},
    "[{a: 1} + null, {a: 1} + [2]]": [None, [{"a": 1}, 2]],
    "({a: 1} + {b: a}).b.i": 1,
    "{k: v IN {a: 1, b: null} | k + k: v * 2}": {"aa": 2, "bb": None},
    "{k: v IN {a: 1, b: null} WHERE v IS NOT NULL | k : v}": {"a": 1},
    "{k: v IN {a: {b: 1}} | k: {j: v IN v | k + j: v}}": {"a": {"ab": 1}},
    "{k: v IN properties(b) | k: v}": {"i": 2},
    "{x IN [a, b, c] WHERE x:B|Z | s'n{x.i}': x:B|Y}": {"n1": False, "n2": True},
    "{x IN [a, b] | CASE WHEN x:B THEN 'b' ELSE 'z' END: x.i}": {"z": 1, "b": 2},
    "{x IN [1, 'a'] WHERE x IS :: STRING | x: 0}": {"a": 0},
    "[{x IN null | x: 1}, {k: v IN null | k: v}, {x IN [] | x: 1}]": [None, None, {}],
    "{x IN [1, 2] | 'k': x}": {"k": 2},
    "[{k: a IN [a]}, {k: a IN [a] AND b:A|B:B}]": [{"k": True}, {"k": True}],
    "s'{a.i} and {[b.i, 'x']}!'": "1 and [2, x]!",
    'S"<{s"{ {k: "}"}.k }"}>"': "<}>",
    r"[s'', s'\{\\{1 /* } */}\}\n', s'a{null}']": ["", "{\\1}\n", None],
    "size(s'" + "{1}," * 300 + "')": 600,
    "toString([{b: null, a: 1.5}, a, t, c, p, q])": (
        "[{a: 1.5, b: null}, (:Before:Z), [:T], (), (:Before:Z)-[:T]->(:B), (:B)<-[:U]-()]"
    ),
    "[toStringOrNull([1]), toStringList([[1], 2])]": [None, [None, "2"]],
    "[PATH [a, t, b] = p, path[a, t, b, u, c] = p || q, p || null]": [True, True, None],
    "[n IN nodes(PATH [c, u, b] || PATH [b, t, a]) | n.i]": [3, 2, 1],
    "[path IN [[7]] | path[0]]": [7],
    "[start IS SAME INSTANT end, start IS SAME REPRESENTATION end]": [True, False],
    "[start < end, start IS BEFORE end, end IS NOT AFTER start]": [True, False, True],
    "start IS BEFORE end + duration('PT1S')": True,
    "time('10:00+02:00') IS BEFORE time('09:00Z')": True,
    "[1 IS BEFORE 2, 1 IS SAME INSTANT 1, null IS SAME INSTANT end]": [None, False, None],
    "[date(end) IS AFTER end, date(end) IS NOT SAME REPRESENTATION end]": [None, True],
    "CASE end WHEN IS AFTER start THEN 1 WHEN IS NOT BEFORE start THEN 2 END": 2,
    "[x IN [a, b, c] | CASE x WHEN IS LABELED Y|Z THEN 1 WHEN :B THEN 2 END]": [1, 2, None],
    "[a IS Before, b IS NOT Before, a IS Before AND true, a IS Same]": [True, True, True, False],
    "CASE WHEN true THEN a IS Before end": True,
    "coll.zip([1, 2], [], ['a'])": [[1, None, "a"], [2, None, None]],
    "coll.zip([1], [2], null)": None,
    "format(date('2031-02-03'), 'pppd/ppM')": "  3/ 2",
    "toString(date('  3/ 2/2031', 'pppd/ppM/yyyy'))": "2031-02-03",
}
REFUSED = {
    "{x IN [1] | x: x}": "must be a string, not an integer",
    "{x IN [null] | x: x}": "must be a string, not null",
    "{k: k IN {} | k: k}": "two names",
    "[{x IN [] | x: x}, x]": "`x` is not defined",
    "{a: 1} + a": "cannot be applied",
    "s'{}'": "expected an expression",
    "s'{1 2}'": "expected `}`",
    "s'{1": "expected `}`",
    "s'{1}": "not closed",
    "PATH [a, t]": "must alternate",
    "PATH [a, null, b]": "must alternate",
    "PATH [a, u, b]": "must join",
    "PATH [a, 1, b]": "PATH takes a node or a relationship",
    "PATH [a, [1][0], b]": "PATH takes nodes and relationships",
    "q || p": "must begin at the node",
    "p || [1]": "two paths",
    "coll.zip([1], [2], a.i)": "takes a list, not an integer",
    "COUNT { ({x IN [] | x: x}) }": "cannot have a map comprehension",
    "format(date('2031-12-03'), 'pM')": "wider than",
    "format(date('2031-12-03'), 'pp-')": "must precede a field",
}


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def node():
    async with single_node(ClusterConfig(partition_count=2)) as started:
        await started.execute_cypher(GRAPH)
        yield started


@on_one_loop
@pytest.mark.parametrize("expression", VALUES, ids=lambda text: text[:60])
async def test_an_expression_has_its_value_for_one_row_and_for_many(node, expression):
    assert await value_of(node, f"{BOUND} RETURN {expression}") == VALUES[expression]
    many = await rows_of(node, f"UNWIND range(1, 40) AS row {BOUND} RETURN {expression}")
    assert many == [[VALUES[expression]]] * 40
    await node.execute_cypher(f"EXPLAIN {BOUND} WHERE ({expression}) IS NULL RETURN 1")


@on_one_loop
@pytest.mark.parametrize("expression", REFUSED)
async def test_a_wrong_expression_is_refused(node, expression):
    with pytest.raises(CypherError) as raised:
        await rows_of(node, f"{BOUND} RETURN {expression}")
    assert REFUSED[expression] in raised.value.detail


@on_one_loop
async def test_the_prefix_decides_where_the_versions_differ(node):
    lenient = "RETURN [toStringOrNull([1]), toStringList([{a: 1}, null]), toStringList(null)]"
    assert await value_of(node, f"CYPHER 25 {lenient}") == ["[1]", ["{a: 1}", None], None]
    assert await value_of(node, f"CYPHER 5 {lenient}") == [None, [None, None], None]
    assert await value_of(node, "CYPHER 5 RETURN toString($x)", x=1) == "1"
    for argument in ("[1]", "$x"):
        with pytest.raises(CypherError, match="not a list"):
            await rows_of(node, f"CYPHER 5 RETURN toString({argument})", x=[1])


@on_one_loop
async def test_cypher_5_converts_a_column_of_scalars_at_once(node, monkeypatch):
    check = Mock(side_effect=closures._UNARY["SCALAR"])
    monkeypatch.setitem(closures._UNARY, "SCALAR", check)
    text = "CYPHER 5 UNWIND $items AS x RETURN count(toString(x))"
    assert await value_of(node, text, items=list(range(2_000))) == 2_000
    assert await value_of(node, text, items=["a", None] * 1_000) == 1_000
    assert check.call_count < 200
    with pytest.raises(CypherError, match="not a list"):
        await rows_of(node, text, items=[*range(2_000), [1]])


@on_one_loop
async def test_a_relationship_that_is_needed_twice_has_no_match(node):
    for pattern in ("()-[r]-()-[r]-()", "()-[r]->(), ()-[r]->()"):
        assert await rows_of(node, f"MATCH {pattern} RETURN r") == []


@on_one_loop
async def test_merge_refuses_a_relationship_that_it_needs_twice(node):
    with pytest.raises(CypherError, match="used twice"):
        await rows_of(node, "EXPLAIN MERGE (a:New)-[r:T]->(:New)-[r:T]->(a)")


@on_one_loop
async def test_the_list_tests_agree_with_their_quantifiers(node):
    lists = "[[], [1], [1.0, 2], [null], [1, null], [[1, null]], [[1, 2]], [0.0 / 0], [true], null]"
    differing = f"""UNWIND {lists} AS l UNWIND {lists} AS m
        WITH l, m, [coll.hasAllOf(l, m), coll.hasAnyOf(l, m), coll.hasNoneOf(l, m)] AS found,
          CASE WHEN l IS NULL THEN [null, null, null] ELSE [all(x IN m WHERE x IN l),
            any(x IN m WHERE x IN l), none(x IN m WHERE x IN l)] END AS expected
        WHERE toString(found) <> toString(expected) RETURN l, m"""
    assert await rows_of(node, differing) == []


@on_one_loop
@pytest.mark.parametrize(
    "doubling", ["s'{x}{x}'", "toString([x, x])", "{a: x} + {b: x}", "{k IN ['a', 'b'] | k: x}"]
)
async def test_a_value_cannot_grow_without_bound(node, doubling):
    with pytest.raises(TooLarge):
        await rows_of(node, f"RETURN reduce(x = $x, i IN range(1, 40) | {doubling})", x="x" * 10**6)


@on_one_loop
async def test_statements_that_share_a_plan_keep_their_own_texts(node):
    for first, second, third in ("abc", "xbc", "ayc", "abz"):
        text = f"UNWIND [s'{first}{{'{second}'}}', '{third}'] AS x RETURN collect(x)"
        assert await value_of(node, text) == [first + second, third]


@on_one_loop
async def test_a_merged_map_sets_properties(node):
    text = "CREATE (n) SET n = $a + {k: v IN $a | k + 2: v} WITH n, n {.*} AS m DELETE n RETURN m"
    assert await value_of(node, text, a={"a": 1}) == {"a": 1, "a2": 1}


async def test_a_chronological_comparison_has_the_access_path_of_a_plain_one():
    async with single_node(ClusterConfig(partition_count=2, storage=STORAGES["store"])) as node:
        await rows_of(node, "CREATE INDEX starts FOR (e:E) ON (e.at)")
        times = "[time('09:00Z'), time('10:00Z'), time('11:00+01:00'), time('11:00Z'), 1]"
        await rows_of(
            node, f"UNWIND range(0, 199) AS i CREATE (:E {{i: i % 5, at: {times}[i % 5]}})"
        )
        text = "MATCH (e:E) WHERE e.at {} time('11:00+01:00') RETURN DISTINCT e.i"
        for test, plain, expected in (
            ("IS BEFORE", "<", 0),
            ("IS AFTER", ">", 3),
            ("IS SAME REPRESENTATION", "=", 2),
        ):
            assert await rows_of(node, text.format(test)) == [[expected]]
            own, other = [await plan_of(node, f"EXPLAIN {text.format(it)}") for it in (test, plain)]
            assert (own[0].name, own[0].details) == (other[0].name, other[0].details)


@on_one_loop
async def test_a_path_is_built_only_for_the_rows_that_reach_it(node):
    text = """MATCH (a), (b), ()-[t:T]->() WITH * WHERE startNode(t).i + 0 = a.i AND b:B
        WITH * WHERE PATH [a, t, b] IS NOT NULL RETURN a.i, b.i"""
    assert await rows_of(node, text) == [[1, 2]]


@on_one_loop
async def test_apoc_numbers_its_uuids(node):
    rows = await rows_of(node, "CALL apoc.create.uuids(3)")
    assert [row for row, _ in rows] == [0, 1, 2]
    assert len({UUID(text) for _, text in rows}) == 3


@on_one_loop
async def test_annotations_change_nothing(node):
    text = """@A() @my.B('x') MATCH (n:B) WHERE n.i > 0 @C(a: -1.5, b: [true], c: {d: ['e']})
        CALL (n) { @D() RETURN n.i AS i } @E(1) RETURN i UNION @F() { RETURN 2 AS i }"""
    assert await rows_of(node, text) == [[2]]
    assert await rows_of(node, "@A() SHOW CONSTRAINTS") == []
    inner = "CALL apoc.cypher.run('CYPHER 25 @A() RETURN x', {x: 1}) YIELD value RETURN value.x"
    assert await value_of(node, inner) == 1


@pytest.mark.parametrize(
    "text",
    [
        *(f"@A({it}) RETURN 1" for it in ("1, 2", "a: 1, a: 2", "null", "$p", "1 + 1", "[1, 'a']")),
        *("@A({a: {}}) RETURN 1", "@A([[1]]) RETURN 1", "@A RETURN 1", "RETURN 1 @A()"),
        "MATCH (@A() n) RETURN n",
    ],
)
def test_a_wrong_annotation_is_refused(text):
    with pytest.raises(CypherError):
        parse(text)


def test_deep_interpolation_is_refused():
    with pytest.raises(CypherError, match="nested too deeply"):
        parse("RETURN " + "s'{" * 2000 + "1" + "}'" * 2000)


def test_logs_and_statistics_keep_the_placeholders_without_their_literals():
    text = "RETURN s'one{f(n.a, 'two', 3)}four', s\"five\""
    assert masked(text) == text
    assert masked(text, literals=True) == (
        "RETURN s'******{f(n.a, '******', ******)}******', s\"******\""
    )
    for read in (text, Literals(text, 100).fingerprint):
        assert fingerprint_of(read) == "RETURN s?{f(n.a, ?, ?)}?, s?"


@pytest.mark.parametrize(
    "text",
    [
        "CALL a.b({token: s'secret{code('secret')}secret', other: 'kept'})",
        "RETURN s'https://{code()}:secret@host/?key=secret', 'kept'",
        "RETURN s'https://me:secret{code()}@host', 'kept'",
        "RETURN s'https://host/a?key=secret{code()}secret', 'kept'",
        "RETURN 'kept', s'CREATE USER a SET PASSWORD \\'secret{code()}secret\\''",
    ],
)
def test_masking_hides_the_secrets_of_an_interpolated_string_but_not_its_code(text):
    shown = masked(text)
    assert "secret" not in shown
    assert "{code(" in shown
    assert "kept" in shown
