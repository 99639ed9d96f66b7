"""Graph catalog: the named graphs of one database, for the ``gds.*`` procedures.

The meta group stores the entries as one value, which changes by compare-and-swap on its revision.
Every statement reads it from the leader. The parts are only in memory: the server that makes one
has peers copy it, and any other server fetches it at its first use. A part never changes, so a copy
is never stale. A server frees a part once it sees a catalog that no longer lists it.

An entry is *lost*, and is removed, if all servers respond and none has one of its parts.
"""

import asyncio
from collections.abc import Callable, Collection, Iterable, Sequence
from contextlib import suppress
from hashlib import sha256
from mmap import MAP_PRIVATE, mmap
from typing import Annotated, Final

import msgspec

from cluster_core.catalog.meta_group import MetaGroup
from cluster_core.common.config import LimitConfig
from cluster_core.common.named_graphs import GRAPH_MEMORY, Edit, GraphEntry, Part
from cluster_core.common.ports import Random
from cluster_core.common.resources.memory import SETTING, MemoryBudget
from cluster_core.common.resources.tenants import OWNER, Owner, Tenant, fits_reserve, owned_by
from cluster_core.common.scheduling.deadlines import now, within
from cluster_core.common.types import NodeId
from cluster_core.errors import KotobaError, NotFound, TooLarge, Unavailable
from cluster_core.replication.messaging.methods import EMPTY, RAW, Method
from cluster_core.replication.router import Router, confirm

__all__ = ["NamedGraphs"]

CATALOG_BYTES_MAX: Final = 256 << 10
"""The size of all entries of a database. Each change writes them to the meta group's log."""
STATEMENTS_OF_MEMORY: Final = 4
"""The memory of all named graphs on a server, as a multiple of the limit for one statement."""
BUDGET_SHARE: Final = 4
"""They also take at most one in so many bytes of the memory budget."""
PEER_COPIES: Final = 2
CHUNK_BYTES: Final = 256 << 10
"""Parts share a stream with Raft's heartbeats, so they travel in short pieces."""
RESPONSE_S_MAX: Final = 2.0
COPIED_BYTES_PER_S_MIN: Final = 10 << 20
SWEEP_INTERVAL_S: Final = 10.0
"""A server that has missed the notice of a drop frees the parts after this long."""

_STATE: Final = b"named graphs"
_ID_BYTES: Final = 16


class _Catalog(msgspec.Struct, array_like=True, frozen=True):
    revision: int = 0
    entries: list[GraphEntry] = []


class _Notice(msgspec.Struct, array_like=True, frozen=True):
    catalog: _Catalog
    copy: bytes | None
    """The id of the entry whose parts the receiver should fetch."""


class _ChunkRequest(msgspec.Struct, array_like=True, frozen=True):
    part: bytes
    offset: Annotated[int, msgspec.Meta(ge=0)]


_GET: Final = Method("graphs.get", EMPTY, _Catalog, read_only=True)
_SWAP: Final = Method("graphs.swap", _Catalog, bool)
_NOTICE: Final = Method("graphs.notice", _Notice, EMPTY, cancellable=True)
_HELD: Final = Method("graphs.held", EMPTY, list[bytes], read_only=True)
_CHUNK: Final = Method("graphs.chunk", _ChunkRequest, RAW, read_only=True)


def _decoded(value: bytes | None) -> _Catalog:
    return _Catalog() if value is None else msgspec.msgpack.decode(value, type=_Catalog)


