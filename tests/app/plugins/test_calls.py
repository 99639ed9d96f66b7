"""Tests of calls of plugins. Each test has many cases, because it has to start a worker."""

import re
from dataclasses import replace

import pytest

from cluster_core.common.security.action_policy import ActionPolicy, NamedRule
from cluster_core.errors import Forbidden, RequestError
from kotoba_server.plugins.process import PluginProcess
from tests.app.plugins.lab_server import column, lab_server, line_of
from tests.cluster_core.cypher.restricted.pruned_copy import client_of, denying
from tests.cluster_core.cypher.restricted.pruned_writes import forbidding, writer_of

pytestmark = pytest.mark.slow

VALUES = """[true, -9223372036854775808, 0.1, 1.0 / 0, 'é😀', {a: [1, {b: 2}]}, $bytes,
    date('+12345-01-02'), time('01:02:03.000000004+05:00'), localtime(), localdatetime(),
    datetime('2020-10-25T02:30:00.123456789+01:00[Europe/Berlin]'), duration('P1M-2DT0.000000003S'),
    point({x: 1, y: 2}), point({longitude: 1, latitude: 2, height: 3}),
    vector([0.1, 2], 2, FLOAT32), uuid('550e8400-e29b-41d4-a716-446655440000'),
    a, r, p, [{key: p}]]"""
