"""Versioned rows of the column cache: one table for vertices and one for edges.

A row is one version of an entity, and the entity's *number* is the row of its first version. Row 0
is a sentinel that stands for null and for an entity that does not exist.

The base rows come first, clustered by *kind*: a vertex's set of labels, or an edge's type. A later
version is appended to the tail and linked to its predecessor; a deletion is a version of kind 0.
Nothing that a reader at an earlier timestamp sees is ever overwritten.

The base is in the generation's data file. Its *topology* (ids, and kinds or ends) and the *heads*
that locate its payloads are paged arrays, and the payloads are blocks. The tail is in memory.

Arrays are allocated zeroed at their final capacity, and 0 means "none" in all of them. The
operating system therefore provides memory only for the parts that are written.
"""

import mmap
from bisect import bisect_right
from collections.abc import AsyncGenerator, Iterable, Iterator, Sequence
from itertools import starmap
from typing import Final

import numpy as np

from cluster_core.columns.files.data_file import TRANSFER_BYTES, DataFile, Extent
from cluster_core.columns.files.manifest import SavedTable
from cluster_core.columns.files.pages import Paged, Pages
from cluster_core.columns.primitives.arrays import EMPTY, Array, cuts, distinct, gather
from cluster_core.columns.shard import Homes
from cluster_core.columns.tables.payload_scan import PayloadScan
from cluster_core.common.types import ID_BYTES, EntityId, Timestamp

__all__ = [
    "EDGE_TOPOLOGY",
    "HEADS",
    "TAIL_ROW_BYTES",
    "VERTEX_TOPOLOGY",
    "Kind",
    "Kinds",
    "Table",
    "as_ids",
]

Kind = tuple[str, ...]
"""The labels of a vertex, or the type of an edge."""

VERTEX_TOPOLOGY: Final = (np.uint64, np.int32)
"""The id and the kind."""
EDGE_TOPOLOGY: Final = (np.uint64, np.int32, np.int32)
"""The id, and the numbers of the source and the target."""
HEADS: Final = (np.int32, np.int32, np.int64)
"""The payload's start in its block and its length, and the timestamp of a vertex's version."""

_RUN_ROWS: Final = 500
_RUN_BYTES: Final = 256 << 10
_RUN_BLOCKS: Final = 64
"""The bounds of one run of payloads, and of the blocks that it is cut from."""
_SCANNED_ROWS_MIN: Final = 512
_SCANNED_ROWS_MAX: Final = 8_192
_SCANNED_BLOCKS: Final = 8
"""The bounds of a run that is parsed together."""
_SAVED_ROWS: Final = 20_000
TAIL_ROW_BYTES: Final = 200
"""A tail row has all its fields, a dictionary entry, and entries in the indexes of the tail."""


def as_ids(words: Array) -> list[EntityId]:
    ids: list[EntityId] = words.astype(">u8").view(f"V{ID_BYTES}").tolist()
    return ids


class Kinds:
    """Assigns consecutive codes to kinds. Code 0 is that of a deletion."""

    def __init__(self, names: Sequence[Kind] = ((),)) -> None:
        self.names = list(names)
        self.codes = {kind: code for code, kind in enumerate(names) if code}
        self._types: list[str | None] = [None]
        self._type_codes: dict[str, int] = {}

    def code_of(self, kind: Kind) -> int:
        if (code := self.codes.get(kind)) is None:
            code = self.codes[kind] = len(self.names)
            self.names.append(kind)
        return code

    def of_types(self, types: Iterable[str] | None) -> list[int | None]:
        """For the kinds of edges: return the codes of known types. None stands for all."""
        if types is None:
            return [None]
        return [code for it in dict.fromkeys(types) if (code := self.codes.get((it,)))]

    def dictionary(self) -> tuple[list[str | None], dict[str, int]]:
        """For the kinds of edges: return the type of each code, and the code of each type."""
        for (name,) in self.names[len(self._types) :]:
            self._type_codes[name] = len(self._types)
            self._types.append(name)
        return self._types, self._type_codes


