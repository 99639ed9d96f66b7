"""APOC's hashes, aggregates and node functions, against the answers in ``apoc_answers.txt``."""

import re
from pathlib import Path

import pytest
import pytest_asyncio

from cluster_core.common.config import ClusterConfig, LimitConfig
from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.values import NotLoaded
from cluster_core.errors import InvalidRequest, TooLarge
from tests.cluster_core.cypher.town import STORAGES, rows_of, value_of
from tests.cluster_core.single_node import single_node
from tests.tck.notation import canonical

pytestmark = [pytest.mark.asyncio(loop_scope="module"), pytest.mark.slow]

GRAPH = """CREATE (a:N:A {n: 'a', l: [1, 2], f: 0.5}), (b:N {n: 'b'}), (c:N {n: 'c'}),
    (z:N {n: 'z'}), (a)-[:R {w: 1}]->(b), (a)-[:R {w: 2}]->(c), (b)-[:S {w: 3}]->(c),
    (c)-[:S {w: 4}]->(a), (a)-[:L {w: 5}]->(a)"""
NAMED = "MATCH p = (a:A)-[r:R {w: 1}]->(b)-[s:S]->(c), (z:N {n: 'z'})"


def statement_of(case):
    """A case is a call, an aggregate ``OVER`` a list, or clauses. It may use the names of NAMED."""
    call, _, values = case.partition(" OVER ")
    text = f"RETURN apoc.{call}" if case[0].islower() else case
    text = f"UNWIND {values} AS x {text}" if values else text
    return f"{NAMED} {text}" if re.search(r"\b[abczprs]\b", re.sub("'.*?'", "", text)) else text


async def answer_of(server, case):
    try:
        return canonical(await value_of(server, statement_of(case), bytes=b"\x01\xff"))
    except CypherError, InvalidRequest:
        return "error"


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def server():
    limits = LimitConfig(cypher_memory_bytes_max=1 << 20)
    async with single_node(ClusterConfig(partition_count=2, limits=limits)) as node:
        await rows_of(node, GRAPH)
        yield node


async def test_the_answers_are_the_recorded_ones(server):
    lines = Path(__file__).with_name("apoc_answers.txt").read_text("utf-8").splitlines()
    expected = dict(line.split(" => ") for line in lines if line and not line.startswith("#"))
    assert {case: await answer_of(server, case) for case in expected} == expected


@pytest.mark.parametrize("function", ["hashing.fingerprint", "convert.toJson"])
async def test_the_elements_of_a_list_are_loaded_together(server, function, monkeypatch):
    await rows_of(server, "UNWIND range(1, 30) AS i CREATE (:Pair {i: i})-[:PAIR]->({i: i})")
    retries, create = [], NotLoaded.__init__
    monkeypatch.setattr(NotLoaded, "__init__", lambda *given: retries.append(create(*given)))
    await rows_of(server, f"MATCH (:Pair)-[r]->() RETURN apoc.{function}(collect(r))")
    assert 0 < len(retries) <= 3


@pytest.mark.parametrize(
    ("arguments", "covered"),
    [
        ("a", "{}"),
        ("r, {strategy: 'EAGER'}", "r"),
        ("a, {allNodesDisallowList: ['l', 'f']}", "{n: 'a'}"),
        ("a, {nodeAllowMap: {A: ['f']}}", "['A', {f: 0.5}]"),
        ("r, {allRelsAllowList: ['w']}", "{w: 1}"),
    ],
)
async def test_options_select_what_a_fingerprint_covers(server, arguments, covered):
    equality = f"hashing.fingerprinting({arguments}) = apoc.hashing.fingerprint({covered})"
    assert await value_of(server, statement_of(equality)) is True


async def test_positions_count_across_batches(server):
    calls = ["nth(i, 700)", "nth(i, -2)", "last(i)", "slice(i, 499, 3)", "slice(i, -2, 3)"]
    selected = ", ".join(f"apoc.agg.{call}" for call in calls)
    statement = f"UNWIND range(0, 1500) AS i RETURN i % 2 AS odd, {selected} ORDER BY odd"
    assert await rows_of(server, statement) == [
        [0, 1400, None, 1500, [998, 1000, 1002], [0]],
        [1, 1401, None, 1499, [999, 1001, 1003], [1]],
    ]


async def test_only_the_retained_values_count_as_memory(server):
    rows = "UNWIND range(1, 8000) AS i WITH i, $text + i AS text RETURN size(apoc.agg."
    for call in ("last(text)", "slice(text, 0, 104)", "maxItems(text, i).items[0]"):
        assert await value_of(server, f"{rows}{call})", text="x" * 100) == 104
    for call in ("slice(text)", "maxItems(text, 1).items"):
        with pytest.raises(TooLarge, match="memory"):
            await value_of(server, f"{rows}{call})", text="x" * 100)


@pytest.mark.parametrize(
    "case",
    [
        "agg.median(x) OVER range(1, 100000)",
        "text.random(1000000000)",
        "text.fuzzyMatch(apoc.text.repeat('a', 50000), apoc.text.repeat('b', 50000))",
        "text.jaroWinklerDistance(apoc.text.repeat('a', 300000), apoc.text.repeat('b', 300000))",
    ],
)
async def test_excessive_work_is_refused(server, case):
    with pytest.raises(TooLarge):
        await answer_of(server, case)


@pytest.mark.parametrize("storage", STORAGES)
@pytest.mark.full
async def test_results_equal_those_of_plain_cypher_on_many_rows(storage, patient_statements):
    async with single_node(ClusterConfig(partition_count=2, storage=STORAGES[storage])) as node:
        spokes = "UNWIND range(1, 1200) AS i CREATE (h)-[:R]->(:V {i: i, g: i % 3})"
        await rows_of(node, f"CREATE (h:Hub) WITH h {spokes}")
        for form, call, plain in [
            ("MATCH (v:V) RETURN v.g, {}", "agg.median(v.i)", "percentileCont(v.i, 0.5)"),
            ("MATCH (v:V) RETURN v.g, {}", "agg.percentiles(v.i)[2]", "percentileDisc(v.i, 0.9)"),
            ("MATCH (v:V) RETURN v.g, {}", "agg.maxItems(v, v.i).items[0].i", "max(v.i)"),
            ("MATCH (v:V) RETURN v.g, {}", "agg.first(v.g)", "min(v.g)"),
            ("MATCH (v:V) WITH v ORDER BY v.i RETURN v.g, {}", "agg.last(v).i", "max(v.i)"),
            ("MATCH ()-[r]->() RETURN size({})", "agg.graph(r).relationships", "collect(r)"),
            (
                "UNWIND [1, 7] AS g CALL (g) {{ MATCH (v:V {{g: g}}) RETURN {} AS m }} RETURN g, m",
                "agg.statistics(v.i).max",
                "max(v.i)",
            ),
            ("MATCH (v) WHERE v:Hub OR v.i < 9 RETURN {}", "node.degree(v)", "COUNT { (v)--() }"),
        ]:
            found = await rows_of(node, form.format(f"apoc.{call}"))
            assert sorted(found) == sorted(await rows_of(node, form.format(plain))), call