ANSWERS = {
    "RETURN [lab.member(404), lab.member(0), lab.evaluate('HTTPStatus.OK')]": [[404, "red", 200]],
    """RETURN lab.evaluate('[type("Metres", (float,), {})(1.5)]')""": [[1.5]],
    "CREATE (n {x: 1}) RETURN lab.with_element(n, '[dict(e), json.dumps(e.properties)]')": [
        [{"x": 1}, '{"x": 1}']
    ],
    """CREATE (n {x: 1}) RETURN lab.with_element(n, 'e.get("x"), e.get("y"), e.get("y", 2)')""": [
        [1, None, 2]
    ],
    "CREATE (n {x: 1}) RETURN lab.with_element(n, 'e.values(), e.items()')": [[[1], [["x", 1]]]],
    "CREATE (n) RETURN lab.with_element(n, 'bool(e)')": [True],
    "CALL lab.with_rows('RETURN 1', 'type(rows) is list and type(rows[0]) is dict')": [True],
    "CALL lab.keywords()": [[1, 2]],
    "CREATE (n {x: 1}) RETURN lab.lookup(n, 'x')": [[1, True, False]],
    "RETURN [lab.scale(2), LAB.Scale(2, 0.5), lab.scale(null)]": [[4.0, 1.0, None]],
    "RETURN toString(lab.tomorrow(date('2024-02-28')))": ["2024-02-29"],
    "RETURN reduce(s = 1, x IN [y IN [1, 2] | lab.scale(y)] | lab.scale(s, x))": [8.0],
    "RETURN CASE WHEN rand() > 1 THEN lab.crash() ELSE 1 END": [1],
    "UNWIND [1, 2, 1] AS i RETURN sum(lab.scale(i)), lab.same(i) AS k ORDER BY k": [4.0, 4.0],
    "UNWIND [1, 2] AS i RETURN lab.scale(sum(i))": [6.0],
    "UNWIND [1, 2] AS i RETURN i ORDER BY lab.scale(i, -1)": [2, 1],
    'RETURN lab.evaluate(\'__import__("numpy").eye(1, dtype="f")\')': [[[1.0]]],
    "RETURN lab.evaluate('[name for name in os.environ if \"KOTOBA\" in name]')": [[]],
    "MATCH p = ()<--() RETURN lab.sources(p)[0].id": [1],
    "MATCH (a:A) SET a.x = 1 WITH a, lab.keys(a) AS k REMOVE a.x RETURN k + lab.keys(a)": [
        ["id", "x", "id"]
    ],
    "CREATE (n {x: 1}) FOREACH (i IN [1, 2, 3] | SET n.x = lab.scale(n.x)) RETURN n.x": [8.0],
    "CREATE (n {x: 0}) WITH n UNWIND range(1, 99) AS i SET n.x = lab.same(n.x) + 1 "
    "RETURN max(n.x)": [99],
    "CREATE (n {x: 0}) WITH n UNWIND range(1, 99) AS i SET n.x = lab.same(n).x + 1 "
    "RETURN max(n.x)": [99],
    "UNWIND [1, 2, 1] AS i MERGE (n:M {id: lab.scale(i)}) RETURN count(DISTINCT n)": [2],
    "CREATE ()-[r:S {x: 2}]->() RETURN lab.lookup(r, 'x')": [[2, True, False]],
    "CREATE (n {x: 1}) DELETE n RETURN lab.keys(n)": [[]],
    "RETURN lab.keys(lab.same(apoc.create.vNode(['V'], {v: 1})))": [["v"]],
    "CALL lab.naturals() YIELD value RETURN lab.scale(value) SKIP 2500 LIMIT 1": [5000.0],
    "RETURN lab.evaluate('kept')": [["closed"]],
    "CALL lab.read('CALL lab.read(\"RETURN lab.pid()\")') YIELD value RETURN value = lab.pid()": [
        True
    ],
    "CALL lab.read('UNWIND range(1, 5000) AS i RETURN lab.same(i)') YIELD value "
    "RETURN sum(value)": [12_502_500],
    "CREATE (n) WITH n CALL lab.write(['WITH $n AS n SET n.x = 7'], {n: n}) RETURN n.x": [7],
    "CALL lab.read('MATCH (a:A) RETURN a') YIELD value SET value.y = 2 RETURN value.y": [2],
    "UNWIND [1, 2] AS i CALL (i) { CALL lab.write(['CREATE (:W)']) } IN TRANSACTIONS OF 1 ROW "
    "RETURN COUNT { (:W) }": [2, 2],
    "SHOW USER DEFINED FUNCTIONS YIELD name, signature, description WHERE name = 'lab.scale' "
    "RETURN signature + ' ' + description": [
        "lab.scale(number :: INTEGER | FLOAT, factor = 2.0 :: INTEGER | FLOAT) :: FLOAT "
        "Multiplies a number."
    ],
    "SHOW PROCEDURES YIELD name, mode WHERE name = 'lab.write' RETURN mode": ["WRITE"],
}
ERRORS = {
    "CREATE (n) RETURN lab.with_element(n, 'e.properties.update(x=1)')": "properties are read-only",
    "RETURN lab.evaluate('1 / 0')": f"failed at {line_of('raises')}: ZeroDivisionError: division",
    "RETURN lab.evaluate('exit(3)')": "SystemExit: 3",
    "RETURN lab.evaluate('input()')": line_of("raises"),
    "RETURN lab.evaluate('True')": f"{line_of('wrong')}: TypeError: the result must be an integer",
    "RETURN lab.evaluate('2 ** 63')": "must fit into 64 bits",
    "RETURN lab.evaluate('[{1: 2}]')": "keys of a map must be strings",
    "RETURN lab.evaluate('[object()]')": "no value of the type object",
    "RETURN lab.evaluate('[chr(0xd800)]')": "UnicodeEncodeError",
    "RETURN lab.evaluate('(x := []).append(x) or x')": "RecursionError",
    "RETURN lab.evaluate('[Path((), ())]')": "must join its nodes",
    "UNWIND [1, 'a'] AS x RETURN lab.scale(x)": "lab.scale() takes a float, not a string",
    "RETURN lab.scale()": "takes 1 to 2 argument(s)",
    "RETURN lab.scal(1)": "lab.scale",
    "CALL lab.scale(1)": "it is a function",
    "CALL lab.read(null)": "`statement` cannot be null",
    "CALL lab.read('RETURN x')": f"{line_of('reads')}: in the inner statement",
    "CALL lab.read('CREATE ()')": "cannot write, or read files: declare it with "
    "@procedure(writes=True)",
    "CALL lab.read('USE other MATCH (n) RETURN n')": "another database",
    "CALL lab.write(['CREATE ()', 'RETURN 1 / 0', 'CREATE ()'])": "zero",
    "WITH 'CALL lab.read($q, {q: $q})' AS q CALL lab.read(q, {q: q}) YIELD value RETURN 1": "deep",
}


