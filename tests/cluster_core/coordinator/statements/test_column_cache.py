"""Tests of what the column cache builds, and of when statements wait for it."""

import asyncio

import pytest

from cluster_core.columns import generation
from cluster_core.columns.files import pages
from cluster_core.columns.generation import INDEX_MISSES
from cluster_core.columns.lifecycle import builder
from cluster_core.columns.reads.view import GraphView
from cluster_core.columns.tables.properties import UNDECODED
from cluster_core.common.config import ClusterConfig
from cluster_core.coordinator.derived import cache_builds
from cluster_core.coordinator.derived.column_cache import ColumnCache
from cluster_core.coordinator.statements.execution.store import cache_access
from tests.cluster_core.single_node import single_node

SUM = "MATCH (i:Item) RETURN sum(i.n)"


@pytest.fixture
async def node(monkeypatch):
    monkeypatch.setattr(cache_access, "CACHED_COST_MIN", 0)
    monkeypatch.setattr(cache_access, "PATIENCE_S_MIN", 30)
    async with single_node(ClusterConfig(partition_count=2)) as node:
        yield node


def cache_of(node) -> ColumnCache:
    return node.node.default.statements._context.columns


@pytest.mark.parametrize("slot_bits", [1, builder._SLOT_BITS])
async def test_a_build_tells_apart_many_labels_and_types_with_common_prefixes(
    node, monkeypatch, slot_bits
) -> None:
    monkeypatch.setattr(builder, "_SLOT_BITS", slot_bits)
    names = ["L" * length + end for length in [*range(1, 20), *range(57, 64)] for end in "ab"]
    for name in names:
        await node.execute_cypher(
            f"UNWIND range(1, 3) AS n CREATE (:{name} {{of: $of}})-[:{name} {{of: $of}}]->()",
            {"of": name},
        )
    found = await node.execute_cypher(
        "MATCH (a)-[r]->() RETURN labels(a), a.of, type(r), r.of, count(*) ORDER BY a.of"
    )
    assert found.rows == [[[name], name, name, name, 3] for name in sorted(names)]
    assert (await node.measure()).columns.hits == 1


async def test_repeated_lookups_build_a_value_index_in_the_background(node) -> None:
    await node.execute_cypher("CREATE CONSTRAINT FOR (i:Item) REQUIRE i.n IS UNIQUE")
    await node.execute_cypher("CALL db.awaitIndexes()")
    await node.execute_cypher("UNWIND range(1, 300) AS n CREATE (:Item {n: n})-[:HAS]->({m: -n})")
    lookup = "MATCH (:Item {n: $n})-[:HAS]->(part) RETURN part.m"
    for n in range(1, INDEX_MISSES + 2):
        assert (await node.execute_cypher(lookup, {"n": n})).rows == [[-n]]
        assert n > INDEX_MISSES or (("Item",), "n") not in cache_of(node).latest._derived
    await cache_of(node)._deriving
    assert (("Item",), "n") in cache_of(node).latest._derived
    await node.execute_cypher("MATCH (i:Item {n: 7}) SET i.n = 1000")
    assert (await node.execute_cypher(lookup, {"n": 7})).rows == []
    assert (await node.execute_cypher(lookup, {"n": 1000})).rows == [[-7]]


