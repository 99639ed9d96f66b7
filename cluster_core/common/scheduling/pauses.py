"""Exponential backoff: the lengths of the pauses between attempts.

The caller sleeps, and draws any jitter from its own source of randomness.
"""

from math import inf

__all__ = ["DoublingPause"]


class DoublingPause:
    """A pause whose length begins at ``first``, and doubles up to ``limit``.

    >>> pause = DoublingPause(1, 3)
    >>> [pause.take() for _ in range(4)]
    [1, 2, 3, 3]
    >>> pause.reset()
    >>> pause.take()
    1
    """

    __slots__ = ("_first", "_length", "_limit")

    def __init__(self, first: float, limit: float = inf) -> None:
        self._length = self._first = first
        self._limit = limit

    def take(self) -> float:
        """Return the length of this pause, and double that of the next."""
        taken, self._length = self._length, min(2 * self._length, self._limit)
        return taken

    def reset(self) -> None:
        self._length = self._first
