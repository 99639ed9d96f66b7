"""Batched writes: a differential test against row-by-row execution, and counts of their reads.

``KOTOBA_DIFFERENTIAL_SEEDS=100`` runs more seeds.
"""

import os
from contextlib import contextmanager
from random import Random
from unittest.mock import patch

import pytest

from cluster_core.common.config import ClusterConfig, LimitConfig
from cluster_core.coordinator.statements.execution.store import SnapshotStore
from cluster_core.coordinator.statements.writes import write_overlay
from cluster_core.cypher.logical.dependencies import Dependencies
from cluster_core.cypher.planner import queries
from cluster_core.cypher.runtime.context import ExecutionContext
from cluster_core.cypher.runtime.operators import column_writes, expand
from cluster_core.scan import pairs
from cluster_core.scan.scatter_gather import ScatterGather
from tests.cluster_core.cypher.runtime.test_shared_values import spy
from tests.cluster_core.cypher.town import NO_CACHE, rows_of, value_of
from tests.cluster_core.single_node import single_node

SEEDS = int(os.environ.get("KOTOBA_DIFFERENTIAL_SEEDS", "2"))
CONFIG = ClusterConfig(partition_count=2, storage=NO_CACHE)
GRAPH = """CREATE (a:A {k: 0, v: 1}), (b:A {k: 1}), (c:B {k: 1, v: 2}), (d:A:B {k: 2}), (:H {k: 0}),
    (a)-[:T]->(b), (b)-[:T {k: 1}]->(c), (d)-[:S]->(d)"""
KEYS = [0, 1, 1.0, 2, 3, 3.0, True, "1", [1], [1.0]]
STATE = """CALL () {
    MATCH (n) RETURN [labels(n), properties(n)] AS it
    UNION ALL MATCH (a)-[r]->(b) RETURN [properties(a), type(r), properties(r), properties(b)] AS it
} RETURN collect(it)"""


class Writer:
    """Generates clauses. ``r`` is the input row, and ``h`` a node that all rows share."""

    def __init__(self, random):
        self.pick, self.count = random.choice, 0

    def value(self):
        return self.pick(["r.a", "r.a", "r.b", "r.b", "1", "coalesce(h.v, 0)", "size(keys(h))"])

    def change(self, it):
        changes = [
            f"{it}.v = {self.value()}",
            f"{it}.k = r.b",
            f"{it}.log = coalesce({it}.log, []) + r.i",
            f"{it} += r.map",
            "h.v = r.i",
            f"{it}.w = COUNT {{ {self.pick(['(h)-[:T]-()', '(:A {v: 1})', '(:C)'])} }}",
        ]
        return self.pick(changes + [f"{it}:{self.pick('BC')}"] * (it[0] != "e"))

    def actions(self, it):
        events = self.pick([(), (), ("CREATE",), ("MATCH",), ("CREATE", "MATCH")])
        return "".join(f" ON {event} SET {self.change(it)}" for event in events)

    def clause(self, nodes, reads, depth):
        self.count += 1
        pick, new, edge = self.pick, f"n{self.count}", f"e{self.count}"
        node = f"({new}:{pick(['A', 'B', 'C', 'A:B'])} {{k: {self.value()}}})"
        link = f"({pick(nodes)})-[{edge}:{pick('TS')}{pick(['', ' {k: r.a}'])}]-"
        kinds = ["node", "node", "edge", "edge", "path", "set", "set"] + ["match", "other"] * reads
        match pick(kinds + ["nested"] * (depth < 2)):
            case "node":
                nodes.append(new)
                return pick([f"MERGE {node}{self.actions(new)}"] * 3 + [f"CREATE {node}"])
            case "edge":
                merge = f"MERGE {link}{pick(['', '>'])}({pick(nodes)}){self.actions(edge)}"
                return pick([merge, merge, merge, f"CREATE {link}>({pick(nodes)})"])
            case "path":
                start = pick([link, link, f"(:A {{k: r.b}})-[{edge}:T]-"])
                nodes.append(new)
                return f"MERGE {start}{pick(['', '>'])}{node}{self.actions(pick([new, edge]))}"
            case "set":
                return f"SET {self.change(pick(nodes))}"
            case "match":
                nodes.append(new)
                return f"WITH * MATCH {pick([node, node, f'({new}:A)'])}"
            case "other":
                return "WITH * " + pick(
                    [f"OPTIONAL MATCH {link}() DELETE {edge}", f"WHERE {self.value()} <> 1"]
                )
        return self.nested(nodes, reads, depth)

    def clauses(self, nodes, reads, depth):
        own = list(nodes)
        return " ".join(self.clause(own, reads, depth) for _ in range(self.pick([1, 2, 2, 3])))

    def nested(self, nodes, reads, depth):
        if not reads or self.pick([True, False, False]):
            items = self.pick(["[1]", "range(1, r.i % 3)", "keys(h)[1..2]"])
            return f"FOREACH (x{depth} IN {items} | {self.clauses(nodes, False, depth + 1)})"
        self.count += 1
        end = self.pick(["FINISH", f"RETURN 1 AS c{self.count}"])
        parts = [
            f"{self.clauses(nodes, True, depth + 1)} {end}" for _ in range(self.pick([1, 1, 2]))
        ]
        return f"WITH * {self.pick(['', 'OPTIONAL'])} CALL (*) {{ {' UNION ALL '.join(parts)} }}"

    def statement(self):
        body = self.pick([self.clauses, self.nested, self.nested])(["h"], True, 1)
        # The new node makes a scan return two pages, which interleaves the rows.
        return f"""MATCH (h:H) CREATE (:A {{k: 9}}) WITH h UNWIND $rows AS r {body}
            WITH collect(r.i) AS sequence {STATE}, sequence"""