async def test_functions_and_procedures_work_wherever_built_ins_do(monkeypatch, subtests):
    monkeypatch.setenv("KOTOBA_CLUSTER_SECRET", "not for plugins")
    async with lab_server() as server:
        for verb in ("CREATE", "MATCH"):
            text = f"{verb} p = (a:A {{id: 1}})-[r:R]->() WITH * UNWIND {VALUES} AS v"
            verdicts = await column(server, f"{text} RETURN lab.same(v) = v", {"bytes": b"\0"})
            assert verdicts == [True] * 21
        for statement, expected in ANSWERS.items():
            with subtests.test(statement):
                assert await column(server, statement) == expected


async def test_an_error_is_located_and_costs_neither_the_worker_nor_atomicity(subtests):
    async with lab_server() as server:
        worker = await column(server, "RETURN lab.pid()")
        for statement, message in ERRORS.items():
            with subtests.test(statement), pytest.raises(RequestError, match=re.escape(message)):
                await column(server, statement)
        assert await column(server, "MATCH (n) RETURN n") == []
        assert await column(server, "RETURN lab.pid()") == worker


async def test_a_plugin_and_its_statements_need_the_privilege_to_execute():
    client, only_read = client_of(denying()), NamedRule(False, "execute_procedure", "lab.read")
    client.principal = replace(client.principal, actions=ActionPolicy(frozenset([only_read])))
    async with lab_server() as server:
        assert await column(server, "CALL lab.read('RETURN 1')", client=client) == [1]
        for text in ("CALL db.labels()", "RETURN lab.pid()"):
            with pytest.raises(Forbidden, match="EXECUTE"):
                await column(server, f"CALL lab.read('{text}')", client=client)


async def test_a_plugin_sees_only_what_a_restricted_user_may():
    client = client_of(denying(("traverse", "nodes", "Secret"), ("read", "nodes", None, "pay")))
    async with lab_server() as server:
        await column(server, "CREATE ({id: 1, pay: 2}), (s:Secret) RETURN lab.first_seen(s)")
        for text in ("MATCH (n) RETURN lab.keys(n)", "CALL lab.read('MATCH (n) RETURN keys(n)')"):
            assert await column(server, text, client=client) == [["id"]]
        with pytest.raises(Forbidden):
            await column(server, "CALL lab.read('CALL db.cdc.earliest()')", client=client)
        with pytest.raises(RequestError, match="an element from outside this call"):
            await column(server, "MATCH (n) RETURN lab.first_seen(n)", client=client)


@pytest.mark.full
async def test_a_plugin_changes_only_what_a_restricted_user_may():
    client = writer_of(denying(("read", "nodes", None, "pay")), forbidding(("delete", "nodes")))
    async with lab_server() as server:
        await column(server, "CREATE ({id: 1, pay: 2})")
        replacing = await server.prepare_cypher("CALL lab.write(['MATCH (n) SET n = {id: 3}'])")
        replacing.program.requirements.authorize(client.principal, "neo4j")
        await column(server, replacing, client=client)
        with pytest.raises(Forbidden, match="DELETE on a node"):
            await column(server, "CALL lab.write(['MATCH (n) DELETE n'])", client=client)
        assert await column(server, "MATCH (n) RETURN properties(n)") == [{"id": 3, "pay": 2}]


@pytest.mark.full
async def test_elements_of_the_column_cache_cross_in_both_directions(patient_statements):
    async with lab_server() as server:
        await column(server, "UNWIND range(1, 1500) AS i CREATE (:N {i: i})-[:R {i: i}]->()")
        await column(server, "CALL db.resampleOutdatedIndexes()")
        for text in (
            "MATCH (n:N)-[r]->() WHERE lab.same(r) = r RETURN sum(lab.same(n).i)",
            "MATCH p = (:N)-->() RETURN sum(lab.sources(p)[0].i)",
            "MATCH (n:N) WITH collect(n) AS ns UNWIND lab.same(ns) AS n RETURN sum(n.i)",
            "CALL lab.read('MATCH (n:N) RETURN n') YIELD value AS n MATCH (n)-[r]->() "
            "RETURN sum(r.i)",
            "MATCH (n:N) WITH n, lab.same(n) AS m SET m.j = m.i RETURN sum(n.j)",
        ):
            assert await column(server, text) == [1_125_750], text
        assert server.memory.used_bytes["column_cache"]


