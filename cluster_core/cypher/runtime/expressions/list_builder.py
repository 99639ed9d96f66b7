"""List builder: collects items into one list per row, with size limits and memory accounting."""

from typing import Self

import numpy as np

from cluster_core.columns.primitives.arrays import EMPTY, Array
from cluster_core.cypher.runtime.context import BATCH, PAUSE_AFTER, ExecutionContext
from cluster_core.cypher.runtime.expressions.kernels.limits import (
    ITEMS_PER_WORK,
    is_bounded,
    values_max,
)
from cluster_core.cypher.runtime.vectors import (
    Lists,
    Objects,
    Repeated,
    Scalar,
    Vector,
    concatenated,
    count_of,
    narrowed,
)
from cluster_core.cypher.semantics.sizes import ITEM_BYTES, require_room, weight
from cluster_core.cypher.values import Datum

__all__ = ["ListBuilder", "held_bytes"]


def held_bytes(vector: Vector) -> int:
    """Return the memory that a vector takes as items. Its objects must not be lists or maps."""
    parts = [vector]
    for part in parts:  # visits the appended children too
        parts += part.children()
    arrays = max(ITEM_BYTES * count_of(vector), sum(part.size_bytes for part in parts))
    return arrays + sum(sum(map(weight, part.objects())) for part in parts)


class ListBuilder:
    """Keeps typed items as vectors, and makes Python lists once that is no longer possible.

    It is a context manager. Its memory counts as kept inside, because its callers reset the passing
    memory for each batch of items, and as passing afterwards.
    """

    def __init__(self, run: ExecutionContext, rows: int) -> None:
        self.size_bytes = 0
        self._run = run
        self._rows = rows
        self._parts: list[tuple[Array, Vector]] = []
        self._count = 0
        self._sizes = EMPTY
        self._lists: list[list[Datum]] | None = None
        self._weights: list[int] = []

    def __enter__(self) -> Self:
        return self

    def __exit__(self, error_type: object, *_: object) -> None:
        self._run.kept_bytes -= self.size_bytes
        if error_type is None:
            self._run.passing_bytes += self.size_bytes

    def _keep(self, size_bytes: int) -> None:
        self.size_bytes += size_bytes
        self._run.take(kept=size_bytes)

    async def add(self, owners: Array, items: Vector) -> None:
        """Append each of ``items`` to the list of the row that ``owners`` has for it."""
        run, items = self._run, narrowed(items)
        if self._lists is None and type(items) not in (Objects, Repeated):
            added = np.bincount(owners, minlength=self._rows)
            self._sizes = self._sizes + added if self._parts else added
            if is_bounded(run, items, int(self._sizes.max())):
                self._count += count_of(items)
                if self._count <= values_max(run):
                    self._keep(held_bytes(items))
                    self._parts.append((owners, items))
                    await run.spend(20 + (len(items) + self._rows) // ITEMS_PER_WORK)
                    return
        await self._add_objects(owners, items)

    async def _add_objects(self, owners: Array, items: Vector) -> None:
        for begin in range(0, len(items), BATCH):
            places = np.arange(begin, min(begin + BATCH, len(items)))
            await self.extend(owners.take(places).tolist(), items.take(places).values())

    async def extend(self, owners: list[int], values: list[Datum]) -> None:
        """Like :meth:`add`, for Python values."""
        lists = await self._spilled() if self._lists is None else self._lists
        run, weights, added = self._run, self._weights, 0
        for owner, value in zip(owners, values, strict=True):
            added += run.held(value)
            weights[owner] += weight(value)
            require_room(weights[owner])
            lists[owner].append(value)
            run.work += 1
            if run.work > PAUSE_AFTER:
                await run.pause()
        self._keep(added)

    async def _spilled(self) -> list[list[Datum]]:
        self._lists, self._weights = [[] for _ in range(self._rows)], [0] * self._rows
        if self._parts:
            self._keep(-self.size_bytes)
        while self._parts:
            await self._add_objects(*self._parts.pop(0))
        return self._lists

    async def finished(self, nulls: Array | None = None) -> Vector:
        """Return the lists. The rows in the mask ``nulls`` got no items, and are null."""
        if self._parts:
            longest = int(self._sizes.max())
            if all(is_bounded(self._run, items, longest) for _, items in self._parts[:-1]):
                return await self._joined(nulls)
        elif self._lists is None and self._rows > 1:
            return Lists.of(Scalar(None, 0), np.zeros(self._rows, np.int64), nulls)
        lists: list[Datum] = await self.lists()
        for row in () if nulls is None else nulls.nonzero()[0].tolist():
            lists[row] = None
        return Objects(lists)

    async def _joined(self, nulls: Array | None) -> Lists:
        owners = np.concatenate([owners for owners, _ in self._parts])
        items = concatenated([items for _, items in self._parts])
        await self._run.spend(2 * len(items) // ITEMS_PER_WORK)
        return Lists.grouped(items, owners, self._rows, nulls)

    async def lists(self) -> list[list[Datum]]:
        """Like :meth:`finished`, as Python lists."""
        lists = await self._spilled() if self._lists is None else self._lists
        for items in lists:
            self._run.handle(items)  # checks the added nesting level
            await self._run.spend(0)
        return lists
