"""Creation order of stored entities, recovered from their first versions.

The commit timestamp orders transactions. Within one, Cypher begins each nonce with the element's
temporary id, which counts the creations (``writes/cid_assignment.py``). Nothing else is stored.

A first version is gone once it has left the history, or if its own transaction replaced it. Such
entities follow the others of their transaction, in an order that their properties determine.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence

from cluster_core.common.types import EntityId, Name, Timestamp
from cluster_core.graph.model.blocks import digest_of, encode_properties
from cluster_core.graph.model.records import (
    is_first_version,
    record_created_at,
    record_entity,
    record_nonce,
    record_properties,
)
from cluster_core.scan.scatter_gather import ScatterGather
from cluster_core.scan.tasks import Stored

__all__ = ["Rank", "load_ranks"]

Rank = tuple[Timestamp, bytes]
"""A sort key that ascends in the order of creation."""


async def load_ranks(
    gather: ScatterGather,
    ids: Sequence[EntityId],
    sources: Sequence[EntityId],
    *,
    may_use_properties: bool,
) -> list[Rank]:
    """Return the rank of each entity. A vertex is its own source.

    Under a read policy the order must not depend on properties, since some may be hidden.
    """
    ranks: list[Rank] = [(0, b"")] * len(ids)
    updated: list[int] = []
    digests: list[Name] = []
    async for index, stored in _versions(gather, ids, sources, exact=False):
        if is_first_version(record := stored.record):
            tie = record_nonce(record)
        else:
            properties = record_properties(record) if may_use_properties else {}
            tie = b"\xff" + digest_of(encode_properties(properties))
            updated.append(index)
            digests.append(record_entity(stored.id, record))
        ranks[index] = record_created_at(record, stored.timestamp), tie
    sources = [sources[index] for index in updated]
    async for index, first in _versions(gather, digests, sources, exact=True):
        if is_first_version(first.record):
            ranks[updated[index]] = ranks[updated[index]][0], record_nonce(first.record)
    return ranks


async def _versions(
    gather: ScatterGather, names: Sequence[Name], sources: Sequence[Name], *, exact: bool
) -> AsyncIterator[tuple[int, Stored]]:
    """Yield the versions that exist, each with its index in ``names``."""
    index, homes = 0, gather.homes(sources)
    while index < len(names) and not gather.exhausted:
        for stored in await gather.records(names[index:], partitions=homes[index:], exact=exact):
            if stored is not None and stored.record:
                yield index, stored
                await gather.spend(1 + len(stored.record) // 1_024)
            index += 1
