"""Corpus: statements and JSON batches of a size at which their CPU time can be compared."""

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

_SIZES: Final = (200, 2_000)
"""Each workload runs at both, since a cost of rows times nodes hides at the first."""
_CONSTRAINTS: Final = tuple(
    f"CREATE CONSTRAINT item_{key} FOR (n:Item) REQUIRE n.{key} IS UNIQUE" for key in ("id", "code")
)
_TRAVERSALS: Final = lines("""
    MATCH (a:Item {id: 0})-[:NEXT*1..8]->(b) WITH «a¦b AS a», count(*) AS n SET a.f = 1 SET a.f = n
    MATCH (a:Item)-->()-->(b) «RETURN a.id, count(DISTINCT b)¦SET a.f = 1 SET b.f = 2»
    MATCH p = (:Item {id: 0})-[*1..7]->(b) RETURN «b.id, count(*)¦max(length(p))¦count(DISTINCT b)»
    MATCH (a:Item) RETURN a.id, «COUNT { (a)-[*3]->() }¦[(a)-->()-->(b) | b.id]» ORDER BY a.id
""")
_LOADERS: Final = lines("""
    CALL apoc.merge.node(['Item'], {id: row.id}, {name: row.name, parent: row.parent}) YIELD node
    CALL apoc.create.node([row.label], {id: row.id, name: row.name, parent: row.parent}) YIELD node
    CALL apoc.do.when(true, 'CREATE (n:Other {parent: $row.parent}) RETURN n', '', {row: row})
    … YIELD value WITH row, value.n AS node
""")
_JOINS: Final = lines("""
    MATCH (p:Item) WHERE toLower(p.name) = toLower(row.parent) MERGE (node)-[:CHILD_OF]->(p)
    OPTIONAL MATCH (p:Item) WHERE toLower(p.name) = row.parent RETURN count(p)
    MATCH (p:Item) WHERE p.name IN [row.parent, row.name] CREATE (node)-[:CHILD_OF]->(p)
    «MATCH¦MERGE» (p:Item {name: row.parent}) MERGE (node)-[:CHILD_OF]->(p)
    «MATCH¦MERGE» (p:Item {name: node.parent}) MERGE (node)-[:CHILD_OF]->(p)
""")
_NODES_PER_ROW: Final = 10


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
_KEY_COUNTS: Final = {"one key": 1, "a few keys": 5, "distinct keys": _SIZES[-1]}


def workloads(chance: random.Random) -> Iterator[Workload]:
    """Yield each workload at one size after the other."""
    seed = chance.random()
    for sized in zip(*(_of_size(random.Random(seed), size) for size in _SIZES), strict=True):
        for size, workload in zip(_SIZES, sized, strict=True):
            yield workload._replace(topic=f"{workload.topic}, {size} items")


def _of_size(chance: random.Random, size: int) -> Iterator[Workload]:
    """Each source has its own generator, so that the sizes get the same kinds of statement."""
    own = [random.Random(chance.random()) for _ in range(5)]
    batches = _batches(own[0], size)
    sources = (
        batches,
        _statements(overwrites.cases(own[1]), _chain(size)),
        _traversals(own[2], size),
        _loaders(own[3], size),
        batches,
        _statements(repeated_keys.cases(own[4], size)),
    )
    return map(next, cycle(sources))


def _chain(size: int, *more: str) -> Graph:
    items = (
        f"UNWIND range(0, {size}) AS id CREATE (n:Item {{id: id, code: id, state: 'new'}}) "
        f"WITH collect(n) AS items UNWIND range(1, {size}) AS id "
        "WITH items[id - 1] AS a, items[id] AS b CREATE (a)-[:NEXT]->(b)"
    )
    return Graph((items, *more), _CONSTRAINTS)


def _batches(chance: random.Random, size: int) -> Iterator[Workload]:
    for keys, kind in cycle(product(_KEY_COUNTS, _OPERATIONS)):
        chosen_keys = cycle(chance.sample(range(size), min(size, _KEY_COUNTS[keys])))
        operations = [*map(_OPERATIONS[kind], chosen_keys, range(size))]
        yield Workload(Batch(operations), _chain(size), f"JSON batch, {kind}, {keys}")


def _statements(cases: Iterator[Case], graph: Graph | None = None) -> Iterator[Workload]:
    """The server's clock does not count a plugin's worker process, so APOC takes its place."""
    for case in map(without_plugin, cases):
        yield Workload(case.statements[0], graph or case.graph, case.topic)


def _traversals(chance: random.Random, size: int) -> Iterator[Workload]:
    mesh = _chain(
        size,
        "MATCH (a:Item) UNWIND [3, 7] AS step "
        f"MATCH (b:Item {{id: (a.id * step + 2) % {size}}}) CREATE (a)-[:NEXT]->(b)",
    )
    for template in cycle(_TRAVERSALS):
        yield Workload(Statement(chosen(chance, template)), mesh, "a traversal")


def _loaders(chance: random.Random, size: int) -> Iterator[Workload]:
    """Each row calls a procedure, and then finds its parent by a property without an index."""
    items = f"UNWIND range(0, {2 * size}) AS id CREATE (:Item {{id: id, name: 'item' + id}})"
    rows = [
        {"id": -1 - at, "label": "Item", "name": f"new{at}", "parent": f"item{7 * at}"}
        for at in range(2 * size // _NODES_PER_ROW)
    ]
    for join in cycle(_JOINS):
        text = chosen(chance, f"UNWIND $rows AS row {chance.choice(_LOADERS)} {join}")
        graph = Graph((items,), _CONSTRAINTS)
        yield Workload(Statement(text, {"rows": rows}), graph, "a join after a procedure")
