"""Progress of a long load, on standard error."""

import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from time import monotonic
from typing import Final, TypeAlias

__all__ = ["Progress", "reporting"]

Progress: TypeAlias = bool | Callable[[int, int], object]
"""Whether to print progress, or a function to call with the rows done and their total."""

QUIET_S: Final = 2.0
"""A load that ends sooner prints nothing."""
LOG_INTERVAL_S: Final = 10.0
"""The time between lines where they cannot be overwritten."""


@contextmanager
def reporting(progress: Progress, subject: str, total: int) -> Iterator[Callable[[int], object]]:
    """Provide the function to call after each batch, with the number of rows that are done."""
    if not isinstance(progress, bool):
        yield lambda done: progress(done, total)
        return
    stream = sys.stderr if progress else None
    overwrites = stream is not None and (stream.isatty() or "ipykernel" in sys.modules)
    due, has_printed = monotonic() + QUIET_S, False

    def report(done: int) -> None:
        nonlocal due, has_printed
        if stream is not None and (monotonic() >= due or (has_printed and done == total)):
            line = f"{subject}: {done:,} of {total:,} rows ({100 * done // total}%)"
            stream.write(f"\r{line}" if overwrites else f"{line}\n")
            stream.flush()
            due, has_printed = monotonic() + (0 if overwrites else LOG_INTERVAL_S), True

    try:
        yield report
    finally:
        if has_printed and overwrites:
            print(file=stream)
