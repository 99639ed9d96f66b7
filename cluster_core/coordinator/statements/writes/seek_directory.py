"""Seek directories: a temporary index for a statement that seeks row by row without a real one.

Each such seek scans its whole label. After a few, one more scan lists every node under the hash of
its values. It keeps the records that fit into a few megabytes, and only the ids of the others.
If many seeks are expected, the first one already builds the directory.

That scan is not in the read set. Each seek still records its own search, so the transaction
conflicts with the same writes as if it had scanned.
"""

from collections.abc import AsyncGenerator, Hashable
from dataclasses import dataclass
from typing import Final, TypeAlias, cast

from cluster_core.common.scheduling.time_slice import in_chunks, in_slices
from cluster_core.common.types import EntityId, id_of
from cluster_core.coordinator.statements.reads.snapshot_reader import PAGE_MAX, SnapshotReader
from cluster_core.coordinator.statements.writes.elements import weight_of_all
from cluster_core.coordinator.statements.writes.write_memory import ELEMENT_BYTES, MemoryAccount
from cluster_core.cypher.semantics.property_values import values_key
from cluster_core.cypher.semantics.sizes import property_text_bytes
from cluster_core.cypher.store import Search
from cluster_core.graph.model.entities import Entity, Vertex
from cluster_core.graph.model.records import VERTEX
from cluster_core.scan.task_context import PAUSE_AFTER

__all__ = ["SeekDirectories"]

_KEYS_MAX: Final = 8
"""A seek of more keys is that of a batch, which shares its scan already."""
_SCANS_MIN: Final = 4
"""Decoding a whole label costs about as much as so many scans that match little."""
_FEW_NODES: Final = 20_000
"""A label up to this size is cheap to decode, so half as many scans suffice."""
_NODES_MAX: Final = 200_000
"""A larger label gets a directory only when the scan limit is near."""
_KEPT_BYTES_MAX: Final = 16 << 20
_RECORD_WEIGHT: Final = 2
_LOADED_MAX: Final = 200
"""So many of the largest records can be loaded together."""

_Entries: TypeAlias = dict[int, list[Vertex | EntityId]]


@dataclass(slots=True)
class _Directory:
    scans: int = 0
    """Those that were made, and those that are expected."""
    last_entries: int = 0
    entries: _Entries | None = None


class SeekDirectories:
    """Those of one statement on one snapshot. They are given up if ``account`` runs short."""

    def __init__(self, reader: SnapshotReader, scanned_max: int, account: MemoryAccount) -> None:
        self._reader, self._scanned_max, self._account = reader, scanned_max, account
        self._directories: dict[tuple[tuple[str, ...], ...], _Directory] = {}
        self._kept_bytes = 0
        self._has_given_up = False

    def release(self) -> None:
        self._account.release_expendable(self._give_up)

    def _give_up(self) -> None:
        self._directories, self._has_given_up = {}, True

    def expect(
        self, labels: tuple[str, ...], names: tuple[str, ...], seeks: int, size: int
    ) -> None:
        """Note that single ``seeks`` will follow, each among about ``size`` nodes."""
        directory = self._directories.setdefault((labels, names), _Directory(last_entries=size))
        directory.scans += seeks

    async def candidates(
        self, search: Search, names: tuple[str, ...], keys: list[Hashable]
    ) -> AsyncGenerator[list[Vertex]]:
        """Yield a superset of the matches of ``search``, which lists the values of ``keys``."""
        reader, directory = self._reader, _Directory()
        # Under a read policy, hidden entries cost no scan budget, so their number is unknown.
        if len(keys) <= _KEYS_MAX and not (reader.policy or self._has_given_up):
            directory = self._directories.setdefault((search.labels, names), directory)
        if directory.entries is None and self._has_paid(directory):
            directory.entries = await self._build(search.labels, names)
        if directory.entries is None:
            before = reader.scanned
            async for page in reader.pages(search, PAGE_MAX):
                yield cast("list[Vertex]", page)
            directory.scans, directory.last_entries = directory.scans + 1, reader.scanned - before
            return
        if reader.read_tracker is not None:
            reader.read_tracker.search(VERTEX, search.labels, search.where)
        codes = dict.fromkeys(map(hash, keys))
        listed = [entry for code in codes for entry in directory.entries.get(code, ())]
        for kept in in_chunks((it for it in listed if isinstance(it, Vertex)), PAGE_MAX):
            yield kept
        for ids in in_chunks((it for it in listed if isinstance(it, bytes)), _LOADED_MAX):
            yield cast("list[Vertex]", [*filter(None, await reader.entities(VERTEX, ids, ids))])

    def _has_paid(self, directory: _Directory) -> bool:
        scans, entries = directory.scans, directory.last_entries
        if scans < (_SCANS_MIN // 2 if entries <= _FEW_NODES else _SCANS_MIN):
            return False
        return entries <= _NODES_MAX or self._scanned_max - self._reader.scanned < 2 * entries

    async def _build(self, labels: tuple[str, ...], names: tuple[str, ...]) -> _Entries | None:
        entries: _Entries = {}
        async for page in self._reader.pages(Search("nodes", labels, is_tracked=False), PAGE_MAX):
            size = await _bytes_of(page) if self._kept_bytes < _KEPT_BYTES_MAX else 0
            self._kept_bytes += size
            keeps = self._kept_bytes < _KEPT_BYTES_MAX
            self._account.add_expendable(ELEMENT_BYTES * len(page) + size * keeps, self._give_up)
            if self._has_given_up:
                return None
            async for some in in_slices(cast("list[Vertex]", page), PAUSE_AFTER):
                for vertex in some:
                    code = hash(values_key(vertex.properties, names))
                    entries.setdefault(code, []).append(vertex if keeps else id_of(vertex.digest))
        return entries


async def _bytes_of(page: list[Entity]) -> int:
    maps = [entity.properties for entity in page]
    weight = _RECORD_WEIGHT * len(maps) + await weight_of_all(maps)
    return ELEMENT_BYTES * weight + sum(map(property_text_bytes, maps))
