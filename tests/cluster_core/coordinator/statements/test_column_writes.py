"""Writes from columns: a differential test against the row path, its mutants, and its plans.

``KOTOBA_DIFFERENTIAL_SEEDS=100`` runs more seeds.
"""

import os
from collections import defaultdict
from contextlib import contextmanager
from itertools import chain
from random import Random
from unittest.mock import patch

import cbor2
import pytest
from msgspec.structs import asdict

from cluster_core.common.config import ClusterConfig
from cluster_core.coordinator.statements.execution import write_sets
from cluster_core.coordinator.statements.execution.context import StatementContext
from cluster_core.coordinator.statements.execution.locking.claim_builder import ClaimBuilder, Extent
from cluster_core.coordinator.statements.execution.store import SnapshotStore
from cluster_core.coordinator.statements.writes import cid_assignment, write_buffer
from cluster_core.coordinator.statements.writes.change_index import ChangeIndexes
from cluster_core.coordinator.statements.writes.write_buffer import WriteBuffer
from cluster_core.cypher.logical.dependencies import Dependencies
from cluster_core.cypher.runtime.operators import column_writes, merge
from cluster_core.errors import KotobaError
from cluster_core.graph.indexes import unique
from cluster_core.scan import local_lookup
from cluster_core.scan.scatter_gather import ScatterGather
from tests.cluster_core.cypher.runtime.test_shared_values import spy
from tests.cluster_core.cypher.town import NO_CACHE, rows_of, value_of
from tests.cluster_core.single_node import single_node

SEEDS = int(os.environ.get("KOTOBA_DIFFERENTIAL_SEEDS", "2"))
CONFIG = ClusterConfig(partition_count=3, storage=NO_CACHE)
SETUP = [
    "CREATE CONSTRAINT FOR (a:A) REQUIRE a.k IS UNIQUE",
    "CREATE CONSTRAINT FOR (b:B) REQUIRE (b.k, b.v) IS UNIQUE",
    "CREATE INDEX FOR (a:A) ON (a.v)",
    "CREATE INDEX FOR ()-[t:T]-() ON (t.v)",
    "CALL db.awaitIndexes()",
    """UNWIND range(0, 5) AS k
    CREATE (a:A {k: k, v: k % 2})-[:T {v: k}]->(:B {k: k, v: 0}), (a)-[:T]->(a)""",
    "MATCH (a:A {k: 1}) SET a:B, a.v = 7, a.list = [1, 2]",
    "MATCH (a:A {k: 5}), (:A {k: 4})-[t:T]->(:A) DETACH DELETE a, t",
]
KEYS = [0, 1, 1.0, 2, 3, 4, 5, 6, 7, 8, -0.0, True, "1"]
VALUES = [0, 1, 1.0, -0.0, "é", True, None]
UNUSUAL = [None, float("nan"), [1], [[1]], {"a": 1}, "x" * 300]


class Writer:
    """Generates the clauses of a batch, whose input row is ``r``."""

    def __init__(self, random):
        self.pick, self.nodes, self.count = random.choice, [], 0

    def changes(self, it):
        items = [
            *(f"{it}.{name} = r.v" for name in "vvw"),
            f"{it}.w = toString(r.i)",
            f"{it}.n = coalesce({it}.n, 0) + 1",
            f"{it}.w = {it}.v",
            f"{it} += r.map",
            f"{it} += {{v: r.i}}",
            f"{it} = {{k: {it}.k, w: r.v}}",
            f"{it}.k = r.b",
            f"{self.pick(self.nodes)}.v = r.i",
            f"{it}.w = COUNT {{ (:A {{v: 1}}) }}",
        ]
        items += [f"{it}:C", f"{it}.w = COUNT {{ ({it})-->() }}"] * (it in self.nodes)
        return ", ".join(self.pick(items) for _ in range(self.pick([1, 1, 2])))

    def actions(self, it):
        events = self.pick([(), (), ("CREATE",), ("MATCH",), ("CREATE", "MATCH")])
        return "".join(f" ON {event} SET {self.changes(it)}" for event in events)

    def clause(self):
        self.count += 1
        pick, new, key = self.pick, f"n{self.count}", self.pick(["r.a", "r.b"])
        kind = pick(
            ["match", "match", "merge", "create"] + ["link", "link", "set"] * len(self.nodes)
        )
        if kind == "set":
            return f"SET {self.changes(pick(self.nodes))}"
        if kind == "link":
            link = f"({pick(self.nodes)})-[{new}:{pick('TTS')}{pick(['', ' {v: r.i % 2}'])}]-"
            merging = f"MERGE {link}{pick(['', '>'])}({pick(self.nodes)}){self.actions(new)}"
            return pick([merging, merging, f"CREATE {link}>(:C {{v: r.v}})"])
        self.nodes.append(new)
        if kind == "create":
            return f"CREATE ({new}:{pick('AC')} {{k: 100 * {self.count} + r.i, v: r.v}})"
        keyed = [f"A {{k: {key}}}"] * 3 + [f"A:B {{k: {key}}}", f"{pick('AB')} {{v: 0, k: {key}}}"]
        node = f"({new}:{pick(keyed)})"
        return f"WITH * MATCH {node}" if kind == "match" else f"MERGE {node}{self.actions(new)}"

    def statement(self):
        clauses = " ".join(self.clause() for _ in range(self.pick([1, 2, 3, 3, 4])))
        return f"UNWIND $rows AS r {clauses} SET {self.changes(self.nodes[0])} RETURN collect(r.i)"


