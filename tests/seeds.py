"""The seed of the randomized tests.

``KOTOBA_TEST_SEED`` is a number, by default 0, or ``now`` to explore with a seed from the clock.
"""

import os
import time
from typing import Final

__all__ = ["IS_FRESH", "SEED", "parse_seed", "reported_seed"]


def parse_seed(text: str) -> int:
    return time.time_ns() // 1_000_000 if text == "now" else int(text)


_SETTING: Final = os.environ.get("KOTOBA_TEST_SEED") or "0"
IS_FRESH: Final = _SETTING == "now"
SEED: Final = parse_seed(_SETTING)


def reported_seed() -> int:
    """Return the seed and print it, so that pytest shows it if the calling test fails."""
    print(f"again: KOTOBA_TEST_SEED={SEED}")
    return SEED
