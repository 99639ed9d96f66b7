"""Memory accounting of write transactions: what they hold, and what their commit will need."""

from collections.abc import Callable, Iterable
from typing import Final

from cluster_core.common.resources.memory import SETTING, Ceiling, MemoryBudget, Reservation
from cluster_core.common.scheduling.large_heaps import PostponedCollection, free_gradually
from cluster_core.coordinator.statements.writes.size_advice import too_large
from cluster_core.errors import Overloaded, TooLarge

__all__ = ["CHANGE_BYTES", "ELEMENT_BYTES", "MemoryAccount"]

ELEMENT_BYTES: Final = 256
"""An element without properties, with its entry in the identity map."""
CHANGE_BYTES: Final = 3_584
"""The buffer entries, block, write set, locks and intent of one changed element."""
INCLUDED_BYTES: Final = 256
"""The size of a block that :data:`CHANGE_BYTES` includes."""
COMMIT_COPIES: Final = 5
"""Copies of written data during a commit: block, write set, intent, log entry and write batch."""
STEP_BYTES: Final = 256 << 10
"""Accounts reserve their memory in steps of this size. The first step needs no reservation."""
SMALL_STEPS: Final = 32
"""Large transactions cannot crowd out one of up to so many steps."""
LARGE_BYTES: Final = 64 << 20
"""The objects of a larger transaction are too many to free, or to traverse, in one turn."""

_NAME: Final = "transaction_memory_bytes_max"


class MemoryAccount:
    """One transaction's estimated memory. A server's large ones share ``bytes_max``."""

    def __init__(self, memory: MemoryBudget, bytes_max: int) -> None:
        self.used_bytes = 0
        self._memory = memory
        self._reservation: Reservation | None = None
        self._bytes_max = bytes_max
        self._admitted_bytes = min(STEP_BYTES, bytes_max)
        self._written_bytes = 0
        self._expendable: dict[Callable[[], None], int] = {}
        self._owned: list[Iterable[object]] = []
        self._postponed: PostponedCollection | None = None

    def __enter__(self) -> None:
        """Close the account at the end of the block."""

    def __exit__(self, *_: object) -> None:
        self.close()

    def owns(self, *collections: Iterable[object]) -> None:
        """Register collections that grow with the transaction, to free their items gradually."""
        self._owned += collections

    def add(self, size_bytes: int) -> None:
        """Raise TooLarge if the transaction can never fit, or Overloaded if it does not fit now."""
        self.used_bytes += size_bytes
        if self.used_bytes <= self._admitted_bytes:
            return
        try:
            self._admit()
        except TooLarge, Overloaded:
            if not self._expendable:
                raise
            expend, expendable_bytes = self._expendable.popitem()
            expend()
            self.add(-expendable_bytes)

    def add_expendable(self, size_bytes: int, expend: Callable[[], None]) -> None:
        """Account for memory that ``expend`` frees, all of it, rather than let the rest fail."""
        self._expendable[expend] = self._expendable.get(expend, 0) + size_bytes
        self.add(size_bytes)

    def release_expendable(self, expend: Callable[[], None]) -> None:
        self.used_bytes -= self._expendable.pop(expend, 0)

    def _admit(self) -> None:
        most = self._bytes_max
        if self.used_bytes > most:
            raise too_large(_NAME, most, "needs more than {:,} bytes of memory")
        if self._reservation is None:
            ceiling = Ceiling(_NAME, most, SMALL_STEPS * STEP_BYTES)
            self._reservation = self._memory.reserve("transactions", ceiling=ceiling)
        try:
            self._reservation.resize(self.used_bytes)
        except Overloaded:
            if not self._expendable:
                self._reservation.release()  # at once, so that the others can finish
            raise
        except TooLarge as error:
            what = "needs more memory than a server with {:,} bytes has for it"
            raise too_large(SETTING, error.extra["limit"], what) from None
        self._admitted_bytes = min(self.used_bytes + STEP_BYTES, most)
        if self.used_bytes > LARGE_BYTES and self._postponed is None:
            self._postponed = PostponedCollection()

    def reserve_commit(self, written_bytes: int, changes: int) -> None:
        """Account for committing at least ``written_bytes`` in all. Raises as :meth:`add`."""
        more = max(0, written_bytes - changes * INCLUDED_BYTES - self._written_bytes)
        self._written_bytes += more
        self.add(COMMIT_COPIES * more)  # even 0, so that a retry after Overloaded is checked

    def close(self) -> None:
        """Return the memory to the budget. Dropping the account does the same."""
        if self._reservation is not None:
            self._reservation.release()
        if self._postponed is not None:
            free_gradually(self._owned, self._postponed)
        self._owned, self._postponed, self._expendable = [], None, {}
