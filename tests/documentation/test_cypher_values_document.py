"""Tests that the manual lists every function and procedure, and that its examples hold."""

import re
from typing import Final

from cluster_core.common.config import ClusterConfig
from cluster_core.cypher.functions import AGGREGATES, FUNCTIONS
from cluster_core.cypher.procedures import GRAPH_FUNCTIONS, PROCEDURES
from cluster_core.cypher.procedures.registry import ALL_AGGREGATES
from tests.cluster_core.single_node import single_node
from tests.documents import ROOT
from tests.tck.notation import canonical, read

TEXT: Final = (ROOT / "docs/use/cypher-functions.md").read_text()
PROCEDURES_TEXT: Final = (ROOT / "docs/reference/procedures.md").read_text()


def test_every_function_is_documented() -> None:
    named = set(re.findall(r"([\w.]+)\(", TEXT))
    for each in (*FUNCTIONS.values(), *AGGREGATES.values()):
        if not each.name.startswith(("apoc.", "gds.")):
            assert {each.name, f".{each.name.rpartition('.')[2]}"} & named, each.name


def test_all_of_gds_is_documented() -> None:
    """Every part of a name occurs as a word."""
    _, reference = (
        (ROOT / "docs/reference/algorithms.md").read_text().split("## Projections in GDS")
    )
    words = set(re.findall(r"\w+", (ROOT / "docs/use/gds.md").read_text() + reference))
    for each in (*PROCEDURES.values(), *FUNCTIONS.values(), *GRAPH_FUNCTIONS.values()):
        if each.name.startswith("gds."):
            assert words.issuperset(each.name.split(".")), each.name


def test_all_of_apoc_is_documented() -> None:
    """A name stands in full, or without its namespace in the row or item of that namespace."""
    entries = re.split(r"\n(?=[-|\n])", PROCEDURES_TEXT)
    functions = FUNCTIONS | GRAPH_FUNCTIONS | ALL_AGGREGATES
    for name in (*PROCEDURES, *(each.name for each in functions.values())):
        space, _, own = name.removesuffix(".eager").rpartition(".")
        if name.startswith("apoc."):
            assert any(space in it and re.search(rf"\b{own}\b", it) for it in entries), name


async def test_the_examples_return_the_documented_values() -> None:
    examples = re.findall(r"^\| `([^`]+)` \| `([^`]+)` \|$", TEXT + PROCEDURES_TEXT, re.MULTILINE)
    assert len(examples) > 20
    async with single_node(ClusterConfig(partition_count=1)) as node:
        for expression, shown in examples:
            result = await node.execute_cypher(f"RETURN {expression}")
            assert canonical(result.rows[0][0]) == canonical(read(shown)), expression
