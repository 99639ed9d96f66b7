"""Tests of how often the first use of properties decodes a record."""

from cluster_core.columns.reads import decoding
from cluster_core.columns.tables import external_sort, payload_scan, table
from cluster_core.columns.tables.payload_scan import PayloadScan
from cluster_core.common.config import ClusterConfig
from cluster_core.coordinator.derived.column_cache import ColumnCache
from tests.cluster_core.cypher.town import rows_of
from tests.cluster_core.single_node import single_node
from tests.simulation.harness.eager_cache import eager_cache


async def test_absent_and_rare_properties_share_one_pass(monkeypatch):
    decoded, properties = [], decoding.decoded_runs

    def recorded(table, rows, *rest):
        decoded.extend(rows.tolist())
        return properties(table, rows, *rest)

    monkeypatch.setattr(decoding, "decoded_runs", recorded)
    with eager_cache(patience_s=30):
        async with single_node(ClusterConfig(partition_count=1)) as node:
            await rows_of(node, "UNWIND range(0, 39) AS i CREATE (:A {i: i, rare: [1, 2][i]})")
            statement = "MATCH (n:A) WHERE n.a OR n.b = 1 OR n.c > 2 OR n.rare = 2 RETURN n.i, n.d"
            assert await rows_of(node, statement) == [[1, None]]
    assert sorted(decoded) == list(range(1, 41))


async def test_scanned_and_decoded_rows_give_the_answers_of_the_store(monkeypatch):
    monkeypatch.setattr(table, "_SCANNED_ROWS_MIN", 2)
    monkeypatch.setattr(payload_scan, "LOCKSTEP_ROWS_MIN", 2)
    scans, read = [], PayloadScan.read
    monkeypatch.setattr(PayloadScan, "read", lambda *it: scans.append(it) or read(*it))
    values = "[1, -2.5, 'x', true, null, date('2020-01-02'), [1, 2], 'é' + i, -i][i % 9]"
    reads = [
        "MATCH (n:A) RETURN n.i, n.v, n.later, n.none, keys(n) ORDER BY n.i",
        "MATCH ()-[r]->() RETURN r.i, r.v, keys(r) ORDER BY r.i",
        "CALL db.schema.nodeTypeProperties()",
        "CALL db.schema.relTypeProperties()",
    ]
    async with single_node(ClusterConfig(partition_count=1)) as node:
        row = f"{{i: i, v: {values}}}"
        await rows_of(node, f"UNWIND range(0, 59) AS i CREATE (n:A {row})-[:R {row}]->(n)")
        await rows_of(node, "MATCH (n:A) WHERE n.i > 40 SET n.later = n.i")
        with monkeypatch.context() as patch:
            patch.setattr(ColumnCache, "is_enabled", False)
            stored = [await rows_of(node, text) for text in reads]
        with eager_cache(patience_s=30), monkeypatch.context() as patch:
            patch.setattr(external_sort, "BLOCK_BYTES", 1_000)
            assert repr([await rows_of(node, text) for text in reads]) == repr(stored)
    assert len(scans) > 1
