"""Differential tests of write sets: they must write and lock what the operations would."""

from collections import defaultdict
from random import Random

import pytest

from cluster_core.common.config import ClusterConfig, LimitConfig
from cluster_core.common.types import group_of
from cluster_core.coordinator.statements.execution import retry, write_sets
from cluster_core.coordinator.statements.execution.isolation import serializable
from cluster_core.coordinator.statements.reads.snapshot_reader import SnapshotReader
from cluster_core.coordinator.statements.writes.elements import is_new
from cluster_core.cypher.store import Search
from cluster_core.cypher.values import Node
from cluster_core.errors import AlreadyExists, InvalidRequest, TooLarge
from cluster_core.graph.evaluation import write_set_builder
from cluster_core.graph.evaluation.decompose_transaction import decompose_transaction, show, wanted
from cluster_core.graph.evaluation.evaluate_transaction import evaluate_transaction, locks_of_parts
from cluster_core.graph.evaluation.parts import guards_of
from cluster_core.graph.model.blocks import decode_block, digest_of, encode_content
from cluster_core.graph.model.records import EDGE
from tests.cluster_core.coordinator.statements.programs import found, perform
from tests.cluster_core.coordinator.statements.reference_builder import ReferenceBuilder
from tests.cluster_core.single_node import single_node

CONFIG = ClusterConfig(partition_count=3, limits=LimitConfig(entity_bytes_max=2_000))
UNIQUE = "CREATE CONSTRAINT FOR (a:A) REQUIRE a.n IS UNIQUE"
BATCH = "UNWIND range(1, 20) AS n CREATE (:A {n: n})"
VALUES = [0, 1, 1.0, True, None, "é", b"\0", [1.5, -0.0], ["a"]]


def effects_of(context, parts):
    """The writes, pointers, changes and strongest locks of ``parts`` in each partition."""
    shares = defaultdict(list)
    for *_, partition, part in parts:
        shares[partition].append(part)
    effects = {}
    for partition, share in shares.items():
        view = context.router.leading(group_of(partition))[1]
        done = evaluate_transaction(share, view, context.limits)
        locks = dict(sorted(locks_of_parts(share) + guards_of(share, view)))
        changes = sorted(done.changes, key=lambda one: one.entity)
        effects[partition] = (sorted(done.writes), sorted(done.pointers), changes, locks)
    return effects


def decomposed(context, operations):
    shown = {
        want.group: show(want, context.router.leading(want.group)[1], context.limits)
        for want in wanted(operations, context.router.partitions, again=True)
    }
    return decompose_transaction(operations, shown, context.router.partitions, context.limits)


async def change(store, random, number):
    nodes, edges = [
        sorted(await found(store, Search(of)), key=lambda one: one.properties["born"])
        for of in ("nodes", "edges")
    ]
    properties = {"born": number, "n": number, "v": random.choice(VALUES)}
    step = random.randrange(12) if len(nodes) > 3 else 0
    if step < 2:
        store.create_node(random.sample("AB", random.randrange(3)), properties)
    elif step < 5:
        store.create_relationship(random.choice("ST"), *random.choices(nodes, k=2), properties)
    elif step < 7:
        name = random.choice("nv")
        store.set_properties(random.choice(nodes + edges), {name: properties[name]})
    elif step == 7:
        store.set_labels(random.choice(nodes), add=random.choice("AB"), remove=random.choice("AB"))
    elif step == 8:
        pair = random.sample(nodes, 2)
        for node, n in zip(pair, [one.properties["n"] for one in reversed(pair)], strict=True):
            store.set_properties(node, {"n": n})
    elif step == 9:
        store.digest_of(newest := random.choice(nodes[-1:] + edges[-1:]))
        store.set_properties(newest, {"v": number})
    else:
        await store.delete([random.choice(edges if step == 10 and edges else nodes)], detach=True)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(3))