@pytest.mark.full
async def test_a_function_gets_batches_and_can_give_the_key_of_a_lookup(monkeypatch, subtests):
    def counting(worker, request, decode):
        requests.append(type(request).__name__)
        return exchange(worker, request, decode)

    requests, exchange = [], PluginProcess.exchange
    monkeypatch.setattr(PluginProcess, "exchange", counting)
    async with lab_server() as server:
        await column(server, "CREATE CONSTRAINT FOR (n:N) REQUIRE n.id IS UNIQUE")
        for text in (
            "UNWIND range(1, 2000) AS i CREATE (:N {id: lab.scale(i)})",
            "MATCH (n:N) SET n.twice = lab.scale(n.id)",
            "MATCH (n:N) WHERE lab.scale(n.id) > 9 RETURN count(lab.keys(n))",
            "RETURN [i IN range(1, 2000) | lab.scale(i)]",
        ):
            requests.clear()
            await column(server, text)
            with subtests.test(text):
                assert 0 < requests.count("Start") < 30
        lookup = "MATCH (n:N {id: lab.scale(2)}) RETURN n.twice"
        assert await column(server, lookup) == [8.0]
        plan = str((await server.execute_cypher(f"EXPLAIN {lookup}")).plan)
        assert "Seek" in plan
        assert "lab.scale(2)" in plan


async def rows_and_calls(server, statement):
    rows = await column(server, statement)
    ((calls, _),) = await column(server, "RETURN lab.evaluate('len(kept), kept.clear()')")
    return rows, calls


@pytest.mark.full
@pytest.mark.parametrize("nodes", [20, 3000])
async def test_a_function_runs_once_for_each_row_that_needs_it(nodes, patient_statements, subtests):
    guard = "apoc.util.validatePredicate(n.i < 0, 'negative', [])"
    cases = {
        "RETURN lab.noted(n.i) ORDER BY n.i LIMIT 3": ([1, 2, 3], 3),
        "RETURN lab.noted(7) ORDER BY n.i LIMIT 3": ([7, 7, 7], 3),
        "RETURN lab.noted(n).i ORDER BY lab.same(n.i) SKIP 2 LIMIT 1": ([3], 1),
        "WITH n, lab.noted(n.i) AS x WHERE n.i = 2 RETURN x + x": ([4], 1),
        "RETURN lab.noted(count(*)), n.i AS i ORDER BY i LIMIT 2": ([1, 1], 2),
        "CALL (n) { RETURN max(lab.noted(n.i)) AS x } RETURN x ORDER BY n.i LIMIT 1": ([1], 1),
        "RETURN lab.noted(n.i) AS x ORDER BY x LIMIT 1": ([1], nodes),
        "RETURN count(lab.noted(7))": ([nodes], nodes),
        f"RETURN lab.noted({guard}) ORDER BY n.i LIMIT 1": ([True], nodes),
        "WITH n, lab.noted(n.i) AS x SET n.i = n.i + 1 RETURN x ORDER BY n.i LIMIT 1": ([1], nodes),
    }
    async with lab_server() as server:
        await column(server, f"UNWIND range(1, {nodes}) AS i CREATE (:N {{i: i}})")
        await column(server, "CALL db.resampleOutdatedIndexes()")
        for rest, expected in cases.items():
            with subtests.test(rest):
                assert await rows_and_calls(server, f"MATCH (n:N) {rest}") == expected


@pytest.mark.full
async def test_a_deterministic_function_runs_again_only_for_other_arguments():
    cases = {
        "UNWIND range(1, 3000) AS i RETURN count(lab.described({a: ['text']}))": ([3000], 1),
        "UNWIND [1, 1, 1.0, true] AS x RETURN lab.described(x)": (["1", "1", "1.0", "True"], 3),
        "CREATE (n {x: 1}) RETURN lab.described(n)": (["{'x': 1}"], 1),
        "MATCH (n) SET n.x = 2 RETURN lab.described(n)": (["{'x': 2}"], 1),
        "CREATE p = (a)-[r:R]->() WITH * UNWIND [1, 2] AS i "
        f"RETURN count(lab.described({VALUES.replace('$bytes', 'null')}))": ([2], 1),
    }
    async with lab_server() as server:
        for statement, expected in cases.items():
            assert await rows_and_calls(server, statement) == expected, statement
