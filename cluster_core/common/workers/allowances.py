"""Allowances: the memory that a worker process may use, as a part of its server's budget.

A worker always has a small allowance, which belongs to the fixed share of the process. What a task
needs is unknown until it has run. So one that outgrows its allowance starts again with a larger
one, which the budget lends for that attempt. Tasks take turns, so each can have all that is free.
"""

from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Final

from cluster_core.common.resources.memory import MemoryBudget

__all__ = ["FIXED_BYTES", "within_budget"]


FIXED_BYTES: Final = 32 << 20
"""The allowance that needs no reservation. The interpreter takes a third of it."""
_INPUT_COPIES: Final = 4
"""Receiving an input takes several copies of it, before the allowance applies."""
_GROWTH_MIN: Final = 8
"""Another attempt needs an allowance that is larger by one in so many bytes."""


async def within_budget[T](
    budget: MemoryBudget, attempt: Callable[[int], Awaitable[T]], input_bytes: int, bytes_max: int
) -> T:
    """Call ``attempt`` with growing allowances, until it raises no MemoryError.

    Raises MemoryError if ``bytes_max`` is not enough, and otherwise like ``MemoryBudget.lending``.
    """
    async with budget.worker_turn:
        size = min(_INPUT_COPIES * input_bytes, bytes_max // 2)
        if size <= FIXED_BYTES:
            with suppress(MemoryError):
                return await attempt(size := FIXED_BYTES)
        while size < bytes_max:
            least = min(size + size // _GROWTH_MIN, bytes_max)
            wanted = min(max(2 * size, budget.free_bytes // 2), bytes_max)
            async with budget.lending(least, wanted) as size:
                with suppress(MemoryError):
                    return await attempt(size)
        raise MemoryError
