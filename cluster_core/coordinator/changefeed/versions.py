"""Changefeed records: reads the entity version that each change wrote.

A version is read by id and timestamp, so it matches the change even if the entity has changed
since. It comes from the local replica, or from other servers with one batched request each.
"""

import asyncio
from collections.abc import Iterator, Mapping, Sequence
from itertools import islice
from typing import Final

import msgspec

from cluster_core.common.ports import DATA, Engine
from cluster_core.common.scheduling.scheduler import give_way
from cluster_core.common.types import EntityId, GroupId, NodeId, Timestamp, id_of
from cluster_core.coordinator.changefeed.sources import Sources
from cluster_core.errors import NoLeader
from cluster_core.graph.model.cid import parse_cid
from cluster_core.graph.model.events import Change
from cluster_core.replication.messaging.methods import Method
from cluster_core.replication.router import Router
from cluster_core.storage import keys

__all__ = ["Versions"]

READ_AT_ONCE: Final = 500
"""Versions read between two yields to the event loop: about 2 ms."""

_Name = tuple[GroupId, Timestamp, EntityId]
"""The identity of a version."""


class _VersionsRequest(msgspec.Struct, array_like=True, frozen=True):
    """A request for records. ``groups`` maps each group to the index that must be applied."""

    groups: dict[GroupId, int]
    names: list[_Name]


_RECORDS: Final = Method("feed.versions", _VersionsRequest, list[bytes])


class Versions:
    """Attaches records to changes. A read stops after the record that exceeds ``bytes_max``."""

    def __init__(self, sources: Sources, router: Router, engine: Engine, bytes_max: int) -> None:
        self._sources = sources
        self._engine = engine
        self._bytes_max = bytes_max
        self._groups = router.partitions.groups
        router.rpc.serve(_RECORDS, self._serve)

    async def add_to(self, changes: Sequence[Change]) -> list[Change]:
        """A non-empty prefix of ``changes`` with their records; all of them if they fit.

        Raises HistoryCollected, or NoLeader if a record cannot be read now.
        """
        names = {self._name_of(change): None for change in changes if change.version is not None}
        here: list[_Name] = []
        elsewhere: dict[NodeId, list[_Name]] = {}
        for name in names:
            if self._sources.is_here(name[0], name[1]):
                here.append(name)
            else:
                elsewhere.setdefault(self._sources.reader_of(name[0]), []).append(name)
        found = dict(zip(here, await self._read(here), strict=False))
        for some in await asyncio.gather(*(self._ask(*one) for one in elsewhere.items())):
            found |= some
        return list(self._joined(changes, found))

    def _joined(
        self, changes: Sequence[Change], records: Mapping[_Name, bytes]
    ) -> Iterator[Change]:
        """Yield changes with their records, until a record is missing or the limit is exceeded."""
        size = 0
        for change in changes:
            if change.version is None:
                yield change
                continue
            record = records.get(self._name_of(change))
            if record is None or size > self._bytes_max:
                return
            size += len(record)
            yield msgspec.structs.replace(change, record=record)

    async def _ask(self, node: NodeId, names: list[_Name]) -> dict[_Name, bytes]:
        groups = {group: self._sources.closed_index(group) for group, _, _ in names}
        records = await self._sources.ask(node, _RECORDS, _VersionsRequest(groups, names))
        return dict(zip(names, records, strict=False))

    async def _serve(self, peer: NodeId, request: _VersionsRequest) -> list[bytes]:
        for group, index in request.groups.items():
            await self._sources.wait_for(group, index)
        return await self._read(request.names)

    async def _read(self, names: Sequence[_Name]) -> list[bytes]:
        """The records of a prefix of ``names``, up to the size limit."""
        records: list[bytes] = []
        size = 0
        remaining = iter(names)
        while some := list(islice(remaining, READ_AT_ONCE)):
            for name in some:
                if size > self._bytes_max:
                    return records
                records.append(self._record(*name))
                size += len(records[-1])
            await give_way()
        return records

    def _record(self, group: GroupId, timestamp: Timestamp, entity: EntityId) -> bytes:
        replica = self._sources.replica(group)
        key = keys.versioned(keys.entity(group, entity), timestamp)
        record = self._engine.get(DATA, key)
        if record:
            return record
        self._sources.require_history(replica, timestamp)
        raise NoLeader("a replica was replaced while it was read; ask again")

    def _name_of(self, change: Change) -> _Name:
        return self._groups[change.partition], change.timestamp, id_of(parse_cid(change.cid))
