"""Converts pages of versions (``version_source.py``) to the input of the column cache."""

from itertools import compress
from typing import Final

import numpy as np

from cluster_core.columns.generation import Version
from cluster_core.columns.primitives.arrays import Array
from cluster_core.common.types import Timestamp
from cluster_core.coordinator.derived.version_source import VersionPage
from cluster_core.storage import keys

__all__ = ["versions_in", "visible_in"]

_KEY: Final = np.dtype(
    [("group", f">u{keys.GROUP_BYTES}"), ("table", "u1"), ("id", ">u8"), ("time", ">u8")]
)
"""A versioned ENTITY key. An id is unique only together with its group."""


def _columns_of(joined_keys: bytes) -> tuple[Array, Array]:
    """Return the ids and the timestamps of versions."""
    found = np.frombuffer(joined_keys, _KEY)
    return found["id"].astype(np.uint64), (~found["time"]).astype(np.int64)


def visible_in(page: VersionPage, timestamp: Timestamp) -> tuple[Array, Array, list[bytes]]:
    """Return the id, timestamp and record of each entity's version at ``timestamp``, if live."""
    ids, timestamps = _columns_of(joined := b"".join(page.keys))
    is_visible = timestamps <= timestamp
    groups = np.frombuffer(joined, _KEY)["group"]
    is_older = (ids[1:] == ids[:-1]) & (groups[1:] == groups[:-1])  # the newest is first
    is_visible[1:] &= ~(is_visible[:-1] & is_older)
    if not all(page.records):
        is_visible &= np.frombuffer(bytes(map(bool, page.records)), np.bool_)
    if is_visible.all():
        return ids, timestamps, page.records
    return (
        ids[is_visible],
        timestamps[is_visible],
        list(compress(page.records, is_visible.tobytes())),
    )


def versions_in(page: VersionPage) -> list[Version]:
    ids, timestamps = _columns_of(b"".join(page.keys))
    deletions = map(set(page.deletions).__contains__, range(len(ids)))
    return list(map(Version, ids.tolist(), timestamps.tolist(), page.records, deletions))