class NamedGraphs:
    """The catalog's client and command handlers, and the parts that this server holds."""

    def __init__(
        self,
        meta: MetaGroup,
        router: Router,
        members: Callable[[], Iterable[NodeId]],
        memory: MemoryBudget,
        limits: LimitConfig,
        random: Random,
        database: str,
    ) -> None:
        self._database = database
        self._meta = meta
        self._router = router
        self._members = members
        self._memory = memory
        self._limits = limits
        self._random = random
        self._parts: dict[bytes, Part] = {}
        self._revision = 0
        """The newest revision that this server has seen."""
        self._fetching = asyncio.Lock()
        self._sweep: asyncio.TimerHandle | None = None
        meta.serve(_GET, self._serve_get)
        meta.serve(_SWAP, self._serve_swap)
        router.rpc.serve(_NOTICE, self._serve_notice)
        router.rpc.serve(_HELD, self._serve_held)
        router.rpc.serve(_CHUNK, self._serve_chunk)

    def close(self) -> None:
        self._parts.clear()
        if self._sweep is not None:
            self._sweep.cancel()

    # The catalog.

    async def entries(self, deadline: float) -> list[GraphEntry]:
        """Return the current entries, after removing the lost ones."""
        while True:
            catalog = await self._current(deadline)
            if not (missing := _part_ids(catalog.entries) - self._parts.keys()):
                return catalog.entries
            holdings = await self._holdings()
            missing = missing.difference(self._parts, *holdings.values())
            if not missing or not holdings.keys() >= set(self._peers()):
                return catalog.entries
            kept = [entry for entry in catalog.entries if missing.isdisjoint(entry.parts)]
            await self._swap(_Catalog(catalog.revision + 1, kept), (), deadline)

    async def change(
        self, edit: Edit, parts: Sequence[Part], deadline: float
    ) -> tuple[list[GraphEntry], list[GraphEntry]]:
        """Apply ``edit``, and return the entries before and after it."""
        while True:
            catalog = await self._current(deadline)
            changed = _Catalog(catalog.revision + 1, edit(catalog.entries))
            if changed.entries == catalog.entries or await self._swap(changed, parts, deadline):
                return catalog.entries, changed.entries

    async def _current(self, deadline: float) -> _Catalog:
        soon = min(deadline, within(self._limits.timeout_ms / 1000))
        self._learn(catalog := await self._meta.ask(_GET, None, soon))
        return catalog

    async def _swap(self, catalog: _Catalog, parts: Sequence[Part], deadline: float) -> bool:
        """Return False if another change came first.

        The parts are held before they are listed, or a peer could find them lost. They also stay
        if the outcome is unknown, until a later revision shows it.
        """
        if len(msgspec.msgpack.encode(catalog)) > CATALOG_BYTES_MAX:
            detail = f"the schemas of a database's named graphs may take {CATALOG_BYTES_MAX} bytes"
            raise TooLarge(f"{detail}: drop a graph", limit=CATALOG_BYTES_MAX)
        for part in parts:
            self._hold(part, catalog.revision)
        if not await self._meta.ask(_SWAP, catalog, deadline):
            return False
        self._learn(catalog)
        new = {part.id for part in parts}
        changed = (entry for entry in catalog.entries if not new.isdisjoint(entry.parts))
        await self._announce(catalog, next(changed, None), deadline)
        return True

    async def _announce(self, catalog: _Catalog, entry: GraphEntry | None, deadline: float) -> None:
        """Have all peers free their garbage, and some copy ``entry``. Any of them may fail.

        The same peers are chosen for all changes of an entry, so that they hold all its parts.
        """
        rpc = self._router.rpc
        peers = [peer for peer in self._peers() if peer in rpc.peers]
        copying = [] if entry is None else _ring(peers, entry.id)[:PEER_COPIES]
        size = 0 if entry is None else sum(entry.parts.values())
        patience_s = RESPONSE_S_MAX + size / COPIED_BYTES_PER_S_MIN
        until = within(min(patience_s, (deadline - now()) / 2))
        others = [peer for peer in peers if peer not in copying]
        await asyncio.gather(
            rpc.call_each(copying, _NOTICE, _Notice(catalog, entry.id if entry else None), until),
            rpc.call_each(others, _NOTICE, _Notice(catalog, None), until),
        )

    async def _serve_get(self, peer: NodeId, _: None) -> _Catalog:
        replica, evaluation = self._meta.leading()
        catalog = _decoded(evaluation.plain(self._meta.key(_STATE)))
        await confirm(replica)
        return catalog

    async def _serve_swap(self, peer: NodeId, catalog: _Catalog) -> bool:
        replica, evaluation = self._meta.leading()
        key = self._meta.key(_STATE)
        if _decoded(evaluation.plain(key)).revision + 1 != catalog.revision:
            await confirm(replica)
            return False
        draft = self._meta.draft(replica)
        draft.put(key, msgspec.msgpack.encode(catalog))
        await self._meta.propose(replica, draft)
        return True

    async def _serve_notice(self, peer: NodeId, notice: _Notice) -> None:
        self._learn(notice.catalog)
        for entry in notice.catalog.entries:
            if entry.id == notice.copy:
                await self.read(entry)

    # The parts.

    async def allocate(self, sizes: Sequence[int], ids: Sequence[bytes] = ()) -> list[Part]:
        """Return zeroed parts, with new ids by default. Raises TooLarge or Overloaded."""
        self._require_room(sum(sizes))
        await self._memory.admit("named_graphs", sum(sizes))
        self._require_room(sum(sizes))
        parts = []
        for at, size in enumerate(sizes):
            (reservation := self._memory.reserve("named_graphs")).record(size)
            name = ids[at] if ids else self._random.randbytes(_ID_BYTES)
            parts.append(Part(name, _zeroed(size), reservation))
        return parts

    def _require_room(self, size_bytes: int) -> None:
        name, value = "cypher_memory_bytes_max", self._limits.cypher_memory_bytes_max
        limit, total = STATEMENTS_OF_MEMORY * value, self._memory.total_bytes
        if total is not None and total // BUDGET_SHARE < limit:
            name, value, limit = SETTING, total, total // BUDGET_SHARE
        if (used := self._memory.used_bytes["named_graphs"]) + size_bytes <= limit:
            return
        holdings = self._memory.holdings("named_graphs")
        self._memory.shortages.note(name, GRAPH_MEMORY, holdings)
        if not fits_reserve(holdings, OWNER.get().tenant, size_bytes, limit):
            detail = (
                f"the named graphs on this server may take {limit:,} bytes, and have {used:,}, so "
                f"{size_bytes:,} more do not fit: drop one with gds.graph.drop()"
            )
            raise TooLarge.beyond(name, value, detail)

    async def read(self, entry: GraphEntry) -> dict[bytes, Part]:
        """Return the parts of ``entry``, and keep those that had to be fetched."""
        if not entry.parts.keys() <= self._parts.keys():
            async with self._fetching:  # concurrent statements need only one copy
                found = {name: self._parts[name] for name in entry.parts if name in self._parts}
                missing = [name for name in entry.parts if name not in found]
                holdings = await self._holdings() if missing else {}
                with owned_by(Owner(Tenant(self._database, entry.username))):
                    parts = await self.allocate([entry.parts[name] for name in missing], missing)
                for part in parts:
                    holders = [peer for peer, held in holdings.items() if part.id in held]
                    await self._fetch(part, holders, entry)
                    self._hold(found.setdefault(part.id, part), self._revision)
                return found
        return {name: self._parts[name] for name in entry.parts}

    async def _fetch(self, part: Part, holders: Sequence[NodeId], entry: GraphEntry) -> None:
        offset = 0
        for holder in holders:
            with suppress(KotobaError):
                while offset < len(part.data):
                    request, until = _ChunkRequest(part.id, offset), within(RESPONSE_S_MAX)
                    chunk = await self._router.rpc.call(holder, _CHUNK, request, until)
                    if len(chunk) != min(CHUNK_BYTES, len(part.data) - offset):
                        break
                    part.data[offset : offset + len(chunk)] = chunk
                    offset += len(chunk)
        if offset < len(part.data):
            raise Unavailable(
                f"no reachable server holds the graph `{entry.name}`: try again, or drop it and "
                "project it again"
            )

    async def _holdings(self) -> dict[NodeId, set[bytes]]:
        """Return the ids of the parts on each peer that responds."""
        rpc, holdings = self._router.rpc, dict[NodeId, set[bytes]]()

        async def ask(peer: NodeId) -> None:
            with suppress(KotobaError):
                held = await rpc.call(peer, _HELD, None, within(RESPONSE_S_MAX))
                holdings[peer] = set(held)

        await asyncio.gather(*(ask(peer) for peer in self._peers() if peer in rpc.peers))
        return holdings

    def _peers(self) -> list[NodeId]:
        return sorted(set(self._members()) - {self._router.node_id})

    async def _serve_held(self, peer: NodeId, _: None) -> list[bytes]:
        return list(self._parts)

    async def _serve_chunk(self, peer: NodeId, request: _ChunkRequest) -> bytes:
        if (part := self._parts.get(request.part)) is None:
            raise NotFound("this server does not hold that part of a named graph")
        return bytes(part.data[request.offset : request.offset + CHUNK_BYTES])

    def _hold(self, part: Part, revision: int) -> None:
        part.revision, self._parts[part.id] = revision, part
        self._sweep_later()

    def _learn(self, catalog: _Catalog) -> None:
        """Free the parts that ``catalog`` shows to be garbage."""
        self._revision, listed = max(self._revision, catalog.revision), _part_ids(catalog.entries)
        self._parts = {
            name: part
            for name, part in self._parts.items()
            if name in listed or part.revision > catalog.revision
        }

    def _sweep_later(self) -> None:
        if self._parts and self._sweep is None:
            self._sweep = asyncio.get_running_loop().call_later(SWEEP_INTERVAL_S, self._sweep_now)

    def _sweep_now(self) -> None:
        self._sweep = None
        if self._router.is_closed:
            self._parts.clear()
        else:
            self._learn(_decoded(self._meta.state(_STATE)))
            self._sweep_later()


def _zeroed(size: int) -> bytearray | mmap:
    """A large part is mapped, since filling it with zeros would stop the event loop."""
    return bytearray(size) if size <= CHUNK_BYTES else mmap(-1, size, MAP_PRIVATE)


def _part_ids(entries: Collection[GraphEntry]) -> set[bytes]:
    return {name for entry in entries for name in entry.parts}


def _ring(peers: list[NodeId], key: bytes) -> list[NodeId]:
    """Order ``peers`` by rendezvous hashing, which is the same on every server."""
    return sorted(peers, key=lambda peer: sha256(key + str(peer).encode()).digest())
