"""Garbage collector settings for the processes that run tests and simulations."""

import gc

__all__ = ["collect_rarely"]


def collect_rarely() -> None:
    """Use a server's large young generation, in which most objects die before they are traced."""
    gc.set_threshold(50_000, 5, 10)
