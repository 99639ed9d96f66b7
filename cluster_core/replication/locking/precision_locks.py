"""Precision locks: hold back the writes that a transaction's statements would have matched.

A read set knows only labels and ranges, so a search by ``toLower(u.name)`` covers every ``:User``.
A precision lock adds the statements themselves. It blocks a write that touches the read set only if
a procedure has read the entity, or if the entity, before or after the write, passes the conditions
of one of their patterns.

A new or deleted edge has a half in the partition of each end. Only the source's has the properties
of the edge, and only its own partition knows an end that is new. Every leader has the whole read
set, so each tests its half if the list of either end was read. For each pattern, one of the two
decides (``element_filters.py``).

The lock is tested against writes, and never against other claims, so nobody waits to get one. Like
every claim of a serializable transaction, it only spares a conflict: the commit validates anyway.
"""

from collections import defaultdict
from collections.abc import Callable, Collection, Sequence
from functools import cache, cached_property, partial
from typing import Final, Literal, NamedTuple, Protocol

import msgspec

from cluster_core.common.partitions import Partitions
from cluster_core.common.types import ID_BYTES, EntityId, id_of
from cluster_core.graph.evaluation.read_set import ReadSet, ReadSetMatcher
from cluster_core.graph.model.records import EDGE, edge_ends, record_labels
from cluster_core.storage import keys

__all__ = [
    "Candidate",
    "CandidateFilter",
    "EdgeCandidate",
    "FilterCompiler",
    "LockedStatement",
    "NodeCandidate",
    "PrecisionLock",
    "PrecisionMatcher",
    "ReadDetails",
    "StoredState",
]

CANDIDATES_MAX: Final = 1_000
"""A larger write that touches the read set is blocked untested, since the test cannot yield."""
EDGES_MAX: Final = 4_000
"""The stored edges that the test of one write looks at. Further nodes count as reached."""
PASSED_MAX: Final = 20_000
"""The entities that one lock remembers as having passed."""
FAR_ENDS_MAX: Final = 32
"""The neighbours of one vertex whose records a test reads."""

_LIST_EDGES: Final = 4
"""Opening an adjacency list costs as much as so many edges."""
_ADJACENCY: Final = keys.OUT + keys.IN

Writes = Sequence[tuple[bytes, bytes]]
Hops = Collection[tuple[str, bool, EntityId, bytes]]
"""Edges of one vertex: the label, True if the edge leaves the vertex, and the other end with its
record. That is empty if it is unknown, or if the edge may have been reached from that end."""


class StoredState(Protocol):
    """The state that a write replaces, as the leader of its partition has it."""

    def record(self, user_key: bytes) -> bytes:
        """For another partition, this server's replica may lag, or be missing."""
        ...

    def edges(self, prefix: bytes, limit: int) -> list[bytes]: ...


class LockedStatement(msgspec.Struct, array_like=True, frozen=True):
    """The inputs of a statement's conditions. Large parameters are left out."""

    text: str
    parameters: bytes
    now_ms: int
    integer_ids: bool


class ReadDetails(msgspec.Struct, array_like=True, frozen=True):
    """How a transaction has reached what it has read. They only ever let a write pass."""

    reads: ReadSet
    """Unlike those of the lock, they include the later statements that only read."""
    procedure_reads: ReadSet
    procedure_lookups: list[EntityId]
    structure: ReadSet
    """The reads without a filter: counts of procedures, and adjacency lists of deleted vertices."""
    changed: list[EntityId]
    """The vertices whose stored records are not what the transaction sees."""
    linked: list[EntityId]
    """The stored ends of its new edges."""


class PrecisionLock(msgspec.Struct, array_like=True, frozen=True):
    """``statements`` is None if they are too large to send. Any entity then passes."""

    reads: ReadSet
    statements: list[LockedStatement] | None
    refines: bool = True
    """The owner's reservation blocks only the writes that this lock blocks too."""
    details: ReadDetails | None = None
    """None if they are unknown, as while a statement still streams its rows."""
    shares_edges: bool = False
    """A leader may leave an edge to that of its other half. It is set if there are details and
    edges were read, but by a coordinator of 0.9.0 only after its first grants."""


