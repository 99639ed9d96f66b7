"""Tests that the examples of Cypher in the guides return the results shown there.

Each statement ends with a semicolon, and each comment after it is one row of its result.
"""

import json
import re
from pathlib import Path

import pytest

from cluster_core.common.config import ClusterConfig
from tests.cluster_core.cypher.town import rows_of
from tests.cluster_core.single_node import single_node
from tests.documents import PLAIN_CYPHER_GUIDES, blocks_of

EXAMPLE = re.compile(r"(.+?);\n((?://[^\n]*\n)*)", re.DOTALL)


@pytest.mark.parametrize(
    "page", PLAIN_CYPHER_GUIDES, ids=lambda page: f"{page.parent.name}/{page.name}"
)
async def test_the_examples_return_the_documented_results(page: Path) -> None:
    async with single_node(ClusterConfig(partition_count=4)) as node:
        for block in blocks_of(page, "cypher"):
            assert not EXAMPLE.sub("", block), "a statement lacks its semicolon"
            for statement, shown in EXAMPLE.findall(block):
                rows = [json.loads(f"[{line.removeprefix('//')}]") for line in shown.splitlines()]
                assert await rows_of(node, statement) == rows, statement
