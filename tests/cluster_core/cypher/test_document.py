"""Tests that the examples of Cypher in the manual return the results shown there."""

from __future__ import annotations

import json
import re

import pytest

from cluster_core.common.config import ClusterConfig
from tests.cluster_core.cypher.town import rows_of
from tests.cluster_core.single_node import single_node
from tests.documents import ROOT, blocks_of


@pytest.mark.parametrize(
    "page",
    [
        "start/data-model.md",
        "operate/privileges.md",
        "operate/read-privileges.md",
        "operate/write-privileges.md",
        "use/administration.md",
        "use/algorithms.md",
        "use/cypher.md",
        "use/gds.md",
        "use/indexes.md",
        "use/procedures.md",
        "use/search.md",
    ],
)
async def test_the_examples_return_the_documented_results(page: str) -> None:
    text = "".join(blocks_of(ROOT / "docs" / page, "cypher"))
    examples = re.findall(r"(.+?);\n((?://[^\n]*\n)*)", text, re.DOTALL)
    assert len(examples) == text.count(";\n") > 0
    async with single_node(ClusterConfig(partition_count=4)) as node:
        for statement, shown in examples:
            rows = [json.loads(f"[{line.removeprefix('//')}]") for line in shown.splitlines()]
            assert await rows_of(node, statement) == rows, statement
