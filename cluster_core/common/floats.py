"""Floating-point arithmetic whose results reach users, and must not change between releases."""

from collections.abc import Iterable
from functools import reduce
from operator import add

__all__ = ["plain_sum"]


def plain_sum(numbers: Iterable[float]) -> float:
    """Add from left to right, like Java. Python's ``sum`` compensates for rounding.

    >>> plain_sum([0.1] * 10)
    0.9999999999999999
    """
    return reduce(add, numbers, 0.0)
