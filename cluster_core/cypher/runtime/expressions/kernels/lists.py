"""Kernels on lists."""

from __future__ import annotations

from typing import Final

from cluster_core.cypher.runtime.expressions.kernels.operands import (
    Table,
)
from cluster_core.cypher.runtime.vectors import (
    Lists,
    Numbers,
    Vector,
)

__all__ = ["TABLE"]


def _size(lists: Vector) -> Vector | None:
    return Numbers(lists.sizes, lists.mask) if type(lists) is Lists else None


TABLE: Final[Table] = {"size": _size}
