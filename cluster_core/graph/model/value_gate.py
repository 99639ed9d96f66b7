"""Version gate for vectors and UUIDs, which the previous release can neither decode nor store.

The gate stands where such a value enters a cluster: in operations, queries, parameters, the results
of procedures, the functions that build one, and loaded blocks. Below it, no server therefore has
one to store or to send. Above it, each check is one comparison.
"""

from collections.abc import Iterable, Mapping
from typing import Final

import msgspec

from cluster_core.common.versioning.versions import V0_10_VECTORS_AND_UUIDS, require_version
from cluster_core.graph.model.blocks import decode_block, may_hold_vector_or_uuid
from cluster_core.graph.model.uuids import UuidValue
from cluster_core.graph.model.vectors import VectorValue

__all__ = ["check_blocks", "check_values", "holds_gated_block", "require_new_types"]

_GATED: Final = frozenset((VectorValue, UuidValue))
_SCALARS: Final = frozenset((str, bytes, int, float, bool, type(None)))


def require_new_types(cluster_version: int) -> None:
    """Raise InvalidRequest below the gate."""
    require_version(cluster_version, V0_10_VECTORS_AND_UUIDS, "a VECTOR or UUID")


def check_values(content: object, cluster_version: int) -> None:
    """Raise InvalidRequest below the gate if ``content`` has a vector or UUID at any depth."""
    if cluster_version < V0_10_VECTORS_AND_UUIDS and _holds_gated(content):
        require_new_types(cluster_version)


def check_blocks(blocks: Iterable[bytes], cluster_version: int) -> None:
    """Like :func:`check_values`, for blocks that have passed validation."""
    if cluster_version < V0_10_VECTORS_AND_UUIDS and holds_gated_block(blocks):
        require_new_types(cluster_version)


def holds_gated_block(blocks: Iterable[bytes]) -> bool:
    """Return True if one of these valid blocks has a vector or UUID."""
    return any(map(_holds_gated, map(decode_block, filter(may_hold_vector_or_uuid, blocks))))


def _holds_gated(content: object) -> bool:
    """Search each container once, because an embedding program may share them or build a cycle."""
    pending: list[object] = [[content]]
    seen: dict[int, object] = {}
    while pending:
        if id(container := pending.pop()) in seen:
            continue
        seen[id(container)] = container
        if isinstance(container, msgspec.Struct):
            container = msgspec.structs.astuple(container)
        elif isinstance(container, Mapping):
            container = list(container.values())
        if isinstance(container, list | tuple):
            kinds = set(map(type, container))
            if not kinds.isdisjoint(_GATED):
                return True
            if not kinds <= _SCALARS:
                pending += container
    return False
