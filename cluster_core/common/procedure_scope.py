"""Tells the reads of a procedure from those of the statement that calls it.

Precision locks need that: a statement's text describes what its patterns read, but not what its
procedures read (``coordinator/statements/reads/procedure_reads.py``).
"""

from collections.abc import Awaitable
from contextvars import ContextVar
from typing import Final

__all__ = ["in_procedure", "is_in_procedure"]


_IS_IN_PROCEDURE: Final = ContextVar("is_in_procedure", default=False)
is_in_procedure: Final = _IS_IN_PROCEDURE.get


async def in_procedure[T](step: Awaitable[T]) -> T:
    """Await a step of a procedure. The tasks that it starts belong to the procedure too."""
    outer = _IS_IN_PROCEDURE.get()
    _IS_IN_PROCEDURE.set(True)
    try:
        return await step
    finally:
        _IS_IN_PROCEDURE.set(outer)  # a token would fail if another task closed this coroutine
