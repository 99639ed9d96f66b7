"""Conventions of GDS calls: the options without effect, one row of named columns, and estimates."""

from collections.abc import Awaitable, Callable, Mapping
from typing import Any, Final

from cluster_core.cypher.procedures.signatures import Invocation, Procedure, Records, built_in
from cluster_core.cypher.values import Datum, Kind

__all__ = ["ESTIMATE", "JOB_OPTIONS", "TIMES", "Stopwatch", "estimate", "one_row", "size_text"]

JOB_OPTIONS: Final = ("concurrency", "jobId", "logProgress", "sudo", "username")
"""Every call accepts these. Only ``username`` has an effect: an admin names an owner with it."""

ESTIMATE: Final = {
    "requiredMemory": Kind.STRING,
    "treeView": Kind.STRING,
    "mapView": Kind.MAP,
    **dict.fromkeys(("bytesMin", "bytesMax", "nodeCount", "relationshipCount"), Kind.INTEGER),
    **dict.fromkeys(("heapPercentageMin", "heapPercentageMax"), Kind.FLOAT),
}
TIMES: Final = ("preProcessingMillis", "computeMillis", "postProcessingMillis")
_UNITS: Final = ("Bytes", "KiB", "MiB", "GiB", "TiB")


class Stopwatch:
    def __init__(self, call: Invocation) -> None:
        self._now_s = call.store.steady_s
        self._last_s = self._now_s()

    def lap(self) -> int:
        """Return the milliseconds since the previous call."""
        before_s, self._last_s = self._last_s, self._now_s()
        return round(1_000 * (self._last_s - before_s))


def one_row(
    name: str,
    takes: Mapping[str, Kind],
    gives: Mapping[str, Kind],
    body: Callable[..., Awaitable[Mapping[str, Datum]]],
    description: str,
    *defaults: Datum,
    **options: Any,
) -> Procedure:
    """Declare a procedure whose body returns its only record as a map, which may have more keys."""

    async def records(call: Invocation, *arguments: Datum) -> Records:
        row = await body(call, *arguments)
        return [[row[column] for column in gives]]

    return built_in(name, takes, gives, records, description, *defaults, **options)


def size_text(size_bytes: int) -> str:
    power = min(max(size_bytes.bit_length() - 4, 0) // 10, len(_UNITS) - 1)
    return f"{size_bytes >> 10 * power} {_UNITS[power]}"


def estimate(
    call: Invocation, name: str, size_bytes: int, nodes: int, edges: int
) -> dict[str, Datum]:
    """Return the columns of an estimate. The heap is the memory of one statement."""
    text, share = size_text(size_bytes), 100 * size_bytes / call.limits.cypher_memory_bytes_max
    views = text, f"{name}: {text}", {"name": name, "memoryUsage": text}
    return dict(
        zip(ESTIMATE, (*views, size_bytes, size_bytes, nodes, edges, share, share), strict=True)
    )
