"""Unique-key resolution: replaces keys in a query with their vertices, from the same snapshot."""

from collections.abc import Mapping
from typing import NamedTuple

import msgspec

from cluster_core.common.hlc import format_timestamp
from cluster_core.common.types import Digest, Timestamp
from cluster_core.errors import InvalidRequest, NotFound
from cluster_core.graph.evaluation.keyed_operations import NodeKey
from cluster_core.graph.indexes.unique import UniqueKey, index_of
from cluster_core.scan.plan import Get, Query, ShortestPath, Traverse
from cluster_core.scan.scatter_gather import ScatterGather

__all__ = ["KeyLookup", "KeyedQuery", "resolve_keys"]


class KeyedQuery(msgspec.Struct, frozen=True):
    """A query in which some digests are placeholders for unique keys."""

    query: Query
    keys: dict[Digest, NodeKey]


class KeyLookup(NamedTuple):
    """A unique key, and the timestamp from which its index is usable."""

    named: NodeKey
    key: UniqueKey
    since: Timestamp


async def resolve_keys(
    query: Query, sought: Mapping[Digest, KeyLookup], gather: ScatterGather
) -> Query:
    """Return ``query`` with each key replaced by the vertex that owns it.

    Raises NotFound if a required vertex is missing, and InvalidRequest for a timestamp before the
    index was ready.
    """
    for one in sought.values():
        if gather.point.timestamp < one.since:
            since = format_timestamp(one.since)
            detail = (
                f"the unique index on {one.named.label} can only be read as of {since} or later"
            )
            raise InvalidRequest(detail, errors=[{"where": "as_of", "why": detail}])
    for index in {index_of(lookup.key) for lookup in sought.values()}:
        gather.host.count_index_read(index)
    found = await gather.owners([one.key for one in sought.values()])
    owners = dict(zip(sought, found, strict=True))
    if isinstance(query, Get):
        cids = [owners.get(digest, digest) for digest in query.cids]
        return msgspec.structs.replace(query, cids=tuple(cid for cid in cids if cid is not None))

    def owner(digest: Digest) -> Digest:
        known = owners.get(digest, digest)
        if known is None:
            named = sought[digest].named
            raise NotFound(f"there is no {named.label} with {named.told()}")
        return known

    if isinstance(query, Traverse):
        return msgspec.structs.replace(query, start=tuple(map(owner, query.start)))
    assert isinstance(query, ShortestPath), "no other query names vertices in its body"
    return msgspec.structs.replace(query, source=owner(query.source), target=owner(query.target))