class _EdgeKinds:
    """The kind of each edge row. It follows from the bounds in the base, so it takes no memory."""

    def __init__(self, bounds: list[int], tail: Array) -> None:
        self._bounds = bounds
        self._ends = np.array(bounds[1:])
        self._tail = tail

    def take(self, rows: Array) -> Array:
        if not rows.size:
            return np.zeros(rows.shape, np.int32)
        low, high = int(rows.min()), int(rows.max())
        if high >= self._bounds[-1]:
            kinds = np.where(
                rows < self._bounds[-1], self._ends.searchsorted(rows, "right"), self._tail[rows]
            )
            return kinds.astype(np.int32)
        if (kind := self.item(low)) == self.item(high):
            return np.full(rows.shape, kind, np.int32)
        return self._ends.searchsorted(rows, "right").astype(np.int32)

    def item(self, row: int) -> int:
        is_base = row < self._bounds[-1]
        return bisect_right(self._bounds, row) - 1 if is_base else int(self._tail[row])


class Table:
    """The versions of all vertices, or of all edges. ``blocks`` is ``saved.blocks``, loaded."""

    def __init__(
        self,
        file: DataFile,
        saved: SavedTable,
        blocks: list[Array],
        tail_rows: int,
        homes: Homes | None,
        *,
        of_vertices: bool,
    ) -> None:
        self.kinds: Final = Kinds(saved.kinds)
        saved.kinds = self.kinds.names
        self.bounds: Final = saved.bounds
        """The base rows of kind ``k`` are ``bounds[k]`` up to ``bounds[k + 1]``."""
        self.base_end: Final = saved.bounds[-1]
        self.end = self.base_end
        self.capacity: Final = self.base_end + tail_rows
        self.homes: Final = homes
        """None unless the generation is sharded."""
        dtypes = VERTEX_TOPOLOGY if of_vertices else EDGE_TOPOLOGY
        self.topology: Final = Pages(file, dtypes, self.base_end, self.capacity, saved.topology)
        self.heads: Final = Pages(file, HEADS, self.base_end, self.capacity, saved.heads)
        self._kind = self.topology.arrays[1] if of_vertices else np.zeros(self.capacity, np.int32)
        self.id: Final = Paged(self.topology, 0)
        self.kind: Final = (
            Paged(self.topology, 1) if of_vertices else _EdgeKinds(self.bounds, self._kind)
        )
        self._start, self.length, self.written = (Paged(self.heads, it) for it in range(len(HEADS)))
        self.begin: Final[Array] = np.zeros(self.capacity, np.int64)
        """For a tail row, its timestamp."""
        self.previous: Final[Array] = np.zeros(self.capacity, np.int32)
        self.first: Final[Array] = np.zeros(self.capacity, np.int32)
        """For a tail row, its entity's number."""
        self.newest: Final[Array] = np.zeros(self.capacity, np.int32)
        """For a number, its newest row if it has several."""
        self._is_deletion: Final[Array] = np.zeros(self.capacity, np.bool_)
        self._is_deletion[0] = True
        self._tail_payloads: list[bytes] = []
        self.tail_bytes = 0
        self.has_updates = False
        """True if some entity has more than one row."""
        self.left: set[int] = set()
        """The kinds that a base entity has left, by deletion or a change of labels."""
        self.relabelled: dict[int, None] = {}
        """The base entities that have had another kind than in the base, other than 0."""
        self.of_vertices: Final = of_vertices
        self._file = file
        self._saved = saved
        self._run_bounds = [self.base_end]
        """The first row of each saved run of the tail, and the first unsaved row."""
        self._block_rows = blocks[0]
        self._block_extents = np.stack(blocks[1:], axis=1)

    @property
    def shared(self) -> Table:
        """This table without the changes of a transaction (``overlay_tables.py``)."""
        return self

    @property
    def fixed_bytes(self) -> int:
        """The memory that cannot be evicted. An update may touch a new page of :attr:`newest`."""
        updated = mmap.PAGESIZE * (self.end - self.base_end) if self.has_updates else 0
        return self.tail_bytes + min(updated, self.newest.itemsize * self.base_end)

    def append(self, number: int, id: int, begin: Timestamp, kind: int, payload: bytes) -> int:
        """Add a version of the entity ``number``, or of a new one if that is 0. Return its number.

        ``begin`` must be above the entity's other versions, and above every reader's timestamp.
        """
        row, self.end = self.end, self.end + 1
        _, lengths, written = self.heads.arrays
        self.topology.arrays[0][row], self._kind[row], lengths[row] = id, kind, len(payload)
        self.begin[row] = written[row] = begin
        self._tail_payloads.append(payload)
        self.tail_bytes += TAIL_ROW_BYTES + len(payload)
        self.first[row] = number or row
        if not number:
            return row
        self._is_deletion[row] = not kind
        self.previous[row] = self.newest[number] or number
        self.newest[number], self.has_updates = row, True
        if number < self.base_end and kind != (before := bisect_right(self.bounds, number) - 1):
            self.left.add(before)
            if kind:
                self.relabelled[number] = None
        return number

    def delete_all(self, numbers: Array, begin: Timestamp) -> None:
        """Like :meth:`append` of a deletion, for each of distinct entities that exist."""
        rows = np.arange(self.end, end := self.end + len(numbers))
        self.topology.arrays[0][rows] = self.id.take(numbers)
        self.begin[rows] = self.heads.arrays[2][rows] = begin
        self._tail_payloads += [b""] * len(rows)
        self.tail_bytes += TAIL_ROW_BYTES * len(rows)
        self.first[rows], self._is_deletion[rows] = numbers, True
        self.previous[rows] = np.maximum(self.newest.take(numbers), numbers)
        self.newest[numbers], self.has_updates, self.end = rows, True, end
        self.left.update(np.unique(self.kind.take(numbers[numbers < self.base_end])).tolist())

    def is_deleted(self, number: int) -> bool:
        """True if the newest version is a deletion."""
        return bool(self._is_deletion[self.newest[number] or number])

    def rows_at(self, numbers: Array, timestamp: Timestamp) -> Array:
        """Return the rows that are visible at ``timestamp``, of entities that exist by then."""
        if not self.has_updates:
            return numbers
        newest = self.newest.take(numbers)
        updated = (newest != 0).nonzero()[0]  # several times as fast on booleans
        if not len(updated):
            return numbers
        rows = numbers.copy()
        rows[updated] = newest.take(updated)
        while len(updated := updated[self.begin.take(rows.take(updated)) > timestamp]):
            rows[updated] = self.previous.take(rows.take(updated))
        return rows

    def kinds_at(self, numbers: Array, timestamp: Timestamp) -> Array:
        """Return the kinds at ``timestamp``; 0 for entities that do not exist then."""
        rows = self.rows_at(numbers, timestamp)
        kinds: Array = self.kind.take(rows)
        if self.end > self.base_end and len(rows) and rows.max() >= self.base_end:
            kinds[self.begin.take(rows) > timestamp] = 0
        return kinds

    def exist_at(self, numbers: Array, timestamp: Timestamp) -> Array:
        rows = self.rows_at(numbers, timestamp)
        exist: Array = ~self._is_deletion.take(rows)
        if self.end > self.base_end and len(rows) and rows.max() >= self.base_end:
            exist &= self.begin.take(rows) <= timestamp
        return exist

    def counts_at(self, timestamp: Timestamp) -> list[int]:
        """Return the number of entities of each kind other than 0."""
        rows = (self.begin[self.base_end : self.end] <= timestamp).nonzero()[0] + self.base_end
        counts = np.bincount(self.kind.take(rows), minlength=len(self.kinds.names))
        counts -= np.bincount(self.kind.take(self.previous.take(rows)), minlength=len(counts))
        counts[: len(self.bounds) - 1] += np.diff(self.bounds)
        return [0, *counts[1:].tolist()]

    def numbers_of(self, rows: Array) -> Array:
        return np.where(rows < self.base_end, rows, gather(self.first, rows))

    def created(self, since: int) -> Array:
        """Return the entities whose first row is at ``since`` or later in the tail."""
        found: Array = (self.previous[since : self.end] == 0).nonzero()[0] + since
        return found

    def versioned(self) -> Array:
        """Return the entities that have a row outside the base."""
        return distinct(self.first[self.base_end : self.end]).astype(np.int64)

    def base_range(self, kind: int | None) -> tuple[int, int]:
        """Return the base rows of a kind, or of all kinds."""
        if kind is None:
            return 1, self.base_end
        return (self.bounds[kind], self.bounds[kind + 1]) if kind + 1 < len(self.bounds) else (1, 1)

    def has_foreign(self, rows: Array) -> bool:
        return self.homes is not None and bool(self.homes.are_foreign(rows).any())

    def local(self, rows: Array) -> Array:
        """Return those of ``rows`` that are not foreign."""
        return rows if self.homes is None else rows[~self.homes.are_foreign(rows)]

    def foreign(self, rows: Array) -> Array:
        return EMPTY if self.homes is None else rows[self.homes.are_foreign(rows)]

    def base_ranges(self, wanted: Array) -> Iterator[tuple[int, int]]:
        """Yield the maximal ranges of base rows whose kinds the mask ``wanted`` selects."""
        begin = end = 0
        for kind in wanted[: len(self.bounds) - 1].nonzero()[0].tolist():
            if self.bounds[kind] != end:
                if begin < end:
                    yield begin, end
                begin = self.bounds[kind]
            end = self.bounds[kind + 1]
        if begin < end:
            yield begin, end

    def ids(self, numbers: Array) -> list[EntityId]:
        return as_ids(self.id.take(numbers))

    # Payloads: the records of vertices, or the encoded properties of edges.

    def payloads(self, rows: Array) -> AsyncGenerator[tuple[Array, list[bytes]]]:
        """Yield local rows in short runs, with their payloads. Ascending rows are read fastest."""
        assert self.homes is None or not self.has_foreign(rows)
        return self.stripped_payloads(rows)

    async def stripped_payloads(self, rows: Array) -> AsyncGenerator[tuple[Array, list[bytes]]]:
        """Like :meth:`payloads` for any rows. Those of foreign rows lack the properties."""
        await self.heads.fetch(rows)
        starts, lengths = self._start.take(rows), self.length.take(rows)
        blocks = self._blocks_of(rows)
        weights = np.maximum(lengths, -(-_RUN_BYTES // _RUN_ROWS))
        weights[1:] += (blocks[1:] != blocks[:-1]) * (_RUN_BYTES // _RUN_BLOCKS)
        for cut in cuts(weights, iter(lambda: _RUN_BYTES, 0)):
            wanted = sorted(set(blocks[cut].tolist()) - {-1})
            found = dict(zip(wanted, await self._file.blocks(self.extents(wanted)), strict=True))
            yield rows[cut], self._cut(found, rows[cut], blocks[cut], starts[cut], lengths[cut])

    async def scans(self, rows: Array) -> AsyncGenerator[tuple[Array, PayloadScan]]:
        """Of ascending local rows, yield the runs of the base that are dense enough for a scan."""
        rows = rows[slice(*rows.searchsorted([1, self.base_end]))]
        while len(rows) >= _SCANNED_ROWS_MIN:
            first = int(self._blocks_of(rows[:1])[0])
            later = self._block_rows[first + 1 : first + _SCANNED_BLOCKS + 1]
            ends = rows[:_SCANNED_ROWS_MAX].searchsorted([*later, self.base_end][:_SCANNED_BLOCKS])
            ends = ends[: ends.argmax() + 1]
            some, rows = rows[: ends[-1]], rows[ends[-1] :]
            if len(some) >= _SCANNED_ROWS_MIN:
                await self.heads.fetch(some)
                starts, lengths = self._start.take(some), self.length.take(some)
                blocks = await self._file.blocks(self.extents(slice(first, first + len(ends))))
                offsets = np.cumsum([0, *map(len, blocks[:-1])]).repeat(np.diff(ends, prepend=0))
                yield (
                    some,
                    PayloadScan(blocks, starts + offsets, lengths, of_vertices=self.of_vertices),
                )

    def resident_payload(self, row: int) -> bytes | None:
        """Return the payload of a local row, unless it would have to be read from the file."""
        if self.homes is not None and self.has_foreign(np.array([row])):
            return None
        if row >= self.base_end:
            return self._tail_payloads[row - self.base_end]
        rows = np.array([row])
        block = self._file.cached(*self.extents(self._blocks_of(rows).tolist()))
        if block is None or not self.heads.has(rows):
            return None
        return block[(start := self._start.item(row)) : start + self.length.item(row)]

    def extents(self, blocks: list[int] | slice) -> list[Extent]:
        return list(starmap(Extent, self._block_extents[blocks].tolist()))

    def blocks_touched(self, rows: Array) -> int:
        """Return the number of blocks that hold ascending rows. The tail counts as one."""
        return 1 + int(np.count_nonzero(np.diff(self._blocks_of(rows))))

    def blocks_of_kind(self, kind: int) -> int:
        first, end = self._block_rows.searchsorted(self.base_range(kind)).tolist()
        return 1 + int(end - first)

    def _blocks_of(self, rows: Array) -> Array:
        """Return the block of each row, or -1 for row 0 and for the tail."""
        return np.where(rows < self.base_end, self._block_rows.searchsorted(rows, "right") - 1, -1)

    def _cut(
        self, found: dict[int, bytes], rows: Array, blocks: Array, starts: Array, lengths: Array
    ) -> list[bytes]:
        found[-1] = b""
        spans = zip(blocks.tolist(), starts.tolist(), (starts + lengths).tolist(), strict=True)
        payloads = [found[block][begin:end] for block, begin, end in spans]
        for at in (rows >= self.base_end).nonzero()[0].tolist():
            payloads[at] = self._tail_payloads[rows[at] - self.base_end]
        return payloads

    # The saved tail.

    def _tail_arrays(self) -> list[Array]:
        arrays = [self.heads.arrays[1], self._kind, self.begin, self.first, self.previous]
        return [*arrays, *self.topology.arrays, *([self.homes.tail] if self.homes else [])]

    async def save_tail(self, end: int) -> None:
        """Write the unsaved rows below ``end``. Raises NoRoom."""
        first = self._run_bounds[-1]
        for cut in cuts(self._weights(first, end), iter(lambda: TRANSFER_BYTES, 0)):
            kept = self._kept_runs(stop := first + cut.stop)
            begin = self._run_bounds[kept]
            payloads = b"".join(self._tail_payloads[begin - self.base_end : stop - self.base_end])
            arrays = [it[begin:stop] for it in self._tail_arrays()]
            run = await self._file.save([np.frombuffer(payloads, np.uint8), *arrays])
            self._saved.tail[kept:], self._run_bounds[kept + 1 :] = [run], [stop]

    def _weights(self, begin: int, end: int) -> Array:
        weights: Array = np.maximum(self.heads.arrays[1][begin:end], TRANSFER_BYTES // _SAVED_ROWS)
        return weights

    def _kept_runs(self, end: int) -> int:
        """Return how many saved runs precede a new one up to ``end``, which absorbs the others.

        Small runs thus double in size. A trickle of writes would otherwise add one with each save,
        and slow down every save and the next restart.
        """
        bounds, kept = self._run_bounds, len(self._run_bounds) - 1
        while (
            kept
            and bounds[kept] - bounds[kept - 1] < 2 * (end - bounds[kept])
            and self._weights(bounds[kept - 1], end).sum() <= TRANSFER_BYTES
        ):
            kept -= 1
        return kept

    async def load_tail(self) -> AsyncGenerator[slice]:
        """Restore the saved rows, as :meth:`append` made them. Yield each run of them."""
        for saved in self._saved.tail:
            payloads, *arrays = await self._file.load(saved)
            rows = slice(self.end, self.end + len(arrays[0]))
            for array, part in zip(self._tail_arrays(), arrays, strict=True):
                array[rows] = part
            lengths, kinds, begin, numbers, previous, *_ = arrays
            self.heads.arrays[2][rows], self._is_deletion[rows] = begin, kinds == 0
            ends, joined = lengths.cumsum().tolist(), payloads.tobytes()
            self._tail_payloads += map(joined.__getitem__, map(slice, [0, *ends], ends))
            self.tail_bytes += TAIL_ROW_BYTES * len(kinds) + len(joined)
            updates = previous.nonzero()[0]
            np.maximum.at(self.newest, numbers.take(updates), updates + rows.start)
            self.has_updates |= bool(len(updates))
            before = np.searchsorted(self.bounds, numbers, "right") - 1
            has_left = (numbers < self.base_end) & (kinds != before)
            self.left.update(before[has_left].tolist())
            self.relabelled |= dict.fromkeys(numbers[has_left & (kinds != 0)].tolist())
            self.end = rows.stop
            self._run_bounds.append(rows.stop)
            yield rows