def draw_rows(random):
    pick, count = random.choice, 6
    draw = pick([random.sample, lambda keys, k: random.choices(keys, k=k)])
    ends = zip(draw(KEYS, count), draw(KEYS, count), strict=True)
    rows = [
        {"i": i, "a": a, "b": b, "v": pick(VALUES), "map": {pick("vw"): pick(VALUES)}}
        for i, (a, b) in enumerate(ends)
    ]
    if not random.randrange(4):
        pick(rows)[pick(["a", "b", "v", "map"])] = pick(UNUSUAL)
    return rows


@contextmanager
def path(*, by_columns):
    least = 2 if by_columns else 10**6
    with (
        patch.object(column_writes, "ROWS_MIN", least),
        patch.object(local_lookup, "UNCACHED_MIN", least),
        patch.object(unique, "_MEMO_ROWS_MIN", least),
        patch.object(cid_assignment, "COLOCATING_CHANGES_MAX", 0),
        patch.object(StatementContext, "speculate", lambda *_: False),
    ):
        yield


def by_partition(item):
    """Each list of the write sets, in an order that does not depend on that of the changes."""
    found = defaultdict(set)
    for partition, write_set in item.write_sets if item else ():
        for name, parts in asdict(write_set).items():
            if isinstance(parts, list):
                found[partition, name].update(map(repr, parts))
    return found


async def outcome(node, statements, *, by_columns):
    """Return a transaction's results, its write sets and its read set."""
    results, transaction = [], node.begin_cypher(eager_constraints=True)
    context, store = transaction._context, transaction._isolation.store
    store._origin = lambda: cid_assignment.Origin(bytes(16), 0, {})
    try:
        with path(by_columns=by_columns):
            for text, rows in statements:
                result = await transaction.run(text, {"rows": rows})
                results.append((result.rows, result.effects, result.operations))
            item = await write_sets.commit_item(context, store)
            locks = (await ClaimBuilder(context, store).build(Extent.LOCKS)).locks
        return (results, by_partition(item), {*locks}), {
            *store.snapshot_reader.read_tracker.listed()
        }
    except KotobaError as error:
        return (results, type(error), getattr(error, "reason", None)), set()
    finally:
        transaction.rollback()


async def require_equal_paths(cases):
    commits = 0
    async with single_node(CONFIG) as node:
        for text in SETUP:
            await rows_of(node, text)
        for statements in cases:
            expected, needed = await outcome(node, statements, by_columns=False)
            actual, read = await outcome(node, statements, by_columns=True)
            assert actual == expected, statements
            assert read >= needed, statements
            commits += isinstance(expected[1], dict)
    return commits


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(SEEDS))
async def test_columns_write_what_rows_would(seed):
    random = Random(seed)
    cases = [
        [(Writer(random).statement(), draw_rows(random)) for _ in range(random.choice([1, 1, 2]))]
        for _ in range(80)
    ]
    with spy(SnapshotStore, "key_owners") as lookups, spy(WriteBuffer, "_touch_all") as writes:
        assert await require_equal_paths(cases) > 30
    assert min(lookups.call_count, writes.call_count) > 50


def each(clauses, keys=(0, 1, 1.0, 4, 5, 7, 7), values=(2, -0.0, None)):
    rows = [{"k": key, "v": values[at % len(values)]} for at, key in enumerate(keys)]
    return f"UNWIND $rows AS r {clauses} RETURN count(*)", rows


