"""Version gates for the values that an older server would misread as maps.

Below ``POINTS``, no point is stored or sent to another server. Below ``NON_FINITE_FLOATS``, no NaN
or infinity is stored; messages may have them. The checks cost nothing from those versions on.
"""

from collections.abc import Iterable, Iterator
from math import isfinite
from typing import Final

import msgspec

from cluster_core.common.versioning.versions import NON_FINITE_FLOATS, POINTS, require_version
from cluster_core.graph.model.blocks import decode_block, may_hold_gated_value
from cluster_core.graph.model.non_finite import has_non_finite
from cluster_core.graph.model.spatial import Point

__all__ = ["are_points_allowed", "check_points", "check_storable", "check_storable_blocks"]

_SCALARS: Final = frozenset((str, bytes, int, float, bool, type(None)))


def are_points_allowed(content: object, cluster_version: int) -> bool:
    """Return False if ``content`` has a point at any depth, and the version is too low for it."""
    return cluster_version >= POINTS or Point not in _gated_types(content)


def check_points(content: object, cluster_version: int) -> None:
    """Raise InvalidRequest unless :func:`are_points_allowed`."""
    if not are_points_allowed(content, cluster_version):
        require_version(cluster_version, POINTS, "storing or searching for a point")


def check_storable(content: object, cluster_version: int) -> None:
    """Raise InvalidRequest if ``content`` has a value at any depth that cannot be stored yet."""
    if cluster_version < NON_FINITE_FLOATS:
        check_points(content, cluster_version)
        if float in _gated_types(content):
            require_version(cluster_version, NON_FINITE_FLOATS, "storing NaN or infinity")


def check_storable_blocks(blocks: Iterable[bytes], cluster_version: int) -> None:
    """Apply :func:`check_storable` to blocks that have passed validation."""
    if cluster_version < NON_FINITE_FLOATS:
        for block in filter(may_hold_gated_value, blocks):
            check_storable(decode_block(block), cluster_version)


def _gated_types(content: object) -> Iterator[type]:
    """Yield the type of each point and each non-finite float in ``content``."""
    pending = [content]
    while pending:
        item = pending.pop()
        if type(item) is Point or (type(item) is float and not isfinite(item)):
            yield type(item)
        elif isinstance(item, msgspec.Struct):
            item = msgspec.structs.astuple(item)
        elif isinstance(item, dict):
            item = list(item.values())
        if isinstance(item, list | tuple):
            kinds = set(map(type, item))
            if not kinds <= _SCALARS or (float in kinds and has_non_finite(item)):
                pending += item
