"""Groups of equal or nearly equal vectors, of which the HNSW graph links only one.

Many copies of a vector would fill each other's links and a search's candidates, and so hide all
other vectors. Copies are recognized by a locality-sensitive hash, their *cell* in a fine grid of
random projections. The first vector in a cell is its *leader*, and stands for the others in the
graph. A search scores every member of a group, so sharing a cell changes no score.

A leader stays in the graph until its whole group is removed, even if its own row is gone.
"""

from collections import defaultdict
from pathlib import Path
from typing import Final

import numpy as np

from cluster_core.columns.primitives.arrays import EMPTY, Array

__all__ = ["CopyGroups"]

_PROJECTIONS: Final = 16
"""Vectors that are a cell's width apart then share a cell with a probability of 1e-7."""
_LEADER_BYTES: Final = 110


class CopyGroups:
    """The slots of a space that are not pending. One thread may change it while others read."""

    def __init__(self, dimensions: int, width: float) -> None:
        """``width`` is that of a cell, as a share of a vector's length."""
        generator = np.random.default_rng(0)
        self._directions = generator.standard_normal((_PROJECTIONS, dimensions)) / width
        self._factors = generator.integers(1 << 62, size=_PROJECTIONS)
        self._cells: Array = EMPTY
        """By slot."""
        self._leaders: dict[int, int] = {}
        """By cell."""
        self._copies: dict[int, Array] = {}
        """The other slots of a group, by leader. An array is replaced, never changed."""
        self.copy_count = 0

    @property
    def size_bytes(self) -> int:
        return _LEADER_BYTES * len(self._leaders) + 8 * self.copy_count

    @property
    def leaders(self) -> Array:
        return np.array(list(self._leaders.values()), np.int64)

    def copies_of(self, leader: int) -> Array:
        return self._copies.get(leader, EMPTY)

    def add(self, slots: Array, vectors: Array) -> Array:
        """Put vectors in their groups. Return a mask of those that lead a new one."""
        if (end := slots.max(initial=-1) + 1) > len(self._cells):
            self._cells = np.pad(self._cells, (0, end))
        self._cells[slots] = self._cells_of(vectors.astype(np.float64))
        return self._join(slots)

    def _cells_of(self, vectors: Array) -> Array:
        lengths = np.sqrt(np.vecdot(vectors, vectors))
        exponents = np.rint(np.log2(np.where(lengths > 0, lengths, 1)))
        projections = np.vecdot(vectors[:, None], self._directions) / np.exp2(exponents)[:, None]
        hashes = np.rint(projections).astype(np.int64) @ self._factors
        cells: Array = hashes + exponents.astype(np.int64)
        return cells

    def _join(self, slots: Array) -> Array:
        joining = defaultdict[int, list[int]](list)
        is_leader = np.ones(len(slots), np.bool_)
        for at, slot in enumerate(slots.tolist()):
            if (leader := self._leaders.setdefault(self._cells.item(slot), slot)) != slot:
                joining[leader].append(slot)
                is_leader[at] = False
        for leader, copies in joining.items():
            self._copies[leader] = np.concatenate([self.copies_of(leader), copies])
            self.copy_count += len(copies)
        return is_leader

    def remove(self, slots: Array, is_removed: Array) -> tuple[Array, Array]:
        """Update the groups of ``slots``. Return the copies and the leaders that have left.

        ``is_removed`` is indexed by slot, and includes earlier removals.
        """
        copies, leaders = [EMPTY], []
        for cell in np.unique(self._cells.take(slots)).tolist():
            leader = self._leaders[cell]
            if len(members := self.copies_of(leader)):
                is_leaving = is_removed.take(members)
                copies.append(members[is_leaving])
                self.copy_count -= len(copies[-1])
                if not is_leaving.all():
                    self._copies[leader] = members[~is_leaving]
                    continue
                del self._copies[leader]
            if is_removed[leader]:
                leaders.append(self._leaders.pop(cell))
        return np.concatenate(copies), np.sort(np.array(leaders, np.int64))

    def save(self, stem: Path) -> None:
        np.save(stem.with_suffix(".cells.npy"), self._cells)
        np.save(stem.with_suffix(".leaders.npy"), self.leaders)

    def load(self, stem: Path, slots: Array) -> None:
        """Read the saved groups of ``slots``."""
        self._cells = np.load(stem.with_suffix(".cells.npy"))
        self._join(leaders := np.load(stem.with_suffix(".leaders.npy")))
        self._join(np.setdiff1d(slots, leaders))
