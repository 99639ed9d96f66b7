"""Finds the rows of ``load_graph`` whose relationship the graph already has.

Relationships have no key, so only an equal one counts: the same ends, type and properties. Each
stored relationship stands for one row, which keeps parallel ones. The ends of an undirected edge
match in either order, since NetworkX lists them by the order of the nodes.
"""

from collections import Counter
from collections.abc import Hashable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Any, Final

from cluster_core.cypher.semantics.comparison import equivalence_key
from cluster_core.cypher.semantics.python_values import from_python, from_record
from cluster_core.errors import KotobaError
from kotoba_client import Client, TooLarge, Truncated
from kotoba_client.row_batches import Batch, End, batches_of
from kotoba_client.row_operations import quoted_name
from kotobadb._tables import EdgeTable

__all__ = ["ExistingEdges"]

_BETWEEN: Final = """
    UNWIND range(0, size($sources) - 1) AS i
    MATCH (a) WHERE elementId(a) = $sources[i]
    MATCH (b) WHERE elementId(b) = $targets[i]
    WITH DISTINCT i, a, b
    MATCH (a)-[{relationship}]->(b) WHERE type(r) = $label
    RETURN i, properties(r) AS properties"""
"""``DISTINCT`` binds both ends first. The planner would expand ``a`` for each row, and filter."""

_Pair = tuple[str, str]
"""The CIDs of a source and a target."""


class ExistingEdges:
    """Ask it about all tables before any of them is written."""

    def __init__(self, db: Client) -> None:
        self._db = db
        self._read: dict[str, set[_Pair]] = {}
        self._unmatched: dict[tuple[str, _Pair], Counter[Hashable]] = {}
        """The properties of the stored relationships that stand for no row yet."""

    def match(self, table: EdgeTable, ends: Sequence[End]) -> set[int]:
        """Return the positions of the rows that need not be written."""
        found: set[int] = set()
        for batch in batches_of(table.frame, ends=ends):
            pairs: list[_Pair] = list(zip(*batch.ends, strict=True))
            found.update(self._matched(table.label, batch, dict(enumerate(pairs))))
            if not table.is_directed:
                reversed_pairs = {
                    index: (target, source)
                    for index, (source, target) in enumerate(pairs)
                    if batch.positions[index] not in found
                }
                found.update(self._matched(table.label, batch, reversed_pairs))
        return found

    def _matched(self, label: str, batch: Batch, pairs: Mapping[int, _Pair]) -> Iterator[int]:
        """Yield the positions of the rows that match. ``pairs`` has their ends, by index."""
        self._fetch(label, pairs.values())
        for index, pair in pairs.items():
            if stored := self._unmatched.get((label, pair)):
                row = {name: values[index] for name, values in batch.properties.items()}
                if stored[content := _content(row)]:
                    stored[content] -= 1
                    yield batch.positions[index]

    def _fetch(self, label: str, pairs: Iterable[_Pair]) -> None:
        read = self._read.setdefault(label, set())
        if not (unread := [pair for pair in dict.fromkeys(pairs) if pair not in read]):
            return
        read.update(unread)
        for pair, properties in self._stored_between(label, unread):
            self._unmatched.setdefault((label, pair), Counter())[_content(properties)] += 1

    def _stored_between(
        self, label: str, pairs: Sequence[_Pair]
    ) -> Iterator[tuple[_Pair, Mapping[str, Any]]]:
        """Halve the pairs while their parallel relationships exceed the limits of a statement."""
        sources, targets = zip(*pairs, strict=True)
        parameters = {"label": label, "sources": sources, "targets": targets}
        try:
            rows = self._db.cypher(_between(label), parameters)
        except TooLarge, Truncated:
            if not (half := len(pairs) // 2):
                raise
            yield from self._stored_between(label, pairs[:half])
            yield from self._stored_between(label, pairs[half:])
        else:
            yield from ((pairs[row["i"]], row["properties"]) for row in rows)


def _between(label: str) -> str:
    """Only a type in the pattern lets the server seek a pair, instead of reading a whole hub."""
    with suppress(ValueError):
        return _BETWEEN.format(relationship=f"r:{quoted_name(label)}")
    return _BETWEEN.format(relationship="r")


def _content(properties: Mapping[str, Any]) -> Hashable:
    """Return a key that is equal for equivalent properties, as in Cypher's ``DISTINCT``."""
    with suppress(TypeError, ValueError, OverflowError, KotobaError):
        return frozenset(
            (name, equivalence_key(from_python(value, from_record)))
            for name, value in properties.items()
            if value is not None
        )
    return object()  # the load reports this row