async def test_write_sets_equal_the_evaluated_operations(seed, monkeypatch):
    compared = []

    async def comparing(context, store):
        packed = await write_sets.commit_item(context, store)
        expected = effects_of(context, decomposed(context, await store.cids.operations()))
        compared.append((effects_of(context, packed.write_sets if packed else []), expected))
        return packed

    monkeypatch.setattr(write_set_builder, "ENTITIES_MAX", 3)
    monkeypatch.setattr(retry, "commit_item", comparing)
    async with single_node(CONFIG) as cluster:
        if seed:
            await cluster.execute_cypher(UNIQUE)
            await cluster.execute_cypher("CREATE INDEX FOR (b:B) ON (b.v)")
            await cluster.execute_cypher("CREATE INDEX FOR ()-[t:T]-() ON (t.v)")
            await cluster.execute_cypher("CALL db.awaitIndexes()")
        for turn in range(20):

            async def write(store, turn=turn):
                random = Random(100 * seed + turn)
                for step in range(10):
                    await change(store, random, 10 * turn + step)

            await perform(cluster, write)
    assert len(compared) >= 20
    for actual, expected in compared:
        assert actual == expected


async def built_singly(context, store):
    """The write sets of the reference builder, from blocks that the general encoder confirms."""
    touched, uniqueness = store.changes.touched.values(), store.edge_uniqueness()
    builder = ReferenceBuilder(
        store.snapshot_reader.timestamp,
        *context.indexes.cache().maintained(),
        context.router.partitions,
        write_set_builder.ENTITIES_MAX,
        await uniqueness.check(touched),
    )
    for element in touched:
        if not element.deleted:
            entity, block, _ = store.cids.final_version(element)
            if block:
                content = decode_block(block) | {"properties": element.properties}
                assert (block, digest_of(block)) == (encode_content(content), entity.version)
            builder.add(element.record, entity, block)
        elif not (isinstance(element, Node) or is_new(element)):
            builder.delete_edge(element.id, element.type, element.source.id, element.target.id)
    for element in touched:
        if element.deleted and isinstance(element, Node) and element.record:
            builder.delete_vertex(element.record)
    for key, owner in uniqueness.stale_owners.items():
        builder.displace(key, owner)
    list(builder.finish())
    return builder.write_sets


SCHEMA = [
    UNIQUE,
    "CREATE CONSTRAINT FOR (b:B) REQUIRE (b.born, b.v) IS UNIQUE",
    "CREATE CONSTRAINT FOR ()-[s:S]-() REQUIRE s.born IS UNIQUE",
    "CREATE INDEX FOR (b:B) ON (b.v)",
    "CREATE INDEX FOR ()-[t:T]-() ON (t.v)",
]
VECTOR = [0.5, -1.5] * 4
BATCH_VALUES = [
    *VALUES,
    *(-0.0, -7, "x" * 3_000, VECTOR * 40),
    *([*VECTOR, last] for last in (0.0, -0.0, 1, True, "a", float("inf"))),
]
LABEL_SETS = [(), ("A",), ("B",), ("A", "B"), ("C", "é" * 20), tuple(f"L{n}" for n in range(25))]


async def change_alike(store, random, first):
    """Make a run of changes of one kind, as a clause does for its rows."""
    nodes, edges = [
        sorted(await found(store, Search(of)), key=lambda one: one.properties["born"])
        for of in ("nodes", "edges")
    ]
    kind, labels = random.randrange(4) if nodes else 0, random.choice(LABEL_SETS)
    for number in range(first, first + random.randrange(1, 10)):
        value = {"v": random.choice(BATCH_VALUES)}
        properties = {"born": number, "n": random.choice([number, str(number), -number - 0.5])}
        if kind == 0:
            store.create_node(labels, properties | value)
        elif kind == 1:
            ends = random.choices(nodes, k=2)
            store.create_relationship(random.choice("ST"), *ends, properties | value)
        else:
            store.set_properties(random.choice(edges if kind == 2 and edges else nodes), value)


