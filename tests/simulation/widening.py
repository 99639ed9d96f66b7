"""Plays access histories, and shrinks each that fails to the steps that its failure needs.

``python -m tests.simulation.widening FIRST [COUNT]``
"""

import argparse
import logging
import sys

from tests.garbage import collect_rarely
from tests.simulation.schedules.access_histories import History, generate, run


def failure_of(history: History) -> Exception | None:
    try:
        run(history)
    except Exception as error:
        return error
    return None


def shrink(history: History, failure: Exception) -> tuple[History, Exception]:
    """Remove each step without which the history still fails with the same kind of message."""
    for size in (6, 1):
        for start in reversed(range(0, len(history.steps), size)):
            shorter = history._replace(steps=history.steps[:start] + history.steps[start + size :])
            if (other := failure_of(shorter)) is not None and _kind(other) == _kind(failure):
                history, failure = shorter, other
    return history, failure


def _kind(failure: Exception) -> str:
    return str(failure).partition(":")[0]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("first", type=int)
    parser.add_argument("count", type=int, nargs="?", default=1)
    arguments = parser.parse_args()
    collect_rarely()
    logging.disable(logging.WARNING)
    failures = 0
    for seed in range(arguments.first, arguments.first + arguments.count):
        if (failure := failure_of(history := generate(seed))) is not None:
            print(*shrink(history, failure), sep="\n", flush=True)
            failures += 1
    print(f"{failures} of {arguments.count} histories failed")
    return min(failures, 1)


if __name__ == "__main__":
    sys.exit(main())
