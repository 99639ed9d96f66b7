"""The part of a ``GET /v1/status`` response that the client reads, for mocked servers."""

from typing import Any, Final

STATUS: Final[dict[str, Any]] = {
    "cluster_id": "c",
    "partitions": {"partition_count": 1},
    "membership": {"nodes": []},
    "cypher_timeout_ms": 60_000,
    "cypher_timeout_ms_max": 3_600_000,
}
