"""Shard: the partitions whose properties a generation has, and the way to those of the others.

A *sharded* generation has the topology of the whole graph. Its rows of other partitions are
*foreign*: their records are stripped of properties, which a view *gathers* from other servers. An
edge belongs to the partition of its source. Base rows are clustered by partition within their kind,
the held partitions first, so that most chunks are either local or foreign.
"""

from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, field
from typing import Final, NamedTuple, Protocol

import numpy as np

from cluster_core.columns.primitives.arrays import EMPTY, Array
from cluster_core.common.partitions import Partitions
from cluster_core.common.types import NodeId, Partition
from cluster_core.graph.model.values import Value

__all__ = ["ForeignKeys", "Gatherer", "Homes", "Shard", "Traffic"]


@dataclass(slots=True)
class Traffic:
    """The responses of other servers to one view, or to the searches of one statement."""

    servers: set[NodeId] = field(default_factory=set)
    rows: int = 0
    size_bytes: int = 0

    def count(self, server: NodeId, rows: int, size_bytes: int) -> None:
        self.servers.add(server)
        self.rows += rows
        self.size_bytes += size_bytes


class ForeignKeys(NamedTuple):
    """Identifies vertices, or with ``types`` edges, to another server."""

    ids: Array
    partitions: Array
    types: Sequence[str] = ()
    """The types that occur among the edges."""
    ends: Array = EMPTY
    """The ids of the source and the target of each edge, by which a cache finds it."""


class Gatherer(Protocol):
    """Reads the properties of foreign entities at one snapshot."""

    @property
    def traffic(self) -> Traffic: ...

    async def fetch(self, keys: ForeignKeys, name: str | None, *, is_brief: bool) -> list[Value]:
        """Return a property, or with None the names of all, for a non-empty prefix of ``keys``.

        The entities must exist. With ``is_brief``, a value that no column would keep comes as empty
        bytes. Raises CacheFailed if no server answers.
        """


class Shard:
    """``held`` is None for a whole generation. A *home* is a partition's relative number."""

    def __init__(self, partitions: Partitions, held: frozenset[Partition] | None) -> None:
        self.partitions: Final = partitions
        self.held: Final = held

    def homes_of(self, vertex_ids: Array) -> Array:
        return (vertex_ids % np.uint64(self.partitions.count)).astype(np.int32)

    def mask(self, partitions: Collection[Partition]) -> Array:
        """Return, by home, whether it is one of ``partitions``."""
        return np.array([it in partitions for it in self.partitions], np.bool_)

    def clustered(self, vertex_ids: Array, arrivals: Array) -> Array:
        """Return sort keys of 31 bits: by partition, and roughly by arrival within it."""
        if self.held is None:
            return arrivals
        count = self.partitions.count
        places = ~self.mask(self.held) * count + np.arange(count)
        ranks = places.argsort().argsort().take(self.homes_of(vertex_ids))
        keys: Array = ranks * ((1 << 31) // count) + arrivals // count
        return keys


class Homes:
    """The home of each row of a sharded table. For the base, it is run-length encoded."""

    def __init__(self, is_held: Array, runs: list[Array], base_end: int, capacity: int) -> None:
        self.tail: Final[Array] = np.zeros(capacity, np.int32)
        """By row, for those of the tail."""
        self._is_held = is_held
        self._starts, self._homes = runs
        self._base_end = base_end

    def of(self, rows: Array) -> Array:
        """The result for row 0 has no meaning."""
        if not len(self._starts):
            return self.tail.take(rows)
        in_base = self._homes.take(self._starts.searchsorted(rows, "right") - 1)
        return np.where(rows < self._base_end, in_base, self.tail.take(rows))

    def are_foreign(self, rows: Array) -> Array:
        mask: Array = ~self._is_held.take(self.of(rows)) & (rows != 0)
        return mask

    def ranges(self, begin: int, end: int, wanted: Array) -> Iterator[tuple[int, int]]:
        """Yield the maximal parts of a range of base rows whose homes ``wanted`` selects."""
        first, last = self._starts.searchsorted([begin, end - 1], "right") - 1
        bounds = np.append(self._starts[first : last + 1].clip(min=begin), end)
        is_wanted = wanted.take(self._homes[first : last + 1])
        edges = bounds[np.diff(is_wanted, prepend=False, append=False)].tolist()
        return zip(edges[::2], edges[1::2], strict=True)