LINK = "MATCH (a:A {k: r.k}) MERGE (a)-[:T]->(a)"
COUNTED = "MERGE (a:A {k: r.k}) SET a.n = coalesce(a.n, 0) + 1"
CASES = [
    [each(LINK)],
    [each(COUNTED), each(COUNTED, keys=(8, 9)), each(COUNTED, keys=(8, 9))],
    [each("MATCH (a:A {k: r.k}) SET a.v = r.v")],
    [each("MERGE (a:A {k: r.k}) ON CREATE SET a.w = COUNT { (:A) }", keys=(7, 8, 9))],
    [each("MERGE (a:A {k: r.k}) MERGE (a)-[:S]->(a)"), each(COUNTED), each(LINK), each(LINK)],
    [each("MATCH (a:A {k: r.k}) SET a.k = r.k + 10", keys=(2, 3)), each(COUNTED, keys=(2, 13))],
    [each("MATCH (a:A {k: r.k}) SET a += r.v", keys=(0, 1), values=({"w": 1}, {"list": 1}))],
    [each("CREATE (:C {v: r.v})"), each("CREATE (:C {v: r.v})", values=(1, {"a": 1}))],
    [each("MATCH (a:A {k: r.k}) SET a.v = r.v", keys=(0, 2), values=(-0.0,))],
]


async def test_columns_write_what_rows_would_in_the_cases_that_mutants_need():
    assert await require_equal_paths(CASES) == len(CASES) - 1


def takes_a_tombstone_for_an_owner():
    read_each = local_lookup.read_each

    def older(engine, user_keys, timestamp):
        found = zip(user_keys, read_each(engine, user_keys, timestamp), strict=True)
        return [
            it if not it or it[1] else read_each(engine, [key], it[0] - 1)[0] for key, it in found
        ]

    return patch.object(local_lookup, "read_each", older)


def folds_no_duplicates():
    return patch.object(merge.KeyedMerge, "_keys", lambda _, rows, __: list(range(len(rows))))


def evaluates_all_rows_first():
    return patch.object(Dependencies, "independence", lambda *_: "always")


def creates_all_before_any_is_counted():
    return patch.object(Dependencies, "may_create_first", lambda *_: True)


def hides_columns_from_later_lookups():
    return patch.object(ChangeIndexes, "invalidate_all", lambda *_: None)


def stores_nulls():
    return patch.object(write_buffer, "_without_nulls", lambda maps: list(map(dict, maps)))


def stores_negative_zero():
    next_vertices = cid_assignment._next_vertices

    def unnormalized(nodes, maps):
        versions, blocks, values = next_vertices(nodes, maps)
        return versions, [it.replace(cbor2.dumps(0.0), cbor2.dumps(-0.0)) for it in blocks], values

    return patch.object(cid_assignment, "_next_vertices", unnormalized)


def keeps_a_write_before_it_falls_back():
    def partly(self, elements, maps, *, replace):
        self.set_properties(elements[0], maps[0], replace=replace)
        return False

    return patch.object(WriteBuffer, "set_all_properties", partly)


def keeps_old_index_entries():
    final_versions = cid_assignment.CidAssigner.final_versions

    def forgetting(self, elements):
        versions = final_versions(self, elements)
        for element in filter(lambda it: it.record, elements):
            element.record.properties.pop("v", None)
        return versions

    return patch.object(cid_assignment.CidAssigner, "final_versions", forgetting)


@pytest.mark.slow
@pytest.mark.parametrize(
    "mutant",
    [
        takes_a_tombstone_for_an_owner,
        folds_no_duplicates,
        evaluates_all_rows_first,
        creates_all_before_any_is_counted,
        hides_columns_from_later_lookups,
        stores_nulls,
        stores_negative_zero,
        keeps_a_write_before_it_falls_back,
        keeps_old_index_entries,
    ],
)
async def test_a_mutant_of_the_column_path_is_detected(mutant):
    unplanned = [[(f"{text} // {mutant.__name__}", rows) for text, rows in it] for it in CASES]
    with mutant(), pytest.raises(AssertionError):
        await require_equal_paths(unplanned)


