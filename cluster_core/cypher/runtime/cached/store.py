"""Cached store: serves adjacency and node records from the cache to the operators on objects."""

from collections.abc import AsyncGenerator, Callable, Iterable, Sequence
from operator import attrgetter
from typing import Any, Concatenate, Final, cast

import numpy as np

from cluster_core.columns.files.data_file import CacheFailed
from cluster_core.columns.reads.traversal import SIDES, Traversal
from cluster_core.columns.reads.view import GraphView
from cluster_core.common.reports.statement_usage import Usage
from cluster_core.common.types import EntityId
from cluster_core.cypher.runtime.pipeline import batched
from cluster_core.cypher.runtime.vectors import Relationships
from cluster_core.cypher.store import Links, Store
from cluster_core.cypher.values import Element, Node
from cluster_core.graph.model.entities import Vertex
from cluster_core.scan.plan import Direction

__all__ = ["CachedStore"]


_NODES_AT_A_TIME: Final = 8_192
_RECORDS_AT_A_TIME: Final = 500
_RECORD_WORK: Final = 4
_HOPS_WORK: Final = 20
"""The fixed work of one read of adjacency lists."""
_HOPS_PER_WORK: Final = 4
_LOADED_BYTES_MAX: Final = 1 << 20
"""More is loaded by the store, which bounds the size of what one statement loads at a time."""


def _forwarded[**P, R](
    method: Callable[Concatenate[Store, P], R],
) -> Callable[Concatenate[Any, P], R]:
    """Return a member with the signature of ``method``, which is that of the uncached store."""
    member = property(attrgetter(f"uncached.{method.__name__}"))
    return cast("Callable[Concatenate[Any, P], R]", member)


