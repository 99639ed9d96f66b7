"""Tests that the full-text guide's examples run, and that the reference lists every analyzer."""

import re

from cluster_core.common.config import ClusterConfig
from tests.cluster_core.single_node import single_node
from tests.documents import ROOT

TEXT = (ROOT / "docs/use/full-text.md").read_text()
REFERENCE = (ROOT / "docs/reference/search.md").read_text()
SEARCH = "CALL db.index.fulltext.queryNodes('books', $query) YIELD score RETURN count(*)"


def first_column(heading, text=TEXT):
    section = text.partition(f"## {heading}\n")[2].partition("\n## ")[0]
    return re.findall(r"`([^`]+)`", "".join(re.findall(r"(?m)^\| ([^|]+) \|", section)))


async def test_every_query_of_the_table_finds_books():
    *statements, _ = re.findall(r"(?s)```cypher\n(.*?)```", TEXT)[0].split(";\n")
    async with single_node(ClusterConfig(partition_count=1)) as node:
        for statement in statements:
            await node.execute_cypher(statement)
        assert len(first_column("Query syntax")) > 20
        for query in first_column("Query syntax"):
            assert (await node.execute_cypher(SEARCH, {"query": query})).rows[0][0], query


async def test_the_documented_analyzers_are_the_available_ones():
    async with single_node(ClusterConfig(partition_count=1)) as node:
        result = await node.execute_cypher("CALL db.index.fulltext.listAvailableAnalyzers()")
    stop_words = {name: words for name, _, words in result.rows}
    assert list(stop_words) == sorted(first_column("Analyzers", REFERENCE))
    assert "the" in stop_words["english"]
    assert not stop_words["standard-no-stop-words"]
