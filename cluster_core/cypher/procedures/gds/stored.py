"""Write-back: finds the stored nodes of a named graph, and writes results to the database."""

from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from functools import partial
from itertools import chain, islice
from typing import Final, cast

from cluster_core.columns.primitives.arrays import Array
from cluster_core.columns.tables.table import as_ids
from cluster_core.common.scheduling.time_slice import in_chunks
from cluster_core.cypher.procedures.algo.jobs import page_rows
from cluster_core.cypher.procedures.arguments import storable
from cluster_core.cypher.procedures.gds.catalog import last_opened
from cluster_core.cypher.procedures.gds.graph import (
    Graph,
    Relationships,
    indexes_in,
    is_missing,
    values_of,
)
from cluster_core.cypher.procedures.signatures import Calls, Invocation
from cluster_core.cypher.semantics.ids import as_integer_id
from cluster_core.cypher.store import Store
from cluster_core.cypher.values import Datum, Node

__all__ = [
    "WRITES",
    "connect",
    "in_batch",
    "nodes_at",
    "nodes_by_id",
    "prefetch_nodes",
    "write_label",
    "write_properties",
    "write_relationships",
]


WRITES: Final = {"writes": True, "may_batch": True}
"""The options of a procedure that writes through :func:`in_batch`."""
_BATCH_PAGES: Final = 10
_PAGE: Final = 1_000
_WRITE_WORK: Final = 10


async def _by_id(store: Store, ids: Sequence[int]) -> dict[int, Node | None]:
    """The graph that was opened last has the storage ids of its nodes, which save a range scan."""
    found: dict[int, Node | None] = dict.fromkeys(ids)
    if (last := last_opened(store)) is not None and (words := last[1].words) is not None:
        places = (places := indexes_in(last[1].ids, [*found]))[places >= 0]
        nodes = await store.stored_nodes(as_ids(words.take(places)))
        found.update(zip(last[1].ids.take(places).tolist(), nodes, strict=True))
    rest = [key for key, node in found.items() if node is None and as_integer_id(key) is not None]
    for key, matches in zip(rest, await store.by_integer_id("nodes", rest), strict=True):
        found[key] = cast("Node", matches[0]) if matches else None
    return found


async def prefetch_nodes(store: Store, calls: Calls) -> None:
    """Look up the ids of a batch of calls together."""
    given = chain.from_iterable(first if type(first) is list else [first] for first, *_ in calls)
    ids = list(islice((item for item in given if type(item) is int), _PAGE))
    store.graph_catalog().cache["nodes"] = await _by_id(store, ids)


async def nodes_by_id(call: Invocation, ids: Sequence[int]) -> list[Node | None]:
    """Return the loaded node of each integer id, or None if there is none."""
    prefetched, nodes = call.store.graph_catalog().cache.get("nodes", {}), list[Node | None]()
    for page in in_chunks(ids, _PAGE):
        rest = [key for key in page if key not in prefetched]
        found = await _by_id(call.store, rest) if rest else {}
        nodes += (found.get(key) or prefetched.get(key) for key in page)
        await call.spend(len(page) + 4 * len(rest))
    return [None if node is None or node.deleted else node for node in nodes]


async def nodes_at(call: Invocation, graph: Graph[Array], indexes: Array) -> list[Node | None]:
    """Return the loaded nodes at some ``indexes``, or None for one that has been deleted."""
    ids = graph.ids.take(indexes).tolist()
    if graph.words is None:
        return await nodes_by_id(call, ids)
    nodes = await call.store.stored_nodes(as_ids(graph.words.take(indexes)))
    await call.spend(4 * len(nodes))
    return nodes


async def in_batch[T](
    call: Invocation, write: Callable[[Invocation], Awaitable[T]], rows: int
) -> T:
    """Run ``write`` in a transaction of its own, as GDS does, if the statement allows that."""
    if not call.store.runs_batches:
        return await write(call)

    async def work(store: Store) -> list[list[Datum]]:
        return [[await write(call.on(store))]]

    outcome = await call.store.start_batch(work, rows)
    if outcome.error is not None:
        raise outcome.error
    call.store.renew()
    assert outcome.rows is not None
    return cast("T", outcome.rows[0][0])


