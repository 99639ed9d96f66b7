"""Tests of ``id()`` as the CID and as an integer, and of lookups by id."""

import math
import random

import pytest
import pytest_asyncio

from cluster_core.common.config import ClusterConfig, LimitConfig
from cluster_core.common.partitions import Partitions
from cluster_core.coordinator.statements.execution.store import cache_access
from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.functions import elements
from cluster_core.cypher.semantics.ids import (
    candidate_partitions,
    entity_id_range,
    integer_id,
    integer_id_of,
)
from cluster_core.errors import Conflict, TooLarge
from cluster_core.scan import scans
from cluster_core.scan.scatter_gather import ScatterGather
from tests.cluster_core.single_node import single_node
from tests.fuzz.runs import serving

pytestmark = [
    pytest.mark.asyncio(loop_scope="module"),
    pytest.mark.usefixtures("patient_statements"),
]

COUNT = 600


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def cluster():
    async with serving(keys=False) as (running, _):
        await rows(running, f"UNWIND range(1, {COUNT}) AS i CREATE (:A {{i: i}})-[:T {{i: i}}]->()")
        yield running


async def rows(cluster, statement, *, integer_ids=True, **parameters):
    result = await cluster.execute_cypher(
        statement, parameters, integer_ids=integer_ids, timeout_ms=60_000
    )
    return result.rows


@pytest.mark.parametrize("partition_count", [1, 7, 48, 64, 256])
async def test_an_integer_id_has_53_bits_and_locates_its_entity(partition_count):
    generator = random.Random(0)
    for name in (bytes(8), b"\xff" * 8, *(generator.randbytes(8) for _ in range(200))):
        for home in (name, generator.randbytes(8)):
            number = integer_id(name, home)
            after, last = entity_id_range(number)
            assert 0 <= number < 1 << 53
            assert after < name <= last
            partitions = Partitions(5, partition_count)
            candidates = candidate_partitions(number, partitions)
            assert partitions.of(home) in candidates
            assert len(candidates) == 1 or 64 % partition_count


@pytest.mark.slow
@pytest.mark.parametrize(
    ("pattern", "function"),
    [
        *(("(a)-[:T]->(x)", function) for function in ("id", "apoc.node.id")),
        *(("(a)-[x:T]->()", function) for function in ("id", "apoc.rel.id")),
    ],
)
async def test_the_cache_computes_integer_ids_in_arrays(cluster, monkeypatch, pattern, function):
    monkeypatch.setattr(cache_access, "CACHED_COST_MIN", 0)
    monkeypatch.setattr(elements, "integer_id", None)
    found = await rows(
        cluster, f"MATCH (a:A) OPTIONAL MATCH {pattern} WHERE a.i > 1 RETURN x, {function}(x)"
    )
    assert len(found) == COUNT
    assert all(number == (element and integer_id_of(element.record)) for element, number in found)


@pytest.mark.slow
async def test_the_cache_reads_cids_without_decoding_records(cluster, monkeypatch):
    await rows(cluster, "MATCH (:A {i: 7})-->(x) SET x.changed = true")  # a later version
    statement = """MATCH (a:A) OPTIONAL MATCH (a)-[:T]->(x) WHERE a.i > 1
        UNWIND [1, 2] AS n RETURN elementId(x), id(x) ORDER BY a.i"""
    monkeypatch.setattr(cache_access, "CACHED_COST_MIN", math.inf)
    expected = await rows(cluster, statement, integer_ids=False)
    monkeypatch.setattr(cache_access, "CACHED_COST_MIN", 0)
    monkeypatch.setattr(elements, "cid_text", None)
    assert await rows(cluster, statement, integer_ids=False) == expected
    assert len({cid for cid, _ in expected}) == COUNT


@pytest.mark.slow
@pytest.mark.parametrize("pattern", ["(x:A)", "()-[x:T]->()"])
async def test_every_element_is_found_by_its_id_or_its_cid(cluster, pattern):
    known = await rows(cluster, f"MATCH {pattern} RETURN id(x), elementId(x), x ORDER BY x.i")
    assert all(number == integer_id_of(element.record) for number, _, element in known)
    ids, cids = ([row[column] for row in known] for column in (0, 1))
    everything = [[i] for i in range(1, COUNT + 1)]
    for match in (f"MATCH {pattern}", f"MATCH {pattern} WITH x SKIP 0"):  # a lookup, a filter
        among = f"{match} WHERE id(x) IN $ids RETURN x.i ORDER BY x.i"
        assert await rows(cluster, among, ids=ids) == everything
        mixed = [ids[0], cids[0], cids[1], float(ids[2]), ids[3] ^ 1, ids[3] ^ 64, -1, 0, 0.5, None]
        assert await rows(cluster, among, ids=mixed) == [[1], [2], [3]]
        for value in (ids[0], float(ids[0]), cids[0]):
            for condition in ("id(x) = $id", "$id = id(x)", "NOT id(x) <> $id"):
                statement = f"{match} WHERE {condition} RETURN x.i"
                assert await rows(cluster, statement, id=value) == [[1]]
        assert await rows(cluster, f"{match} WHERE id(x) >= 0 RETURN count(x)") == [[COUNT]]