@contextmanager
def row_by_row():
    decisions = dict.fromkeys(("commute", "has_stable_list", "is_keyed"), lambda *_: False)
    with (
        patch.multiple(Dependencies, **decisions),
        patch.object(queries, "prefetch_plan", lambda *_: ()),
        patch.object(Dependencies, "independence", lambda *_: None),
        patch.object(expand.ExpandJoin, "_candidates", expand.Expand._candidates),
    ):
        yield


class RolledBack(Exception):
    pass


def canonical(value):
    return repr([sorted(it.items()) if isinstance(it, dict) else it for it in value])


async def outcome(node, text, rows):
    """The graph after a statement, and the order of its rows. Nothing is committed."""

    async def roll_back(_, rows):
        raise RolledBack(*rows[0])

    with patch.object(SnapshotStore, "presented", roll_back), pytest.raises(RolledBack) as raised:
        await rows_of(node, text, rows=rows)
    state, sequence = raised.value.args
    return sorted(map(canonical, state)), sequence


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(SEEDS))
async def test_batches_write_what_single_rows_would(seed):
    random = Random(seed)
    async with single_node(CONFIG) as node:
        await rows_of(node, GRAPH)
        for _ in range(120):
            text, keys = Writer(random).statement(), random.sample(KEYS, 4)
            rows = [
                {
                    "i": i,
                    "a": random.choice(keys),
                    "b": random.choice(keys),
                    "map": {random.choice("kvw"): random.choice(keys)},
                }
                for i in range(7)
            ]
            with row_by_row():
                expected = await outcome(node, f"{text} // planned apart", rows)
            with patch.object(column_writes, "ROWS_MIN", random.choice([2, 2, 33])):
                assert await outcome(node, text, rows) == expected, f"{text} with {rows}"


