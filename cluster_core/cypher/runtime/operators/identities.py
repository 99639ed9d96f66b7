"""Sort keys from the ids of nodes and relationships. They read no property and make no object."""

from collections.abc import Sequence
from itertools import chain
from typing import Final, NamedTuple

import numpy as np

from cluster_core.columns.primitives.arrays import Array, spread
from cluster_core.columns.reads.scan_order import positions
from cluster_core.common.types import ID_BYTES
from cluster_core.cypher.runtime.batches import Batch
from cluster_core.cypher.runtime.vectors import (
    Entities,
    Lists,
    Numbers,
    Objects,
    Paths,
    Relationships,
    Vector,
)
from cluster_core.cypher.values import Element, Path, Relationship

__all__ = ["Tie"]

_MULTIPLIER: Final = np.uint64(0x9E3779B97F4A7C15)


class Tie(NamedTuple):
    """A slot that orders the rows whose other sort keys are equal."""

    slot: int
    is_element: bool
    is_trail: bool
    """It holds a path, or a list of elements."""

    def by_id(self, batch: Batch) -> Vector:
        """Return keys in the order in which an index lists the elements with one value."""
        column = batch.column(self.slot)
        if self.is_trail:
            return _signed(_trail_hashes(column))
        return _signed(_ids(column)) if self.is_element else column

    def by_position(self, batch: Batch, partition_count: int) -> Vector:
        """Return keys in scan order."""
        if not self.is_element:
            return self.by_id(batch)
        column = batch.column(self.slot)
        return _signed(positions(_ids(column), _ids(_sources(column)), partition_count))


def _sources(elements: Vector) -> Vector:
    if isinstance(elements, Entities):
        return elements.ends(sources=True) if isinstance(elements, Relationships) else elements
    return Objects([it.source if type(it) is Relationship else it for it in elements.values()])


def _ids(elements: Vector) -> Array:
    """Return 0 for null. The temporary id of a new element has another length."""
    if isinstance(elements, Entities):
        return elements.table.id.take(elements.codes)
    ids = (it.id[-ID_BYTES:] if isinstance(it, Element) else b"" for it in elements.values())
    return np.fromiter(map(int.from_bytes, ids), np.uint64, len(elements))


def _trail_hashes(trails: Vector) -> Array:
    """Hash the ids along each trail to 64 bits. Return 0 for null."""
    if isinstance(trails, Paths):
        hashes = _list_hashes(Lists.singletons(trails.firsts)) + _list_hashes(trails.relationships)
    elif isinstance(trails, Lists):
        hashes = _list_hashes(trails)
    else:
        values = trails.values()
        firsts = [it.nodes[:1] if type(it) is Path else it or () for it in values]
        seconds = [it.relationships if type(it) is Path else () for it in values]
        hashes = _list_hashes(_as_lists(firsts)) + _list_hashes(_as_lists(seconds))
    nulls = trails.nulls()
    return np.where(False if nulls is None else nulls, np.uint64(0), hashes | np.uint64(1))


def _as_lists(values: Sequence[Sequence[Element]]) -> Lists:
    sizes = np.fromiter(map(len, values), np.int64, len(values))
    return Lists.of(Objects(list(chain.from_iterable(values))), sizes)


def _list_hashes(lists: Lists) -> Array:
    owners, places = spread(lists.starts, lists.sizes)
    steps = (places - lists.starts.take(owners)).astype(np.uint64)
    mixed = _ids(lists.items.take(places)) + steps * _MULTIPLIER
    hashes = np.zeros(len(lists), np.uint64)
    np.add.at(hashes, owners, (mixed ^ mixed >> np.uint64(32)) * _MULTIPLIER)
    return hashes


def _signed(keys: Array) -> Numbers:
    return Numbers((keys ^ np.uint64(1 << 63)).view(np.int64))
