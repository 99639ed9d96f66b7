"""Fuzzes Cypher: no statement causes an internal error, and no plan changes a result."""

import random
from collections import Counter
from typing import Any, Final

import httpx
import pytest

from cluster_core.cluster import KotobaCluster
from tests.fuzz.matching import Graph, Row, graph_by_chance, match_by_chance, rank_of
from tests.fuzz.runs import fuzz, serving
from tests.fuzz.statements import PARAMETERS, garbled, statement

STATEMENTS: Final = 20
"""Statements per graph."""


async def _fill(cluster: KotobaCluster, graph: Graph) -> None:
    for text in ("MATCH (n) CALL (n) { DETACH DELETE n } IN TRANSACTIONS", graph.creation()):
        await cluster.execute_cypher(text, timeout_ms=15_000)


@pytest.mark.slow
async def test_any_statement_is_answered_or_refused() -> None:
    async with (
        serving(keys=False) as (cluster, address),
        httpx.AsyncClient(trust_env=False) as client,
    ):
        await cluster.declare_index("A", "k")
        await cluster.declare_index("U", "k", unique=True)

        async def run(chance: random.Random) -> None:
            await _fill(cluster, graph_by_chance(chance))
            for _ in range(STATEMENTS):
                text = statement(chance, cypher_25=True)
                text = garbled(chance, text) if chance.random() < 0.2 else text
                body = {"statement": text, "parameters": PARAMETERS, "timeout_ms": 500}
                answer = await client.post(f"http://{address}/v1/cypher", json=body, timeout=15)
                assert answer.status_code != 500, (text, answer.text)
                assert answer.json().keys() & {"rows", "code"}, (text, answer.text)

        await fuzz(run, cases=8)


def _question(chance: random.Random, graph: Graph) -> tuple[str, list[tuple[Any, ...]]]:
    """Return a read-only statement and its expected rows, in any order."""
    if chance.random() < 0.1:
        return _about_shortest_paths(chance, graph)
    rows: list[Row] = [{}]
    text, names = "", list[str]()
    for _ in range(chance.choice((1, 1, 2))):
        match = match_by_chance(chance, names)
        text, names = f"{text}{match.text()} ", match.names
        rows = [after for row in rows for after in match.rows(graph, row)]
    one = chance.choice(names)
    numbers = [getattr(row[one], "i", None) for row in rows]
    ordered = sorted(numbers, key=lambda i: (i is None, i))
    ranks = {
        (rank_of(getattr(row[one], "k", None)), i) for row, i in zip(rows, numbers, strict=True)
    }
    by_value = sorted(
        numbers, key=lambda i: next((rank, i is None, i) for rank, own in ranks if own == i)
    )
    whole = [tuple(getattr(row[name], "i", None) for name in names) for row in rows]
    endings: list[tuple[str, list[tuple[Any, ...]]]] = [
        (", ".join(f"{name}.i" for name in names), whole),
        ("count(*)", [(len(rows),)]),
        (f"count({one})", [(len(rows) - numbers.count(None),)]),
        (f"count(DISTINCT {one})", [(len(set(numbers) - {None}),)]),
        (f"DISTINCT {one}.i", [(i,) for i in set(numbers)]),
        (f"{one}.i, count(*)", [*Counter(numbers).items()]),
        (f"{one}.i ORDER BY {one}.i SKIP 1 LIMIT 2", [(i,) for i in ordered[1:3]]),
        (f"{one}.i ORDER BY {one}.i DESC LIMIT 2", [(i,) for i in ordered[::-1][:2]]),
        (f"{one}.i ORDER BY {one}.k, {one}.i LIMIT 2", [(i,) for i in by_value[:2]]),
        (f"{one}.i ORDER BY {one}.k DESC, {one}.i DESC LIMIT 1", [(i,) for i in by_value[-1:]]),
    ]
    ending, answer = chance.choice(endings)
    return f"{text}RETURN {ending}", answer


def _about_shortest_paths(chance: random.Random, graph: Graph) -> tuple[str, list[tuple[Any, ...]]]:
    arrow, label = chance.choice(("-[%s]->", "<-[%s]-", "-[%s]-")), chance.choice(("", "R"))
    paths, name = graph.shortest(arrow, label), chance.choice(("shortestPath", "allShortestPaths"))
    pattern = f"(a){arrow % (f':{label}*' if label else '*')}(b)"
    text = f"MATCH (a), (b) WHERE a <> b MATCH p = {name}({pattern}) RETURN a.i, b.i, length(p)"
    return text, [*(set(paths) if name == "shortestPath" else paths)]


@pytest.mark.slow
async def test_pattern_matching_agrees_with_brute_force() -> None:
    """Match stored data, where indexes and the optimizer apply, and a statement's own writes."""
    async with serving(keys=False) as (cluster, _):
        for label, name in (("A", "k"), ("R", "k"), ("B", "i")):
            await cluster.declare_index(label, name)

        async def run(chance: random.Random) -> None:
            graph = graph_by_chance(chance)
            await _fill(cluster, graph)
            for _ in range(STATEMENTS):
                before = ""
                if chance.random() < 0.1:
                    graph = graph_by_chance(chance)
                    emptied = "MATCH (n) DETACH DELETE n WITH count(*) AS _"
                    before = f"{emptied} {graph.creation()} WITH 1 AS _ "
                text, rows = _question(chance, graph)
                result = await cluster.execute_cypher(before + text, timeout_ms=15_000)
                assert Counter(map(tuple, result.rows)) == Counter(rows), (
                    graph.creation(),
                    before,
                    text,
                )

        await fuzz(run, cases=15)
