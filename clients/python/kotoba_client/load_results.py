"""The result of loading a data frame."""

# Keeps `__annotations__` in each class's `__dict__`, where some tools look for its public fields.
from __future__ import annotations

from dataclasses import dataclass, field
from typing import Final, NamedTuple

from kotoba_client.errors import KotobaError

__all__ = ["LoadIncomplete", "LoadResult", "RowFailure"]

_REASONS_SHOWN: Final = 3


class RowFailure(NamedTuple):
    row: int
    """The position in the data frame, from 0, as for ``iloc``."""
    reason: str


@dataclass
class LoadResult:
    """Row counts by outcome. Each row is counted once."""

    created: int = 0
    updated: int = 0
    """Rows of an upsert whose node or edge existed."""
    failures: list[RowFailure] = field(default_factory=list)


class LoadIncomplete(KotobaError):
    """Some rows failed, and all others were written. ``result.failures`` lists them."""

    def __init__(self, result: LoadResult) -> None:
        super().__init__(result)
        self.result = result

    def __str__(self) -> str:
        failures, written = self.result.failures, self.result.created + self.result.updated
        reasons = "; ".join(f"row {row}: {reason}" for row, reason in failures[:_REASONS_SHOWN])
        return (
            f"{len(failures):,} of {len(failures) + written:,} rows failed, and the others were "
            f"written. {reasons}. This error's result.failures lists them all."
        )
