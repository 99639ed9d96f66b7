"""Last-writer-wins by row, among the clauses of a write group (``write_groups.py``).

The clauses still run one after the other, each for all rows. A write is stamped with the position
of its row (``positions.py``). A later clause leaves a property or label alone if a later
row has stamped it: row by row, its own write would have come first. Among tied rows the later
clause wins, in whatever order they arrive. The counters include the writes that were left out.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from typing import NamedTuple, TypeAlias

import numpy as np

from cluster_core.cypher.runtime.batches import Batch
from cluster_core.cypher.runtime.context import ExecutionContext, Row
from cluster_core.cypher.runtime.expressions.evaluators import Evaluator
from cluster_core.cypher.runtime.pipeline import Batches, BatchStage
from cluster_core.cypher.runtime.vectors import Numbers
from cluster_core.cypher.semantics.comparison import sort_key
from cluster_core.cypher.values import Element, Node
from cluster_core.cypher.write_order.write_history import WriteHistory
from cluster_core.graph.model.values import Value

__all__ = ["DenseRank", "LastRowWins"]

_Key: TypeAlias = str | tuple[str] | None
"""A property, a label in a tuple, or None for all properties."""
_Indexes: TypeAlias = dict[tuple[int | Element | None, ...], int]
"""An index in each of some sequences. A sequence is known by the start of its rows' positions."""
_Stamps: TypeAlias = dict[_Key, _Indexes]
"""The latest rows that have written each key of an element."""


class LastRowWins(NamedTuple):
    """The ``WriteOrder`` of a clause, by its place in its write group."""

    group: int
    """The key of the group's stamps and histories in ``run.subqueries``."""
    slot: int
    """Holds the position of the clause's input row."""
    is_first: bool

    def begin(self, run: ExecutionContext) -> None:
        if self.is_first:
            run.subqueries[self.group] = {}, {}

    def labels(
        self, run: ExecutionContext, row: Row, node: Node, names: Iterable[str], *, present: bool
    ) -> list[str]:
        """Stamp and return the labels that no later row has set or removed."""
        stamps, own = self._stamps(run, node), self._indexes(row)
        history = self._history(run, node, "labels", node.current_labels())
        latest, indexes = [], row[self.slot][1::2]
        for name in names:
            if _stamp(stamps, (name,), own):
                latest.append(name)
            else:
                run.store.count_superseded(labels=history.added_removals(indexes, {name: present}))
            history.add(indexes, {name: present})
        return latest

    def properties(
        self,
        run: ExecutionContext,
        row: Row,
        element: Element,
        given: dict[str, Value],
        *,
        replaces: bool = False,
    ) -> dict[str, Value]:
        """Stamp a write, and return it with the current values of what later rows have written.

        Writing those again changes nothing. The caller then calls :meth:`count_write`.
        """
        stamps, own = self._stamps(run, element), self._indexes(row)
        current = element.current_properties()
        if _is_later(stamps, None, own):
            return current if replaces else {name: current.get(name) for name in given}
        if replaces:
            _stamp(stamps, None, own)
            later = [name for name in stamps if type(name) is str and _is_later(stamps, name, own)]
        else:
            later = [name for name in given if not _stamp(stamps, name, own)]
        return given | {name: current.get(name) for name in later} if later else given

    def count_write(
        self,
        run: ExecutionContext,
        row: Row,
        element: Element,
        maps: tuple[dict[str, Value], dict[str, Value], dict[str, Value]],
        *,
        replaces: bool,
    ) -> None:
        """Count a write as it was given, where the store counts it as it is written. Call it once.

        ``maps`` has the element's properties before it, and the given and the written ones.
        """
        before, given, written = maps
        history = self._history(run, element, "keys", before)
        indexes, presence = row[self.slot][1::2], _presence(given)
        if written is not given:
            removals = history.added_removals(indexes, presence, replaces=replaces)
            counted = _count_of(before, _presence(written), replaces=replaces)
            run.store.count_superseded(properties=sum(presence.values()) + removals - counted)
        history.add(indexes, presence, replaces=replaces)

    def _stamps(self, run: ExecutionContext, element: Element) -> _Stamps:
        by_element: dict[Element, _Stamps] = run.subqueries[self.group][0]
        return by_element.setdefault(element, {})

    def _history(
        self, run: ExecutionContext, element: Element, of: str, names: Iterable[str]
    ) -> WriteHistory:
        histories: dict[tuple[Element, str], WriteHistory] = run.subqueries[self.group][1]
        if (history := histories.get((element, of))) is None:
            history = histories[element, of] = WriteHistory(names)
        return history

    def _indexes(self, row: Row) -> _Indexes:
        position = tuple(row[self.slot])
        return {position[:place]: position[place] for place in range(1, len(position), 2)}


def _presence(properties: dict[str, Value]) -> dict[str, bool]:
    return {name: value is not None for name, value in properties.items()}


def _count_of(before: dict[str, Value], written: dict[str, bool], *, replaces: bool) -> int:
    """Return the assignments and removals that the store counts for a write."""
    touched = before if replaces else written
    return sum(written.values()) + sum(name in before and not written.get(name) for name in touched)


def _stamp(stamps: _Stamps, key: _Key, own: _Indexes) -> bool:
    """Return False, and keep the stamp, if a later row has written ``key``."""
    if _is_later(stamps, key, own):
        return False
    stamps.setdefault(key, {}).update(own)
    return True


def _is_later(stamps: _Stamps, key: _Key, own: _Indexes) -> bool:
    if (latest := stamps.get(key)) is None:
        return False
    return any(latest.get(sequence, index) > index for sequence, index in own.items())


@dataclass
class DenseRank(BatchStage):
    """Numbers sorted rows. Those with equal keys share a number."""

    by_row = False
    by_outer_row = True

    keys: list[Evaluator]
    slot: int
    rank: int = 0
    last: object = None

    def expressions(self) -> list[Evaluator]:
        return self.keys

    async def accept(self, batch: Batch) -> Batches:
        columns = [(await key.vector(self.run, batch)).values() for key in self.keys]
        ranks = np.empty(len(batch), np.int64)
        for place, values in enumerate(zip(*columns, strict=True)):
            key = list(map(sort_key, values))
            self.rank += key != self.last
            ranks[place], self.last = self.rank, key
            await self.run.spend(len(values))
        batch.set(self.slot, Numbers(ranks))
        yield batch
