"""Search prefetch: runs a short search while its statement waits for a snapshot.

A search is a function of its query and of the mask of visible rows. If the snapshot turns out to
have the same mask, the hits are already there. Otherwise they are discarded.
"""

from __future__ import annotations

import asyncio
from typing import Any, Final, NamedTuple

from cluster_core.columns.arrays import Array
from cluster_core.coordinator.search.local_index import LocalIndex
from cluster_core.cypher.store import IndexQuery
from cluster_core.errors import InvalidRequest
from cluster_core.search.structure import Hits
from cluster_core.search.workers import INLINE_US_MAX

__all__ = ["Prefetch", "Prefetched"]

SENDING_TURNS: Final = 3
"""The requests of a snapshot round leave the server within this many turns of the event loop."""


class Prefetched(NamedTuple):
    is_visible: Array
    parsed: Any
    hits: Hits | None
    """None if the search takes too long for the event loop."""


class Prefetch:
    """A scheduled search for the best ``count`` hits. The caller must cancel it in the end."""

    def __init__(self, index: LocalIndex, query: IndexQuery, count: int) -> None:
        self._index = index
        self._query = query
        self._count = count
        self._done: Prefetched | None = None
        self._call_soon = asyncio.get_running_loop().call_soon
        self._handle = self._call_soon(self._wait, SENDING_TURNS)

    def cancel(self) -> None:
        self._handle.cancel()

    def result_for(self, is_visible: Array) -> Prefetched | None:
        """Return the search if it has run, and on this very mask."""
        done = self._done
        return done if done is not None and done.is_visible is is_visible else None

    def _wait(self, turns: int) -> None:
        if turns:
            self._handle = self._call_soon(self._wait, turns - 1)
        else:
            self._done = self._search()

    def _search(self) -> Prefetched | None:
        if (content := self._index.unchanged()) is None:
            return None
        rows, structure = content.rows, content.structure
        try:
            parsed = structure.parse(self._query.query, self._query.analyzer)
        except InvalidRequest:  # the statement raises it later
            return None
        is_visible = rows.visible(rows.watermark)
        count = min(self._count, len(is_visible))
        if not count or structure.cost(parsed, count) > INLINE_US_MAX:
            return Prefetched(is_visible, parsed, None)
        return Prefetched(is_visible, parsed, structure.search(parsed, count, is_visible, []))
