"""A server's source of randomness: fast numbers, and unpredictable bytes.

Any user can sample the numbers with ``rand()``, and enough samples reveal all past and future
output of a Mersenne Twister. Nonces must stay secret, or a CID would confirm the guess of a hidden
property. So bytes come from the operating system.
"""

import os
from io import BytesIO
from random import Random
from typing import Final

__all__ = ["ServerRandom"]

_POOL_BYTES: Final = 4_096
"""A system call for each nonce would slow down bulk writes."""


class ServerRandom(Random):
    """A generator whose :meth:`randbytes` is independent of its state."""

    def __init__(self) -> None:
        super().__init__()
        self._pool = BytesIO()

    def randbytes(self, n: int) -> bytes:
        while len(drawn := self._pool.read(n)) < n:
            self._pool = BytesIO(os.urandom(max(n, _POOL_BYTES)))
        return drawn
