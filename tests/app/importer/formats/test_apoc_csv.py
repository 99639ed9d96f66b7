"""Tests that the CSV of ``apoc.export`` reads back."""

import pytest

from cluster_core.common.config import ClusterConfig
from tests.app.importer.formats.reading import properties
from tests.cluster_core.cypher.town import rows_of, value_of
from tests.cluster_core.single_node import single_node

TEXTS = ["+1 555", "@bob", "=A1", "'=A1", "''-", "'tis", " -x", "\tx", "\nx", 'a\\"b', "C:\\"]


async def require_round_trip(tmp_path, values, config):
    async with single_node(ClusterConfig(partition_count=1)) as server:
        await rows_of(server, "CREATE (a)-[r:R]->(a) SET a = $values, r = $values", values=values)
        call = "CALL apoc.export.csv.all(null, $config) YIELD data RETURN data"
        (path := tmp_path / "all.csv").write_text(
            await value_of(server, call, config={"stream": True, **config})
        )
    assert properties(path) == [values, values]


@pytest.mark.parametrize("config", [{}, {"escapeFormulas": True}])
async def test_text_that_looks_like_a_formula_reads_back(tmp_path, config):
    values = {f"@{place}": text for place, text in enumerate(TEXTS)}
    await require_round_trip(tmp_path, values, config)


async def test_numbers_read_back_from_a_typed_header(tmp_path):
    await require_round_trip(tmp_path, {"i": 2**62, "f": 0.1, "s": "1"}, {"useTypes": True})


def test_an_export_of_neo4j_keeps_its_apostrophes(tmp_path):
    (path := tmp_path / "all.csv").write_text("_id,_labels,n,_start,_end,_type\n7,:A,'=A1,,,\n")
    assert properties(path) == [{"n": "'=A1"}]