@pytest.mark.parametrize(
    ("condition", "takes_a_cid"),
    [
        ("NOT id(a) <> $id", True),
        ("id(startNode(r)) = $id", True),
        ("NOT $id <> id(startNode(r))", True),
        ("CASE $id WHEN id(a) THEN true ELSE false END", True),
        ("any(x IN [a, b] WHERE id(x) = $id)", True),
        ("any(x IN [id(a), id(b)] WHERE x = $id)", False),
        ("CASE WHEN $id IS NOT NULL THEN id(a) END = $id", False),
        ("CASE id(a) WHEN $id THEN true ELSE false END", False),
    ],
)
async def test_simplification_keeps_what_an_id_is_compared_with(cluster, condition, takes_a_cid):
    ((cid,),) = await rows(cluster, "MATCH (a:A {i: 1}) RETURN elementId(a)")
    match = "MATCH (a:A {i: 1})-[r:T]->(b)"
    assert await rows(cluster, f"{match} RETURN {condition}", id=cid) == [[takes_a_cid]]
    found = await rows(cluster, f"{match} WHERE {condition} RETURN count(*)", id=cid)
    assert found == [[int(takes_a_cid)]]


@pytest.mark.slow
async def test_a_lookup_does_not_scan_the_graph(cluster):
    ((number,),) = await rows(cluster, "MATCH (a:A {i: 1}) RETURN id(a)")
    for pattern, count in (("(x)", 1), ("()-[x]->()", 0)):
        statement = f"MATCH {pattern} WHERE id(x) = $id RETURN x"
        result = await cluster.execute_cypher(statement, {"id": number}, integer_ids=True)
        assert len(result.rows) == count
        assert result.scanned < COUNT / 4


@pytest.mark.parametrize("pattern", ["(x:A)", "()-[x:T]->()"])
@pytest.mark.parametrize("bytes_left", [0, 1_000], ids=["whole", "resumed"])
async def test_many_ids_share_their_tasks(cluster, monkeypatch, pattern, bytes_left):
    known = await rows(cluster, f"MATCH {pattern} RETURN id(x), x.i")
    tasks, ask = [], ScatterGather.ask

    async def counted(gather, node, task, kind, *_):
        tasks.append(task)
        return await ask(gather, node, task, kind, bytes_left)

    monkeypatch.setattr(ScatterGather, "ask", counted)
    procedure = "get($ids) YIELD node" if pattern == "(x:A)" else "rels($ids) YIELD rel"
    statement = f"CALL apoc.nodes.{procedure} AS x RETURN id(x), x.i"
    assert await rows(cluster, statement, ids=[number for number, _ in known]) == known
    assert COUNT / 50 < len(tasks) < COUNT / 2 if bytes_left else len(tasks) < 5


async def test_ids_of_one_range_find_its_element_once(cluster, monkeypatch):
    monkeypatch.setattr(scans, "CHUNK", 1)
    ((number,),) = await rows(cluster, "MATCH (a:A {i: 1}) RETURN id(a)")
    statement = "UNWIND $ids AS id MATCH (x) WHERE id(x) = id RETURN x.i"
    assert await rows(cluster, statement, ids=[number ^ home for home in range(64)]) == [[1]]


async def test_missing_ids_count_toward_the_scan_limit():
    config = ClusterConfig(partition_count=2, limits=LimitConfig(query_scanned_max=100))
    statement = "MATCH (x) WHERE id(x) IN $ids RETURN x"
    async with single_node(config) as node:
        assert await rows(node, statement, ids=[n << 20 for n in range(50)]) == []
        with pytest.raises(TooLarge, match="may scan 100"):
            await rows(node, statement, ids=[n << 20 for n in range(200)])