async def test_duplicates_are_folded_across_batches():
    async with single_node(CONFIG) as node:
        await rows_of(node, SETUP[0])
        await rows_of(
            node,
            """UNWIND range(0, 1039) AS i MERGE (a:A {k: i % 50}) MERGE (b:A {k: 50.0})
            MERGE (a)-[t:T]->(b) ON CREATE SET t.n = 1 ON MATCH SET t.n = t.n + 1""",
        )
        totals = (
            "MATCH (a:A)-[t]->(b) RETURN count(DISTINCT a), count(DISTINCT b), count(t), sum(t.n)"
        )
        assert await rows_of(node, totals) == [[50, 1, 50, 1040]]


async def test_the_ends_of_new_relationships_are_not_loaded():
    async with single_node(CONFIG) as node:
        await rows_of(node, SETUP[0])
        await rows_of(node, "UNWIND range(1, 80) AS k CREATE (:A {k: k})")
        with spy(ScatterGather, "records") as loads, path(by_columns=True):
            await rows_of(node, f"UNWIND range(1, 80) AS k WITH {{k: k}} AS r {LINK}")
        assert not loads.called
        assert await value_of(node, "MATCH (a)-[:T]->(a) RETURN sum(a.k)") == 3240


@pytest.mark.parametrize(
    "rest",
    [
        "CALL db.create.setNodeVectorProperty(a, 'e', [1.0, 2.0])",
        "FOREACH (_ IN CASE WHEN a.x IS NULL THEN [1] ELSE [] END | SET a.x = 1)",
        "CALL (a) { SET a.x = 1 SET a.y = a.x }",
        "SET a.x = COLLECT { MATCH (a)-->(b) RETURN b.k }",
        "UNWIND range(1, 30) AS i MATCH (b:A {k: k}) WITH b, count(*) AS c SET b.x = c",
    ],
)
async def test_nodes_that_are_read_row_by_row_are_loaded_together_and_once(rest):
    async with single_node(CONFIG) as node:
        await rows_of(node, SETUP[0])
        await rows_of(node, "UNWIND range(1, 80) AS k CREATE (:A {k: k})")
        with spy(ScatterGather, "ask") as tasks, path(by_columns=True):
            await rows_of(node, f"UNWIND range(1, 80) AS k MATCH (a:A {{k: k}}) {rest}")
        assert tasks.call_count <= 4  # the keys, and at most one for each 1,000 rows


async def test_the_matches_of_one_merge_are_set_a_batch_at_a_time():
    async with single_node(CONFIG) as node:
        await rows_of(node, "UNWIND range(1, 1001) AS k CREATE (:A)")
        with spy(WriteBuffer, "set_all_properties") as assignments:
            await rows_of(node, "MERGE (a:A) ON MATCH SET a.x = 1")
        assert [len(call.args[1]) for call in assignments.mock_calls] == [1000]


@pytest.mark.parametrize("ending", ["", " IN TRANSACTIONS"])
async def test_a_subquery_that_counts_for_each_row_shares_its_reads(ending):
    async with single_node(CONFIG) as node:
        await rows_of(node, "UNWIND range(1, 150) AS k CREATE (:L)-[:T]->()")
        with spy(ScatterGather, "ask") as tasks:
            await rows_of(
                node, f"MATCH (n:L) CALL (n) {{ SET n.k = COUNT {{ (n)-->() }} }}{ending}"
            )
        assert tasks.call_count < 40
        assert await value_of(node, "MATCH (n:L) RETURN sum(n.k)") == 150


def details_in(plan):
    return [f"{plan.name} {plan.details}", *chain.from_iterable(map(details_in, plan.children))]


@pytest.mark.parametrize(
    ("clauses", "marked"),
    [
        ("MERGE (a:A {k: r.k}) SET a += r.map CREATE (a)-[:T]->()", ["Create", "Set", "Merge"]),
        ("CALL (r) { MERGE (a:A {k: r.k}) } IN TRANSACTIONS", ["Merge"]),
        ("MATCH (a:A {k: r.k}) SET a.n = a.n + 1", ["Set"]),
        ("MATCH (a:A {k: r.k})-->(b) SET a.n = b.n", []),
        ("MERGE (a:A {k: r.k}) ON MATCH SET a.k = r.v", []),
        ("CREATE (:$(r.label))", []),
    ],
)
async def test_explain_shows_the_writes_that_may_run_from_columns(clauses, marked):
    async with single_node(CONFIG) as node:
        result = await node.execute_cypher(f"EXPLAIN UNWIND $rows AS r {clauses}", {"rows": []})
    lines = details_in(result.plan)
    assert [line.split()[0] for line in lines if line.endswith("BY COLUMNS")] == marked
