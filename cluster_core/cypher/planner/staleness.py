"""Plan staleness: a plan is kept until an index changes or an estimate has moved by a factor.

Samples are drawn again every few seconds, and mostly tell the same. The planner therefore reads
them through recorders, which note each estimate that it uses. When new samples arrive, only those
estimates are computed again. They are compared with the values at planning time, so slow growth
adds up, and a change to data that the plan does not depend on is ignored.
"""

from collections.abc import Callable, Hashable
from operator import attrgetter, methodcaller
from typing import Final

from cluster_core.cypher.store import Cardinality, GraphStatistics
from cluster_core.scan.plan import Where

__all__ = ["PlanBasis"]

DIVERGENCE_MAX: Final = 2.0
"""A plan is stale once an estimate has grown or shrunk by more than this factor."""

_Estimator = Callable[[Cardinality], float]


class PlanBasis:
    """The statistics that a plan and its variants were made from."""

    def __init__(self, stats: GraphStatistics | None) -> None:
        self.accepted = stats
        """The latest statistics that the plan is known to suit."""
        self._nodes = {key: _Recorder(stats.nodes[key]) for key in stats.nodes} if stats else {}
        self._edges = {key: _Recorder(stats.edges[key]) for key in stats.edges} if stats else {}
        self.recording: Final = stats and stats._replace(nodes=self._nodes, edges=self._edges)
        """The statistics to give to the planner."""

    def revalidate(self, stats: GraphStatistics | None) -> bool:
        """Accept newer statistics of the same statement, or return False if the plan is stale."""
        old = self.accepted
        if old is None or stats is None:
            return old is stats
        if (old.epoch, old.indexes, old.cached) != (stats.epoch, stats.indexes, stats.cached):
            return False
        pairs = [(recorder, stats.nodes[key]) for key, recorder in self._nodes.items()]
        pairs += [(recorder, stats.edges[key]) for key, recorder in self._edges.items()]
        if not all(recorder.agrees_with(sample) for recorder, sample in pairs):
            return False
        for recorder, sample in pairs:
            recorder.sample = sample  # frees the old sample
        self.accepted = stats
        return True


class _Recorder:
    """A ``Cardinality`` that remembers each estimate, and how to compute it from another sample."""

    def __init__(self, sample: Cardinality) -> None:
        self.sample = sample
        self._estimates: dict[Hashable, tuple[_Estimator, float]] = {}

    @property
    def count(self) -> float:
        return self._record("count", attrgetter("count"))

    def matching(self, where: Where) -> float:
        return self._record(("matching", repr(where)), methodcaller("matching", where))

    def per_value(self, name: str) -> float:
        return self._record(("per_value", name), methodcaller("per_value", name))

    def _record(self, key: Hashable, estimator: _Estimator) -> float:
        if key not in self._estimates:
            self._estimates[key] = estimator, estimator(self.sample)
        return self._estimates[key][1]

    def agrees_with(self, sample: Cardinality) -> bool:
        return sample is self.sample or all(
            _divergence(estimate, estimator(sample)) <= DIVERGENCE_MAX
            for estimator, estimate in self._estimates.values()
        )


def _divergence(first: float, second: float) -> float:
    """Return the ratio of two row counts. As in the planner, neither counts as less than one."""
    return max(first, second, 1.0) / max(min(first, second), 1.0)
