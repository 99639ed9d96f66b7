"""Precision locks: hold back the writes that a transaction's statements would have matched.

A read set knows only labels and ranges, so a search by ``toLower(u.name)`` covers every ``:User``.
A precision lock adds the statements themselves. It blocks a write that touches the read set only if
the entity, before or after the write, also passes the conditions of one of their patterns.

It is tested against writes, and never against other claims, so nobody waits to get one. Like every
claim of a serializable transaction, it only spares a conflict: the commit validates regardless.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final, NamedTuple

import msgspec

from cluster_core.common.types import ID_BYTES, EntityId, id_of
from cluster_core.graph.evaluation.read_set import ReadSet, ReadSetMatcher
from cluster_core.graph.model.records import EDGE, edge_ends, record_kind
from cluster_core.storage import keys

__all__ = [
    "Candidate",
    "CandidateFilter",
    "FilterCompiler",
    "LockedStatement",
    "PrecisionLock",
    "PrecisionMatcher",
]

CANDIDATES_MAX: Final = 1_000
"""A larger write that touches the read set is blocked untested, since the test cannot yield."""

_ADJACENCY: Final = keys.OUT + keys.IN


class LockedStatement(msgspec.Struct, array_like=True, frozen=True):
    """The inputs of a statement's conditions. Large parameters are left out."""

    text: str
    parameters: bytes
    now_ms: int
    integer_ids: bool


class PrecisionLock(msgspec.Struct, array_like=True, frozen=True):
    """``statements`` is None if they are too large to send. Any entity then passes."""

    reads: ReadSet
    statements: list[LockedStatement] | None
    refines: bool = True
    """The owner's reservation blocks only the writes that this lock blocks too."""


class Candidate(NamedTuple):
    """An entity before or after a write."""

    id: EntityId
    record: bytes
    is_isolated: bool = False
    """It is new, and the write attaches no edge to it."""
    source: bytes = b""
    """For an edge, the record of its source, unless the write changes that."""
    counterpart: bytes = b""
    """Its record on the other side of the write, if there is one."""


CandidateFilter = Callable[[list[Candidate]], bool]
"""Tests whether the statements of a lock may match any of the candidates."""
FilterCompiler = Callable[[list[LockedStatement]], CandidateFilter]


class PrecisionMatcher:
    """A precision lock at a leader. It compiles its statements when a write first needs them."""

    def __init__(self, lock: PrecisionLock, compile_filter: FilterCompiler | None) -> None:
        self.refines: Final = lock.refines
        self._reads = ReadSetMatcher(lock.reads)
        self._statements = lock.statements
        self._compile_filter = compile_filter
        self._filter: CandidateFilter | None = None

    def blocked_key(
        self, writes: Sequence[tuple[bytes, bytes]], before: Callable[[bytes], bytes]
    ) -> bytes | None:
        """Return a key of ``writes`` if the lock blocks them."""
        touched = [key for key, value in writes if self._reads.is_touched(key, value, before)]
        if not touched:
            return None
        if self._statements is None or self._compile_filter is None:
            return touched[0]
        if (candidates := _candidates(touched, writes, before)) is None:
            return touched[0]
        self._filter = self._filter or self._compile_filter(self._statements)
        return touched[0] if self._filter(candidates) else None


def _candidates(
    touched: list[bytes],
    writes: Sequence[tuple[bytes, bytes]],
    before: Callable[[bytes], bytes],
) -> list[Candidate] | None:
    """Return the entities behind the ``touched`` keys, or None if they cannot be tested.

    A unique key names no entity, and the partition of an edge's target lacks its record.
    """
    written = {keys.entity_id(key): (key, value) for key, value in writes if keys.is_entity(key)}
    linked = {keys.entity_id(key) for key, _ in writes if key[2] in _ADJACENCY}
    ids = dict.fromkeys(key[-ID_BYTES:] for key in touched)
    if len(ids) > CANDIDATES_MAX or not ids.keys() <= written.keys():
        return None
    candidates = []
    for entity in ids:
        key, record = written[entity]
        replaced, source = before(key), b""
        is_isolated = not replaced and entity not in linked
        for version, counterpart in ((replaced, record), (record, replaced)):
            if not version:
                continue
            if (
                record_kind(version) == EDGE
                and (start := id_of(edge_ends(version)[0])) not in written
            ):
                source = before(key[:-ID_BYTES] + start)  # an edge is in its source's partition
            candidates.append(Candidate(entity, version, is_isolated, source, counterpart))
    return candidates