class NodeCandidate(NamedTuple):
    """A written vertex, with its records before and after the write. One may be empty."""

    id: EntityId
    before: bytes
    after: bytes
    is_isolated: bool
    """It is new, and the write attaches no edge to it."""
    searches: list[tuple[str, ...]]
    """The labels of each search or lookup that finds it, before or after the write."""
    read_hops: Callable[[], Hops | None]
    """Returns its edges that the transaction has read from either end, or None if unknown."""
    is_read: bool = True
    """False if it is tested only as the end of an edge that is written, or has passed."""


class _Edge(NamedTuple):
    id: EntityId
    label: str
    source: EntityId
    target: EntityId


class EdgeCandidate(NamedTuple):
    """An edge before or after a write. A record that is unknown here is empty."""

    edge: _Edge
    record: bytes
    end_records: tuple[bytes, bytes]
    is_update: bool
    half: Literal["source", "target"] | None
    """Set if the leader of the other half tests the edge too."""
    read_by: tuple[bool, bool, bool]
    """Whether the lock covers its source's adjacency list, its target's, and its whole label."""


Candidate = NodeCandidate | EdgeCandidate
CandidateFilter = Callable[[list[Candidate], bool], bool]
"""Tests whether the statements of a lock may match any of the candidates. The flag is True if
their procedures need no test."""
FilterCompiler = Callable[[list[LockedStatement]], CandidateFilter]


class _Reads(ReadSetMatcher):
    """A read set that also knows an edge by its other half."""

    def __init__(self, read_set: ReadSet, partitions: Partitions) -> None:
        super().__init__(read_set)
        self._group_of = partitions.group_of
        self._scans = [sieve for sieve in read_set.sieves if sieve.kind == EDGE]
        self.has_edges: Final = bool(read_set.lists or self._scans)

    @cached_property
    def ids(self) -> frozenset[EntityId]:
        return frozenset(map(keys.entity_id, filter(keys.is_entity, self.read_set.entries)))

    def read_by(self, edge: _Edge) -> tuple[bool, bool, bool]:
        """Return ``EdgeCandidate.read_by``, which either half can tell."""
        own, label, source, target = edge
        return (
            self.is_listed(keys.out_edge(self._group_of(source), source, label, target, own)),
            self.is_listed(keys.in_edge(self._group_of(target), target, label, source, own)),
            any(scan.admits(EDGE, (label,)) and not scan.ranges for scan in self._scans),
        )

    def covers(self, edge: _Edge) -> bool:
        """Return True if the edge may have been read. Its properties do not count."""
        is_scanned = any(scan.admits(EDGE, (edge.label,)) for scan in self._scans)
        return is_scanned or edge.id in self.ids or any(self.read_by(edge))


class _Write:
    """The writes of one transaction to one partition."""

    def __init__(self, writes: Writes, state: StoredState, partitions: Partitions) -> None:
        self.state: Final = state
        self.records: Final = {keys.entity_id(k): v for k, v in writes if keys.is_entity(k)}
        self.halves: Final = {key: value for key, value in writes if key[2] in _ADJACENCY}
        self._group_of = partitions.group_of
        self._prefix = writes[0][0][: keys.GROUP_BYTES]
        self._edges_left = EDGES_MAX
        self.edges_of = cache(self._edges_of)

    @cached_property
    def linked(self) -> dict[EntityId, list[bytes]]:
        """The written adjacency keys of each vertex."""
        linked = defaultdict[EntityId, list[bytes]](list)
        for key in self.halves:
            linked[keys.entity_id(key)].append(key)
        return dict(linked)

    def before(self, entity: EntityId) -> bytes:
        return self.state.record(self._prefix + keys.ENTITY + entity)

    def is_here(self, vertex: EntityId) -> bool:
        return keys.group_prefix(self._group_of(vertex)) == self._prefix

    def end_record(self, vertex: EntityId, *, is_after: bool) -> bytes:
        if is_after and vertex in self.records:
            return self.records[vertex]
        return self.state.record(keys.entity(self._group_of(vertex), vertex))

    def _edges_of(self, vertex: EntityId) -> list[_Edge] | None:
        """Return the stored and the written edges of a vertex, or None if they are too many."""
        found = list(self.linked.get(vertex, ()))
        for prefix in (keys.out_prefix, keys.in_prefix):
            if self._edges_left <= 0:
                return None
            stored = self.state.edges(prefix(self._group_of(vertex), vertex), self._edges_left)
            self._edges_left -= _LIST_EDGES + len(stored)
            found += stored
        return list(map(_edge_of, found)) if self._edges_left > 0 else None


