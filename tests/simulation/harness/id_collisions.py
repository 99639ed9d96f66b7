"""Forced entity id collisions, which would otherwise take about 2^32 entities to occur."""

import hashlib
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import pytest

from cluster_core.common.types import ID_BYTES
from cluster_core.graph.model import blocks

__all__ = ["few_ids"]


@contextmanager
def few_ids(count: int) -> Iterator[None]:
    """Make every block digest start with one of ``count`` ids. The other bytes are unchanged.

    A count of 0 leaves digests as they are.
    """

    class Digest:
        def __init__(self, block: bytes) -> None:
            self._whole = hashlib.sha256(block).digest()

        def digest(self) -> bytes:
            number = int.from_bytes(self._whole[:ID_BYTES], "big") % count
            return (
                hashlib.sha256(number.to_bytes(4, "big")).digest()[:ID_BYTES]
                + self._whole[ID_BYTES:]
            )

    with pytest.MonkeyPatch.context() as patch:
        if count:
            hashing: Any = Digest
            patch.setattr(blocks, "sha256", hashing)
        yield
