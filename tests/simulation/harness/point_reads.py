"""Scenario wrapper that sends single-vertex reads to the point-read fast path, as gateways do."""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any
from unittest.mock import patch

from cluster_core.cluster import KotobaCluster
from cluster_core.common.types import Timestamp
from cluster_core.coordinator.read.point_reads import Stored
from cluster_core.scan.plan import Get
from cluster_core.scan.results import QueryResult, Statistics

__all__ = ["PointReader"]


@dataclass(frozen=True, slots=True)
class PointReader:
    """Runs ``scenario`` with the fast path enabled and returns the number of reads it served."""

    scenario: Callable[[int], object]

    def __call__(self, seed: int) -> int:
        execute, answered = KotobaCluster.execute_query, []

        async def promptly_first(cluster: KotobaCluster, query: Any, **how: Any) -> QueryResult:
            if (result := await _tried(cluster, query, **how)) is None:
                return await execute(cluster, query, **how)
            answered.append(result)
            return result

        with patch.object(KotobaCluster, "execute_query", promptly_first):
            self.scenario(seed)
        return len(answered)


async def _tried(
    cluster: KotobaCluster,
    query: Any,
    *,
    consistency: str = "strong",
    timeout_ms: int | None = None,
    **more: Any,
) -> QueryResult | None:
    is_plain = isinstance(query, Get) and query == Get(cids=query.cids[:1])
    if not is_plain or consistency != "strong" or any(more.values()):
        return None
    told: asyncio.Future[tuple[Stored | None, Timestamp]] = asyncio.Future()

    def tell(stored: Stored | None, read_at: Timestamp) -> None:
        if not told.cancelled():
            told.set_result((stored, read_at))

    if not cluster.read_promptly(query.cids[0], timeout_ms or 5_000, tell):
        return None
    stored, read_at = await told
    if stored is None:
        return None
    statistics = Statistics(
        partitions=1, cluster_nodes=1, scanned=1, elapsed_ms=0, consistency="strong", staleness_ms=0
    )
    return QueryResult(
        rows=[stored.entity()], timestamp=read_at, statistics=statistics, found={stored.digest: 0}
    )
