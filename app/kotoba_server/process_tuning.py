"""Interpreter settings for the processes of this package."""

import atexit
import gc
import sys

__all__ = ["tune_process"]


def tune_process() -> None:
    """Avoid work that a process of its own does not need. Call this before the heavy imports."""
    # Keep httpx from importing its own command line, which takes 0.1 s.
    sys.modules["httpx._main"] = None  # type: ignore[assignment]
    # Frequent garbage collection took a seventh of the time of starting, and of ``kotoba import``.
    # The middle generation stays small, since collecting a million objects stalls a server 0.3 s.
    gc.set_threshold(50_000, 1, 350)
    atexit.register(gc.freeze)  # the last collection would only delay the exit
