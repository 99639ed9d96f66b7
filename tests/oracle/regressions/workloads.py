"""Corpus: statements and JSON batches of a size at which their CPU time can be compared."""

from __future__ import annotations

import random
from collections.abc import Callable, Iterator
from itertools import cycle, product
from typing import Final, NamedTuple

from tests.oracle.cases import Case, Graph, Statement
from tests.oracle.regressions import overwrites, repeated_keys
from tests.oracle.regressions.contexts import without_plugin
from tests.oracle.schedules import Batch
from tests.oracle.templates import chosen, lines

__all__ = ["Workload", "workloads"]

_ITEMS: Final = 200
_CHAIN: Final = Graph(
    (
        f"UNWIND range(0, {_ITEMS}) AS id CREATE (n:Item {{id: id, code: id, state: 'new'}}) "
        f"WITH collect(n) AS items UNWIND range(1, {_ITEMS}) AS id "
        "WITH items[id - 1] AS a, items[id] AS b CREATE (a)-[:NEXT]->(b)",
    ),
    tuple(
        f"CREATE CONSTRAINT item_{key} FOR (n:Item) REQUIRE n.{key} IS UNIQUE"
        for key in ("id", "code")
    ),
)
_MESH: Final = _CHAIN._replace(
    data=(
        *_CHAIN.data,
        "MATCH (a:Item) UNWIND [3, 7] AS step "
        f"MATCH (b:Item {{id: (a.id * step + 2) % {_ITEMS}}}) CREATE (a)-[:NEXT]->(b)",
    )
)
_TRAVERSALS: Final = lines("""
    MATCH (a:Item {id: 0})-[:NEXT*1..8]->(b) WITH «a¦b AS a», count(*) AS n SET a.f = 1 SET a.f = n
    MATCH (a:Item)-->()-->(b) «RETURN a.id, count(DISTINCT b)¦SET a.f = 1 SET b.f = 2»
    MATCH p = (:Item {id: 0})-[*1..7]->(b) RETURN «b.id, count(*)¦max(length(p))¦count(DISTINCT b)»
    MATCH (a:Item) RETURN a.id, «COUNT { (a)-[*3]->() }¦[(a)-->()-->(b) | b.id]» ORDER BY a.id
""")


class Workload(NamedTuple):
    action: Statement | Batch
    graph: Graph
    topic: str


def _item(**key: int) -> dict:
    return {"label": "Item", "key": key}


def _edge(operation: str, source: int, target: int) -> dict:
    ends = {"source_cid": _item(id=source), "target_cid": _item(id=target)}
    return {"op": operation, "label": "NEXT", **ends}


def _merge(item: dict, **properties: int) -> dict:
    return {"op": "merge_node", **item, "properties": properties}


_OPERATIONS: Final[dict[str, Callable[[int, int], dict]]] = {
    "merge of an existing edge": lambda key, _: _edge("merge_edge", key, key + 1),
    "merge that breaks a constraint": lambda key, _: _merge(_item(code=-1 - key), id=key),
    "merge of a new node": lambda key, _: _merge(_item(id=-1 - key)),
    "merge that changes a node": lambda key, row: _merge(_item(id=key), row=row),
    "merge of a parent's edge": lambda key, row: _edge("merge_edge", key, row),
    "creation of a parent's edge": lambda key, row: _edge("create_edge", key, row),
}
"""Each takes a key, which rows may share, and the number of its row."""
_KEY_COUNTS: Final = {"one key": 1, "a few keys": 5, "distinct keys": _ITEMS}


def workloads(chance: random.Random) -> Iterator[Workload]:
    batches = _batches(chance)
    sources = (
        batches,
        _statements(overwrites.cases(chance), _CHAIN),
        _traversals(chance),
        batches,
        _statements(repeated_keys.cases(chance, _ITEMS)),
    )
    return map(next, cycle(sources))


def _batches(chance: random.Random) -> Iterator[Workload]:
    for keys, kind in cycle(product(_KEY_COUNTS, _OPERATIONS)):
        chosen_keys = cycle(chance.sample(range(_ITEMS), _KEY_COUNTS[keys]))
        operations = [*map(_OPERATIONS[kind], chosen_keys, range(_ITEMS))]
        yield Workload(Batch(operations), _CHAIN, f"JSON batch, {kind}, {keys}")


def _statements(cases: Iterator[Case], graph: Graph | None = None) -> Iterator[Workload]:
    """The server's clock does not count a plugin's worker process, so APOC takes its place."""
    for case in map(without_plugin, cases):
        yield Workload(case.statements[0], graph or case.graph, case.topic)


def _traversals(chance: random.Random) -> Iterator[Workload]:
    for template in cycle(_TRAVERSALS):
        yield Workload(Statement(chosen(chance, template)), _MESH, "a traversal")
