"""Ways to wait that hold on a slow machine."""

import asyncio
import time
from collections.abc import Callable
from typing import Any, Final

__all__ = ["eventually", "idle"]

PAUSE_S: Final = 0.05
_SLICE_S: Final = 0.002


def eventually(holds: Callable[[], Any], within_s: float, what: str = "it") -> Any:
    """Wait until ``holds`` returns a true value, and return it."""
    deadline = time.monotonic() + within_s
    while not (found := holds()):
        assert time.monotonic() < deadline, f"not within {within_s} s: {what}"
        time.sleep(PAUSE_S)
    return found


async def idle(seconds: float) -> None:
    """Let the other tasks of this event loop run for at least ``seconds``.

    A stall can use up a single sleep before they have run. This sleeps in slices, so they get the
    same number of loop iterations on any machine.
    """
    for _ in range(round(seconds / _SLICE_S)):
        await asyncio.sleep(_SLICE_S)