async def test_one_cached_plan_serves_both_modes(cluster):
    statement = "MATCH (a:A {i: 1}) MATCH (b) WHERE id(b) = id(a) RETURN id(b)"
    for integer_ids, kind in ((True, int), (False, str)) * 2:
        ((value,),) = await rows(cluster, statement, integer_ids=integer_ids)
        assert type(value) is kind


async def test_a_property_may_hold_either_form(cluster):
    await rows(cluster, "MATCH (a:A {i: 1}) CREATE (:Ref {to: id(a)}), (:Ref {to: elementId(a)})")
    for match in ("MATCH (a:A {i: 1}) WITH a MATCH (r:Ref)", "MATCH (r:Ref) WITH r MATCH (a)"):
        assert await rows(cluster, f"{match} WHERE r.to = id(a) RETURN a.i") == [[1], [1]]


@pytest.mark.parametrize("function", ["id", "elementId"])
async def test_a_list_of_variables_may_hold_either_form(cluster, function):
    statement = f"""MATCH (a:A {{i: 1}}), (b:A {{i: 2}})
        WITH {function}(a) AS first, {function}(b) AS second LIMIT 1
        MATCH (x:A)-[:T]->(y) WHERE id(x) IN [first, second] OR elementId(y) = 'absent'
        RETURN x.i ORDER BY x.i"""
    assert await rows(cluster, statement) == [[1], [2]]


@pytest.mark.parametrize(
    "statement",
    [
        "MATCH (n) WHERE id(n) = 1 RETURN n",
        "MATCH (n) WHERE id(n) >= 0 RETURN n",
        "MATCH (n) WHERE 1.5 < id(n) RETURN n",
        "MATCH (n) WHERE id(n) IN [1, 2] RETURN n",
        "MATCH ()-[r]->() RETURN NOT id(r) IN [1]",
        "MATCH (n) WITH id(n) AS a WITH a AS b WHERE b <> 0 RETURN b",
        "MATCH (n) RETURN CASE id(n) WHEN 1 THEN 1 END",
        "MATCH (n) RETURN CASE id(n) WHEN 'a', > 1 THEN 1 END",
        "MATCH (n) LET a = id(n) LET b = a RETURN 0 < b",
        "MATCH (n) WITH DISTINCT id(n) AS a WHERE id(n) = 1 RETURN a",
        "CALL () { MATCH (n) RETURN id(n) AS a UNION MATCH (n) RETURN id(n) AS a } RETURN a = 1",
    ],
)
async def test_comparing_the_cid_with_a_number_is_an_error(cluster, statement):
    with pytest.raises(CypherError, match="cannot be compared with a number"):
        await rows(cluster, statement, integer_ids=False)


async def test_a_transaction_finds_what_it_created_and_not_what_it_deleted(cluster):
    transaction = cluster.begin_cypher(integer_ids=True)
    create = "MATCH (a:A {i: 1}) CREATE (n:New)-[r:N]->(a) RETURN id(n), id(r)"
    ((node, relationship),) = (await transaction.run(create)).rows
    ids = {"n": node, "r": relationship}
    find = "MATCH (n) WHERE id(n) = $n WITH n MATCH ()-[r]->() WHERE id(r) = $r RETURN type(r)"
    assert (await transaction.run(find, ids)).rows == [["N"]]
    await transaction.commit()
    assert await rows(cluster, find, **ids) == [["N"]]
    transaction = cluster.begin_cypher(integer_ids=True)
    await transaction.run("MATCH (n) WHERE id(n) = $n DETACH DELETE n", ids)
    assert (await transaction.run("MATCH (n) WHERE id(n) = $n RETURN n", ids)).rows == []
    await transaction.commit()
    assert await rows(cluster, "MATCH ()-[r]->() WHERE id(r) = $r RETURN r", **ids) == []


@pytest.mark.parametrize("exists", [False, True], ids=["absent", "present"])
@pytest.mark.usefixtures("brief_locks")
async def test_a_lookup_is_validated_at_commit(cluster, exists):
    other = cluster.begin_cypher(integer_ids=True)
    ((number,),) = (await other.run("CREATE (n:Late) RETURN id(n)")).rows
    if exists:
        await other.commit()
        other = cluster.begin_cypher()
        await other.run("MATCH (n:Late) DELETE n")
    reader = cluster.begin_cypher(integer_ids=True)
    count = await reader.run("MATCH (n) WHERE id(n) = $id RETURN count(n)", {"id": number})
    assert count.rows == [[int(exists)]]
    await reader.run("CREATE (:Decision)")
    await other.commit()
    with pytest.raises(Conflict):
        await reader.commit()
