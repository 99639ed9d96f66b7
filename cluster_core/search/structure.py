"""Search structure: the contract that vector and full-text search implement.

A structure knows nothing of entities, timestamps or transactions. It holds *entries*, the indexed
content of entity versions, under *rows*: integers that its owner assigns in increasing order and
never reuses. The owner decides which rows a snapshot sees, and passes that as a mask.

An entry is searchable as soon as :meth:`Structure.add` returns. The structure searches it exactly
until :meth:`Structure.maintain` has moved it into the library's index.

Every method may block. The owner calls them outside the event loop unless their work is small.
``add``, ``remove``, ``maintain`` and ``save`` never run concurrently with themselves, but any of
them may run concurrently with the others and with searches, and neither ``add`` nor a search waits
long for them.
"""

from collections import Counter
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import ClassVar, Final, NamedTuple, Protocol

import numpy as np

from cluster_core.columns.primitives.arrays import Array
from cluster_core.graph.model.values import Value
from cluster_core.search.conditions import Condition
from cluster_core.search.workers import Spend, unmetered

__all__ = ["NO_COUNTS", "Counts", "Hits", "Structure", "mask_of", "sum_of"]


class Hits(NamedTuple):
    """Search results, best first. A negative row ``~i`` stands for the extra entry ``i``."""

    rows: Array
    scores: Array


class Counts(NamedTuple):
    """The statistics that a query's scores depend on. A reduced structure has only ``primary``."""

    primary: list[int]
    secondary: list[int]
    """Those of the fields of a secondary analyzer."""
    expansions: list[dict[str, int]]
    """For each fuzzy word, the document frequencies of the closest words."""


NO_COUNTS: Final = Counts([], [], [])
"""Those of a query whose scores depend on their own entry alone."""


def sum_of(parts: Sequence[Counts]) -> Counts:
    """Add up the counts of disjoint rows."""
    primary, secondary, expansions = (
        zip(*filter(None, lists), strict=True) for lists in zip(*parts, strict=True)
    )
    words = [dict(sum(map(Counter, some), Counter[str]())) for some in expansions]
    return Counts(list(map(sum, primary)), list(map(sum, secondary)), words)


def mask_of(rows: Array, length: int) -> Array:
    mask = np.zeros(length, np.bool_)
    mask[rows] = True
    return mask


class Structure[Entry, Query](Protocol):
    """The searchable content of one index."""

    saves_maintenance: ClassVar[bool]
    """True if a saved copy holds the work of :meth:`maintain`, which a load need not repeat."""

    is_stale: bool
    """True if it is reduced, or has the words of another Unicode version. It should be replaced."""

    is_reduced: bool
    """True if it is stale, and its replacement would be about twice as large."""

    @property
    def size_bytes(self) -> int: ...

    @property
    def backlog(self) -> int:
        """The number of additions and removals that :meth:`maintain` should process."""

    def entry_of(self, properties: Mapping[str, Value]) -> Entry | None:
        """Return the content to index, or None if the entity is left out. Never raises."""

    def parse(
        self, query: Value, analyzer: str | None = None, where: Sequence[Condition] = ()
    ) -> Query:
        """Validate a user's query. Raises a client error that names what is wrong.

        Only a full-text query can name an ``analyzer``, which replaces that of the index. Only a
        vector query can have conditions, which all of its matches meet.
        """

    def add(self, first_row: int, entries: Sequence[Entry]) -> None:
        """Add entries under consecutive rows."""

    def remove(self, rows: Array) -> None:
        """Release rows that no search will see again."""

    def maintain(self) -> None:
        """Process a part of the backlog, in a second or two at most."""

    def cost(self, query: Query, limit: int | None) -> int:
        """Estimate the duration of a search in microseconds, to decide where it runs."""

    def working_bytes(self, query: Query, limit: int | None) -> int:
        """Estimate the memory that a search needs while it runs."""

    def counts(
        self, query: Query, is_visible: Array, extra: Sequence[Entry], spend: Spend = unmetered
    ) -> Counts:
        """Return the statistics of the visible rows and ``extra``."""

    def search(
        self,
        query: Query,
        limit: int | None,
        is_visible: Array,
        extra: Sequence[Entry],
        spend: Spend = unmetered,
        totals: Counts = NO_COUNTS,
        among: Array | None = None,
    ) -> Hits:
        """Return the best ``limit`` matches, or all, among the visible rows and ``extra``.

        ``is_visible`` is indexed by row, and rows beyond it are invisible. It never changes, so
        a structure may recognize it. However many rows are invisible, fewer than ``limit`` hits
        mean that there are no more. ``extra`` holds entries that only this search sees, such as a
        transaction's own writes. They are scored on the same scale.

        If this structure has only a part of the index, ``totals`` is the sum of the :meth:`counts`
        of all parts.

        With ``among``, which lists visible rows in ascending order, no other row is a hit. The
        statistics remain those of all visible rows.

        No more than a second or a pass over the index lies between two calls of ``spend``.
        """

    def save(self, folder: Path) -> None:
        """Write at least the rows that were added before the call into an empty folder."""

    def load(self, folder: Path, row_count: int) -> None:
        """Fill an empty structure with the saved rows below ``row_count``.

        The owner has verified the files' checksums. Raises ValueError if they are unusable.
        """