@pytest.mark.parametrize(("has_room", "undecoded"), [(True, 0), (False, 320 - 20)])
async def test_a_property_that_is_often_decoded_is_finished_in_the_background(
    node, monkeypatch, has_room, undecoded
) -> None:
    monkeypatch.setattr(generation, "DECODED_ROWS_MIN", 100)
    await node.execute_cypher(
        "UNWIND range(1, 32) AS n CREATE (i:Item {n: n}) "
        "FOREACH (m IN range(1, 10) | CREATE (i)-[:HAS]->(:Part {m: n * m}))"
    )

    async def read(n):
        parts = "MATCH (i:Item) WHERE i.n + 0 = $n WITH i LIMIT 1 MATCH (i)-->(p) RETURN sum(p.m)"
        assert (await node.execute_cypher(parts, {"n": n})).rows == [[55 * n]]

    await read(1)
    cache = cache_of(node)
    assert cache.latest.wanted == []
    await read(2)
    cache.latest.file.is_full = not has_room
    await read(2)
    await cache._deriving
    table = cache.latest.vertices
    kind = table.kinds.codes["Part",]
    tags = cache.latest._derived[table, "m"].tags.between(*table.base_range(kind))
    assert (tags == UNDECODED).sum() == undecoded
    await node.execute_cypher("MATCH (:Item {n: 9})-->(p) SET p.m = 2 * p.m")
    total = await node.execute_cypher("MATCH (p:Part) RETURN sum(p.m)")
    assert total.rows == [[55 * (sum(range(33)) + 9)]]


async def test_background_decoding_goes_on_while_its_chunks_are_evicted(node, monkeypatch) -> None:
    monkeypatch.setattr(pages, "CHUNK_BITS", 7)
    await node.execute_cypher("UNWIND range(1, 1200) AS n CREATE (:Item {n: n, m: n})")
    await node.execute_cypher(SUM)
    cached, sizes = cache_of(node).latest, []

    async def evict(work):
        cached.shrink(0)
        sizes.append(view._columns[table, "m"].size_bytes)

    table = cached.vertices
    view = GraphView(cached, cached.watermark, (), evict, None)
    await view.decode_kind(table, table.kinds.codes["Item",], "m")
    assert max(sizes) <= 9 << 7
    assert view._columns[table, "m"].data.between(1, table.base_end).sum() == 600 * 1201


async def test_a_statement_does_not_wait_for_a_build_that_ends_too_late(node, monkeypatch) -> None:
    async def never_built(self, point):
        self.ends += 3600
        await asyncio.Event().wait()

    monkeypatch.setattr(cache_builds.Builds, "_built", never_built)
    await node.execute_cypher("UNWIND range(1, 4) AS n CREATE (:Item {n: n})")
    assert (await node.execute_cypher(SUM, timeout_ms=2_000)).rows == [[10]]  # it starts the build
    async with asyncio.timeout(20):
        assert (await node.execute_cypher(SUM, timeout_ms=60_000)).rows == [[10]]
    assert (await node.measure()).columns.misses == 2


@pytest.mark.parametrize(("read", "sizes"), [("i.n", [10, 80, 110]), ("size(i.v)", [10] * 20)])
async def test_large_records_shorten_only_the_batches_of_statements_that_read_them(
    node, monkeypatch, read, sizes
) -> None:
    monkeypatch.setattr(builder, "_batch_rows", lambda _: 10)
    await node.execute_cypher("UNWIND range(1, 200) AS n CREATE (:Item {n: 40, v: range(1, 40)})")
    batches, gather = [], GraphView.gather
    monkeypatch.setattr(GraphView, "gather", lambda *it: batches.append(len(it[2])) or gather(*it))
    assert (await node.execute_cypher(f"MATCH (i:Item) RETURN sum({read})")).rows == [[8_000]]
    assert batches == sizes


async def test_damage_under_a_stream_changes_no_row(node, monkeypatch) -> None:
    monkeypatch.setattr(builder, "_batch_rows", lambda _: 100)
    monkeypatch.setattr("cluster_core.cypher.runtime.result.PART_BYTES", 200)
    await node.execute_cypher("UNWIND range(1, 600) AS n CREATE (:Item {v: range(n, n + 40)})")
    statement = "MATCH (i:Item) RETURN i.v[0]"
    part = await node.execute_cypher(statement, stream=True)
    assert part.rest is not None
    cached = cache_of(node).latest
    cached.file._file.content.clear()
    cached.shrink(0)
    rows = list(part.rows)
    while part.rest is not None:
        part = await part.rest.next()
        rows += part.rows
    assert cached.file.is_damaged
    assert sorted(rows) == [[n] for n in range(1, 601)]
    assert sorted((await node.execute_cypher(statement)).rows) == sorted(rows)
