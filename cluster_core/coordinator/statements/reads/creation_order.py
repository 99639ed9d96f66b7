"""Creation order of stored entities, recovered from their first versions.

The commit timestamp orders transactions. Within one, Cypher begins each nonce with the element's
temporary id, which counts the creations (``writes/cid_assignment.py``). Nothing else is stored.

A first version that its own transaction replaces is never stored, so the coordinator keeps its
nonce in memory. An entity whose nonce is lost, to a restart or to garbage collection, follows the
others of its transaction, in an order that the properties determine.
"""

from collections import OrderedDict
from collections.abc import AsyncIterator, Sequence
from typing import Final

from cluster_core.common.types import Digest, EntityId, Name, Timestamp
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

__all__ = ["Rank", "ReplacedNonces", "load_ranks"]

Rank = tuple[Timestamp, bytes]
"""A sort key that ascends in the order of creation."""

REPLACED_MAX: Final = 20_000
"""About 4 MiB, and ten times the largest read that is sorted."""


class ReplacedNonces:
    """The nonces of the latest first versions that their own transactions have replaced."""

    def __init__(self) -> None:
        self._nonces = OrderedDict[Digest, bytes]()

    def add(self, entity: Digest, nonce: bytes) -> None:
        self._nonces[entity] = nonce
        if len(self._nonces) > REPLACED_MAX:
            self._nonces.popitem(last=False)

    def get(self, entity: Digest) -> bytes | None:
        return self._nonces.get(entity)


async def load_ranks(
    gather: ScatterGather,
    replaced: ReplacedNonces,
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
        elif nonce := replaced.get(digest := record_entity(stored.id, record)):
            tie = nonce
        else:
            properties = record_properties(record) if may_use_properties else {}
            tie = b"\xff" + digest_of(encode_properties(properties))
            updated.append(index)
            digests.append(digest)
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