class PrecisionMatcher:
    """A precision lock at a leader. It compiles its statements when a write first needs them."""

    def __init__(
        self,
        lock: PrecisionLock,
        compile_filter: FilterCompiler | None,
        partitions: Partitions,
        replaced: PrecisionMatcher | None,
    ) -> None:
        self.refines: Final = lock.refines
        self._lock = lock
        self._partitions = partitions
        self._reads = _Reads(lock.reads, partitions)
        self._details = _Details(lock.details, partitions) if lock.details else None
        self._compile_filter = compile_filter
        self._filter: CandidateFilter | None = None
        self._passed: set[EntityId] = set() if replaced is None else replaced._passed
        """The edges that it has let pass, and their ends. A replay would read them."""

    def blocked_key(self, writes: Writes, state: StoredState) -> bytes | None:
        """Return a key of ``writes`` if the lock blocks them."""
        touched = [key for key, value in writes if self._reads.is_touched(key, value, state.record)]
        if self._lock.statements is None or self._compile_filter is None:
            return touched[0] if touched else None
        halves = self._halves_read(writes)
        beside = [key for key in self._next_to(halves, writes) if state.record(key)]
        unread = set(map(keys.entity_id, beside)).difference(key[-ID_BYTES:] for key in touched)
        touched += beside
        touched += (key for key in halves if self._lock.shares_edges or _is_out(key))
        if touched:
            write = _Write(writes, state, self._partitions)
            if (candidates := self._candidates(touched, unread, write)) is None:
                return touched[0]
            if self._details and self._details.is_unfiltered(touched, candidates, write):
                return touched[0]
            self._filter = self._filter or self._compile_filter(self._lock.statements)
            if self._filter(candidates, self._details is not None):
                return touched[0]
        self._remember(halves)
        return None

    def _halves_read(self, writes: Writes) -> list[bytes]:
        """Return the written adjacency keys of edges that are read, from whichever end."""
        if not (self._details and self._reads.has_edges):
            return []
        halves = (key for key, _ in writes if key[2] in _ADJACENCY)
        return [key for key in halves if any(self._reads.read_by(_edge_of(key)))]

    def _next_to(self, halves: list[bytes], writes: Writes) -> list[bytes]:
        """Return the keys of the written ends of ``halves``, and of what has passed earlier."""
        if not (halves or self._passed):
            return []
        ends = set(map(keys.entity_id, halves))
        written = ((key, keys.entity_id(key)) for key, _ in writes if keys.is_entity(key))
        return [key for key, entity in written if entity in ends or entity in self._passed]

    def _remember(self, halves: list[bytes]) -> None:
        if len(self._passed) < PASSED_MAX:
            self._passed.update(map(keys.entity_id, halves), (key[-ID_BYTES:] for key in halves))

    def _candidates(
        self, touched: list[bytes], unread: set[EntityId], write: _Write
    ) -> list[Candidate] | None:
        """Return the entities behind the ``touched`` keys, or None if they cannot be tested."""
        by_id = {key[-ID_BYTES:]: key for key in touched}
        if len(by_id) > CANDIDATES_MAX:
            return None
        candidates = list[Candidate]()
        for entity, key in by_id.items():
            if (after := write.records.get(entity)) is not None:
                before = write.before(entity)
                if ends := edge_ends(after or before):
                    (label,) = record_labels(after or before)
                    edge = _Edge(entity, label, id_of(ends[0]), id_of(ends[1]))
                    candidates += self._source_half(edge, before, after, write)
                elif before or after:
                    node = self._node(entity, before, after, write)
                    candidates.append(node._replace(is_read=entity not in unread))
            elif self._is_target_half(key, write):
                is_after = bool(write.halves[key])
                candidate = self._edge(_edge_of(key), b"", write, is_after=is_after)
                candidates.append(candidate._replace(half="target"))
            else:  # a unique key names no entity
                return None
        return candidates

    def _is_target_half(self, key: bytes, write: _Write) -> bool:
        is_shared = self._lock.shares_edges and key in write.halves
        return is_shared and not write.is_here(_edge_of(key).source)

    def _node(self, node: EntityId, before: bytes, after: bytes, write: _Write) -> NodeCandidate:
        is_isolated = not before and node not in write.linked
        if (details := self._details) is None:
            return NodeCandidate(node, before, after, is_isolated, [()], lambda: None)
        searches = details.searches(node, (before, after))
        hops = cache(partial(details.read_hops, node, write))
        return NodeCandidate(node, before, after, is_isolated, searches, hops)

    def _source_half(
        self, edge: _Edge, before: bytes, after: bytes, write: _Write
    ) -> list[EdgeCandidate]:
        is_update = bool(before and after)  # which writes nothing at the target
        is_shared = self._lock.shares_edges and not (is_update or write.is_here(edge.target))
        return [
            self._edge(edge, record, write, is_after=is_after)._replace(
                is_update=is_update, half="source" if is_shared else None
            )
            for record, is_after in ((before, False), (after, True))
            if record
        ]

    def _edge(self, edge: _Edge, record: bytes, write: _Write, *, is_after: bool) -> EdgeCandidate:
        unknown = self._details.changed if self._details else {edge.target}
        source, target = (
            b"" if end in unknown else write.end_record(end, is_after=is_after)
            for end in (edge.source, edge.target)
        )
        read_by = self._reads.read_by(edge)
        return EdgeCandidate(edge, record, (source, target), False, None, read_by)


