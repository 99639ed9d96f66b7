"""Scans of one local partition that fill the pages of ``version_source.py``.

Each yields short runs of versions, and can resume at the key that comes with a run. Both scans of a
snapshot go by entity id, so either can resume the other.
"""

from collections.abc import Iterator
from heapq import merge
from itertools import groupby
from operator import itemgetter
from typing import Final

from cluster_core.common.ports import DATA, Engine
from cluster_core.common.types import ID_BYTES, EntityId, GroupId, Timestamp
from cluster_core.graph.evaluation.footprint import ReadScope
from cluster_core.graph.evaluation.parts import changed_labels
from cluster_core.storage import keys, mvcc

__all__ = ["Run", "changed", "labelled", "stored"]

_LOOKUP_PAIRS: Final = 8
"""Looking up a record takes as long as scanning this many pairs."""

Run = tuple[int, list[bytes], list[bytes], bool, bytes]
"""Pairs read, keys, records, True if these are deletions, and the key at which to resume."""


def stored(
    engine: Engine, group: GroupId, timestamp: Timestamp, after: bytes, run_bytes: int
) -> Iterator[Run]:
    """Yield stored versions, among them all that are visible at ``timestamp``."""
    prefix = keys.table_prefix(group, keys.ENTITY)
    while True:
        found, records = engine.read(DATA, after or prefix, keys.after(prefix), run_bytes)
        if not found:
            return
        # Resume past the last entity, or at its visible version: its history may be long.
        entity, written = keys.split_version(found[-1])
        is_done = written <= timestamp
        after = entity + keys.ALL_VERSIONS if is_done else keys.versioned(entity, timestamp)
        yield len(found), found, records, False, after


def labelled(
    engine: Engine, group: GroupId, timestamp: Timestamp, after: bytes, scope: ReadScope
) -> Iterator[Run]:
    """Yield the versions at ``timestamp`` that are in ``scope``, by the label index."""

    def entries(label: str) -> Iterator[tuple[EntityId, bytes]]:
        prefix = keys.label_prefix(group, scope.kind, label)
        scan = engine.scan(DATA, prefix + after[keys.TABLE_PREFIX_BYTES :], keys.after(prefix))
        for _, visible in mvcc.visible_batches(scan, timestamp, dead=True):
            yield from ((key[len(prefix) : -keys.TIMESTAMP_BYTES], it) for key, it in visible)

    for entity_id, same in groupby(merge(*map(entries, scope.labels)), itemgetter(0)):
        entity = keys.entity(group, entity_id)
        if any(map(itemgetter(1), same)) and (found := mvcc.read_at(engine, entity, timestamp)):
            version = keys.versioned(entity, found[0])
            yield _LOOKUP_PAIRS, [version], [found[1]], False, entity + keys.ALL_VERSIONS
        else:
            yield 1, [], [], False, entity + keys.ALL_VERSIONS


def changed(
    engine: Engine,
    group: GroupId,
    since: Timestamp,
    upto: Timestamp,
    after: bytes,
    scope: ReadScope | None,
) -> Iterator[Run]:
    """Yield the versions above ``since``, of entities that were or are in ``scope``."""
    begin, end = keys.change(group, since + 1, b""), keys.change(group, upto + 1, b"")
    for key, change in engine.scan(DATA, after or begin, end):
        if scope is not None and not _concerns(change, scope):
            yield 2, [], [], False, key + b"\0"
            continue
        entity = keys.entity(group, key[-ID_BYTES:])
        written = int.from_bytes(key[keys.TABLE_PREFIX_BYTES : -ID_BYTES])
        version = keys.versioned(entity, written)
        record = engine.get(DATA, version)
        if is_deletion := not record:
            _, record = mvcc.read_at(engine, entity, written - 1) or (0, b"")
        if record:  # an entity that one transaction created and deleted was never visible
            yield _LOOKUP_PAIRS, [version], [record], is_deletion, key + b"\0"
        else:
            yield _LOOKUP_PAIRS, [], [], False, key + b"\0"


def _concerns(change: bytes, scope: ReadScope) -> bool:
    ((kind, before, after),) = changed_labels([change])
    return kind == scope.kind and any(label in scope.labels for label in (*before, *after))
