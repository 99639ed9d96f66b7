"""Model test of read-your-writes: a statement sees its changes as the next one will."""

from random import Random
from typing import Any

import pytest

from cluster_core.common.config import ClusterConfig
from cluster_core.cypher.store import Index, Search, Store
from cluster_core.cypher.values import Node
from cluster_core.scan.plan import Comparison, OrderBy
from tests.cluster_core.coordinator.statements.programs import found, perform
from tests.cluster_core.single_node import single_node

LABELS = ("A", "B")
TYPES = ("S", "T")


def name(element: Any) -> int:
    number: int = element.current_properties()["n"]
    return number


async def edges_of(store: Store, nodes: list[Node], direction: Any, types: Any) -> list[Any]:
    seen = []
    async for links in store.expand(
        [one.id for one in nodes], direction, types, typed=True, first=3
    ):
        nears = [one for one, n in zip(links.nodes, links.counts, strict=False) for _ in range(n)]
        for near, far, edge, label in zip(nears, links.fars, links.edges, links.types, strict=True):
            source, target = map(store.node, (near, far) if links.outward else (far, near))
            relationship = store.relationship(edge, label, source, target)
            await store.load([relationship, source, target])
            seen.append((name(relationship), label, name(source), name(target), links.outward))
    return sorted(seen)


async def everything(store: Store) -> list[Any]:
    """By every way of reading that there is."""
    nodes = sorted(await found(store, Search("nodes")), key=name)
    told: list[Any] = [[[list(one.labels), one.properties] for one in nodes]]
    for of, labels in (("nodes", LABELS), ("edges", TYPES)):
        told.append(await store.count_by_label(of))  # type: ignore[arg-type]
        for where in (None, Comparison("v", "ge", 1), Comparison("n", "eq", 3)):
            search = Search(of, labels[:1], where)  # type: ignore[arg-type]
            told += [sorted(map(name, await found(store, search))), await store.count(search)]
    ordered = store.scan(Search("nodes", ("A",)), first=2, order=OrderBy("n", descending=True))
    told.append([name(one) async for page in ordered for one in page])
    for names in (("v",), ("n",)):
        sought = await store.seek(("A",), names, [[0], [1.0], [True], [None], [3]])
        told.append([sorted(map(name, some)) for some in sought])
    for direction in ("out", "in", "both"):
        told += [await edges_of(store, nodes, direction, types) for types in (None, ("S",))]
    for types in (None, ("T",)):
        paired = await store.between([(one, other) for one in nodes for other in nodes], types)
        await store.load(one for some in paired for one in some)
        told.append([sorted(map(name, some)) for some in paired])
    return told


async def change(store: Store, random: Random, number: int) -> None:
    nodes = sorted(await found(store, Search("nodes")), key=name)
    edges = sorted(await found(store, Search("edges")), key=name)
    properties = {"n": number, "v": random.choice([0, 1, 1.0, True, None])}
    step = random.randrange(10) if len(nodes) > 2 else 0
    if step < 1 or (step < 2 and len(nodes) < 6):
        store.create_node(random.sample(LABELS, random.randrange(3)), properties)
    elif step < 5:
        ends = random.choice(nodes), random.choice(nodes)
        store.create_relationship(random.choice(TYPES), *ends, properties)
    elif step == 5:
        store.set_properties(random.choice(nodes + edges), {"v": properties["v"]})
    elif step == 6:
        store.set_labels(
            random.choice(nodes), add=[random.choice(LABELS)], remove=LABELS[: number % 2]
        )
    elif step == 7:
        store.digest_of(random.choice(nodes + edges))  # what changes after it is a second version
    else:
        await store.delete([random.choice(edges if step == 8 and edges else nodes)], detach=True)


@pytest.mark.slow
@pytest.mark.parametrize("indexed", [False, True])
async def test_uncommitted_changes_read_the_same_as_committed_ones(indexed: bool) -> None:
    async def declare(store: Store) -> None:
        await store.create_index(Index("A", ("v",)))
        await store.create_index(Index("A", ("n",), unique=True, kind="unique"))

    async def elements(store: Store) -> list[Any]:
        all_ = await found(store, Search("nodes")) + await found(store, Search("edges"))
        return sorted(all_, key=name)

    async with single_node(ClusterConfig(partition_count=3)) as cluster:
        if indexed:
            await perform(cluster, declare, "schema")
        for turn in range(9):

            async def write(store: Store, turn: int = turn) -> list[Any]:
                random = Random(turn + 100 * indexed)
                for step in range(8):
                    await change(store, random, 8 * turn + step)
                    if step == 3:
                        await everything(store)  # what it remembers must follow
                return [await everything(store), await elements(store)]

            seen, left = (await perform(cluster, write)).rows[0][0]
            assert seen == (await perform(cluster, everything, "read")).rows[0][0]
            stored = (await perform(cluster, elements, "read")).rows[0][0]
            assert [one.record for one in left] == [one.record for one in stored]
