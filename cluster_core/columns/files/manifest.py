"""Manifest of a generation: where its parts are in the data file, and what history it has read.

Extents are entered only after they are written, so the manifest can be published at any time.
"""

from typing import Final

import msgspec

from cluster_core.columns.files.data_file import Extent, SavedArray
from cluster_core.common.partitions import Partitions
from cluster_core.common.types import Partition, Timestamp

__all__ = ["FORMAT", "Manifest", "SavedBase", "SavedColumn", "SavedGeneration", "SavedTable"]

FORMAT: Final = 3
"""Raise it when the layout of the manifest or of any extent changes. Other formats are deleted."""

Chunks = dict[int, Extent]


class SavedTable(msgspec.Struct):
    kinds: list[tuple[str, ...]]
    bounds: list[int]
    topology: Chunks
    heads: Chunks
    blocks: list[SavedArray]
    """The first row of each block of payloads, and the three fields of its extent."""
    homes: list[SavedArray]
    """In a sharded table, the first row of each run of one partition, and that partition."""
    local_bytes: int
    """The size of the payloads that are not foreign."""
    tail: list[list[SavedArray]] = []
    """Consecutive runs of the tail's rows."""


class SavedColumn(msgspec.Struct):
    chunks: Chunks = {}
    texts: Chunks = {}
    strings: list[Extent] = []
    """Consecutive runs of the dictionary."""
    objects: list[Extent] = []
    is_closed: bool = False
    """The dictionary takes no more strings."""
    dictionary_bytes: int = 0
    """The memory that the strings and the objects take once they are loaded."""


class SavedBase(msgspec.Struct):
    floor: Timestamp
    tail_rows: int
    """The capacity of each table's tail."""
    batch_rows: int
    vertices: SavedTable
    edges: SavedTable
    directory: Chunks
    ends: list[tuple[bool, int, int, int]]
    """True for sources, a kind of edge, a kind of vertex, and the number of such ends."""
    looped: set[int]
    omits_edges: bool
    size_bytes: int
    partitions: Partitions
    held: frozenset[Partition] | None
    """The partitions whose rows have their properties. None stands for all."""


class SavedGeneration(msgspec.Struct):
    base: SavedBase
    columns: dict[tuple[bool, str], SavedColumn] = {}
    """By True for vertices, and the property."""
    vectors: dict[str, Chunks] = {}
    structures: dict[str, list[SavedArray]] = {}


class Manifest(msgspec.Struct):
    owner: bytes
    """Identifies the format, the store, and its cluster's recoveries, mode and divergences."""
    turns: dict[Partition, int]
    """The turn of each partition's mode."""
    applied: dict[Partition, int]
    """The log indexes of the last snapshot. A store whose logs are shorter has been rolled back."""
    watermark: Timestamp
    """The saved tail has exactly the versions up to this."""
    file: str
    file_end: int
    generation: SavedGeneration