def _batches(call: Invocation, count: int, page_size: int) -> Iterator[list[slice]]:
    """Yield the pages of each batch. A row may be two changes."""
    size = max(min(_BATCH_PAGES * page_size, call.limits.statement_changes_max // 2), 1)
    for first in range(0, count, size):
        end = min(first + size, count)
        yield [slice(begin, min(begin + page_size, end)) for begin in range(first, end, page_size)]


async def write_properties(
    call: Invocation,
    graph: Graph[Array],
    indexes: Array,
    columns: Mapping[str, Array],
    rows: Array,
    *,
    skips_equal: bool = False,
) -> int:
    """Set properties of the nodes at ``indexes`` from ``rows`` of ``columns``, and count them."""

    async def write(pages: list[slice], call: Invocation) -> int:
        written = 0
        for page in pages:
            nodes = await nodes_at(call, graph, indexes[page])
            for node, values in zip(nodes, _maps(columns, rows[page], len(nodes)), strict=True):
                if node is None or not values:
                    continue
                if not (skips_equal and values.items() <= node.current_properties().items()):
                    properties = await storable(call, values)
                    call.store.set_properties(node, properties, intent=call.intent)
                    written += len(values)
        return written

    total = 0
    for pages in _batches(call, len(indexes), page_rows([*columns.values()])):
        total += await in_batch(call, partial(write, pages), pages[-1].stop - pages[0].start)
    return total


async def write_label(call: Invocation, graph: Graph[Array], indexes: Array, name: str) -> int:
    """Add a label to the nodes at ``indexes``, and count them."""

    async def write(pages: list[slice], call: Invocation) -> int:
        written = 0
        for page in pages:
            for node in filter(None, await nodes_at(call, graph, indexes[page])):
                call.store.set_labels(node, add=[name])
                written += 1
                await call.spend(_WRITE_WORK)
        return written

    total = 0
    for pages in _batches(call, len(indexes), _PAGE):
        total += await in_batch(call, partial(write, pages), pages[-1].stop - pages[0].start)
    return total


async def write_relationships(
    call: Invocation, graph: Graph[Array], name: str, edges: Relationships[Array]
) -> tuple[int, int]:
    """Create relationships, and return the numbers of them and of their properties.

    As in GDS, an undirected one is written in both directions.
    """

    async def write(pages: list[slice], call: Invocation) -> tuple[int, int]:
        created = properties = 0
        for page in pages:
            sources, targets = [
                await nodes_at(call, graph, ends[page]) for ends in (edges.sources, edges.targets)
            ]
            maps = _maps(edges.properties, page, len(sources))
            for source, target, values in zip(sources, targets, maps, strict=True):
                for ends in [(source, target), (target, source)][: 1 + edges.is_undirected]:
                    if await connect(call, name, *ends, values):
                        created, properties = created + 1, properties + len(values)
        return created, properties

    counts = [
        await in_batch(call, partial(write, pages), pages[-1].stop - pages[0].start)
        for pages in _batches(call, len(edges.sources), _PAGE)
    ]
    return sum(created for created, _ in counts), sum(properties for _, properties in counts)


async def connect(
    call: Invocation,
    name: str,
    source: Node | None,
    target: Node | None,
    values: Mapping[str, Datum],
) -> bool:
    """Create a relationship, unless one of its ends has been deleted."""
    if source is None or target is None:
        return False
    call.store.create_relationship(name, source, target, await storable(call, values))
    await call.spend(_WRITE_WORK)
    return True


def _maps(columns: Mapping[str, Array], page: slice | Array, count: int) -> list[dict[str, Datum]]:
    """Return the values that are not missing, by row."""
    maps: list[dict[str, Datum]] = [{} for _ in range(count)]
    for name, column in columns.items():
        rows = (~is_missing(column[page])).nonzero()[0]
        for row, value in zip(rows.tolist(), values_of(column[page][rows]), strict=True):
            maps[row][name] = value
    return maps
