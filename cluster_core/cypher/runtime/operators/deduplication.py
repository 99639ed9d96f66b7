"""Deduplicate operator: drops duplicate rows that a later operator would ignore anyway."""

from collections.abc import Iterator
from dataclasses import dataclass
from types import NoneType
from typing import Final

from cluster_core.cypher.runtime.batches import Batch
from cluster_core.cypher.runtime.grouping import Grouper
from cluster_core.cypher.runtime.pipeline import Batches, BatchStage
from cluster_core.cypher.runtime.vectors import (
    Coded,
    Numbers,
    Objects,
    Repeated,
    Scalar,
    Vector,
)
from cluster_core.cypher.values import Node
from cluster_core.errors import TooLarge

__all__ = ["Deduplicate", "exact_keys"]

_EXACT: Final = frozenset((NoneType, bool, int, str, Node))
_TRIAL_ROWS: Final = 100_000
_KEPT_SHARE_MAX: Final = 0.9


@dataclass
class Deduplicate(BatchStage):
    """Unlike ``DISTINCT``, it gives up if duplicates are rare or memory is short."""

    slots: list[int]
    tag: int
    """The tag of its subplan, whose input rows stay apart. Outside of one, the slot is null."""
    seen: int = 0
    grouper: Grouper | None = None
    has_given_up: bool = False

    async def accept(self, batch: Batch) -> Batches:
        if len(batch) > 1 and not self.has_given_up:
            try:
                batch = await self._firsts(batch)
            except TooLarge:
                self.has_given_up = True
            if self.has_given_up:
                for _ in self.freeing():
                    await self.run.spend(100)
                self.grouper = None
                self.release()
        yield batch

    async def _firsts(self, batch: Batch) -> Batch:
        tag = self.tag if self.outer is None else self.outer.tag
        slots = self.slots if self.slots and batch.first(tag) is None else [tag, *self.slots]
        keys = [key for slot in slots if (key := exact_keys(batch.column(slot)))]
        if len(keys) < len(slots):
            return batch
        grouper = self.grouper = self.grouper or Grouper(len(keys), self.keeper())
        _, firsts = await grouper.assign(self.run, keys)
        self.seen += len(batch)
        is_futile = grouper.count > max(_TRIAL_ROWS, _KEPT_SHARE_MAX * self.seen)
        self.has_given_up = is_futile or self.kept_bytes > self.run.spare_bytes
        return batch if len(firsts) == len(batch) else batch.take(firsts)

    def freeing(self) -> Iterator[None]:
        return self.grouper.freeing() if self.grouper else iter(())


def exact_keys(vector: Vector) -> Vector | None:
    """Return keys that retain no record, or None if equivalent values may differ, as 1 and 1.0."""
    if isinstance(vector, Coded) or (type(vector) is Numbers and vector.data.dtype.kind != "f"):
        return vector
    values = vector.objects() if type(vector) in (Scalar, Objects, Repeated) else []
    if not values or not (kinds := set(map(type, values))) <= _EXACT:
        return None
    if Node not in kinds or type(vector) is not Objects:
        return vector
    return Objects([Node(value.id) if type(value) is Node else value for value in values])
