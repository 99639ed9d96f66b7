"""Tests that ``ANY SHORTEST`` and ``ALL SHORTEST`` select paths before ``WHERE`` filters them."""

from collections import Counter, defaultdict

import pytest
import pytest_asyncio

from cluster_core.common.config import ClusterConfig
from tests.cluster_core.cypher.town import rows_of
from tests.cluster_core.single_node import single_node

pytestmark = pytest.mark.asyncio(loop_scope="module")


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def node():
    """A triangle with one doubled side, and a tail that ends in a self-loop."""
    async with single_node(ClusterConfig(partition_count=4)) as node:
        await node.execute_cypher(
            """CREATE (a:W {i: 1})-[:T {w: 1}]->(b:W {i: 2})-[:T {w: 1}]->(c:W {i: 3}),
            (b)-[:T {w: 9}]->(c)-[:T {w: 1}]->(a),
            (c)-[:T {w: 1}]->(:W {i: 4})-[:T {w: 9}]->(e:W {i: 5})-[:T {w: 1}]->(e)"""
        )
        yield node


@pytest.mark.parametrize("end", ["a", "b"])
@pytest.mark.parametrize(
    "arrow",
    [
        "-[r]->+",
        "<-[r]-{1,2}",
        "-[r]-+",
        "-[r]-*",
        "-[r]-{3,}",
        "-[r {w: 1}]-+",
        "-[r]->{0}",
        "-[r]->",
        "-[r {w: 9}]-",
    ],
)
async def test_a_selector_keeps_the_shortest_paths_between_each_pair(node, arrow, end):
    pattern = f"(a){arrow}({end}) RETURN [a.i, {end}.i], length(p), p, valueType(r)"
    by_ends = defaultdict(list)
    for ends, *row in await rows_of(node, f"MATCH p = {pattern}"):
        by_ends[tuple(ends)].append(tuple(row))
    shortest = Counter(
        row for rows in by_ends.values() for row in rows if row[0] == min(it[0] for it in rows)
    )

    found = await rows_of(node, f"MATCH p = ALL SHORTEST {pattern}")
    assert Counter(tuple(row[1:]) for row in found) == shortest
    found = await rows_of(node, f"MATCH p = ANY SHORTEST {pattern}")
    assert sorted(tuple(row[0]) for row in found) == sorted(by_ends)
    assert all(tuple(row[1:]) in shortest for row in found)


@pytest.mark.parametrize(
    "condition",
    [
        "length(p) = 2",
        "size(r) > 1",
        "all(x IN r WHERE x.w = 1) AND any(n IN nodes(p) WHERE n.i = 3)",
        "none(x IN relationships(p) WHERE x = direct)",
        "EXISTS { MATCH (n {i: 3}) WHERE n IN nodes(p) }",
    ],
)
async def test_where_filters_after_a_selector_but_guides_shortest_path(node, condition):
    async def lengths(pattern):
        ends = "MATCH (a {i: 1})-[direct]->(b {i: 2})"
        return await rows_of(node, f"{ends} MATCH p = {pattern} WHERE {condition} RETURN length(p)")

    for selector in ("SHORTEST 1", "ANY SHORTEST", "ALL SHORTEST"):
        assert await lengths(f"{selector} (a)-[r]-+(b)") == []
    assert await lengths("shortestPath((a)-[r*]-(b))") == [[2]]


async def test_shortest_path_finds_no_cycle(node):
    assert await rows_of(node, "MATCH p = shortestPath((a {i: 1})-[*]->(a)) RETURN p") == []