@pytest.mark.parametrize("seed", range(4))
async def test_batches_build_the_write_sets_of_single_entities(seed, monkeypatch):
    compared, random = [], Random(seed)

    async def comparing(context, store):
        packed = await write_sets.commit_item(context, store)
        compared.append((packed.write_sets if packed else [], await built_singly(context, store)))
        return packed

    monkeypatch.setattr(write_set_builder, "ENTITIES_MAX", [4, 250][seed % 2])
    monkeypatch.setattr(write_sets, "ENTITIES_PER_BATCH", [50, 50, 9, 1][seed])
    monkeypatch.setattr(retry, "commit_item", comparing)
    async with single_node(ClusterConfig(partition_count=3)) as cluster:
        for statement in [*random.sample(SCHEMA, [0, 5, 5, 2][seed]), "CALL db.awaitIndexes()"]:
            await cluster.execute_cypher(statement)
        for turn in range(8):

            async def write(store, turn=turn):
                random = Random(100 * seed + turn)
                for number in range(100 * turn, 100 * turn + 80, 20):
                    await change_alike(store, random, number)
                    await change(store, random, number + 10)

            await perform(cluster, write)
    assert len(compared) >= 8
    for actual, expected in compared:
        assert actual == expected


@pytest.mark.parametrize(
    "clause", ["CREATE (:V {v: $v})", "MERGE (:V {v: $v})", "CREATE (a) SET a.v = $v"]
)
@pytest.mark.parametrize("last", [10**30 + 7, [1.0], {"a": 1.0}])
async def test_every_item_of_a_vector_is_validated(clause, last):
    async with single_node(CONFIG) as cluster:
        with pytest.raises(InvalidRequest):
            await cluster.execute_cypher(clause, {"v": [*VECTOR, last]})


async def test_a_key_that_merge_missed_is_a_duplicate_once_another_node_has_it():
    async with single_node(CONFIG) as cluster:
        await cluster.execute_cypher(UNIQUE)
        await cluster.execute_cypher(BATCH)
        transaction = cluster.begin_cypher(eager_constraints=True)
        await transaction.run("UNWIND range(15, 30) AS n MERGE (:A {n: n})")
        with pytest.raises(AlreadyExists):
            await transaction.run("MATCH (a:A {n: 1}) SET a.n = 30")


@pytest.mark.parametrize(
    ("statement", "error"),
    [
        ("UNWIND range(20, 40) AS n CREATE (:A {n: n})", AlreadyExists),
        ("UNWIND range(1, 20) AS n CREATE (:A {n: 100 + n % 19})", AlreadyExists),
        ("MATCH (a:A) WHERE a.n < 20 SET a.n = a.n + 1", AlreadyExists),
        ("MATCH (a:A) SET a.n = -a.n, a.long = range(1000, 1700)", TooLarge),
    ],
)
async def test_a_refused_batch_writes_nothing(statement, error):
    async with single_node(CONFIG) as cluster:
        await cluster.execute_cypher(UNIQUE)
        await cluster.execute_cypher(BATCH)
        with pytest.raises(error):
            await cluster.execute_cypher(statement)
        assert (await cluster.execute_cypher("MATCH (a) RETURN sum(a.n)")).rows == [[210]]


async def test_a_statement_under_a_key_commits_once_as_write_sets(monkeypatch):
    sent = []

    async def recording(context, store):
        sent.append(await write_sets.commit_item(context, store))
        return sent[-1]

    monkeypatch.setattr(retry, "commit_item", recording)
    async with single_node(CONFIG) as cluster:
        for _ in range(2):
            await cluster.execute_cypher(BATCH, idempotency_key="once")
        assert (await cluster.execute_cypher("MATCH (a) RETURN count(a)")).rows == [[20]]
    assert {bool(item.write_sets) for item in sent if item} == {True}


LINKED = "UNWIND range(1, $count) AS n CREATE (:A {n: n})-[:T {v: n}]->(:B)"


@pytest.fixture
def loaded_edges(monkeypatch):
    """The ids of the edges whose records statements have read by id."""
    loaded, entities = [], SnapshotReader.entities

    async def recording(self, kind, names, *rest):
        loaded.extend(names if kind == EDGE else ())
        return await entities(self, kind, names, *rest)

    monkeypatch.setattr(SnapshotReader, "entities", recording)
    monkeypatch.setattr(SnapshotReader, "unfiltered_entities", recording)
    return loaded