LOAD = "UNWIND range(1, $n) AS i "
BATCHED = [
    "CALL (i) { MATCH (n:A {k: i / 2}) DETACH DELETE n }",
    "MERGE (n:A {k: i}) ON CREATE SET n += {k: i, v: 1}",
    "MATCH (h:H), (n:A {k: i}) MERGE (h)-[:T]->(n)",
    "FOREACH (k IN [i, -i] | MERGE (n:A {k: k}) SET n.v = i)",
    """MERGE (n:A {k: i}) WITH n CALL (n) { OPTIONAL MATCH (h:H {k: 0}) WITH h WHERE h IS NOT NULL
        MERGE (n)<-[r:T]-(h) ON CREATE SET r.first = 1 SET r.last = 2 }""",
]
SERIAL = "CALL (i) { MATCH (h:H) MERGE (a:A {k: i}) MERGE (b:A {k: i + 1}) MERGE (a)-[:T]->(b) }"


@pytest.mark.parametrize("body", [*BATCHED, SERIAL])
async def test_reads_do_not_grow_with_the_rows(body):
    async with single_node(CONFIG) as node:
        await rows_of(node, f"CREATE (:H {{k: 0}}) WITH 1 AS x {LOAD} CREATE (:A {{k: i}})", n=50)
        with (
            spy(ScatterGather, "ask") as tasks,
            spy(write_overlay, "labels_of") as examined,
            spy(SnapshotStore, "seek") as seeks,
            spy(SnapshotStore, "between") as pair_lookups,
        ):
            await rows_of(node, LOAD + body, n=100)
    assert tasks.call_count < 20
    assert examined.call_count < 200
    assert (seeks.call_count + pair_lookups.call_count < 5) == (body in BATCHED)


@pytest.mark.parametrize(
    "pattern",
    ["(h)-[:T]->(:A {k: i})", "(h)-[:T {k: i}]->(:A)", "(h)-[:T]-(:A {k: i * 1.0, v: 1})"],
)
async def test_a_merge_at_a_hub_examines_each_relationship_once(pattern):
    async with single_node(CONFIG) as node:
        await rows_of(
            node,
            f"""CREATE (h:H) WITH h {LOAD} CREATE (h)-[:T {{k: i}}]->(:A {{k: i, v: 1}})
            FOREACH (_ IN range(1, 10) | CREATE (:H {{idle: true}}), (:A {{k: i, v: 1}}))""",
            n=60,
        )
        text = f"MATCH (h:H) WHERE h.idle IS NULL {LOAD} MERGE {pattern}"
        with spy(SnapshotStore, "node") as nodes:
            await rows_of(node, text, n=100)
        assert await value_of(node, "MATCH (:H)-[r]->() RETURN count(r)") == 100
    assert 0 < nodes.call_count < 500


async def test_parallel_edges_are_found_across_responses(monkeypatch):
    monkeypatch.setattr(pairs, "ENTRIES_MAX", 3)
    async with single_node(CONFIG) as node:
        await rows_of(
            node,
            """CREATE (h:H) WITH h UNWIND range(0, 7) AS k CREATE (n:A {k: k})
            FOREACH (i IN range(0, k) | CREATE (h)-[:T {i: i}]->(n))""",
        )
        await rows_of(node, "MATCH ()-[r {i: 0}]->() DELETE r")
        merge = "MATCH (h:H), (n:A) MERGE (h)-[:T]->(n) RETURN n.k, count(*) ORDER BY n.k"
        assert await rows_of(node, merge) == [[k, max(k, 1)] for k in range(8)]


async def test_a_subquery_with_large_rows_runs_in_smaller_batches():
    limits = LimitConfig(cypher_memory_bytes_max=2 << 20)
    async with single_node(ClusterConfig(partition_count=2, limits=limits)) as node:
        body = "CALL (i) { WITH range(i, 5000) AS list CREATE ({k: size(list)}) } RETURN count(*)"
        assert await value_of(node, LOAD + body, n=100) == 100


async def test_a_list_that_all_rows_share_is_not_measured_for_each():
    async with single_node(CONFIG) as node:
        with spy(ExecutionContext, "held") as held:
            await rows_of(node, f"CREATE (:H) WITH range(1, 50) AS ids UNWIND ids AS i {SERIAL}")
    assert sum(type(call.args[1]) is list for call in held.mock_calls) == 1
