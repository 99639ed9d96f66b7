"""A model of ``gds.knn`` in plain Python, which scores every pair by the formulas of GDS."""

import math
import statistics
from collections import Counter
from collections.abc import Container, Iterable, Mapping, Sequence
from typing import Any

import pytest

Node = Mapping[str, Any]


def score(metric: str, first: Any, second: Any) -> float:
    if first is None or second is None:
        return 0.0
    if not isinstance(first, list):
        return 1 / (1 + abs(first - second))
    if metric == "EUCLIDEAN":
        return 1 / (1 + math.dist(first, second))
    if metric == "PEARSON":
        is_constant = 1 in (len(set(first)), len(set(second)))
        return 0.0 if is_constant else (1 + statistics.correlation(first, second)) / 2
    if metric == "COSINE":
        lengths = math.hypot(*first) * math.hypot(*second)
        return (
            lengths and (1 + sum(a * b for a, b in zip(first, second, strict=True)) / lengths) / 2
        )
    common = (Counter(first) & Counter(second)).total()
    sizes = len(first), len(second)
    return common and common / (min(sizes) if metric == "OVERLAP" else sum(sizes) - common)


def require_nearest(
    pairs: Iterable[Sequence[Any]],
    nodes: Sequence[Node],
    metrics: Mapping[str, str],
    count: int,
    cutoff: float = 0,
    *,
    sources: Container[int] | None = None,
    targets: Container[int] | None = None,
) -> None:
    """Require each node's best scores in order, and any nodes that have them."""
    found: list[dict[int, float]] = [{} for _ in nodes]
    for first, second, similarity in pairs:
        assert second != first
        assert second not in found[first]
        found[first][second] = similarity
    for first, own in enumerate(nodes):
        scores = {
            second: statistics.fmean(
                score(metric, own.get(name), other.get(name)) for name, metric in metrics.items()
            )
            for second, other in enumerate(nodes)
            if second != first
            and (sources is None or first in sources)
            and (targets is None or second in targets)
        }
        best = sorted((it for it in scores.values() if it >= cutoff), reverse=True)[:count]
        assert [*found[first].values()] == pytest.approx(best, abs=1e-12)
        assert [scores[second] for second in found[first]] == pytest.approx(best, abs=1e-12)