class CachedStore:
    """A :class:`Store` that expands and loads from ``view``. Nothing may be written meanwhile."""

    def __init__(self, store: Store, view: GraphView) -> None:
        self.uncached: Final = store
        self._view = view

    async def expand(
        self,
        nodes: Iterable[EntityId],
        direction: Direction,
        types: tuple[str, ...] | None,
        *,
        typed: bool = False,
        first: int = 8_192,
    ) -> AsyncGenerator[Links]:
        view = self._view
        traversal = await Traversal.of(view, direction, types)
        sizes = (min(size, _NODES_AT_A_TIME) for size in view.sizes(first))
        for ids in batched(list(nodes), _NODES_AT_A_TIME):
            numbers = view.generation.numbers_of(ids)
            await view.spend(_HOPS_WORK + len(ids) // _HOPS_PER_WORK)
            for outward in SIDES[direction]:
                side = traversal.side(outward)
                for hops in side.expand(numbers, sizes, with_edges=True, in_order=True):
                    await view.spend(_HOPS_WORK + len(hops.edges) // _HOPS_PER_WORK)
                    if len(hops.edges):
                        low = int(hops.owners[0])
                        counts = np.bincount(hops.owners - low).tolist()
                        fars, edges = view.vertices.ids(hops.fars), view.edges.ids(hops.edges)
                        names = Relationships(hops.edges, view).types() if typed else ()
                        yield Links(
                            ids[low : low + len(counts)], counts, outward, fars, edges, names
                        )

    async def degrees(
        self, nodes: Sequence[EntityId], direction: Direction, types: tuple[str, ...] | None
    ) -> list[int]:
        view = self._view
        traversal = await Traversal.of(view, direction, types, with_edges=False)
        await view.spend(_HOPS_WORK + len(nodes) // _HOPS_PER_WORK)
        places = {node: place for place, node in enumerate(dict.fromkeys(nodes))}
        degrees = (await traversal.degrees(view.generation.numbers_of(places))).tolist()
        return [degrees[places[node]] for node in nodes]

    async def load(self, elements: Iterable[Element]) -> None:
        view = self._view
        unloaded = [it for it in elements if it.properties is None]
        known: dict[EntityId, Vertex] = {}  # after a join, many rows have the same node
        for nodes in batched([it for it in unloaded if type(it) is Node], _RECORDS_AT_A_TIME):
            if ids := list(dict.fromkeys(it.id for it in nodes if it.id not in known)):
                try:
                    records = await view.records(view.generation.numbers_of(ids), _LOADED_BYTES_MAX)
                except CacheFailed as error:
                    view.tolerate(error)
                    break
                if records is None:
                    continue
                known.update(zip(ids, records, strict=True))
            for node in nodes:
                node.read(known[node.id])
            await view.spend(_RECORD_WORK * len(ids) + len(nodes) // 2)
        if rest := [it for it in unloaded if it.properties is None]:
            await self.uncached.load(rest)

    @property
    def is_restricted(self) -> bool:
        return self.uncached.is_restricted

    @property
    def scanned(self) -> int:
        return self.uncached.scanned

    @property
    def partition_count(self) -> int:
        return self.uncached.partition_count

    @property
    def is_sharded(self) -> bool:
        return self.uncached.is_sharded

    @property
    def runs_batches(self) -> bool:
        return self.uncached.runs_batches

    @property
    def usage(self) -> Usage | None:
        return self.uncached.usage

    scan = _forwarded(Store.scan)
    count = _forwarded(Store.count)
    count_by_label = _forwarded(Store.count_by_label)
    prefetch_links = _forwarded(Store.prefetch_links)
    seek = _forwarded(Store.seek)
    key_owners = _forwarded(Store.key_owners)
    by_digest = _forwarded(Store.by_digest)
    stored_nodes = _forwarded(Store.stored_nodes)
    by_integer_id = _forwarded(Store.by_integer_id)
    search = _forwarded(Store.search)
    between = _forwarded(Store.between)
    node = _forwarded(Store.node)
    relationship = _forwarded(Store.relationship)
    digest_of = _forwarded(Store.digest_of)

    wants_columns = _forwarded(Store.wants_columns)
    wants_overlay = _forwarded(Store.wants_overlay)
    renew_scan_budget = _forwarded(Store.renew_scan_budget)
    wants_cached_prefix = _forwarded(Store.wants_cached_prefix)
    cache_statistics = _forwarded(Store.cache_statistics)
    columns = _forwarded(Store.columns)
    count_cached_lookup = _forwarded(Store.count_cached_lookup)
    fragment_servers = _forwarded(Store.fragment_servers)
    intern = _forwarded(Store.intern)

    create_node = _forwarded(Store.create_node)
    create_relationship = _forwarded(Store.create_relationship)
    create_nodes = _forwarded(Store.create_nodes)
    create_relationships = _forwarded(Store.create_relationships)
    set_all_properties = _forwarded(Store.set_all_properties)
    set_properties = _forwarded(Store.set_properties)
    count_ignored = _forwarded(Store.count_ignored)
    count_superseded = _forwarded(Store.count_superseded)
    set_labels = _forwarded(Store.set_labels)
    lock = _forwarded(Store.lock)
    delete = _forwarded(Store.delete)
    counters = _forwarded(Store.counters)
    has_changes = _forwarded(Store.has_changes)
    watch_changes = _forwarded(Store.watch_changes)

    start_batch = _forwarded(Store.start_batch)
    renew = _forwarded(Store.renew)
    adopt = _forwarded(Store.adopt)
    batch_counters = _forwarded(Store.batch_counters)
    discount_undone_labels = _forwarded(Store.discount_undone_labels)

    indexes = _forwarded(Store.indexes)
    with_reads = _forwarded(Store.with_reads)
    indexes_named = _forwarded(Store.indexes_named)
    indexed_names = _forwarded(Store.indexed_names)
    create_index = _forwarded(Store.create_index)
    drop_index = _forwarded(Store.drop_index)
    await_at_commit = _forwarded(Store.await_at_commit)
    set_expiry = _forwarded(Store.set_expiry)
    expiry_statuses = _forwarded(Store.expiry_statuses)
    graph_stats = _forwarded(Store.graph_stats)
    catch_up_statistics = _forwarded(Store.catch_up_statistics)
    ready_indexes = _forwarded(Store.ready_indexes)
    discard_statistics = _forwarded(Store.discard_statistics)
    expedite_builds = _forwarded(Store.expedite_builds)

    steady_s = _forwarded(Store.steady_s)
    read_csv = _forwarded(Store.read_csv)
    read_text = _forwarded(Store.read_text)
    write_file = _forwarded(Store.write_file)
    warn = _forwarded(Store.warn)
    deployment = _forwarded(Store.deployment)
    administer = _forwarded(Store.administer)
    listing = _forwarded(Store.listing)
    graph_catalog = _forwarded(Store.graph_catalog)
    change_log = _forwarded(Store.change_log)
    client = _forwarded(Store.client)
    authorize = _forwarded(Store.authorize)
    running_transactions = _forwarded(Store.running_transactions)
    terminate_transactions = _forwarded(Store.terminate_transactions)
    statement_statistics = _forwarded(Store.statement_statistics)
    reset_statement_statistics = _forwarded(Store.reset_statement_statistics)
