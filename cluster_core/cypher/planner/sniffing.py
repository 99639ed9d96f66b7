"""Parameter-sensitive plans: variants of a plan for values that are far from the average.

The first plan assumes averages, and lists them as *probes*. Each run measures these in a few
microseconds, as factors that are rounded to a power of ``_STEP``, and takes the variant for them.
A plan that was made for a leaf or a short list is therefore never used for a hub or a long one.
"""

import math
from collections.abc import Awaitable, Callable, Iterable, Mapping
from functools import partial
from typing import Final, NamedTuple

from cluster_core.cypher.store import GraphStatistics
from cluster_core.cypher.values import Datum

__all__ = ["KeyDegree", "ListLength", "PlanVariants", "Probe"]


_STEP: Final = 8
_DEGREE_MIN: Final = 128
"""Smaller degrees cost too little to deserve a plan of their own."""
_VARIANTS_MAX: Final = 16
_PROBES_MAX: Final = 16


class ListLength(NamedTuple):
    parameter: str
    expected: float

    def power(self, parameters: Mapping[str, Datum], stats: GraphStatistics) -> int:
        items = parameters.get(self.parameter)
        return _power(len(items), self.expected) if type(items) is list else 0


class KeyDegree(NamedTuple):
    """The number of some relationships of the node whose ``key`` is a parameter or a constant."""

    labels: tuple[str, ...]
    key: str
    parameter: str | None
    constant: Datum
    types: tuple[str, ...] | None
    sources: tuple[bool, ...]
    expected: float

    def power(self, parameters: Mapping[str, Datum], stats: GraphStatistics) -> int:
        assert stats.cached is not None
        value = self.constant if self.parameter is None else parameters.get(self.parameter)
        degree = stats.cached.degree(self.labels, self.key, value, self.types, self.sources)
        if degree is None or max(degree, self.expected) < _DEGREE_MIN:
            return 0
        return _power(degree, self.expected)


Probe = ListLength | KeyDegree


class PlanVariants[P]:
    """The variants of one plan, which ``plan`` makes from statistics with factors."""

    def __init__(
        self, stats: GraphStatistics, probes: Iterable[Probe], plan: Callable[[GraphStatistics], P]
    ) -> None:
        self._stats = stats
        self._probes = list(probes)[:_PROBES_MAX]
        self._plan = plan
        self._variants: dict[tuple[int, ...], P] = {}

    async def choose(
        self, parameters: Mapping[str, Datum], run: Callable[[Callable[[], P]], Awaitable[P]]
    ) -> P | None:
        """Return None for average values. ``run`` does the planning, perhaps in a thread."""
        stats, probes = self._stats, self._probes
        powers = tuple(probe.power(parameters, stats) for probe in probes)
        if any(powers) and powers not in self._variants:
            factors = {probe: _STEP**power for probe, power in zip(probes, powers, strict=True)}
            plan = await run(partial(self._plan, stats._replace(factors=factors)))
            if len(self._variants) >= _VARIANTS_MAX:
                del self._variants[next(iter(self._variants))]
            self._variants[powers] = plan
        return self._variants.get(powers)


def _power(measured: int, expected: float) -> int:
    return round(math.log(max(measured, 1) / expected, _STEP))
