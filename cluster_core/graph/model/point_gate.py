"""Version gate for points: below ``POINTS`` none is stored, or sent to another server.

An older server would read a stored point as a map. The checks cost nothing from that version on.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

import msgspec

from cluster_core.common.versions import POINTS, require_version
from cluster_core.graph.model.blocks import decode_block, may_hold_point
from cluster_core.graph.model.spatial import Point

__all__ = ["are_points_allowed", "check_blocks_for_points", "check_points"]

_SCALARS: Final = frozenset((str, bytes, int, float, bool, type(None)))


def are_points_allowed(content: object, cluster_version: int) -> bool:
    """Return False if ``content`` has a point at any depth, and the version is too low for it."""
    return cluster_version >= POINTS or not _holds_point(content)


def check_points(content: object, cluster_version: int) -> None:
    """Raise InvalidRequest unless :func:`are_points_allowed`."""
    if not are_points_allowed(content, cluster_version):
        require_version(cluster_version, POINTS, "storing or searching for a point")


def check_blocks_for_points(blocks: Iterable[bytes], cluster_version: int) -> None:
    """Apply :func:`check_points` to blocks that have passed validation."""
    if cluster_version < POINTS:
        for block in filter(may_hold_point, blocks):
            check_points(decode_block(block), cluster_version)


def _holds_point(content: object) -> bool:
    pending = [content]
    while pending:
        item = pending.pop()
        if type(item) is Point:
            return True
        if isinstance(item, msgspec.Struct):
            item = msgspec.structs.astuple(item)
        elif isinstance(item, dict):
            item = list(item.values())
        if isinstance(item, list | tuple) and not _SCALARS.issuperset(map(type, item)):
            pending += item
    return False