@pytest.mark.parametrize(
    ("is_packed", "count", "loads"), [(False, 3, 3), (True, 3, 0), (True, 20, 0)]
)
async def test_only_operations_need_the_records_of_deleted_edges(
    is_packed, count, loads, loaded_edges, monkeypatch
):
    async with single_node(CONFIG) as cluster:
        await cluster.execute_cypher(UNIQUE)
        await cluster.execute_cypher("CREATE INDEX FOR ()-[t:T]-() ON (t.v)")
        await cluster.execute_cypher("CALL db.awaitIndexes()")
        await cluster.execute_cypher(LINKED, {"count": count})
        if not is_packed:
            monkeypatch.setattr(
                write_sets, "as_write_sets", lambda _, store: write_sets.as_operations(store)
            )
        deletion = "UNWIND range(1, $count) AS n MATCH (:A {n: n})-[t]->() DELETE t"
        result = await cluster.execute_cypher(deletion, {"count": count})
        assert (result.effects.relationships_deleted, len(loaded_edges)) == (count, loads)
        for left in ("MATCH ()-[t]->() RETURN t", "MATCH ()-[t:T {v: 2}]->() RETURN t"):
            assert (await cluster.execute_cypher(left)).rows == []


@pytest.mark.parametrize(
    "deletion",
    [
        "MATCH (a:A)-[t]->() DELETE t",
        "MATCH (a:A) CALL (a) { MATCH (a)-[t]->() DELETE t RETURN t } IN TRANSACTIONS",
        "MATCH (a:A) CALL (a) { MATCH (a)-[t]->() DETACH DELETE a RETURN t } IN TRANSACTIONS",
    ],
)
async def test_a_deleted_edge_keeps_its_element_id(deletion):
    async with single_node(CONFIG) as cluster:
        await cluster.execute_cypher(LINKED, {"count": 20})
        ids = " RETURN elementId(t) AS id ORDER BY id"
        before = await cluster.execute_cypher("MATCH ()-[t]->()" + ids)
        assert (await cluster.execute_cypher(deletion + ids)).rows == before.rows


async def test_a_batch_skips_edges_that_an_earlier_batch_has_deleted():
    async with single_node(CONFIG) as cluster:
        await cluster.execute_cypher(LINKED, {"count": 20})
        twice = "MATCH ()-[t]-() CALL (t) { DELETE t } IN TRANSACTIONS OF 10 ROWS"
        assert (await cluster.execute_cypher(twice)).effects.relationships_deleted == 20


@pytest.mark.parametrize(
    ("deletes", "is_explicit", "attempts"), [(False, False, 1), (True, False, 2), (True, True, 1)]
)
async def test_a_batch_commits_when_a_leader_has_other_indexes(
    deletes, is_explicit, attempts, monkeypatch
):
    """It is sent again as operations, or runs again if loading their CIDs could restart it."""
    items = []

    async def assuming_an_index(context, store):
        items.append(item := await write_sets.commit_item(context, store))
        for _, write_set in item.write_sets if len(items) == 1 else ():
            write_set.indexes["A"] = [99]
        return item

    statement = "MATCH (a:A) SET a.v = 1" + " WITH a MATCH (a)-[t]->() DELETE t" * deletes
    async with single_node(CONFIG) as cluster:
        await cluster.execute_cypher(LINKED, {"count": 20})
        for module in (retry, serializable):
            monkeypatch.setattr(module, "commit_item", assuming_an_index)
        if is_explicit:
            transaction = cluster.begin_cypher()
            await transaction.run(statement)
            await transaction.commit()
        else:
            await cluster.execute_cypher(statement)
        assert len(items) == attempts
        left = await cluster.execute_cypher("MATCH (a:A) RETURN sum(a.v), sum(COUNT { (a)--() })")
        assert left.rows == [[20, 0 if deletes else 20]]
