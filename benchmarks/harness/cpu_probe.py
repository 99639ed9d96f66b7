"""CPU probe: a fixed Python loop, whose duration shows the current speed of the machine.

Its CPU time rises when a core slows down, as a virtual core does beside busy neighbours. Its
elapsed time also rises when it waits for a core that any process occupies.
"""

import time
from statistics import fmean
from typing import Final, NamedTuple

__all__ = ["STEPS", "LoopTime", "probe_until", "time_loop"]

STEPS: Final = 100_000
_PAUSE_S: Final = 0.5
"""With this pause between loops, the probe takes at most a few percent of a core."""


class LoopTime(NamedTuple):
    cpu_s: float
    elapsed_s: float


def time_loop() -> LoopTime:
    began, cpu_before_s, total = time.monotonic(), time.thread_time(), 0
    for number in range(STEPS):
        total += number & 3
    return LoopTime(time.thread_time() - cpu_before_s, time.monotonic() - began)


def probe_until(deadline: float) -> LoopTime:
    """Return the mean of the loops until ``deadline`` on the monotonic clock, at least of one."""
    loops = [time_loop()]
    while (remaining_s := deadline - time.monotonic()) > 0:
        time.sleep(min(remaining_s, _PAUSE_S))
        loops.append(time_loop())
    return LoopTime(*map(fmean, zip(*loops, strict=True)))
