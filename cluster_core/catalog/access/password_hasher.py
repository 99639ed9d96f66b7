"""Password hasher: runs scrypt in one thread, behind a bounded queue that is fair among sources.

A *source* is a client's address. Sources take turns, so a flood from one delays the login of
another by one hash, and hashing never takes more than one core.
"""

import asyncio
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from typing import Final

from cluster_core.common.security.passwords import PasswordHash, hash_password
from cluster_core.errors import Overloaded

__all__ = ["QUEUED_MAX", "QUEUED_PER_SOURCE_MAX", "PasswordHasher"]

QUEUED_PER_SOURCE_MAX: Final = 16
QUEUED_MAX: Final = 128
"""Half of these places are kept for sources that have nothing queued."""


@dataclass(slots=True)
class _Source:
    turn: asyncio.Lock = field(default_factory=asyncio.Lock)
    queued: int = 0


class PasswordHasher:
    """Hashes one password at a time. Without threads, as in the simulator, it hashes inline."""

    def __init__(self, *, has_threads: bool) -> None:
        self._thread = ThreadPoolExecutor(1, "passwords") if has_threads else None
        self._turn = asyncio.Lock()
        self._sources: dict[str, _Source] = {}
        self._queued = 0

    async def hash(self, password: str, salt: bytes, cost: int, source: str = "") -> PasswordHash:
        """Hash ``password`` in the turn of ``source``. Raises Overloaded at once if it is full."""
        own = self._sources.get(source) or _Source()
        queued_max = QUEUED_MAX // 2 if own.queued else QUEUED_MAX
        if own.queued >= QUEUED_PER_SOURCE_MAX or self._queued >= queued_max:
            raise Overloaded("too many passwords are waiting to be checked")
        self._sources[source] = own
        own.queued += 1
        self._queued += 1
        try:
            async with own.turn, self._turn:
                if self._thread is None:
                    await asyncio.sleep(0)
                    return hash_password(password, salt, cost)
                loop = asyncio.get_running_loop()
                return await loop.run_in_executor(self._thread, hash_password, password, salt, cost)
        finally:
            own.queued -= 1
            self._queued -= 1
            if not own.queued:
                del self._sources[source]