class _Details:
    """:class:`ReadDetails`, indexed for testing many writes."""

    def __init__(self, details: ReadDetails, partitions: Partitions) -> None:
        self.changed: Final = frozenset(details.changed)
        self._linked = frozenset(details.linked)
        self._lookups = frozenset(details.procedure_lookups)
        self._reads = _Reads(details.reads, partitions)
        self._procedures = _Reads(details.procedure_reads, partitions)
        self._structure = ReadSetMatcher(details.structure)

    def searches(self, node: EntityId, records: Collection[bytes]) -> list[tuple[str, ...]]:
        sieves = self._reads.read_set.sieves
        found = [sieve.labels for sieve in sieves if any(map(sieve.passes, records))]
        return [*found, ()] if node in self._reads.ids else found

    def read_hops(self, node: EntityId, write: _Write) -> Hops | None:
        if node in self._linked or (edges := write.edges_of(node)) is None:
            return None
        read = list(filter(self._reads.covers, edges))
        hops = set()
        for edge in read:
            is_listed = any(self._reads.read_by(edge)[:2])
            ends = (True, edge.source, edge.target), (False, edge.target, edge.source)
            for is_outgoing, near, far in ends:
                is_changed = far in self.changed or far in write.records
                if near == node and (is_listed or is_changed or len(read) > FAR_ENDS_MAX):
                    hops.add((edge.label, is_outgoing, node, b""))
                elif near == node:  # a scan has found it, whether or not its other end fits
                    hops.add((edge.label, is_outgoing, far, write.end_record(far, is_after=False)))
        return hops

    def is_unfiltered(
        self, touched: list[bytes], candidates: list[Candidate], write: _Write
    ) -> bool:
        """Return True if the write touches a read that no pattern describes."""
        for key in touched:
            value = write.halves[key] if key in write.halves else write.records[key[-ID_BYTES:]]
            for reads in (self._procedures, self._structure):
                if reads.is_touched(key, value, write.state.record):
                    return True
        return any(self._is_reached_by_procedure(candidate, write) for candidate in candidates)

    def _is_reached_by_procedure(self, candidate: Candidate, write: _Write) -> bool:
        procedures = self._procedures
        if isinstance(candidate, EdgeCandidate):
            return candidate.edge.id in self._lookups or any(procedures.read_by(candidate.edge))
        if candidate.id in self._lookups:
            return True
        if not (candidate.before and (procedures.has_edges or procedures.ids or self._lookups)):
            return False
        if candidate.id in self._linked or (edges := write.edges_of(candidate.id)) is None:
            return True
        looked_up = not self._lookups.isdisjoint(edge.id for edge in edges)
        return looked_up or any(map(procedures.covers, edges))


def _is_out(half: bytes) -> bool:
    return half[2:3] == keys.OUT


def _edge_of(half: bytes) -> _Edge:
    """Return the edge of an adjacency key."""
    label, far, edge = keys.split_adjacency(half)
    near = keys.entity_id(half)
    return _Edge(edge, label, near, far) if _is_out(half) else _Edge(edge, label, far, near)
